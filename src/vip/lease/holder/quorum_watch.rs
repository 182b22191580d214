//! Tracks since when no majority has responded to a holder, and how long it sends only pre-votes
//! because another director may hold the group in fallback mode.

use crate::lease::majority_of_each;
use lvs_base::clock::BootInstant;
use lvs_model::{LeaseMembership, NodeId};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(super) struct QuorumWatch {
    /// Send time of the first request since the last timely majority.
    since: Option<BootInstant>,
    /// Timely responses to the last request. Late ones win no lease, so a majority that is always
    /// late counts as lost.
    in_time: Responses,
    /// True once a majority has responded to this incarnation.
    ever_answered: bool,
    /// Only pre-votes are sent until this time.
    pub pre_vote_until: BootInstant,
}

impl QuorumWatch {
    pub fn on_request(&mut self, now: BootInstant) {
        self.since.get_or_insert(now);
        self.in_time = Responses::default();
    }

    /// A majority responded to the last request.
    pub fn on_majority(&mut self) {
        self.reset();
        self.ever_answered = true;
    }

    /// No requests are outstanding, so missing responses mean nothing.
    pub fn reset(&mut self) {
        (self.since, self.in_time) = (None, Responses::default());
    }

    pub fn unanswered_since(&self) -> Option<BootInstant> {
        self.since
    }

    pub fn ever_answered(&self) -> bool {
        self.ever_answered
    }

    /// Records a timely response to the last request, which may complete a majority.
    pub fn on_response(
        &mut self,
        by: NodeId,
        membership: Option<&LeaseMembership>,
        now: BootInstant,
    ) {
        let Some(since) = self.since else { return };
        self.in_time.record(by, now);
        if membership.is_some_and(|membership| self.in_time.has_majority_since(membership, since)) {
            self.on_majority();
        }
    }

    pub fn is_pre_vote(&self, now: BootInstant) -> bool {
        now < self.pre_vote_until
    }
}

/// Time of each voter's last response to this incarnation, grant or refusal. Responses count even
/// after their round is lost: with four voters, two refusals end a round before a majority has
/// responded.
#[derive(Clone, Debug, Default)]
pub(super) struct Responses {
    last: BTreeMap<NodeId, BootInstant>,
}

impl Responses {
    /// Drops nodes that no longer vote.
    pub fn set_membership(&mut self, membership: &LeaseMembership) {
        self.last.retain(|voter, _| membership.has_voter(*voter));
    }

    pub fn record(&mut self, by: NodeId, now: BootInstant) {
        self.last.insert(by, now);
    }

    /// Returns true if a majority of the voters has responded since `since`.
    pub fn has_majority_since(&self, membership: &LeaseMembership, since: BootInstant) -> bool {
        majority_of_each(&membership.voters, |voter| {
            self.last.get(voter).is_some_and(|at| *at >= since)
        })
    }
}
