//! Selects the desired services whose scheduler hashes clients to servers. Pure.

use super::desired::{Desired, dest_key, service_keys};
use lvs_kernel::ipvs::hash_order::{HashedServices, depends_on_order};
use lvs_model::{Scheduler, state::ClusterState};

/// A drained server of an `mh` service keeps the share of its configured weight, so that draining
/// it moves no client of another server.
pub(super) fn hashed(state: &ClusterState, desired: &Desired) -> HashedServices {
    let mut hashed = HashedServices::new();
    for service in state
        .rules
        .services
        .values()
        .filter(|service| depends_on_order(service.scheduler.kernel_name()))
    {
        for key in service_keys(state, service) {
            let Some(wanted) = desired.services.get(&key) else { continue };
            let servers = state
                .connected_servers(service)
                .filter(|server| service.scheduler == Scheduler::Mh && server.weight.0 > 0);
            let weights =
                servers.map(|server| (dest_key(server, &key), u32::from(server.weight.0)));
            hashed.insert(
                key,
                weights
                    .filter(|(dest, _)| wanted.dests.get(dest).is_some_and(|dest| dest.weight == 0))
                    .collect(),
            );
        }
    }
    hashed
}
