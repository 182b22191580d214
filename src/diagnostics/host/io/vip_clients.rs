//! Samples the clients that programs on this machine serve on its VIPs.

use crate::host::{facts::HostFacts, traffic::ExaminedNode};
use lvs_dataplane::kernel::io::{route_table::interfaces_to, tcp_sockets};
use lvs_model::state::ClusterState;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// Bounds the route lookups.
const PEERS_PER_PORT: usize = 16;

/// The addresses of groups without services that this machine has, if any program listens.
pub fn floating_addresses(facts: &HostFacts, state: &ClusterState) -> Vec<IpAddr> {
    if facts.listeners.is_empty() {
        return Vec::new();
    }
    let vips = state.rules.groups_without_services().flat_map(|group| &group.addresses);
    vips.filter(|vip| facts.addresses.iter().any(|own| own.address == **vip)).copied().collect()
}

/// The local end and the peer of some connections to `vips`. Blocking.
///
/// Only peers behind the VIP's own interface count. A firewall may trust a VPN or a container's
/// bridge, and the other directors could not tell.
pub fn sample_clients(
    vips: &[IpAddr],
    facts: &HostFacts,
    state: &ClusterState,
    own: IpAddr,
) -> Vec<(SocketAddr, IpAddr)> {
    let members: BTreeSet<IpAddr> = state.nodes.values().map(|node| node.addr.ip()).collect();
    let mut by_port = BTreeMap::<SocketAddr, BTreeSet<IpAddr>>::new();
    for socket in tcp_sockets::recent_connections_on(vips).unwrap_or_default().entries {
        let local = socket.ends.local;
        let peer = socket.ends.peer.ip();
        if facts.listeners.iter().any(|at| at.port() == local.port()) && !members.contains(&peer) {
            let peers = by_port.entry(local).or_default();
            peers.extend((peers.len() < PEERS_PER_PORT).then_some(peer));
        }
    }
    let node =
        ExaminedNode { own, peer: None, networks: &facts.addresses, ipvs_uses_conntrack: false };
    let mut clients = Vec::new();
    for (local, peers) in by_port {
        // With a virtual MAC, the VIP is on a link above its network's interface.
        let carriers = facts.addresses.iter().filter(|own| own.address == local.ip());
        let mut links: BTreeSet<u32> = carriers.map(|own| own.index).collect();
        links.insert(node.device_to(local.ip()).index);
        for peer in peers {
            if interfaces_to(peer, local.ip()).iter().any(|index| links.contains(index)) {
                clients.push((local, peer));
            }
        }
    }
    clients
}
