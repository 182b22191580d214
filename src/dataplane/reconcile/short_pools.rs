//! Finds the pools that need the healthy servers that flap damping is holding back. No I/O.

use super::{Pool, SharedEvidence, Supply, VipsReady, judge};
use lvs_model::{
    NodeName, ServiceName,
    state::{ClusterState, Command, VerdictChange},
    verdict::{Damping, DynamicWeights},
};
use std::collections::{BTreeMap, BTreeSet};

/// The services that would use a dead server or the sorry server, have no server, or be below their
/// quorum if `due` were committed without the changes that `damping` delays.
pub fn short_pools(
    state: &ClusterState,
    due: &[VerdictChange],
    damping: &Damping,
    vips_ready: &BTreeMap<NodeName, VipsReady>,
    weights: &DynamicWeights,
) -> BTreeSet<ServiceName> {
    let (delayed, prompt): (Vec<_>, Vec<_>) =
        due.iter().cloned().partition(|change| damping.delays(change));
    let services: BTreeSet<ServiceName> =
        delayed.into_iter().map(|change| change.target.service).collect();
    if services.is_empty() {
        return services;
    }
    let mut after = state.clone();
    after.apply(&Command::Verdicts(prompt)).expect("verdicts are never refused");
    let evidence = SharedEvidence::new(&after, vips_ready, weights);
    let is_short = |name: &ServiceName| {
        let Some(service) = after.rules.services.get(name) else { return true };
        let decisions = judge(&evidence, service).decisions;
        after.without_quorum.contains(name)
            || decisions.iter().any(|decision| decision.presence.is_in_although_down())
            || Pool::split(&after, service, &decisions)
                .iter()
                .any(|pool| pool.supply() == Supply::None)
    };
    services.into_iter().filter(is_short).collect()
}

#[cfg(test)]
mod tests;
