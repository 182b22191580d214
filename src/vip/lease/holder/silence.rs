//! Tracks since when no majority has responded to a holder, and how long it sends only pre-votes
//! because another director may hold the group in fallback mode.

use super::{Holder, HolderPhase, Round, fitness::Answers};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};

#[derive(Clone, Debug, Default)]
pub(super) struct Silence {
    /// Send time of the first request since the last timely majority.
    since: Option<BootInstant>,
    /// Timely responses to the last request. Late ones win no lease, so a majority that is always
    /// late counts as lost.
    in_time: Answers,
    /// True once a majority has responded to this incarnation.
    heard: bool,
    /// Only pre-votes are sent until this time.
    dry_until: BootInstant,
}

impl Silence {
    pub fn asked(&mut self, now: BootInstant) {
        self.since.get_or_insert(now);
        self.in_time = Answers::default();
    }

    /// A majority responded to the last request.
    pub fn answered(&mut self) {
        self.rests();
        self.heard = true;
    }

    /// No requests are outstanding, so missing responses mean nothing.
    pub fn rests(&mut self) {
        (self.since, self.in_time) = (None, Answers::default());
    }

    pub fn is_dry(&self, now: BootInstant) -> bool {
        now < self.dry_until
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
        self.silence.heard
    }

    /// This node's fitness for fallback mode, or `None` if it may not hold the group at all.
    pub fn may_hold(&self, now: BootInstant) -> Option<Fitness> {
        (self.unwanted(now).is_none() && self.rank.may_ask(now)).then_some(self.fitness)
    }

    /// Sends only pre-votes until `until`, so that the fallback holder wins the lease first.
    pub fn ask_dry_until(&mut self, until: BootInstant) {
        self.silence.dry_until = until;
    }

    /// Records a voter's response, which may complete a majority.
    pub(super) fn note_answer(&mut self, by: NodeId, round: Round, now: BootInstant) {
        let is_late = round < self.rounds.last() || now > self.rounds.asked_at() + self.timing.renewal_interval();
        let Some(since) = self.silence.since.filter(|_| !is_late) else { return };
        self.silence.in_time.answered(by, now);
        if self.membership.at(now).is_some_and(|membership| self.silence.in_time.are_of_a_majority(membership, since)) {
            self.silence.answered();
        }
    }

    /// The pre-vote succeeded, but the fallback holder still has precedence.
    pub(super) fn wait_for_the_present_holder(&mut self, now: BootInstant) {
        let retry_at = self.silence.dry_until.min(now + self.timing.renewal_interval());
        self.phase = HolderPhase::Waiting { retry_at };
    }
}
