//! Finds what a new configuration removes from IPVS, with the connections that depend on it. No
//! I/O.
//!
//! It compares addresses and ports, not names: a rename ends no connection, and a new port ends all.

use super::{
    clients::ClientGroup,
    connections::{combine, listed_dest, listed_service, open_connections},
    desired::{dest_key, service_keys},
    pool::{Pool, PoolEvidence, Supply, judge},
};
use lvs_kernel::{
    DestKey, Family, ServiceKey,
    ipvs::listing::{ListedDest, Listing},
};
use lvs_model::{
    ForwardMethod, RealServer, Service, ServiceName, VipName,
    state::{ClusterState, Target},
};
use std::collections::{BTreeMap, BTreeSet};

/// A part of the configuration that stops serving.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RemovedPart {
    /// One or more of the group's addresses.
    Vip(VipName),
    /// One or more of the service's addresses and ports.
    Service(ServiceName),
    /// Every server of a service that remains, or every one in rotation for an address family.
    /// Each is also listed on its own.
    Pool(ServiceName),
    /// A server of a service that remains.
    Server { target: Target, drains: bool },
    /// A server that remains, but no longer accepts its connections' method of forwarding.
    Method(Target),
}

/// A removed part and its traffic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Removed {
    pub part: RemovedPart,
    /// The IPVS services concerned. Empty for a VIP without services.
    pub keys: Vec<ServiceKey>,
    /// Connections that may be in use.
    pub open: u64,
    /// All entries of the connection table, including those of recently closed connections.
    pub entries: u64,
}

/// The parts of `before` that `after` lacks. `tables` has one listing per director.
pub fn removed(
    before: &dyn PoolEvidence,
    after: &dyn PoolEvidence,
    tables: &[Listing],
) -> Vec<Removed> {
    let change = ChangeEvidence::new(before, after);
    let before = before.state();
    let after = after.state();
    let old = by_key(before);
    let new = by_key(after);
    let counter = Counter { state: before, tables };
    let mut found = Vec::new();
    let addresses: BTreeSet<_> =
        after.rules.vips.values().flat_map(|group| &group.addresses).collect();
    let gone: Vec<_> = old.iter().filter(|(key, _)| !new.contains_key(*key)).collect();
    for group in before.rules.vips.values() {
        if group.addresses.iter().any(|address| !addresses.contains(address)) {
            let keys = gone.iter().filter(|(key, service)| {
                service.vip == group.name && key.address().is_none_or(|ip| !addresses.contains(&ip))
            });
            let keys = keys.map(|(key, _)| **key).collect();
            found.push(counter.count(RemovedPart::Vip(group.name.clone()), keys, None));
        }
    }
    for service in before.rules.services.values() {
        let (kept, lost): (Vec<_>, Vec<_>) =
            service_keys(before, service).into_iter().partition(|key| new.contains_key(key));
        if !lost.is_empty() {
            found.push(counter.count(RemovedPart::Service(service.name.clone()), lost, None));
        }
        let mut changed: Vec<(ServiceKey, &Service)> =
            kept.into_iter().map(|key| (key, new[&key])).collect();
        let emptied = change.emptied_keys(service, &changed);
        if !emptied.is_empty() {
            found.push(counter.count(RemovedPart::Pool(service.name.clone()), emptied, None));
        }
        changed.retain(|(_, successor)| successor.servers != service.servers);
        found.extend(removed_servers(service, &changed, after, &counter));
    }
    found
}

/// `changed` has the keys of `service` that remain, each with the service that now has it.
fn removed_servers(
    service: &Service,
    changed: &[(ServiceKey, &Service)],
    after: &ClusterState,
    counter: &Counter<'_>,
) -> Vec<Removed> {
    let mut found = Vec::new();
    let remaining: BTreeSet<(ServiceKey, DestKey)> = changed
        .iter()
        .flat_map(|(key, successor)| {
            successor.servers.values().map(move |server| (*key, dest_key(server, key)))
        })
        .collect();
    let draining: BTreeSet<_> =
        after.draining.in_service(service).map(|server| service.endpoint(server)).collect();
    for server in service.servers.values() {
        let keys = changed.iter().map(|(key, _)| *key);
        let keys: Vec<_> =
            keys.filter(|key| !remaining.contains(&(*key, dest_key(server, key)))).collect();
        if !keys.is_empty() {
            let target = Target::for_server(service, server);
            let drains = draining.contains(&service.endpoint(server));
            found.push(counter.count(RemovedPart::Server { target, drains }, keys, Some(server)));
        }
    }
    found.extend(changed_methods(service, changed, counter));
    found
}

