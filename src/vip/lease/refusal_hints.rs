//! Hints in refusals that the holder's membership or round is outdated. A single voter is not
//! trusted, because it may lie.

use super::message::Round;
use lvs_model::{LeaseMembership, NodeId};
use std::collections::BTreeMap;

/// Highest round. Rounds start at the Unix time in microseconds, and catching up adds little.
pub(super) const MAX_ROUND: Round = 1 << 60;
/// No real clock gives a higher round (year 2255). A single voter's hint is accepted only below
/// this, so that it cannot exhaust the rounds.
const MAX_CLOCK_ROUND: Round = 1 << 53;

/// The hints received in one round, by voter.
#[derive(Clone, Debug, Default)]
pub(super) struct RefusalHints {
    memberships: BTreeMap<NodeId, LeaseMembership>,
    rounds: BTreeMap<NodeId, Round>,
}

impl RefusalHints {
    /// Records a voter's newer membership.
    pub fn record_membership(&mut self, by: NodeId, membership: LeaseMembership) {
        self.memberships.insert(by, membership);
    }

    /// Records the last round that a voter has seen from this node.
    pub fn record_round(&mut self, by: NodeId, last: Round) {
        if last < MAX_ROUND {
            self.rounds.insert(by, last);
        }
    }

    /// The newest membership that `min_voters` voters reported with the same id and voter sets.
    /// Comparing ids alone would let a liar pair a real id with its own voter sets, which honest
    /// voters could not detect.
    pub fn newer_membership(&self, min_voters: usize) -> Option<&LeaseMembership> {
        let named_alike = |membership: &&LeaseMembership| {
            let alike = |other: &&LeaseMembership| {
                other.id == membership.id && other.voters == membership.voters
            };
            self.memberships.values().filter(alike).count() >= min_voters
        };
        self.memberships.values().filter(named_alike).max_by_key(|membership| membership.id)
    }

    /// The highest round that at least `min_voters` voters have seen.
    pub fn last_round(&self, min_voters: usize) -> Option<Round> {
        let mut named: Vec<Round> = self.rounds.values().copied().collect();
        named.sort_unstable_by_key(|round| std::cmp::Reverse(*round));
        named.get(min_voters.checked_sub(1)?).copied()
    }

    /// The highest round reported by any voter that a real clock could give.
    pub fn plausible_round(&self) -> Option<Round> {
        self.rounds.values().copied().filter(|last| *last < MAX_CLOCK_ROUND).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::MembershipId;

    fn named(index: u64) -> LeaseMembership {
        LeaseMembership {
            id: MembershipId { term: 1, leader: NodeId(1), index },
            ..LeaseMembership::default()
        }
    }

    #[test]
    fn one_voter_is_not_enough_when_two_are_required() {
        let mut hints = RefusalHints::default();
        hints.record_membership(NodeId(1), named(u64::MAX));
        hints.record_membership(NodeId(1), named(7));
        hints.record_round(NodeId(1), 900);
        assert_eq!((hints.newer_membership(2), hints.last_round(2)), (None, None));
        assert_eq!((hints.newer_membership(1), hints.last_round(1)), (Some(&named(7)), Some(900)));
    }

    #[test]
    fn liar_cannot_raise_the_round() {
        let mut hints = RefusalHints::default();
        for (voter, last) in [(1, MAX_ROUND - 1), (2, 6), (3, 5)] {
            hints.record_round(NodeId(voter), last);
        }
        assert_eq!(hints.last_round(2), Some(6));
    }

    #[test]
    fn membership_needs_two_identical_reports() {
        let mut hints = RefusalHints::default();
        hints.record_membership(NodeId(1), named(u64::MAX));
        hints.record_membership(NodeId(2), named(6));
        hints.record_membership(
            NodeId(3),
            LeaseMembership { voters: vec![[NodeId(3)].into()], ..named(6) },
        );
        assert_eq!(hints.newer_membership(2), None);
        hints.record_membership(NodeId(4), named(6));
        assert_eq!(hints.newer_membership(2), Some(&named(6)));
    }

    #[test]
    fn impossible_rounds_are_ignored() {
        let mut hints = RefusalHints::default();
        hints.record_round(NodeId(1), u64::MAX);
        hints.record_round(NodeId(2), MAX_ROUND);
        assert_eq!(hints.last_round(1), None);
        hints.record_round(NodeId(1), MAX_ROUND - 1);
        assert_eq!(
            (hints.last_round(1), hints.plausible_round()),
            (Some(MAX_ROUND - 1), None),
            "implausible from a single voter"
        );
        hints.record_round(NodeId(2), 900);
        assert_eq!(hints.plausible_round(), Some(900));
    }
}
