//! Tracks since when a holder has had no majority.
//!
//! A voter that alone keeps the lease from this node counts as silent, so that it does no more harm
//! than a dead one. See "Fallback mode" in docs/internals/lease.md.

use crate::lease::{RefusalReason, majority_of_each};
use lvs_base::clock::BootInstant;
use lvs_model::{LeaseMembership, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

/// A voter's decision on a lease request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeaseVote {
    Granted,
    /// Granted, except for addresses that are promised elsewhere.
    PartlyGranted,
    /// Promised to this other node.
    HeldBy(NodeId),
    /// The voter's configuration forbids the lease.
    Forbidden,
}

impl LeaseVote {
    /// `None` if the voter has decided nothing. It may never do so: without a Raft leader, for
    /// example, a node that missed a voter change does not learn of it.
    pub fn of_refusal(why: &RefusalReason) -> Option<Self> {
        match why {
            RefusalReason::Held { by, .. } => Some(Self::HeldBy(*by)),
            RefusalReason::NotCandidate | RefusalReason::TtlTooLong { .. } => Some(Self::Forbidden),
            RefusalReason::Quiet { .. }
            | RefusalReason::NewerMembership(_)
            | RefusalReason::OldRound { .. } => None,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct QuorumWatch {
    /// Send time of the first request since the last timely majority.
    since: Option<BootInstant>,
    /// Timely responses to the last request. Late ones win no lease, so a majority that is always
    /// late counts as lost.
    votes: BTreeMap<NodeId, LeaseVote>,
    /// Those to the request before it.
    earlier_votes: BTreeMap<NodeId, LeaseVote>,
    /// True once a majority has responded to this incarnation.
    ever_answered: bool,
    asked_pre_vote: bool,
    /// A majority has granted a pre-vote, and no real request has followed yet.
    has_won_pre_vote: bool,
    /// Granted pre-votes prove nothing until this time, because the real request after the last one
    /// has had no majority.
    doubts_pre_votes_until: BootInstant,
    /// The other directors that are known to run. `None` until the worker reports them.
    pub living: Option<BTreeSet<NodeId>>,
}

/// Long enough for a fallback election.
const DOUBT_TTLS: u32 = 20;

impl QuorumWatch {
    pub fn on_request(&mut self, pre_vote: bool, ttl: Duration, now: BootInstant) {
        self.since.get_or_insert(now);
        self.earlier_votes = mem::take(&mut self.votes);
        self.asked_pre_vote = pre_vote;
        if !pre_vote && mem::take(&mut self.has_won_pre_vote) {
            self.doubts_pre_votes_until = now + ttl * DOUBT_TTLS;
        }
    }

    /// A majority has decided the last request.
    pub fn on_majority(&mut self) {
        self.reset();
        self.ever_answered = true;
        self.has_won_pre_vote = false;
        self.doubts_pre_votes_until = BootInstant::default();
    }

    /// No requests are outstanding, so missing responses mean nothing.
    pub fn reset(&mut self) {
        self.since = None;
    }

    pub fn unanswered_since(&self) -> Option<BootInstant> {
        self.since
    }

    pub fn ever_answered(&self) -> bool {
        self.ever_answered
    }

    /// Records a timely response to the last request, which may complete a majority.
    pub fn on_vote(
        &mut self,
        by: NodeId,
        vote: LeaseVote,
        voters: &LeaseMembership,
        now: BootInstant,
    ) {
        self.votes.entry(by).or_insert(vote);
        let majority = |counts: &dyn Fn(LeaseVote) -> bool| {
            majority_of_each(&voters.voters, |id| self.votes.get(id).copied().is_some_and(counts))
        };
        let grants = |vote| matches!(vote, LeaseVote::Granted | LeaseVote::PartlyGranted);
        let is_credible =
            |vote| grants(vote) || matches!(vote, LeaseVote::HeldBy(other) if self.may_hold(other));
        if self.asked_pre_vote && majority(&grants) {
            if now >= self.doubts_pre_votes_until {
                self.on_majority();
                self.has_won_pre_vote = true;
            }
        } else if majority(&is_credible) || majority(&|vote| !grants(vote)) {
            self.on_majority();
        }
    }

    /// Returns false if `node` is down, or its own voter says that the group is free.
    fn may_hold(&self, node: NodeId) -> bool {
        self.living.as_ref().is_none_or(|living| living.contains(&node))
            && self.earlier_votes.get(&node) != Some(&LeaseVote::Granted)
    }

    /// Returns true if no other node can have an address of the group: no other director runs, and
    /// the local voter has promised none.
    pub fn has_no_rival(&self, me: NodeId) -> bool {
        self.living.as_ref().is_some_and(BTreeSet::is_empty)
            && self.votes.get(&me) == Some(&LeaseVote::Granted)
    }
}

/// Time of each voter's last response to this incarnation, grant or refusal. Responses count even
/// after their round is lost: with four voters, two refusals end a round before a majority has
/// responded.
#[derive(Clone, Debug, Default)]
pub(super) struct Responses {
    last: BTreeMap<NodeId, BootInstant>,
    /// Send time of the last round if it failed, possibly for lack of responses.
    failed_at: Option<BootInstant>,
}

impl Responses {
    /// Drops nodes that no longer vote.
    pub fn set_membership(&mut self, membership: &LeaseMembership) {
        self.last.retain(|voter, _| membership.has_voter(*voter));
    }

    pub fn record(&mut self, by: NodeId, now: BootInstant) {
        self.last.insert(by, now);
    }

    pub fn note_failure(&mut self, sent_at: BootInstant) {
        self.failed_at = Some(sent_at);
    }

    pub fn forget_failure(&mut self) {
        self.failed_at = None;
    }

    /// Returns true, once, if the last round failed and no majority has responded since.
    pub fn take_silence(&mut self, membership: &LeaseMembership) -> bool {
        self.failed_at.take().is_some_and(|since| !self.has_majority_since(membership, since))
    }

    /// Returns true if a majority of the voters has responded since `since`.
    pub fn has_majority_since(&self, membership: &LeaseMembership, since: BootInstant) -> bool {
        majority_of_each(&membership.voters, |voter| {
            self.last.get(voter).is_some_and(|at| *at >= since)
        })
    }
}
