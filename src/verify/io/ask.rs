//! Sends real servers the first packet of a connection to a VIP, or an echo request, by the way that IPVS would, and hears what they say:
//! also on the director that holds the VIP, where the kernel itself drops packets that come from it.

use crate::{
    guard::io::arp_probe,
    in_path::{
        io::{
            ear::Ear,
            way::{NoWay, OwnLinks, Way, source, towards},
        },
        packets::Segment,
    },
    kernel::io::address::InstalledAddress,
    model::{ForwardMethod, Mac},
    verify::paths::{Path, Seen},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};

/// How often a server is asked that does not answer: a packet may be lost.
const ROUNDS: u32 = 3;
/// For how long answers to a round are waited for.
const ROUND: Duration = Duration::from_millis(250);

/// What became of a question by each path. `addresses`: this machine's; `vips`: none of them is a source.
///
/// # Errors
/// Nothing can be heard here.
pub async fn ask(paths: &[Path], addresses: &[InstalledAddress], vips: &BTreeSet<IpAddr>) -> io::Result<Vec<Seen>> {
    let own: Vec<InstalledAddress> =
        addresses.iter().filter(|own| !vips.contains(&own.address) && own.interface != "lo").cloned().collect();
    let neighbours = neighbours(paths, &own).await;
    let mut own = OwnLinks::of(own);
    let base = rand::random::<u32>();
    let mut seen = vec![Seen::Silence; paths.len()];
    let mut ways = BTreeMap::new();
    for (at, path) in paths.iter().enumerate() {
        if addresses.iter().any(|own| own.address == path.server) {
            seen[at] = Seen::Answers; // this director is the server, and IPVS hands packets to itself
            continue;
        }
        match way(path, &mut own, &neighbours, base.wrapping_add(u32::try_from(at).unwrap_or(0))) {
            Ok(way) => drop(ways.insert(at, way)),
            Err(why) => seen[at] = why,
        }
    }
    let ear = Ear::open()?;
    exchange(&ear, &ways, base, &mut seen, false).await?;
    // Only what carries a packet within a packet may be too narrow for it.
    ways.retain(|at, way| way.is_tunnel() && seen[*at] == Seen::Answers);
    let mut of_long = vec![Seen::Silence; paths.len()];
    exchange(&ear, &ways, base, &mut of_long, true).await?;
    for (at, way) in &ways {
        if of_long[*at] == Seen::Silence {
            seen[*at] = Seen::TooLong(way.most_bytes());
        }
    }
    Ok(seen)
}

async fn exchange(ear: &Ear, ways: &BTreeMap<usize, Way>, base: u32, seen: &mut [Seen], is_long: bool) -> io::Result<()> {
    let mut waiting: BTreeSet<usize> = ways.keys().copied().collect();
    for _ in 0..ROUNDS {
        for at in &waiting {
            if let Err(error) = ways[at].send(ear, is_long) {
                seen[*at] = Seen::Unasked(error.to_string());
            }
        }
        let ends = Instant::now() + ROUND;
        while !waiting.is_empty() {
            let Ok(reply) = timeout_at(ends, ear.hear()).await else { break };
            let reply = reply?;
            let at = usize::try_from(reply.sequence.wrapping_sub(base)).unwrap_or(usize::MAX);
            if waiting.remove(&at) {
                seen[at] = if reply.is_open { Seen::Answers } else { Seen::Refuses };
                ways[&at].end(ear);
            }
        }
        if waiting.is_empty() {
            break;
        }
    }
    Ok(())
}

/// The Ethernet addresses of servers that are reached without a tunnel, or that may be dead.
async fn neighbours(paths: &[Path], own: &[InstalledAddress]) -> BTreeMap<IpAddr, Mac> {
    let mut asked = BTreeMap::<&str, BTreeSet<IpAddr>>::new();
    for path in paths.iter().filter(|path| path.is_down || !matches!(path.way, ForwardMethod::Tun(_))) {
        let Some(interface) = towards(own, path.server).map(|own| own.interface.as_str()) else { continue };
        asked.entry(interface).or_default().insert(path.server);
    }
    let mut found = BTreeMap::new();
    for (interface, servers) in asked {
        let answers = arp_probe::answers(interface, &servers).await.unwrap_or_default();
        found.extend(answers.into_iter().filter_map(|(server, macs)| Some((server, *macs.first()?))));
    }
    found
}

fn way(path: &Path, own: &mut OwnLinks, neighbours: &BTreeMap<IpAddr, Mac>, sequence: u32) -> Result<Way, Seen> {
    if path.is_down && !neighbours.contains_key(&path.server) {
        return Err(Seen::NoNeighbour); // the whole machine may be off, or is beyond a router
    }
    let vip = path.to.address();
    // Where the VIP is on another network than the server, the answer takes the way of those to clients.
    let from = source(own.addresses(), path.way, vip, vip)
        .ok_or_else(|| Seen::Unasked(format!("it has no address of the family of {vip} itself")))?;
    let segment = Segment { from, to: path.to, sequence, is_end: false };
    Way::to(path.server, path.way, segment, own, neighbours.get(&path.server).copied()).map_err(|error| match error {
        NoWay::NoNeighbour => Seen::NoNeighbour,
        NoWay::NoSource | NoWay::System(_) => Seen::Unasked(error.to_string()),
    })
}
