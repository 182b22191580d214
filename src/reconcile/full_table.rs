//! Computes the IPVS table that a configuration gives while all its servers are up.

use super::{
    desired::{configured_options, dest_key, service_keys},
    slow_start::weight_in_kernel,
};
use lvs_kernel::{Counters, Dest, ListedDest, ListedService, Listing, ServiceKey, sort_key};
use lvs_model::{
    RealServer, Service,
    state::{ClusterState, RuleSet},
};

/// Returns the table of a director, in ipvsadm's order. It has no sorry servers, and no members
/// that a pool selects by label.
pub fn full_table(rules: &RuleSet) -> Listing {
    let state = ClusterState { rules: rules.clone().into(), ..ClusterState::default() };
    let of_service = |service: &Service| -> Vec<ListedService> {
        service_keys(&state, service).into_iter().map(|key| listed(service, key)).collect()
    };
    let mut services: Vec<_> = rules.services.values().flat_map(|each| of_service(each)).collect();
    services.sort_by_key(|service| sort_key(&service.key));
    Listing { services, ..Listing::default() }
}

fn listed(service: &Service, key: ServiceKey) -> ListedService {
    let vip = key.address().unwrap_or(key.family().unspecified());
    let dest = |server: &RealServer| {
        let dest = Dest::plain(server.weight, server.forward).with_thresholds(server.thresholds);
        ListedDest {
            key: dest_key(server, &key),
            dest: Dest { weight: weight_in_kernel(service, None, dest.weight), ..dest },
            active: 0,
            inactive: 0,
            persistent: 0,
            counters: Counters::default(),
        }
    };
    let servers = service.servers.values().filter(|server| server.can_serve(&vip));
    let mut dests: Vec<ListedDest> = servers.map(dest).collect();
    dests.sort_by_key(|dest| dest.key);
    ListedService {
        key,
        options: configured_options(service, key.family()),
        counters: Counters::default(),
        dests,
    }
}
