//! Decides whether this node's replica lags behind the others or differs from the leader's.

use crate::gossip::ReplicaInfo;
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// Replication takes milliseconds, so a replica that has not caught up in this time lags.
const LAG_AFTER: Duration = Duration::from_secs(2);
/// A difference must last this long. The leader's report may be late, and a restored sole voter
/// needs time to adopt this node's state instead.
const DIFFERS_AFTER: Duration = Duration::from_secs(4);
/// After this long the node replaces its replica with the leader's.
const RESYNC_AFTER: Duration = Duration::from_secs(8);

/// The inputs of one evaluation.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplicaComparison {
    /// The last entry that this node has applied.
    pub applied: u64,
    /// The hash of its state at that entry, once the state is stable.
    pub hash: Option<u64>,
    /// The furthest entry that a reachable director or the leader reports.
    pub furthest: u64,
    /// The leader's report, if another node leads.
    pub leader: Option<ReplicaInfo>,
    /// A leader's log contradicts what this node has committed.
    pub conflict: bool,
    /// This node or a voter is short of CPU time, which delays replication to a sound replica too.
    pub is_delayed: bool,
}

/// The result of a [`ReplicaComparison`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicaJudgement {
    pub behind: bool,
    /// Its history differs from the leader's.
    pub differs: bool,
    /// The leader's state should be fetched now.
    pub resync: bool,
}

/// Tracks how long the replica has lagged or differed.
#[derive(Debug, Default)]
pub struct DivergenceTracker {
    /// An index that another node has reported and this one has not reached.
    awaited: Option<(u64, BootInstant)>,
    /// The applied index at which a difference was first seen.
    differing: Option<(u64, BootInstant)>,
    was_behind: bool,
}

impl DivergenceTracker {
    /// Evaluates one comparison.
    pub fn step(&mut self, seen: &ReplicaComparison, now: BootInstant) -> ReplicaJudgement {
        let ReplicaComparison { applied, hash, furthest, leader, conflict, is_delayed } = *seen;
        let awaited = self.awaited.filter(|(index, _)| applied < *index);
        // A lag that was found before the delay began still counts.
        let awaited = awaited.filter(|_| !is_delayed || self.was_behind);
        self.awaited = (applied < furthest).then(|| awaited.unwrap_or((furthest, now)));
        let disagrees = |leader: ReplicaInfo| match (hash, leader.hash) {
            (Some(ours), Some(theirs)) => {
                leader.applied < applied || (leader.applied == applied && ours != theirs)
            }
            (None, _) | (_, None) => false,
        };
        let differing = self.differing.filter(|(index, _)| *index == applied);
        self.differing = (conflict || leader.is_some_and(disagrees))
            .then(|| differing.unwrap_or((applied, now)));
        let lasts = |since: Option<(u64, BootInstant)>, time| {
            since.is_some_and(|(_, since)| now.saturating_since(since) >= time)
        };
        self.was_behind = lasts(self.awaited, LAG_AFTER);
        ReplicaJudgement {
            behind: self.was_behind,
            differs: lasts(self.differing, DIFFERS_AFTER),
            resync: lasts(self.differing, RESYNC_AFTER),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The judgement after one comparison per second.
    fn after(seconds: u64, seen: impl Fn(u64) -> ReplicaComparison) -> ReplicaJudgement {
        let mut tracker = DivergenceTracker::default();
        (0..=seconds)
            .map(|s| tracker.step(&seen(s), BootInstant::from_boot(Duration::from_secs(s))))
            .last()
            .unwrap()
    }

    fn leader(applied: u64, hash: u64) -> Option<ReplicaInfo> {
        Some(ReplicaInfo { applied, hash: Some(hash), ..ReplicaInfo::default() })
    }

    #[test]
    fn stuck_replica_lags_but_busy_one_does_not() {
        let stuck =
            |_| ReplicaComparison { applied: 5, furthest: 9, ..ReplicaComparison::default() };
        assert_eq!((after(1, stuck).behind, after(2, stuck).behind), (false, true));
        let busy = |s| ReplicaComparison {
            applied: 10 * s,
            furthest: 10 * s + 3,
            ..ReplicaComparison::default()
        };
        assert_eq!(after(60, busy), ReplicaJudgement::default());
    }

    #[test]
    fn delay_neither_starts_nor_ends_lag() {
        let stuck = ReplicaComparison { applied: 5, furthest: 9, ..ReplicaComparison::default() };
        assert!(!after(60, |_| ReplicaComparison { is_delayed: true, ..stuck }).behind);
        assert!(after(60, |s| ReplicaComparison { is_delayed: s > 2, ..stuck }).behind);
        assert!(after(60, |s| ReplicaComparison { is_delayed: s < 58, ..stuck }).behind);
    }

    #[test]
    fn divergence_from_leader_causes_resync() {
        let own = ReplicaComparison { applied: 9, hash: Some(1), ..ReplicaComparison::default() };
        for seen in [
            ReplicaComparison { leader: leader(9, 2), ..own },
            ReplicaComparison { leader: leader(7, 2), ..own },
            ReplicaComparison { conflict: true, ..own },
        ] {
            assert_eq!(after(3, |_| seen), ReplicaJudgement::default());
            assert_eq!(
                after(4, |_| seen),
                ReplicaJudgement { differs: true, ..ReplicaJudgement::default() }
            );
            assert!(after(8, |_| seen).resync);
        }
        assert_eq!(
            after(60, |_| ReplicaComparison { leader: leader(9, 1), ..own }),
            ReplicaJudgement::default()
        );
    }

    #[test]
    fn late_leader_report_is_not_divergence() {
        let seen = |s| ReplicaComparison {
            applied: 10 + s / 2,
            hash: Some(s),
            leader: leader(9 + s / 2, 0),
            ..ReplicaComparison::default()
        };
        assert_eq!(after(60, seen), ReplicaJudgement::default());
    }
}
