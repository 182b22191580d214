//! Counts the connections to individual real servers from the directors' IPVS listings. No I/O.

use super::desired::{dest_key, service_keys};
use lvs_kernel::{
    ServiceKey,
    ipvs::listing::{ListedDest, ListedService, Listing, sort_key},
};
use lvs_model::{
    Protocol, RealServer, Service, VipName,
    state::{ClusterState, Target},
};
use std::collections::{BTreeMap, BTreeSet};

/// The connections to one real server of one service, across all directors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ServerConnections {
    /// Connections that may be in use.
    pub open: u64,
    /// Persistence templates.
    pub persistent: u64,
    /// True if any director still sends it new connections.
    pub takes_new: bool,
}

/// Counts connections for each target that exists. `tables` has one listing per director.
pub fn connections(
    state: &ClusterState,
    targets: &[Target],
    tables: &[Listing],
) -> BTreeMap<Target, ServerConnections> {
    let count = |target: &Target| {
        let service = state.rules.services.get(&target.service)?;
        let server = service.servers.get(&target.server)?;
        let is_synced = state.syncs(service);
        let mut sum = ServerConnections::default();
        for key in service_keys(state, service) {
            let listed = tables.iter().filter_map(|table| listed_service(table, &key));
            let dests: Vec<&ListedDest> =
                listed.filter_map(|service| listed_dest(service, server)).collect();
            sum.open += combine(is_synced, dests.iter().map(|dest| open_connections(&key, dest)));
            sum.persistent +=
                combine(is_synced, dests.iter().map(|dest| u64::from(dest.persistent)));
            sum.takes_new |= dests.iter().any(|dest| dest.dest.weight > 0);
        }
        Some((target.clone(), sum))
    };
    targets.iter().filter_map(count).collect()
}

/// Zeroes the connection counts of these groups' services.
pub fn clear_connections(state: &ClusterState, groups: &BTreeSet<VipName>, table: &mut Listing) {
    let services = state.rules.services.values().filter(|service| groups.contains(&service.vip));
    let keys: BTreeSet<_> = services.flat_map(|service| service_keys(state, service)).collect();
    let listed = table.services.iter_mut().filter(|service| keys.contains(&service.key));
    for dest in listed.flat_map(|service| &mut service.dests) {
        dest.active = 0;
        dest.inactive = 0;
        dest.persistent = 0;
    }
}

/// The entries of `table` for a service: one for each of its addresses and ports.
pub fn listed_services<'a>(
    state: &ClusterState,
    service: &Service,
    table: &'a Listing,
) -> Vec<&'a ListedService> {
    service_keys(state, service).iter().filter_map(|key| listed_service(table, key)).collect()
}

pub(super) fn listed_service<'a>(
    table: &'a Listing,
    key: &ServiceKey,
) -> Option<&'a ListedService> {
    let found = table.services.binary_search_by_key(&sort_key(key), |of| sort_key(&of.key));
    table.services.get(found.ok()?)
}

/// The entry of `service` for a real server.
pub fn listed_dest<'a>(service: &'a ListedService, server: &RealServer) -> Option<&'a ListedDest> {
    let found = service.dests.binary_search_by_key(&dest_key(server, &service.key), |of| of.key);
    service.dests.get(found.ok()?)
}

/// Combines the directors' counts. With connection sync each director has all connections, so take
/// the maximum.
pub(super) fn combine(is_synced: bool, each: impl Iterator<Item = u64>) -> u64 {
    if is_synced { each.max().unwrap_or_default() } else { each.sum() }
}

/// The connections to a destination that may be in use. IPVS counts every UDP flow as inactive
/// (`ip_vs_bind_dest` in `net/netfilter/ipvs/ip_vs_conn.c`). A mark service may carry UDP too, and
/// waiting two minutes for a closed TCP connection is better than cutting a flow.
pub fn open_connections(key: &ServiceKey, dest: &ListedDest) -> u64 {
    let inactive = match key {
        ServiceKey::Address { protocol: Protocol::Tcp | Protocol::Sctp, .. } => 0,
        ServiceKey::Address { protocol: Protocol::Udp, .. } | ServiceKey::Mark { .. } => {
            dest.inactive
        }
    };
    u64::from(dest.active) + u64::from(inactive)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{cluster, dest, http, service_key, target, vip};
    use lvs_kernel::{Dest, Family, ServiceOptions, ipvs::listing::Counters};
    use lvs_model::{ConnectionSync, ForwardMethod, Scheduler, Weight};

    fn table(key: ServiceKey, weight: u16, active: [u32; 2]) -> Listing {
        let listed = |(number, active)| ListedDest {
            key: dest(number),
            dest: Dest::plain(Weight(weight), ForwardMethod::Dr),
            active,
            inactive: 100,
            persistent: 1,
            counters: Counters::default(),
        };
        let service = ListedService {
            key,
            options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
            counters: Counters::default(),
            dests: [21, 22].into_iter().zip(active).map(listed).collect(),
        };
        Listing { services: vec![service], ..Listing::default() }
    }

    #[test]
    fn sums_one_servers_connections_across_directors() {
        let tables = [
            table(http(), 0, [3, 50]),
            table(http(), 0, [1, 50]),
            table(service_key(81), 1, [9, 9]),
        ];
        let count =
            |tables: &[Listing]| connections(&cluster(), &[target("r1"), target("r9")], tables);
        let summed = ServerConnections { open: 4, persistent: 2, takes_new: false };
        assert_eq!(count(&tables), [(target("r1"), summed)].into());
        assert!(
            count(&[table(http(), 0, [0, 0]), table(http(), 1, [0, 0])])[&target("r1")].takes_new,
            "one director is late"
        );
    }

    #[test]
    fn synced_connections_count_once() {
        let mut state = cluster();
        state.rules.ipvs.sync = Some(ConnectionSync::default());
        let counted = connections(
            &state,
            &[target("r1")],
            &[table(http(), 0, [3, 50]), table(http(), 0, [1, 50])],
        );
        assert_eq!(
            counted,
            [(target("r1"), ServerConnections { open: 3, persistent: 1, takes_new: false })].into()
        );
    }

    #[test]
    fn inactive_entries_count_for_udp_and_marks() {
        let table = table(http(), 0, [3, 0]);
        let count_for = |key: &ServiceKey| open_connections(key, &table.services[0].dests[0]);
        let by = |protocol| count_for(&ServiceKey::Address { protocol, address: vip(), port: 80 });
        assert_eq!(Protocol::ALL.map(by), [3, 103, 3]);
        assert_eq!(count_for(&ServiceKey::Mark { mark: 8, family: Family::V4 }), 103);
    }
}
