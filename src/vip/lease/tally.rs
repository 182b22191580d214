//! Counts the responses to one lease request: won, lost or pending, and when a majority can be
//! free.

use super::{majority_of_each, message::Round, refusal_hints::RefusalHints};
use lvs_base::clock::BootInstant;
use lvs_model::{LeaseMembership, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RoundResult {
    /// A majority of every voter set has granted.
    Won,
    /// Outstanding responses could still win the round.
    Pending,
    /// A majority is no longer possible.
    Lost,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct VoterRefusal {
    /// Earliest time at which the voter could grant.
    pub free_at: BootInstant,
    /// The node that has the voter's promise.
    pub held_by: Option<NodeId>,
    /// True if the refusal may be for a duplicate of a request that was granted.
    pub may_have_granted: bool,
}

/// The content of a round's request.
#[derive(Clone, Debug)]
pub(super) struct RoundParams {
    pub ttl: Duration,
    pub pre_vote: bool,
    pub addresses: Arc<BTreeSet<IpAddr>>,
}

/// The responses to one round, counted with the membership in its request.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    pub round: Round,
    /// The time just before the request was sent.
    pub t0: BootInstant,
    pub ttl: Duration,
    /// Grants of a pre-vote promise nothing.
    pub pre_vote: bool,
    pub hints: RefusalHints,
    /// The requested addresses.
    pub addresses: Arc<BTreeSet<IpAddr>>,
    voters: Vec<BTreeSet<NodeId>>,
    /// Voters that granted, each with the addresses it withheld.
    granted: BTreeMap<NodeId, BTreeSet<IpAddr>>,
    refused: BTreeMap<NodeId, VoterRefusal>,
}

impl Tally {
    pub fn new(
        round: Round,
        t0: BootInstant,
        params: RoundParams,
        membership: &LeaseMembership,
    ) -> Self {
        let RoundParams { ttl, pre_vote, addresses } = params;
        let voters = membership.voters.clone();
        let hints = RefusalHints::default();
        let granted = BTreeMap::new();
        let refused = BTreeMap::new();
        Self { round, t0, ttl, pre_vote, hints, addresses, voters, granted, refused }
    }

    /// Counts a grant of all but the `lacking` addresses. It overrides refusals in the same round,
    /// which can only be for duplicates.
    pub fn grant(&mut self, by: NodeId, lacking: BTreeSet<IpAddr>) {
        if self.is_voter(by) {
            self.granted.entry(by).or_insert(lacking);
        }
    }

    pub fn refuse(&mut self, by: NodeId, refusal: VoterRefusal) {
        if self.is_voter(by) {
            self.refused.insert(by, refusal);
        }
    }

    /// The result so far. Only grants that include all `needed` addresses count. With
    /// `both_majorities` off (simulation only), the newest voter set decides alone.
    pub fn outcome(&self, needed: &BTreeSet<IpAddr>, both_majorities: bool) -> RoundResult {
        let sets = self.deciding_sets(both_majorities);
        let grants = |lacking: &BTreeSet<IpAddr>| lacking.is_disjoint(needed);
        let may_still_grant = |node: &NodeId| {
            self.granted.get(node).map_or_else(|| !self.refused.contains_key(node), grants)
        };
        if majority_of_each(sets, |node| self.granted.get(node).is_some_and(grants)) {
            RoundResult::Won
        } else if majority_of_each(sets, may_still_grant) {
            RoundResult::Pending
        } else {
            RoundResult::Lost
        }
    }

    /// The addresses that a majority of every voter set has granted so far.
    pub fn won_addresses(&self, both_majorities: bool) -> impl Iterator<Item = IpAddr> + '_ {
        let sets = self.deciding_sets(both_majorities);
        let has_granted = |node: &NodeId, address: &IpAddr| {
            self.granted.get(node).is_some_and(|lacking| !lacking.contains(address))
        };
        self.addresses
            .iter()
            .copied()
            .filter(move |address| majority_of_each(sets, |node| has_granted(node, address)))
    }

    fn deciding_sets(&self, both_majorities: bool) -> &[BTreeSet<NodeId>] {
        if both_majorities {
            &self.voters[..]
        } else {
            &self.voters[self.voters.len().saturating_sub(1)..]
        }
    }

    /// The round's voters, possibly with duplicates.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.iter().flatten().copied()
    }

    /// Number of voters that must agree on a hint: two, so that one liar has no effect. With one or
    /// two voters, one of them can block the candidate anyway.
    pub fn hint_threshold(&self) -> usize {
        if self.voters().collect::<BTreeSet<_>>().len() > 2 { 2 } else { 1 }
    }

    /// Returns true if the voter granted this round, or may have.
    pub fn may_hold_a_promise(&self, node: NodeId) -> bool {
        let may_have_granted = |refusal: &VoterRefusal| refusal.may_have_granted;
        !self.pre_vote
            && (self.granted.contains_key(&node)
                || self.refused.get(&node).is_none_or(may_have_granted))
    }

    /// Time at which a majority of every voter set can be free, or `None` if that depends on silent
    /// voters. A voter that granted is free at `now`. `sooner` gives an earlier release time for a
    /// promise's holder, if one is known.
    pub fn free_at(
        &self,
        now: BootInstant,
        sooner: impl Fn(NodeId) -> Option<BootInstant>,
    ) -> Option<BootInstant> {
        let majority_free_at = |set: &BTreeSet<NodeId>| {
            let mut times: Vec<BootInstant> =
                set.iter().filter_map(|node| self.voter_free_at(node, now, &sooner)).collect();
            times.sort_unstable();
            times.get(set.len() / 2).copied()
        };
        let times: Option<Vec<BootInstant>> = self.voters.iter().map(majority_free_at).collect();
        times?.into_iter().max()
    }

    /// Time at which all voters that responded are free.
    pub fn all_free_at(
        &self,
        now: BootInstant,
        sooner: impl Fn(NodeId) -> Option<BootInstant>,
    ) -> BootInstant {
        self.refused
            .keys()
            .filter_map(|node| self.voter_free_at(node, now, &sooner))
            .max()
            .unwrap_or(now)
    }

    fn voter_free_at(
        &self,
        node: &NodeId,
        now: BootInstant,
        sooner: impl Fn(NodeId) -> Option<BootInstant>,
    ) -> Option<BootInstant> {
        if self.granted.contains_key(node) {
            return Some(now);
        }
        let refusal = self.refused.get(node)?;
        let reported = refusal.free_at.max(now);
        Some(refusal.held_by.and_then(sooner).map_or(reported, |sooner| sooner.min(reported)))
    }

    /// Returns true if a majority of every voter set has promised to a node other than `me`.
    pub fn is_promised_to_another(&self, me: NodeId) -> bool {
        let another = |node: &NodeId| {
            self.refused.get(node).and_then(|refusal| refusal.held_by).is_some_and(|by| by != me)
        };
        majority_of_each(&self.voters, |node| !self.granted.contains_key(node) && another(node))
    }

    /// The nodes that the refusals name as holders.
    fn named_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.refused.values().filter_map(|refusal| refusal.held_by)
    }

    /// The holder that most refusals name.
    pub fn most_named_holder(&self) -> Option<NodeId> {
        let mentions = |node: &NodeId| self.named_holders().filter(|named| named == node).count();
        self.named_holders().max_by_key(mentions)
    }

    pub fn has_grants(&self) -> bool {
        !self.granted.is_empty()
    }

    /// Returns true if any voter has promised to another node.
    pub fn is_contested(&self) -> bool {
        self.named_holders().next().is_some()
    }

    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(ms))
    }

    fn tally(sets: &[&[u64]]) -> Tally {
        let voters = sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
        let params = RoundParams {
            ttl: Duration::from_millis(300),
            pre_vote: false,
            addresses: Arc::new([vip(1), vip(2)].into()),
        };
        Tally::new(1, at(0), params, &LeaseMembership { voters, ..LeaseMembership::default() })
    }

    fn vip(host: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, host])
    }

    fn held_until(ms: u64) -> VoterRefusal {
        VoterRefusal { free_at: at(ms), held_by: Some(NodeId(9)), may_have_granted: false }
    }

    #[test]
    fn half_of_even_set_is_no_majority() {
        let mut tally = tally(&[&[1, 2, 3, 4]]);
        tally.grant(NodeId(1), BTreeSet::new());
        tally.grant(NodeId(2), BTreeSet::new());
        assert_eq!(tally.outcome(&BTreeSet::new(), true), RoundResult::Pending);
        tally.grant(NodeId(4), BTreeSet::new());
        assert_eq!(tally.outcome(&BTreeSet::new(), true), RoundResult::Won);
    }

    #[test]
    fn joint_membership_needs_both_majorities() {
        let mut tally = tally(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        tally.grant(NodeId(4), BTreeSet::new());
        tally.grant(NodeId(3), BTreeSet::new());
        assert_eq!(tally.outcome(&BTreeSet::new(), true), RoundResult::Pending);
        tally.refuse(NodeId(1), held_until(100));
        tally.refuse(NodeId(2), held_until(200));
        assert_eq!(tally.outcome(&BTreeSet::new(), true), RoundResult::Lost);
        tally.grant(NodeId(2), BTreeSet::new());
        assert_eq!(
            tally.outcome(&BTreeSet::new(), true),
            RoundResult::Won,
            "a grant overrides the refusal of a duplicate"
        );
    }

    #[test]
    fn non_voters_do_not_count() {
        let mut tally = tally(&[&[1, 2, 3]]);
        for non_voter in 4..9 {
            tally.grant(NodeId(non_voter), BTreeSet::new());
        }
        assert_eq!(tally.outcome(&BTreeSet::new(), true), RoundResult::Pending);
        assert!(tally.granted.is_empty());
    }

    #[test]
    fn empty_membership_never_wins() {
        assert_eq!(tally(&[]).outcome(&BTreeSet::new(), true), RoundResult::Lost);
    }

    #[test]
    fn free_at_is_earliest_majority() {
        let mut tally = tally(&[&[1, 2, 3, 4, 5]]);
        tally.refuse(NodeId(1), held_until(100));
        tally.refuse(NodeId(2), held_until(300));
        tally.refuse(NodeId(3), held_until(200));
        tally.grant(NodeId(4), BTreeSet::new());
        assert_eq!(
            tally.free_at(at(50), |_| None),
            Some(at(200)),
            "4 is free now, 1 and 3 follow, 5 is silent"
        );
        assert_eq!(
            tally.free_at(at(50), |_| Some(at(60))),
            Some(at(60)),
            "unless the other holder releases sooner"
        );
    }

    #[test]
    fn free_at_is_unknown_with_silent_voters() {
        let mut tally = tally(&[&[1, 2, 3, 4, 5]]);
        tally.refuse(NodeId(1), held_until(100));
        tally.grant(NodeId(4), BTreeSet::new());
        assert_eq!(tally.free_at(at(50), |_| None), None);
    }

    #[test]
    fn joint_membership_is_free_with_slower_set() {
        let mut tally = tally(&[&[1, 2, 3], &[4, 5, 6]]);
        for (node, ms) in [(1, 100), (2, 110), (3, 120), (4, 200), (5, 210), (6, 220)] {
            tally.refuse(NodeId(node), held_until(ms));
        }
        assert_eq!(tally.free_at(at(50), |_| None), Some(at(210)));
    }

    #[test]
    fn partial_grant_counts_unless_address_is_needed() {
        let mut tally = tally(&[&[1, 2, 3]]);
        tally.grant(NodeId(1), BTreeSet::new());
        tally.grant(NodeId(2), [vip(2)].into());
        assert_eq!(tally.outcome(&[vip(1)].into(), true), RoundResult::Won);
        assert_eq!(tally.outcome(&[vip(1), vip(2)].into(), true), RoundResult::Pending);
        assert_eq!(tally.won_addresses(true).collect::<Vec<_>>(), [vip(1)]);
        tally.refuse(NodeId(3), held_until(100));
        assert_eq!(tally.outcome(&[vip(2)].into(), true), RoundResult::Lost);
        tally.grant(NodeId(3), BTreeSet::new());
        assert_eq!(tally.won_addresses(true).collect::<Vec<_>>(), [vip(1), vip(2)]);
    }
}