/// A connection keeps the method with which it began, and the server's agent undoes its setup.
fn changed_methods(
    service: &Service,
    changed: &[(ServiceKey, &Service)],
    counter: &Counter<'_>,
) -> Vec<Removed> {
    let methods: BTreeMap<(ServiceKey, DestKey), ForwardMethod> = changed
        .iter()
        .flat_map(|(key, successor)| {
            successor.servers.values().map(move |new| ((*key, dest_key(new, key)), new.forward))
        })
        .collect();
    let of_server = |server: &RealServer| {
        let ends = |key: &ServiceKey| {
            methods.get(&(*key, dest_key(server, key))).is_some_and(|new| *new != server.forward)
        };
        let keys: Vec<_> = changed.iter().map(|(key, _)| *key).filter(ends).collect();
        let target = || Target::for_server(service, server);
        (!keys.is_empty()).then(|| counter.count(RemovedPart::Method(target()), keys, Some(server)))
    };
    service.servers.values().filter_map(of_server).collect()
}

/// The evidence on both sides of a change.
struct ChangeEvidence<'a> {
    before: &'a dyn PoolEvidence,
    after: &'a dyn PoolEvidence,
    /// The services that have an override on either side.
    overridden: BTreeSet<&'a ServiceName>,
}

impl<'a> ChangeEvidence<'a> {
    fn new(before: &'a dyn PoolEvidence, after: &'a dyn PoolEvidence) -> Self {
        let targets = before.state().maintenance.keys().chain(after.state().maintenance.keys());
        Self { before, after, overridden: targets.map(|target| &target.service).collect() }
    }

    /// The keys that lose their last healthy server, or the last that still answers. `kept` has
    /// each key with the service that now has it.
    fn emptied_keys(&self, service: &Service, kept: &[(ServiceKey, &Service)]) -> Vec<ServiceKey> {
        // A service may have a thousand keys.
        let mut known = BTreeMap::new();
        let mut emptied = Vec::new();
        for (key, successor) in kept {
            let entry = known.entry((&successor.name, key.family()));
            if *entry.or_insert_with(|| self.empties(service, successor, key.family())) {
                emptied.push(*key);
            }
        }
        emptied
    }

    fn empties(&self, service: &Service, successor: &Service, family: Family) -> bool {
        // A large cluster has too many servers to judge all for one edit.
        if successor == service && !self.overridden.contains(&service.name) {
            return false;
        }
        let has_servers = |service: &Service| {
            service.servers.values().any(|server| ClientGroup::Of(family).can_use(server))
        };
        (has_servers(service) && !has_servers(successor))
            || supply(self.after, successor, family) < supply(self.before, service, family)
    }
}

fn supply(evidence: &dyn PoolEvidence, service: &Service, family: Family) -> Supply {
    let decisions = judge(evidence, service).decisions;
    let pools = Pool::split(evidence.state(), service, &decisions);
    pools.iter().find(|pool| pool.clients.include(family)).map_or(Supply::None, Pool::supply)
}

fn by_key(state: &ClusterState) -> BTreeMap<ServiceKey, &Service> {
    let services = state.rules.services.values().map(|service| -> &Service { service });
    services
        .flat_map(|service| service_keys(state, service).into_iter().map(move |key| (key, service)))
        .collect()
}

/// Counts connections in the directors' tables.
struct Counter<'a> {
    state: &'a ClusterState,
    tables: &'a [Listing],
}

