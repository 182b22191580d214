//! Tracks since when no majority has responded to a holder, and how long it sends only pre-votes
//! because another director may hold the group in fallback mode.

use super::{Holder, HolderPhase, Round, fitness::Responses};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};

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
    pre_vote_until: BootInstant,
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

    pub fn is_pre_vote(&self, now: BootInstant) -> bool {
        now < self.pre_vote_until
    }
}

impl Holder {
    /// Time since which requests have had no timely majority. `None` if the last one did, or none
    /// was sent.
    pub fn unanswered_since(&self) -> Option<BootInstant> {
        self.silence.since
    }

    /// Returns true if a majority has ever responded in time.
    pub fn has_been_answered(&self) -> bool {
        self.silence.ever_answered
    }

    /// This node's fitness for fallback mode, or `None` if it may not hold the group at all.
    pub fn fallback_fitness(&self, now: BootInstant) -> Option<Fitness> {
        (self.ineligible_reason(now).is_none() && self.rank.may_request(now))
            .then_some(self.fitness)
    }

    /// Sends only pre-votes until `until`, so that the fallback holder wins the lease first.
    pub fn set_pre_vote_until(&mut self, until: BootInstant) {
        self.silence.pre_vote_until = until;
    }

    /// Records a voter's response, which may complete a majority.
    pub(super) fn record_timely_response(&mut self, by: NodeId, round: Round, now: BootInstant) {
        let is_late = round < self.rounds.last()
            || now > self.rounds.sent_at() + self.timing.renewal_interval();
        let Some(since) = self.silence.since.filter(|_| !is_late) else { return };
        self.silence.in_time.record(by, now);
        if self
            .membership
            .at(now)
            .is_some_and(|membership| self.silence.in_time.has_majority_since(membership, since))
        {
            self.silence.on_majority();
        }
    }

    /// The pre-vote succeeded, but the fallback holder still has precedence.
    pub(super) fn defer_to_fallback_holder(&mut self, now: BootInstant) {
        let retry_at = self.silence.pre_vote_until.min(now + self.timing.renewal_interval());
        self.phase = HolderPhase::Waiting { retry_at };
    }
}
