//! Finds the pools that need the healthy servers that flap damping is holding back. No I/O.

use super::{Class, Pool, SharedEvidence, VipsReady, judge};
use lvs_model::{
    NodeName, ServiceName,
    state::{ClusterState, Command, VerdictChange},
    verdict::{Damping, DynamicWeights},
};
use std::collections::{BTreeMap, BTreeSet};

/// The services that could not do without the servers that `damping` delays, once the rest of `due`
/// is committed. As with slow servers, at least half of a pool must be idle, and here also steady.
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
                .any(|pool| is_mostly_troubled(pool, damping, weights))
    };
    services.into_iter().filter(is_short).collect()
}

fn is_mostly_troubled(pool: &Pool<'_>, damping: &Damping, weights: &DynamicWeights) -> bool {
    let mut troubled = 0;
    let mut steady = 0;
    for decision in pool.decisions.iter().filter(|decision| decision.class != Class::SetAside) {
        let is_busy = weights.get(&decision.target).is_some_and(|reported| reported.is_busy);
        if is_busy || damping.is_unsteady(&decision.target) {
            troubled += 1;
        } else if decision.takes_new() {
            steady += 1;
        }
    }
    steady < troubled.max(1)
}

#[cfg(test)]
mod tests;
