//! Lists the traffic that `doctor` expects this node's firewall to admit. No I/O.

use super::facts::{Deployment, DoctorFacts};
use lvs_host::traffic::{ExaminedNode, RequiredTraffic, one_port};
use lvs_model::{Protocol, RealServer, Role, state::RuleSet};
use std::net::Ipv4Addr;

pub(super) fn examined_node(facts: &DoctorFacts) -> ExaminedNode<'_> {
    ExaminedNode {
        own: facts.address.as_ref().map_or(Ipv4Addr::UNSPECIFIED.into(), |own| own.address),
        peer: facts.intent.deployment.peer,
        networks: &facts.networks,
        ipvs_uses_conntrack: facts.ipvs_uses_conntrack,
    }
}

/// The agent's own ports come first.
pub(super) fn needed(facts: &DoctorFacts) -> Vec<RequiredTraffic> {
    let node = examined_node(facts);
    let own = node.own;
    let Deployment { rules, listeners, .. } = &facts.intent.deployment;
    let mut all = Vec::from(facts.intent.ports().map(|port| {
        let protocol = if port.is_tcp { Protocol::Tcp } else { Protocol::Udp };
        node.sent_by_nodes(one_port(protocol, port.number), own)
    }));
    for listener in listeners.iter().filter(|listener| !listener.ip().is_loopback()) {
        let address = if listener.ip().is_unspecified() { own } else { listener.ip() };
        all.push(node.sent_by_clients(one_port(Protocol::Tcp, listener.port()), address));
    }
    let is_director = facts.intent.roles.has(Role::Director);
    let Some(rules) = rules else { return all };
    all.extend(is_director.then(|| between_directors(facts, rules)).into_iter().flatten());
    for service in rules.services.values() {
        all.extend(is_director.then(|| node.forwarded(rules, service)).into_iter().flatten());
        let own = service.servers.values().filter(|server| runs_here(facts, server));
        all.extend(own.flat_map(|server| node.served(rules, service, server)));
    }
    all
}

fn runs_here(facts: &DoctorFacts, server: &RealServer) -> bool {
    let is_named = server.node.is_some() && server.node == facts.intent.deployment.node;
    is_named || facts.networks.iter().any(|own| own.address == server.address)
}

fn between_directors(facts: &DoctorFacts, rules: &RuleSet) -> Vec<RequiredTraffic> {
    let node = examined_node(facts);
    let routers = rules.vips.values().filter_map(|group| node.vrrp(group));
    let sync = rules.ipvs.multicast().map(|sync| {
        let mut traffic = node.sent_by_nodes(one_port(Protocol::Udp, sync.port), sync.group);
        if let Some(name) = sync.interface.as_ref().filter(|name| facts.links.contains_key(*name)) {
            traffic.packet.input = node.device(name);
        }
        traffic
    });
    routers.chain(sync).collect()
}
