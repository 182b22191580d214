//! Sends real servers a SYN or echo request for a VIP, as IPVS would forward it, and captures the
//! replies. This also works on the VIP's holder, whose kernel drops packets from the VIP.

use crate::verify::paths::{ForwardingPath, PathResult};
use lvs_health::path_probe::{
    LocalLinks, ProbeRoute, ReplySocket, RouteError, Segment, address_towards, source,
};
use lvs_kernel::io::{
    address::{AddressError, Addresses, InstalledAddress},
    is_unresolvable,
};
use lvs_model::{ForwardMethod, Mac, state::ClusterState};
use lvs_vip::guard::arp_probe;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout_at};

/// Attempts per server, since a packet may be lost.
const ATTEMPTS: u32 = 3;
/// The timeout of each attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);

/// This machine's addresses, and the VIPs that probes must not use as their source.
pub async fn own_addresses(
    state: &ClusterState,
) -> Result<(Vec<InstalledAddress>, BTreeSet<IpAddr>), AddressError> {
    let mut addresses = Addresses::open()?.list().await?;
    let vips = state.rules.vips.values().flat_map(|group| &group.addresses).copied();
    // An external address may be a member's own, which its probes need as their source.
    let vips: BTreeSet<IpAddr> = vips.filter(|vip| state.node_at(*vip).is_none()).collect();
    // Keep other addresses on such interfaces: they may be this machine's only probe sources.
    addresses.retain(|found| !(vips.contains(&found.address) && is_unresolvable(found)));
    Ok((addresses, vips))
}

/// Probes each path. `addresses` are this machine's; `vips` are never used as a source. Fails if
/// replies cannot be captured.
pub async fn probe_paths(
    paths: &[ForwardingPath],
    addresses: &[InstalledAddress],
    vips: &BTreeSet<IpAddr>,
) -> io::Result<Vec<PathResult>> {
    let own = sources(addresses, vips);
    let neighbours = neighbours(paths, &own).await;
    let mut own = LocalLinks::new(own);
    let base = rand::random::<u32>();
    let mut results = vec![PathResult::NoReply; paths.len()];
    let mut routes = BTreeMap::new();
    for (at, path) in paths.iter().enumerate() {
        if addresses.iter().any(|own| own.address == path.server) {
            // This director is the server, so IPVS delivers locally.
            results[at] = PathResult::Accepted;
            continue;
        }
        match route(path, &mut own, &neighbours, base.wrapping_add(u32::try_from(at).unwrap_or(0)))
        {
            Ok(route) => drop(routes.insert(at, route)),
            Err(why) => results[at] = why,
        }
    }
    let socket = ReplySocket::open_once()?;
    exchange(&socket, &routes, base, &mut results, false).await?;
    // Only tunnels add headers, so only they need the MTU test.
    routes.retain(|at, route| route.is_tunnel() && results[*at] == PathResult::Accepted);
    let mut of_long = vec![PathResult::NoReply; paths.len()];
    exchange(&socket, &routes, base, &mut of_long, true).await?;
    for (at, route) in &routes {
        if of_long[*at] == PathResult::NoReply {
            results[*at] = PathResult::TooLong(route.max_bytes());
        }
    }
    Ok(results)
}

/// The addresses that probes may come from, the best first. With unnumbered links, a director's
/// only address is on `lo`.
fn sources(addresses: &[InstalledAddress], vips: &BTreeSet<IpAddr>) -> Vec<InstalledAddress> {
    let is_usable = |own: &&InstalledAddress| {
        !vips.contains(&own.address)
            && (own.interface != "lo" || (own.is_host() && !own.address.is_loopback()))
    };
    let mut own: Vec<InstalledAddress> = addresses.iter().filter(is_usable).cloned().collect();
    own.sort_by_key(|own| own.interface == "lo");
    own
}

