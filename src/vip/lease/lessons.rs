//! Hints in refusals that the holder's membership or round is outdated. A single voter is not
//! trusted, because it may lie.

use lvs_model::LeaseMembership;
use super::message::Round;
use lvs_model::NodeId;
use std::collections::BTreeMap;

/// Highest round. Rounds start at the Unix time in microseconds, and catching up adds little.
pub(super) const LAST_ROUND: Round = 1 << 60;
/// No real clock gives a higher round (year 2255). A single voter's hint is accepted only below
/// this, so that it cannot exhaust the rounds.
const LAST_OF_A_CLOCK: Round = 1 << 53;

/// The hints received in one round, by voter.
#[derive(Clone, Debug, Default)]
pub(super) struct Lessons {
    memberships: BTreeMap<NodeId, LeaseMembership>,
    rounds: BTreeMap<NodeId, Round>,
}

impl Lessons {
    /// Records a voter's newer membership.
    pub fn membership(&mut self, by: NodeId, membership: LeaseMembership) {
        self.memberships.insert(by, membership);
    }

    /// Records the last round that a voter has seen from this node.
    pub fn round(&mut self, by: NodeId, last: Round) {
        if last < LAST_ROUND {
            self.rounds.insert(by, last);
        }
    }

    /// The newest membership that `min_voters` voters reported with the same id and voter sets.
    /// Comparing ids alone would let a liar pair a real id with its own voter sets, which honest
    /// voters could not detect.
    pub fn newer_membership(&self, voices: usize) -> Option<&LeaseMembership> {
        let named_alike = |membership: &&LeaseMembership| {
            let alike = |other: &&LeaseMembership| other.id == membership.id && other.voters == membership.voters;
            self.memberships.values().filter(alike).count() >= voices
        };
        self.memberships.values().filter(named_alike).max_by_key(|membership| membership.id)
    }

    /// The highest round that at least `min_voters` voters have seen.
    pub fn last_round(&self, voices: usize) -> Option<Round> {
        let mut named: Vec<Round> = self.rounds.values().copied().collect();
        named.sort_unstable_by_key(|round| std::cmp::Reverse(*round));
        named.get(voices.checked_sub(1)?).copied()
    }

    /// The highest round reported by any voter that a real clock could give.
    pub fn likely_round(&self) -> Option<Round> {
        self.rounds.values().copied().filter(|last| *last < LAST_OF_A_CLOCK).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::MembershipId;

    fn named(index: u64) -> LeaseMembership {
        LeaseMembership { id: MembershipId { term: 1, leader: NodeId(1), index }, ..LeaseMembership::default() }
    }

    #[test]
    fn one_voter_is_not_enough_when_two_are_required() {
        let mut lessons = Lessons::default();
        lessons.membership(NodeId(1), named(u64::MAX));
        lessons.membership(NodeId(1), named(7));
        lessons.round(NodeId(1), 900);
        assert_eq!((lessons.newer_membership(2), lessons.last_round(2)), (None, None));
        assert_eq!((lessons.newer_membership(1), lessons.last_round(1)), (Some(&named(7)), Some(900)));
    }

    #[test]
    fn liar_cannot_raise_the_round() {
        let mut lessons = Lessons::default();
        for (voter, last) in [(1, LAST_ROUND - 1), (2, 6), (3, 5)] {
            lessons.round(NodeId(voter), last);
        }
        assert_eq!(lessons.last_round(2), Some(6));
    }

    #[test]
    fn membership_needs_two_identical_reports() {
        let mut lessons = Lessons::default();
        lessons.membership(NodeId(1), named(u64::MAX));
        lessons.membership(NodeId(2), named(6));
        lessons.membership(NodeId(3), LeaseMembership { voters: vec![[NodeId(3)].into()], ..named(6) });
        assert_eq!(lessons.newer_membership(2), None);
        lessons.membership(NodeId(4), named(6));
        assert_eq!(lessons.newer_membership(2), Some(&named(6)));
    }

    #[test]
    fn impossible_rounds_are_ignored() {
        let mut lessons = Lessons::default();
        lessons.round(NodeId(1), u64::MAX);
        lessons.round(NodeId(2), LAST_ROUND);
        assert_eq!(lessons.last_round(1), None);
        lessons.round(NodeId(1), LAST_ROUND - 1);
        assert_eq!((lessons.last_round(1), lessons.likely_round()), (Some(LAST_ROUND - 1), None), "implausible from a single voter");
        lessons.round(NodeId(2), 900);
        assert_eq!(lessons.likely_round(), Some(900));
    }
}
