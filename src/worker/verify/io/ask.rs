//! Sends real servers a SYN or echo request for a VIP, as IPVS would forward it, and captures the
//! replies. This also works on the VIP's holder, whose kernel drops packets from the VIP.

use lvs_vip::guard::io::arp_probe;
use lvs_health::path_probe::{io::{ear::Ear, way::{NoWay, OwnLinks, Way, source, towards}}, packets::Segment};
use lvs_dataplane::kernel::io::address::InstalledAddress;
use lvs_model::{ForwardMethod, Mac};
use crate::verify::paths::{Path, Seen};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};

/// Attempts per server, since a packet may be lost.
const ROUNDS: u32 = 3;
/// The timeout of each attempt.
const ROUND: Duration = Duration::from_millis(250);

/// Probes each path. `addresses` are this machine's; `vips` are never used as a source. Fails if
/// replies cannot be captured.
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
            seen[at] = Seen::Answers; // this director is the server, so IPVS delivers locally
            continue;
        }
        match way(path, &mut own, &neighbours, base.wrapping_add(u32::try_from(at).unwrap_or(0))) {
            Ok(way) => drop(ways.insert(at, way)),
            Err(why) => seen[at] = why,
        }
    }
    let ear = Ear::open()?;
    exchange(&ear, &ways, base, &mut seen, false).await?;
    // Only tunnels add headers, so only they need the MTU test.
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

/// Resolves the MACs of servers that are reached without a tunnel, or that may be dead.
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
        return Err(Seen::NoNeighbour); // the machine may be off, or behind a router
    }
    let vip = path.to.address();
    // If the VIP is on another network than the server, the reply is routed like those to clients.
    let from = source(own.addresses(), path.way, vip, vip)
        .ok_or_else(|| Seen::Unasked(format!("no local address of the same family as {vip}")))?;
    let segment = Segment { from, to: path.to, sequence, is_end: false };
    Way::to(path.server, path.way, segment, own, neighbours.get(&path.server).copied()).map_err(|error| match error {
        NoWay::NoNeighbour => Seen::NoNeighbour,
        NoWay::NoSource | NoWay::System(_) => Seen::Unasked(error.to_string()),
    })
}
