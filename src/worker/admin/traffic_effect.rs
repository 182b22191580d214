//! Describes the traffic of the parts that a change removes. Pure.

use lvs_api::{Removal, RemovalKind, TrafficEffect};
use lvs_kernel::{Connection, ServiceKey, WantedConnections};
use lvs_model::{
    VipName,
    state::{ClusterState, RuleSet},
};
use lvs_reconcile::{Removed, RemovedPart};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// False for a single server, whose new clients go to the others.
pub(super) fn stops_service(removed: &Removed) -> bool {
    !matches!(removed.part, RemovedPart::Server { .. } | RemovedPart::Method(_))
}

/// The effect if the directors' counters are not available. `after` is the state after the change.
pub(super) fn uncounted(
    after: &ClusterState,
    drain: Option<Duration>,
    found: &[Removed],
) -> TrafficEffect {
    let removed = found.iter().map(|one| removal(after, drain, one)).collect();
    TrafficEffect { removed, ..TrafficEffect::default() }
}

/// `connections` are the directors' whole connection tables, if they are known.
pub(super) fn counted(
    after: &ClusterState,
    drain: Option<Duration>,
    found: &[Removed],
    connections: Option<&[Connection]>,
) -> TrafficEffect {
    // The members' probes leave entries too.
    let from_clients: Option<Vec<&Connection>> = connections
        .map(|all| all.iter().filter(|one| after.node_at(one.ends[0].ip()).is_none()).collect());
    let has_client = |key: &ServiceKey| match (*key, &from_clients) {
        (ServiceKey::Address { protocol, address, port }, Some(connections)) => {
            let to = WantedConnections::To { protocol, service: SocketAddr::new(address, port) };
            connections.iter().any(|connection| to.matches(connection))
        }
        (ServiceKey::Mark { .. }, _) | (_, None) => true,
    };
    let removed = found.iter().map(|one| match one.keys[..] {
        // Programs on the director may serve a VIP without services.
        [] => removal(after, drain, one),
        _ => Removal {
            open_connections: Some(one.open),
            has_traffic: one.open > 0 || (one.entries > 0 && one.keys.iter().any(&has_client)),
            ..removal(after, drain, one)
        },
    });
    // The other kinds count the same connections again.
    let ended = found.iter().filter(|one| {
        matches!(
            one.part,
            RemovedPart::Service(_)
                | RemovedPart::Method(_)
                | RemovedPart::Server { drains: false, .. }
        )
    });
    TrafficEffect {
        removed: removed.collect(),
        connections_ended: Some(ended.map(|one| one.open).sum()),
        emptied_by_rollback: Vec::new(),
    }
}

/// Names the addresses that each VIP group of `effect` loses.
pub(super) fn add_addresses(effect: &mut TrafficEffect, before: &RuleSet, after: &RuleSet) {
    let kept: BTreeSet<_> = after.vips.values().flat_map(|group| &group.addresses).collect();
    for removal in effect.removed.iter_mut().filter(|removal| removal.kind == RemovalKind::Vip) {
        let group = removal.name.parse::<VipName>().ok().and_then(|name| before.vips.get(&name));
        let had = group.into_iter().flat_map(|group| &group.addresses);
        removal.addresses = had.filter(|address| !kept.contains(address)).copied().collect();
    }
}

/// A removal whose traffic is unknown.
fn removal(after: &ClusterState, drain: Option<Duration>, removed: &Removed) -> Removal {
    let (kind, name, drain) = match &removed.part {
        RemovedPart::Vip(vip) => (RemovalKind::Vip, vip.to_string(), None),
        RemovedPart::Service(service) => (RemovalKind::Service, service.to_string(), None),
        RemovedPart::Pool(service) => (RemovalKind::AllServers, service.to_string(), None),
        RemovedPart::Method(target) => (RemovalKind::Server, target.to_string(), None),
        RemovedPart::Server { target, drains } => {
            let configured = || after.rules.services.get(&target.service)?.drain_removed;
            // `after` starts its drains at time 0, and adds a second to each.
            let by_default = || {
                let mut draining = after.draining.by_service().get(&target.service)?.iter().rev();
                let found = draining.find(|one| one.server.name == target.server)?;
                Some(Duration::from_secs(found.until_unix_s.saturating_sub(1)))
            };
            let time = drains.then(|| drain.or_else(configured).or_else(by_default));
            (RemovalKind::Server, target.to_string(), time.flatten())
        }
    };
    let drain_s = drain.map(|time| time.as_secs());
    Removal {
        kind,
        name,
        open_connections: None,
        has_traffic: true,
        drain_s,
        addresses: emptied_addresses(after, removed),
        changes_method: matches!(removed.part, RemovedPart::Method(_)),
        is_accepted: false,
    }
}

/// The addresses at which a service loses its servers, if it keeps them at others.
fn emptied_addresses(after: &ClusterState, removed: &Removed) -> Vec<IpAddr> {
    let RemovedPart::Pool(name) = &removed.part else { return Vec::new() };
    let Some(service) = after.rules.services.get(name) else { return Vec::new() };
    let emptied: BTreeSet<IpAddr> = removed.keys.iter().filter_map(ServiceKey::address).collect();
    if emptied == after.rules.addresses_of(service) { Vec::new() } else { Vec::from_iter(emptied) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Protocol,
        state::fixture::{cluster, host, name, target},
    };

    fn removed(part: RemovedPart, open: u64, entries: u64) -> Removed {
        let key = ServiceKey::Address { protocol: Protocol::Tcp, address: host(100), port: 80 };
        Removed { part, keys: vec![key], open, entries }
    }

    #[test]
    fn each_ended_connection_counts_once() {
        let server =
            |server, drains| RemovedPart::Server { target: target("mail", server), drains };
        let found = [
            removed(RemovedPart::Vip(name("front")), 5, 5),
            removed(RemovedPart::Service(name("http")), 5, 5),
            removed(RemovedPart::Pool(name("mail")), 30, 30),
            removed(server("r1", false), 10, 10),
            removed(server("r2", true), 20, 20),
        ];
        let effect = counted(&cluster(), Some(Duration::from_secs(9)), &found, None);
        assert_eq!(effect.connections_ended, Some(15));
        assert_eq!([3, 4].map(|at| effect.removed[at].drain_s), [None, Some(9)]);
    }

    #[test]
    fn closed_connections_are_traffic_unless_no_client_made_them() {
        let has_traffic = |entries, connections: Option<&[Connection]>| {
            let found = [removed(RemovedPart::Service(name("http")), 0, entries)];
            counted(&cluster(), None, &found, connections).removed[0].has_traffic
        };
        assert!(!has_traffic(0, None));
        assert!(has_traffic(7, None));
        assert!(!has_traffic(7, Some(&[])));
    }
}
