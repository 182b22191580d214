//! Fills pools with the members that their labels select.

use super::rule_set::RuleSet;
use crate::{
    Labels, NodeName, NodeRecord, RealServer, Role, Selection, ServerOrigin, Service,
    limits::{MAX_CHECKED, MAX_SERVERS},
};
use std::{collections::BTreeMap, net::IpAddr};

/// Returns `rules` with exactly the servers that its pools select from `nodes`, or `None` if it has
/// them already.
///
/// Members beyond the limits of a configuration are left out, in the order of services and nodes.
pub(super) fn reselect(
    rules: &RuleSet,
    nodes: &BTreeMap<NodeName, NodeRecord>,
    labels: &BTreeMap<NodeName, Labels>,
) -> Option<RuleSet> {
    let mut selecting = rules
        .services
        .values()
        .filter_map(|service| Some((service, service.selection()?)))
        .peekable();
    selecting.peek()?;
    let mut room = Room::left_by(rules);
    let mut changed: Option<RuleSet> = None;
    for (service, selection) in selecting {
        let has_labels = |node: &&NodeRecord| {
            node.roles.has(Role::RealServer)
                && selection.matches(labels.get(&node.name).unwrap_or(&Labels::new()))
        };
        let wanted: Vec<RealServer> = nodes
            .values()
            .filter(has_labels)
            .map(|node| server_for(node, selection))
            .filter(|server| is_reachable(rules, service, server) && !is_listed(service, server))
            .filter(|server| room.take(service.is_checked(server)))
            .collect();
        if service.servers.values().filter(|server| server.is_selected()).eq(&wanted) {
            continue;
        }
        let mut service = service.clone();
        service.servers.retain(|_, server| !server.is_selected());
        service.servers.extend(wanted.into_iter().map(|server| (server.name.clone(), server)));
        changed.get_or_insert_with(|| rules.clone()).services.insert(service.name.clone(), service);
    }
    changed
}

fn server_for(node: &NodeRecord, selection: &Selection) -> RealServer {
    RealServer {
        name: node.name.as_str().parse().expect("a node name is a valid server name"),
        address: node.addr.ip(),
        node: Some(node.name.clone()),
        origin: ServerOrigin::Selected,
        ..selection.template.clone()
    }
}

/// Only tunnels cross address families, and IPVS cannot sync their connections.
fn is_reachable(rules: &RuleSet, service: &Service, server: &RealServer) -> bool {
    let vips = rules.addresses_of(service);
    let is_crossed = |vip: &IpAddr| vip.is_ipv4() != server.address.is_ipv4();
    let mut served = vips.iter().filter(|vip| server.can_serve(vip)).peekable();
    (vips.is_empty() || served.peek().is_some())
        && !(rules.ipvs.sync.is_some() && served.any(is_crossed))
}

/// A server in the file takes the place of a member with the same name or endpoint.
fn is_listed(service: &Service, member: &RealServer) -> bool {
    service.servers.values().filter(|server| !server.is_selected()).any(|server| {
        server.name.matches(&member.name) || service.endpoint(server) == service.endpoint(member)
    })
}

/// The number of servers that may still be added.
struct Room {
    servers: usize,
    checked: usize,
}

impl Room {
    fn left_by(rules: &RuleSet) -> Self {
        let mut room = Self { servers: MAX_SERVERS, checked: MAX_CHECKED };
        for service in rules.services.values() {
            for server in service.servers.values().filter(|server| !server.is_selected()) {
                room.take(service.is_checked(server));
            }
        }
        room
    }

    /// Counts one server, and returns false if there is no room for it.
    fn take(&mut self, is_checked: bool) -> bool {
        let fits = self.servers > 0 && (!is_checked || self.checked > 0);
        if fits {
            self.servers -= 1;
            self.checked -= usize::from(is_checked);
        }
        fits
    }
}
