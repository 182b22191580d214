//! Counts the times that this director started receiving other directors' sync messages. It misses
//! connections opened before each such start.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_model::NodeName;
use std::{collections::BTreeMap, time::Duration};

/// With the agent's settings, IPVS resends an active connection every 30 s, and batches for up to 3
/// s.
const SYNC_ROUND: Duration = Duration::from_secs(33);

/// Counts sync daemon starts, and reconnections per director.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncRestarts {
    /// Starts of the local sync daemon.
    starts: usize,
    /// The times that each director became reachable again after a gap.
    reconnections: BTreeMap<NodeName, usize>,
}

impl SyncRestarts {
    /// The current counts.
    pub fn current(starts: usize, view: &ClusterView) -> Self {
        let returned = view.nodes.iter().filter(|(_, peer)| peer.returns > 0);
        Self {
            starts,
            reconnections: returned.map(|(node, peer)| (node.clone(), peer.returns)).collect(),
        }
    }

    /// Returns true if sync from `director` has restarted since `earlier`.
    pub fn has_restarted_since(&self, earlier: &SyncRestarts, director: &NodeName) -> bool {
        let returns =
            |until: &SyncRestarts| until.reconnections.get(director).copied().unwrap_or_default();
        self.starts > earlier.starts || returns(self) > returns(earlier)
    }
}

/// The period after a daemon start in which IPVS first receives all active connections. It matters
/// when keepalived holds a VIP, because keepalived cannot be queried for its table.
#[derive(Clone, Copy, Debug, Default)]
pub struct FirstSyncRound {
    starts: usize,
    ends: Option<BootInstant>,
}

impl FirstSyncRound {
    /// Updates the period from the count of daemon starts.
    pub fn step(&mut self, starts: usize, now: BootInstant) {
        if starts > self.starts {
            self.ends = Some(now + SYNC_ROUND);
        }
        self.starts = starts;
        self.ends.take_if(|ends| now >= *ends);
    }

    /// The end of the period; `None` if it is over.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.ends
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::state::fixture::name;

    #[test]
    fn daemon_start_affects_all_and_reconnect_only_one() {
        let until = |starts, of_d2, of_d3| {
            let peer = |returns| NodeView { live: true, returns, ..NodeView::default() };
            let view = ClusterView {
                nodes: [(name("d2"), peer(of_d2)), (name("d3"), peer(of_d3))].into(),
            };
            SyncRestarts::current(starts, &view)
        };
        let restarted = |now: &SyncRestarts, earlier: &SyncRestarts| {
            ["d2", "d3"].map(|node| now.has_restarted_since(earlier, &name(node)))
        };
        let known = until(1, 0, 2);
        assert_eq!(restarted(&known, &SyncRestarts::default()), [true, true]);
        assert_eq!(restarted(&known, &known), [false, false]);
        assert_eq!(restarted(&until(1, 1, 2), &known), [true, false]);
        assert_eq!(restarted(&until(2, 0, 2), &known), [true, true]);
        // After a withdrawal the counts are reset.
        assert_eq!(restarted(&until(0, 0, 0), &known), [false, false]);
    }

    #[test]
    fn first_round_restarts_with_daemon_and_expires() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let mut round = FirstSyncRound::default();
        let mut after = |starts, seconds| {
            round.step(starts, at(seconds));
            round.deadline()
        };
        assert_eq!(after(0, 1), None);
        assert_eq!([after(1, 10), after(1, 42), after(1, 43)], [Some(at(43)), Some(at(43)), None]);
        assert_eq!(
            [after(2, 50), after(2, 60)],
            [Some(at(83)); 2],
            "another program stopped the daemon"
        );
        assert_eq!(
            [after(0, 90), after(1, 100)],
            [None, Some(at(133))],
            "the node was withdrawn meanwhile"
        );
    }
}
