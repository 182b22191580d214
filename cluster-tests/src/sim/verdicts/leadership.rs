//! The state that a leader loses when it steps down.

use super::Millis;
use lvs_base::clock::BootInstant;
use lvs_model::{
    NodeName,
    state::{Target, VerdictChange},
    verdict::{LostObservers, ObserverCache},
};
use std::collections::{BTreeMap, BTreeSet};

/// The current leader and its state.
pub(super) struct Leadership {
    /// The leader's index.
    pub leader: Option<usize>,
    /// When it was elected, or the earliest time of the next election.
    pub since: Millis,
    /// Each target's observers and since when, excluding those that cannot run the check.
    pub observers: BTreeMap<Target, BTreeMap<NodeName, Millis>>,
    pub known: ObserverCache,
    pub lost: LostObservers,
    /// The pending proposal and its commit time.
    pub proposed: Option<(Millis, Vec<VerdictChange>)>,
    /// The inputs at the last evaluation: gossip changes, live members, revision and verdict
    /// changes.
    pub last_inputs: Option<(u64, BTreeSet<NodeName>, u64, u64)>,
    /// When a held-back change is due.
    pub recheck_at: Option<BootInstant>,
}

impl Leadership {
    pub fn new(now: Millis) -> Self {
        Self {
            leader: None,
            since: now,
            observers: BTreeMap::new(),
            known: ObserverCache::default(),
            lost: LostObservers::default(),
            proposed: None,
            last_inputs: None,
            recheck_at: None,
        }
    }
}