impl Counter<'_> {
    /// Counts the connections through `keys`: to `server`, or to any.
    fn count(
        &self,
        part: RemovedPart,
        keys: Vec<ServiceKey>,
        server: Option<&RealServer>,
    ) -> Removed {
        let services = &self.state.rules.services;
        let service = match &part {
            RemovedPart::Vip(vip) => services.values().find(|service| service.vip == *vip),
            RemovedPart::Service(name) | RemovedPart::Pool(name) => services.get(name),
            RemovedPart::Server { target, .. } | RemovedPart::Method(target) => {
                services.get(&target.service)
            }
        };
        let is_synced = service.is_some_and(|service| self.state.syncs(service));
        let sum = |of: fn(&ServiceKey, &ListedDest) -> u64| -> u64 {
            let each = keys.iter().map(|key| {
                let listed = self.tables.iter().filter_map(|table| listed_service(table, key));
                let counts = listed.map(|service| match server {
                    None => service.dests.iter().map(|dest| of(key, dest)).sum(),
                    Some(server) => listed_dest(service, server).map_or(0, |dest| of(key, dest)),
                });
                combine(is_synced, counts)
            });
            each.sum()
        };
        let entries = sum(|_, dest| u64::from(dest.active) + u64::from(dest.inactive));
        Removed { part, open: sum(open_connections), entries, keys }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        SharedEvidence,
        fixture::{all_vips_ready, cluster, dest, http, name, target, up},
    };
    use lvs_kernel::{
        Dest, ServiceOptions,
        ipvs::listing::{Counters, ListedService},
    };
    use lvs_model::{
        ForwardMethod, Listener, Ports, Protocol, Scheduler, Weight,
        state::{RuleSet, fixture::service},
    };
    use std::{assert_matches, time::Duration};

    /// r1 has 3 open connections, r2 has 50, and each has 100 closed ones.
    fn removed_by(edit: impl FnOnce(&mut RuleSet)) -> Vec<(RemovedPart, u64)> {
        let listed = |(number, active)| ListedDest {
            key: dest(number),
            dest: Dest::plain(Weight(1), ForwardMethod::Dr),
            active,
            inactive: 100,
            persistent: 0,
            counters: Counters::default(),
        };
        let listed = ListedService {
            key: http(),
            options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
            counters: Counters::default(),
            dests: [(21, 3), (22, 50)].map(listed).into(),
        };
        let before = cluster();
        let mut after = cluster();
        edit(&mut after.rules);
        after.draining = before.draining_after(&after.rules, None, 0);
        let tables = [Listing { services: vec![listed], ..Listing::default() }];
        let vips_ready = all_vips_ready();
        let weights = BTreeMap::new();
        // A renamed service keeps its verdicts here. Those without any are tested with the guards.
        after.verdicts = after
            .rules
            .targets()
            .map(|(target, ..)| (target, up()))
            .collect::<BTreeMap<_, _>>()
            .into();
        let before = SharedEvidence::new(&before, &vips_ready, &weights);
        let after = SharedEvidence::new(&after, &vips_ready, &weights);
        removed(&before, &after, &tables).into_iter().map(|one| (one.part, one.open)).collect()
    }

    #[test]
    fn change_of_method_ends_connections() {
        for method in [ForwardMethod::Nat, ForwardMethod::Tun(lvs_model::Tunnel::Ipip)] {
            let found = removed_by(|rules| {
                service(rules).servers.get_mut(&name("r2")).unwrap().forward = method;
            });
            assert_eq!(found, [(RemovedPart::Method(target("r2")), 50)]);
        }
    }

    #[test]
    fn new_port_ends_connections_but_a_new_name_does_not() {
        let moved = removed_by(|rules| {
            service(rules).listener = Listener::Ports(Protocol::Tcp, Ports::one(81));
        });
        assert_eq!(moved, [(RemovedPart::Service(name("http")), 53)]);
        let renamed = removed_by(|rules| {
            let renamed = Service { name: name("www"), ..service(rules).clone() };
            rules.services = [(name("www"), renamed.into())].into();
        });
        assert_eq!(renamed, []);
    }

    #[test]
    fn removed_group_is_listed_with_its_services() {
        let found = removed_by(|rules| *rules = RuleSet::default());
        assert_matches!(found[..], [(RemovedPart::Vip(_), 53), (RemovedPart::Service(_), 53)]);
    }

    #[test]
    fn removed_server_counts_only_its_own_connections() {
        for drain in [None, Some(Duration::from_secs(60))] {
            let found = removed_by(|rules| {
                service(rules).servers.remove(&name("r1"));
                service(rules).drain_removed = drain;
            });
            let part = RemovedPart::Server { target: target("r1"), drains: drain.is_some() };
            assert_eq!(found, [(part, 3)]);
        }
    }

    #[test]
    fn losing_the_last_server_in_rotation_empties_the_pool() {
        let found = removed_by(|rules| {
            service(rules).servers.remove(&name("r1"));
            service(rules).servers.values_mut().for_each(|server| server.weight = Weight(0));
        });
        assert_matches!(found[..], [(RemovedPart::Pool(_), _), (RemovedPart::Server { .. }, 3)]);
    }

    #[test]
    fn weight_0_for_all_empties_the_pool() {
        let found = removed_by(|rules| {
            service(rules).servers.values_mut().for_each(|server| server.weight = Weight(0));
        });
        assert_eq!(found, [(RemovedPart::Pool(name("http")), 53)]);
    }

    #[test]
    fn emptied_pool_is_listed_before_its_servers() {
        let found = removed_by(|rules| service(rules).servers.clear());
        assert_eq!((&found[0], found.len()), (&(RemovedPart::Pool(name("http")), 53), 4));
    }
}
