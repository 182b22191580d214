//! Tracks the observers that have had no results for so long that the others decide without them.

use super::ObserverReports;
use crate::{NodeName, state::ClusterState};
use lvs_base::clock::BootInstant;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Longer than a restart of an agent. Also longer than the other side of a partition needs to stop
/// using committed verdicts (see `Leaderless`), in case it is the leader that is cut off.
pub(super) const LOST_AFTER: Duration = Duration::from_secs(6);

/// The members without any health check result: unreachable, or restarting again and again.
#[derive(Clone, Debug, Default)]
pub struct LostObservers {
    missing_since: BTreeMap<NodeName, BootInstant>,
    lost: BTreeSet<NodeName>,
}

impl LostObservers {
    /// Updates the timers. They run only while this node has a Raft quorum: a node that returns
    /// from a partition must wait for gossip before it counts the others as lost.
    pub fn update(
        &mut self,
        state: &ClusterState,
        reports: &ObserverReports<'_>,
        has_quorum: bool,
        now: BootInstant,
    ) {
        let is_missing = |node: &&NodeName| {
            has_quorum && !reports.get(*node).is_some_and(|report| report.has_results())
        };
        let since =
            |node: &NodeName| (node.clone(), self.missing_since.get(node).copied().unwrap_or(now));
        self.missing_since = state.nodes.keys().filter(is_missing).map(since).collect();
        let lost = self.missing_since.iter().filter(|(_, since)| **since + LOST_AFTER <= now);
        self.lost = lost.map(|(node, _)| node.clone()).collect();
    }

    /// The members that do not count toward a majority.
    pub fn names(&self) -> &BTreeSet<NodeName> {
        &self.lost
    }

    /// The time at which the next member is lost.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.missing_since
            .iter()
            .filter(|(node, _)| !self.lost.contains(*node))
            .map(|(_, since)| *since + LOST_AFTER)
            .min()
    }
}
