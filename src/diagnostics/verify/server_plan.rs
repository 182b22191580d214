//! Decides how a director tests the ports that clients reach on each server. Pure.
//!
//! A probe through the VIP reaches only one server, and a health check may use another port.

use super::{paths::ForwardingPath, touched::Touched};
use lvs_cluster::gossip::ClusterView;
use lvs_health::path_probe::ProbeDestination;
use lvs_model::{
    ForwardMethod, Listener, NodeName, ProbeSource, Protocol, RealServer, Service, VipName,
    state::{ClusterState, Target},
};
use std::{collections::BTreeSet, net::SocketAddr};

/// The most ports that are tested for one service.
const MAX_PORTS: usize = 8;

/// One test of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerTest {
    /// A SYN that takes the path of a client's packets.
    Path(ForwardingPath),
    /// A connection or datagram to the server's own address.
    Direct { address: SocketAddr, protocol: Protocol, source: ProbeSource },
}

/// The directors that get the traffic of a VIP group.
pub fn active_directors<'a>(
    state: &'a ClusterState,
    view: &'a ClusterView,
    vip: &'a VipName,
) -> impl Iterator<Item = &'a NodeName> {
    state.directors().map(|record| &record.name).filter(move |node| {
        view.nodes.get(*node).is_some_and(|peer| peer.live) && view.is_active(node, vip)
    })
}

/// The tests of the groups for which `me` is active, or no director is.
pub fn server_tests(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> Vec<(Target, ServerTest)> {
    let touched = Touched::new(state);
    let mut all = Vec::new();
    for service in state.rules.services.values() {
        let active: Vec<_> = active_directors(state, view, &service.vip).collect();
        if !active.is_empty() && !active.contains(&me) {
            continue;
        }
        for (target, server) in touched.servers(service) {
            let tests = tests_of(me, state, view.holds(me, &service.vip), service, server);
            all.extend(tests.into_iter().map(|test| (target.clone(), test)));
        }
    }
    all
}

fn tests_of(
    me: &NodeName,
    state: &ClusterState,
    holds: bool,
    service: &Service,
    server: &RealServer,
) -> Vec<ServerTest> {
    let Listener::Ports(protocol, listed) = &service.listener else { return Vec::new() };
    // Long ranges are mostly for ports that open on demand, as in passive FTP. Short ones may be
    // lists of adjacent ports.
    let ranges = listed.ranges().iter().map(|range| range.first..=range.last);
    let short = ranges.filter(|range| range.len() <= MAX_PORTS).flatten();
    let ports = service.listener.first_port().into_iter().chain(short);
    let ports: BTreeSet<u16> = ports.map(|port| server.port.unwrap_or(port)).collect();
    let ports = ports.into_iter().filter(|port| *port != 0).take(MAX_PORTS);
    let is_local = state.node_of(server).is_some_and(|node| node.name == *me);
    let has_path = *protocol == Protocol::Tcp && !is_local;
    let path = |to: SocketAddr| {
        ServerTest::Path(ForwardingPath {
            on: server.name.to_string(),
            server: server.address,
            method: server.forward,
            to: ProbeDestination::Connection(to),
            is_agentless: server.agentless,
            is_down: false,
        })
    };
    let own = |port| SocketAddr::new(server.address, port);
    match server.forward {
        ForwardMethod::Dr | ForwardMethod::Tun(_) if has_path => {
            let mut vips = state.rules.addresses_of(service);
            vips.retain(|vip| server.can_serve(vip));
            ports
                .flat_map(|port| vips.iter().map(move |vip| (*vip, port).into()))
                .map(path)
                .collect()
        }
        // The server may listen on the VIP alone.
        ForwardMethod::Dr | ForwardMethod::Tun(_) => Vec::new(),
        // Responses return only to the holder.
        ForwardMethod::Nat if has_path && holds => ports.map(own).map(path).collect(),
        // Unlike half a handshake, a datagram reaches the application.
        ForwardMethod::Nat | ForwardMethod::SourceNat
            if *protocol == Protocol::Udp && service.no_vip_probe =>
        {
            Vec::new()
        }
        ForwardMethod::Nat | ForwardMethod::SourceNat => {
            let check = service.checks_of(server).find(|check| check.kind.uses_network());
            let source = check.map_or_default(|check| check.source.clone());
            let direct = |address| ServerTest::Direct {
                address,
                protocol: *protocol,
                source: source.clone(),
            };
            ports.map(own).map(direct).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{name, server_of};
    use lvs_probes::vip_probe::fixture::healthy;

    #[test]
    fn active_director_tests_the_port_that_clients_reach() {
        let tested = |director: &str, forward, port| {
            let (mut state, view) = healthy();
            let server = server_of(&mut state.rules, "r2");
            server.forward = forward;
            server.port = port;
            server_tests(&name(director), &state, &view).pop().map(|(_, test)| match test {
                ServerTest::Path(path) => format!("path to {}", path.to),
                ServerTest::Direct { address, .. } => address.to_string(),
            })
        };
        assert_eq!(tested("d1", ForwardMethod::Dr, None).unwrap(), "path to 192.0.2.100:80");
        assert_eq!(tested("d1", ForwardMethod::Nat, Some(81)).unwrap(), "path to 192.0.2.22:81");
        assert_eq!(tested("d1", ForwardMethod::SourceNat, Some(81)).unwrap(), "192.0.2.22:81");
        assert_eq!(tested("d2", ForwardMethod::Dr, None), None);
    }
}
