//! Finds the reason why a change from files cannot work.
//!
//! Neither traffic nor health counts, so a start after a power cut decides as a reload does.

use lvs_kernel::ServiceKey;
use lvs_model::{
    Role, Service, VipGroup,
    state::{ClusterState, RuleSet, Warning, join_abbreviated},
};
use lvs_reconcile::service_keys;
use std::{collections::BTreeSet, net::IpAddr};

/// True if `warning` about `wanted` means that an address loses its last director, or that a
/// director must drop it for lack of a new interface.
pub fn takes_vip_down(warning: &Warning, state: &ClusterState, wanted: &RuleSet) -> bool {
    let (Warning::NoDirectorHasInterface { vip, .. }
    | Warning::SomeDirectorsLackInterface { vip, .. }
    | Warning::VipNamesNoDirectors { vip, nobody: true, .. }) = warning
    else {
        return false;
    };
    let Some(new) = wanted.vips.get(vip) else { return false };
    let is_predecessor = |old: &&VipGroup| {
        old.name == new.name || old.addresses.iter().any(|address| new.addresses.contains(address))
    };
    // A fault that the group has already must not block other edits.
    state.rules.vips.values().filter(is_predecessor).any(|old| {
        let has_director = state.directors().any(|node| old.preference.allows(&node.name));
        let has_other_directors = old.preference != new.preference
            && !matches!(warning, Warning::SomeDirectorsLackInterface { .. });
        has_director && (old.interfaces() != new.interfaces() || has_other_directors)
    })
}

/// Describes a service of `after` that has no usable server for clients who are served `before`.
pub fn stranded_clients(before: &ClusterState, after: &ClusterState) -> Option<String> {
    let groups = before.rules.vips.values();
    let mut floating: BTreeSet<IpAddr> = groups.flat_map(|group| group.addresses.clone()).collect();
    let mut served = BTreeSet::new();
    for service in before.rules.services.values() {
        for key in service_keys(before, service) {
            if let Some(address) = key.address() {
                floating.remove(&address);
            }
            if has_server(before, service, &key) {
                served.insert(key);
            }
        }
    }
    let is_served = |key: &ServiceKey| {
        served.contains(key) || key.address().is_some_and(|address| floating.contains(&address))
    };
    for service in after.rules.services.values() {
        let mut keys = service_keys(after, service).into_iter().filter(is_served);
        if let Some(key) = keys.find(|key| !has_server(after, service, key)) {
            return Some(format!(
                "clients of {key} would fail, because service {} would have no usable server (one \
                 with a weight, and with the role real-server or `agentless = true`)",
                service.name
            ));
        }
    }
    None
}

/// Names the ports that are no longer forwarded, if there are any.
pub fn closed_ports(before: &ClusterState, after: &ClusterState) -> Option<String> {
    let keys = |state: &ClusterState| -> BTreeSet<ServiceKey> {
        state.rules.services.values().flat_map(|service| service_keys(state, service)).collect()
    };
    let closed = Vec::from_iter(&keys(before) - &keys(after));
    (!closed.is_empty()).then(|| format!("no longer forwarded: {}", join_abbreviated(&closed)))
}

fn has_server(state: &ClusterState, service: &Service, key: &ServiceKey) -> bool {
    service.servers.values().chain(&service.when_down.sorry_server).any(|server| {
        let has_agent = state.node_of(server).is_some_and(|node| node.roles.has(Role::RealServer));
        let has_family = key.address().is_none_or(|address| server.can_serve(&address));
        server.weight.0 > 0 && has_family && (server.agentless || has_agent)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Weight,
        state::fixture::{cluster, host, name, server_of, service, web},
    };

    fn edited(edit: impl FnOnce(&mut RuleSet)) -> ClusterState {
        let mut rules = web();
        edit(&mut rules);
        cluster().with_rules(rules, 0)
    }

    #[test]
    fn only_a_served_address_without_a_server_is_an_outage() {
        let floating = edited(|rules| rules.services.clear());
        let empty = edited(|rules| service(rules).servers.clear());
        let unusable = edited(|rules| {
            server_of(rules, "r1").weight = Weight(0);
            server_of(rules, "r2").address = host(11);
        });
        for (case, before, after, expected) in [
            ("a removed service", &cluster(), &floating, false),
            ("named ports", &floating, &cluster(), false),
            ("named ports without the role", &floating, &unusable, true),
            ("no servers", &cluster(), &empty, true),
            ("an old fault", &empty, &unusable, false),
            ("a new cluster", &ClusterState::default(), &empty, false),
        ] {
            assert_eq!(stranded_clients(before, after).is_some(), expected, "{case}");
        }
    }

    #[test]
    fn wrong_interface_counts_without_a_holder() {
        let vip = || name("front");
        let mut wanted = web();
        wanted.vips.get_mut(&vip()).unwrap().interface = "eth9".to_owned();
        for warning in [
            Warning::NoDirectorHasInterface {
                vip: vip(),
                holder: None,
                directors: Vec::new(),
                unknown: Vec::new(),
            },
            Warning::SomeDirectorsLackInterface { vip: vip(), holder: None, directors: Vec::new() },
        ] {
            assert!(!takes_vip_down(&warning, &cluster(), &web()));
            assert!(takes_vip_down(&warning, &cluster(), &wanted));
        }
    }
}
