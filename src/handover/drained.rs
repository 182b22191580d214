//! Lists the drained servers of the groups that this director holds.

use super::transits::GroupNames;
use lvs_model::{Halt, ServiceName, state::ClusterState};
use std::{collections::BTreeSet, net::IpAddr};

/// The addresses of drained servers, each with its service.
pub(super) type DrainedServers = BTreeSet<(ServiceName, IpAddr)>;

/// The servers of the `held` groups that are drained, or are draining after their removal.
pub(super) fn drained_servers(state: &ClusterState, held: &GroupNames) -> DrainedServers {
    let mut drained = DrainedServers::new();
    for (target, overrides) in state.maintenance.iter() {
        if overrides.halt.is_some_and(|halt| halt.value == Halt::Drained)
            && let Some((service, server)) = state.rules.server(target)
        {
            drained.insert((service.name.clone(), server.address));
        }
    }
    for (service, removed) in state.draining.by_service() {
        drained.extend(removed.iter().map(|one| (service.clone(), one.server.address)));
    }
    let services = &state.rules.services;
    drained.retain(|(name, _)| services.get(name).is_some_and(|found| held.contains(&found.vip)));
    drained
}