async fn exchange(
    socket: &ReplySocket,
    routes: &BTreeMap<usize, ProbeRoute>,
    base: u32,
    results: &mut [PathResult],
    is_long: bool,
) -> io::Result<()> {
    let mut waiting: BTreeSet<usize> = routes.keys().copied().collect();
    for _ in 0..ATTEMPTS {
        for at in &waiting {
            if let Err(error) = routes[at].send(socket, is_long) {
                results[*at] = PathResult::NotSent(error.to_string());
            }
        }
        let deadline = Instant::now() + ATTEMPT_TIMEOUT;
        while !waiting.is_empty() {
            let Ok(reply) = timeout_at(deadline, socket.receive()).await else { break };
            let reply = reply?;
            let at = usize::try_from(reply.sequence.wrapping_sub(base)).unwrap_or(usize::MAX);
            if waiting.remove(&at) {
                results[at] =
                    if reply.is_open { PathResult::Accepted } else { PathResult::Refused };
                routes[&at].reset(socket);
            }
        }
        if waiting.is_empty() {
            break;
        }
    }
    Ok(())
}

/// Resolves the MACs of servers that are reached without a tunnel, or that may be dead.
async fn neighbours(paths: &[ForwardingPath], own: &[InstalledAddress]) -> BTreeMap<IpAddr, Mac> {
    let mut by_interface = BTreeMap::<&str, BTreeSet<IpAddr>>::new();
    for path in
        paths.iter().filter(|path| path.is_down || !matches!(path.method, ForwardMethod::Tun(_)))
    {
        let Some(interface) = address_towards(own, path.server).map(|own| own.interface.as_str())
        else {
            continue;
        };
        by_interface.entry(interface).or_default().insert(path.server);
    }
    let mut found = BTreeMap::new();
    let mut unasked = Vec::new();
    for (interface, servers) in by_interface {
        let answers = arp_probe::resolve_owners(
            interface,
            &servers,
            arp_probe::Targets::Servers,
            Duration::ZERO,
        )
        .await
        .unwrap_or_default();
        unasked.extend(
            servers.into_iter().filter(|server| server.is_ipv4() && !answers.contains_key(server)),
        );
        found.extend(
            answers.into_iter().filter_map(|(server, macs)| Some((server, *macs.first()?))),
        );
    }
    found.extend(kernel_neighbours(unasked, own).await);
    found
}

/// Asks the kernel for the servers that the ARP limit has no room for. It knows most of them from
/// the health checks.
async fn kernel_neighbours(
    mut servers: Vec<IpAddr>,
    own: &[InstalledAddress],
) -> BTreeMap<IpAddr, Mac> {
    let mut found = BTreeMap::new();
    let Ok(netlink) = Addresses::open() else { return found };
    for attempt in 0..ATTEMPTS {
        if attempt > 0 && !servers.is_empty() {
            sleep(ATTEMPT_TIMEOUT).await;
        }
        for &server in &servers {
            if let Some(source) = address_towards(own, server)
                && let Ok(Some(mac)) = netlink.neighbour(source.index, server).await
            {
                found.insert(server, mac);
            }
        }
        servers.retain(|server| !found.contains_key(server));
    }
    found
}

fn route(
    path: &ForwardingPath,
    own: &mut LocalLinks,
    neighbours: &BTreeMap<IpAddr, Mac>,
    sequence: u32,
) -> Result<ProbeRoute, PathResult> {
    if path.is_down && !neighbours.contains_key(&path.server) {
        return Err(PathResult::NoNeighbour); // the machine may be off, or behind a router
    }
    let vip = path.to.address();
    // If the VIP is on another network than the server, the reply is routed like those to clients.
    let from = source(own.addresses(), path.method, vip, vip).ok_or_else(|| {
        PathResult::NotSent(format!("no local address of the same family as {vip}"))
    })?;
    let segment = Segment { from, to: path.to, sequence, is_reset: false };
    ProbeRoute::new(path.server, path.method, segment, own, neighbours.get(&path.server).copied())
        .map_err(|error| match error {
            RouteError::NoNeighbour => PathResult::NoNeighbour,
            RouteError::NoSource | RouteError::System(_) => PathResult::NotSent(error.to_string()),
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_address_on_lo_is_the_last_source() {
        let all =
            [("lo", "127.0.0.1"), ("lo", "10.9.0.1"), ("lo", "10.0.0.100"), ("up0", "fe80::2")];
        let all = all.map(|(interface, address)| InstalledAddress {
            interface: interface.to_owned(),
            index: 1,
            address: address.parse().unwrap(),
            prefix: 32,
            proto: None,
            valid_lft: None,
        });
        assert_eq!(sources(&all, &[all[2].address].into()), [all[3].clone(), all[1].clone()]);
    }
}
