//! The observers of all targets, cached because each target costs one hash per node. The cache is
//! valid until the configuration, the members or their availability change.

use super::{
    Finding, ObserverReports,
    fingerprint::asked_of,
    observers::{Observed, observers},
};
use crate::{shared::Shared, NodeName, NodeRecord, RealServer, Service, state::{ClusterState, Target}};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The observers of one target and the check that they run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChosenObservers {
    /// The combined check fingerprint, cached because computing it is slower than a lookup.
    pub asked: u32,
    /// Shared between targets that have the same observers.
    pub names: Shared<BTreeSet<NodeName>>,
}

/// The observers of each target that has a check.
pub type TargetObservers = BTreeMap<Target, ChosenObservers>;

/// The nodes available as observers.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Witnesses {
    /// The reachable nodes.
    pub live: BTreeSet<NodeName>,
    /// By target, the nodes that are unable to check it or run late. Others replace them if
    /// possible.
    pub unable: BTreeMap<Target, BTreeSet<NodeName>>,
}

impl Witnesses {
    /// Builds the pool from gossip, ignoring observations of outdated checks.
    pub fn heard(state: &ClusterState, heard: &ObserverReports<'_>) -> Self {
        let (mut live, mut unable) = (BTreeSet::new(), BTreeMap::<Target, BTreeSet<NodeName>>::new());
        for (node, report) in heard.iter().filter(|(_, report)| report.live) {
            live.insert((*node).clone());
            for (target, said) in report.observations {
                let has_no_vote = matches!(said.seen, Finding::Unable | Finding::Late);
                if has_no_vote && asked_of(state, target) == Some(said.fingerprint) {
                    unable.entry(target.clone()).or_default().insert((*node).clone());
                }
            }
        }
        Self { live, unable }
    }
}

/// Chooses the observers of all targets.
pub fn observers_of_targets(state: &ClusterState, witnesses: &Witnesses) -> TargetObservers {
    let none = BTreeSet::new();
    let mut known = BTreeMap::<BTreeSet<NodeName>, Shared<BTreeSet<NodeName>>>::new();
    let of = |(target, service, server): (Target, &Service, &RealServer)| {
        let unable = witnesses.unable.get(&target).unwrap_or(&none);
        let observed = Observed::of(state, &state.rules, service, server);
        let names = observers(&observed, &state.nodes, &witnesses.live, unable);
        let names = known.entry(names).or_insert_with_key(|names| names.clone().into()).clone();
        (target, ChosenObservers { asked: observed.asked, names })
    };
    state.rules.checked_targets().map(of).collect()
}

/// The largest number of observers of any target.
pub fn most_observers(observers: &TargetObservers) -> usize {
    observers.values().map(|chosen| chosen.names.len()).max().unwrap_or(0)
}

/// The nodes that would observe the target if they were able to, and have been replaced.
///
/// They keep probing, so that they return as soon as possible. This includes a replacement that is
/// itself unable: if it stopped reporting that, it would be chosen again in an endless cycle.
pub fn replaced(state: &ClusterState, witnesses: &Witnesses, observers: &TargetObservers, target: &Target) -> BTreeSet<NodeName> {
    let unable = witnesses.unable.get(target).into_iter().flatten();
    unable.filter(|node| tries_on(state, witnesses, observers, target, node)).cloned().collect()
}

/// Returns true if `node` is one of [`replaced_observers`].
pub fn tries_on(
    state: &ClusterState,
    witnesses: &Witnesses,
    observers: &TargetObservers,
    target: &Target,
    node: &NodeName,
) -> bool {
    let service = state.rules.services.get(&target.service);
    let observed = service.and_then(|service| {
        let server = service.servers.get(&target.server)?;
        Some(Observed::of(state, &state.rules, service, server))
    });
    let (Some(unable), Some(observed)) = (witnesses.unable.get(target), observed) else { return false };
    let stands = observers.get(target).is_some_and(|chosen| chosen.names.contains(node));
    let others: BTreeSet<NodeName> = unable.iter().filter(|other| *other != node).cloned().collect();
    let chosen = || super::observers(&observed, &state.nodes, &witnesses.live, &others);
    unable.contains(node) && !stands && chosen().contains(node)
}

/// Caches the observers, keyed by their inputs.
#[derive(Default)]
pub struct KnownObservers {
    from: Option<From>,
    observers: Arc<TargetObservers>,
}

#[derive(PartialEq)]
struct From {
    revision: u64,
    nodes: BTreeMap<NodeName, NodeRecord>,
    witnesses: Witnesses,
}

impl KnownObservers {
    /// Returns the cached observers if the inputs are unchanged. Within a cluster, equal revisions
    /// mean equal configurations.
    pub fn get(&self, state: &ClusterState, witnesses: &Witnesses) -> Option<Arc<TargetObservers>> {
        let stands = |from: &&From| from.revision == state.revision && from.witnesses == *witnesses && from.nodes == state.nodes;
        self.from.as_ref().filter(stands).map(|_| self.observers.clone())
    }

    /// Stores the result of [`observers_of_targets`] for these inputs.
    pub fn put(&mut self, state: &ClusterState, witnesses: &Witnesses, observers: TargetObservers) -> Arc<TargetObservers> {
        self.from = Some(From { revision: state.revision, nodes: state.nodes.clone(), witnesses: witnesses.clone() });
        self.observers = Arc::new(observers);
        self.observers.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Verdict, fixture::{cluster, name}};

    #[test]
    fn cache_is_invalidated_by_inputs_but_not_by_verdicts() {
        let first = cluster();
        let mut judged = first.clone();
        judged.verdicts.values_mut().for_each(|verdict| verdict.0 = Verdict::Down);
        let mut fewer = first.clone();
        fewer.revision += 1;
        fewer.rules.services.values_mut().for_each(|service| drop(service.servers.pop_first()));
        let mut smaller = first.clone();
        smaller.nodes.pop_last();
        let heard = |names: &[&str]| Witnesses { live: names.iter().map(|node| name(node)).collect(), ..Witnesses::default() };
        let (all, some) = (heard(&["d1", "d2", "r1", "r2"]), heard(&["d1", "r2"]));
        let mut known = KnownObservers::default();
        assert_eq!(known.get(&first, &all), None);
        let before = known.put(&first, &all, observers_of_targets(&first, &all));
        assert_eq!(*before, observers_of_targets(&judged, &all));
        assert!(known.get(&judged, &all).is_some_and(|now| Arc::ptr_eq(&before, &now)));
        for (state, live) in [(&first, &some), (&fewer, &all), (&smaller, &all)] {
            assert_eq!(known.get(state, live), None);
        }
    }
}
