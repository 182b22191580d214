//! Decides when a director requests a group's lease, and when it only sends a pre-vote.
//!
//! A mistake here can delay a failover or move a VIP needlessly, but cannot give it two holders.

use super::failover_wait::FailoverWait;
use crate::lease::{
    candidate_rank::CandidateRank, message::RefusalReason, promise_duration, tally::Tally,
    timing::LeaseTiming,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};
use std::{mem::take, time::Duration};

/// ```text
///            eligible         its turn, or a `Seek`
///    Idle ─────────────▶ Waiting ──────────────────▶ Active
///     ▲                   │   ▲                       │  │
///     ├─── ineligible ────╯   ╰─── not won (yet) ─────╯  │
///     ╰────────────── ineligible, or VIP removed ────────╯
/// ```
/// A node that is ineligible because it retires goes to `Retired` instead of `Idle`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CandidacyPhase {
    Idle,
    /// Its turn comes at `retry_at`.
    Waiting {
        retry_at: BootInstant,
    },
    /// The lease is requested, held or being given up.
    Active,
    /// It will never request again.
    Retired,
}

/// One director's candidacy for one group.
#[derive(Clone, Debug)]
pub(super) struct Candidacy {
    pub timing: LeaseTiming,
    pub rank: CandidateRank,
    pub fitness: Fitness,
    pub is_ready: bool,
    pub is_retiring: bool,
    /// See [`super::Holder::set_new`].
    pub new_since: Option<BootInstant>,
    pub precedence: Precedence,
    phase: CandidacyPhase,
    /// See [`super::HolderEvent::AwaitsTransfer`].
    awaits_transfer: bool,
    /// A majority has refused the last round in favour of another node.
    is_refused_for_another: bool,
}

/// The reasons to let another director go first. Until they have all ended, requests are pre-votes.
#[derive(Clone, Debug, Default)]
pub(super) struct Precedence {
    /// The last known holder may only be silent for a moment.
    pub silent_holder: FailoverWait,
    /// A director that has the VIP in fallback mode wins the lease first.
    pub fallback_until: BootInstant,
    /// This node has been away, and may not know of such a director yet.
    pub listens_until: Option<BootInstant>,
    /// A majority has named another holder, which goes first after the next silence.
    follows_holder: bool,
}

impl Precedence {
    pub fn stop_following(&mut self) {
        self.follows_holder = false;
        self.silent_holder.end();
    }
}

impl Candidacy {
    pub fn new(me: NodeId, timing: LeaseTiming) -> Self {
        Self {
            timing,
            rank: CandidateRank::new(me),
            fitness: Fitness::FULL,
            is_ready: false,
            is_retiring: false,
            new_since: None,
            precedence: Precedence::default(),
            phase: CandidacyPhase::Idle,
            awaits_transfer: false,
            is_refused_for_another: false,
        }
    }

    pub fn phase(&self) -> CandidacyPhase {
        self.phase
    }

    pub fn is_waiting(&self) -> bool {
        matches!(self.phase, CandidacyPhase::Waiting { .. })
    }

    pub fn is_refused_for_another(&self) -> bool {
        self.is_refused_for_another
    }

    /// Sets the candidates, best first.
    pub fn set_candidates(&mut self, candidates: Vec<NodeId>) {
        self.precedence.silent_holder.set_candidates(&candidates);
        self.rank.set_candidates(candidates);
    }

    /// If another group on this node holds addresses of this one, the rank does not count.
    pub fn set_awaits_transfer(&mut self, awaits_transfer: bool, now: BootInstant) {
        let begins = awaits_transfer && !self.awaits_transfer;
        self.awaits_transfer = awaits_transfer;
        if begins && self.is_waiting() {
            self.wait_for_turn(self.rank.turn_for_transfer(now));
        }
    }

    /// Call while this node is eligible and its lease is free. Returns true if it should request.
    pub fn has_turn(&mut self, now: BootInstant) -> bool {
        if self.phase == CandidacyPhase::Idle {
            let turn = if self.awaits_transfer {
                self.rank.turn_for_transfer(now)
            } else {
                let first = self.new_since.map(|since| self.rank.first_turn(since, self.timing));
                self.rank.turn(now, self.timing).max(first.unwrap_or(now))
            };
            self.wait_for_turn(turn);
        }
        matches!(self.phase, CandidacyPhase::Waiting { retry_at } if now >= retry_at)
    }

    pub fn on_request(&mut self) {
        self.phase = CandidacyPhase::Active;
    }

    /// This node is not eligible, and its lease is free.
    pub fn withdraw(&mut self) {
        self.phase = if self.is_retiring { CandidacyPhase::Retired } else { CandidacyPhase::Idle };
    }

    /// Requests again at once, regardless of rank.
    pub fn retry(&mut self, now: BootInstant) {
        self.phase = CandidacyPhase::Waiting { retry_at: now };
    }

    /// Until this time, another director has precedence.
    pub fn pre_vote_until(&self) -> BootInstant {
        let Precedence { silent_holder, fallback_until, listens_until, .. } = &self.precedence;
        let has_rivals = self.rank.others().next().is_some();
        let turn = |until| self.rank.turn(until, self.timing);
        let after_wait = silent_holder.until().map_or_default(|until| self.delayed(turn(until)));
        let after_listening = listens_until.filter(|_| has_rivals).map_or_default(turn);
        after_wait.max(after_listening).max(*fallback_until)
    }

    /// Returns true if the real request may follow. Otherwise it waits.
    pub fn on_pre_vote_won(&mut self, now: BootInstant) -> bool {
        self.is_refused_for_another = false;
        let until = self.pre_vote_until();
        if now < until {
            self.phase = CandidacyPhase::Waiting { retry_at: until.min(now + self.timing.renewal) };
        }
        now >= until
    }

    pub fn on_won(&mut self) {
        self.phase = CandidacyPhase::Active;
        self.is_refused_for_another = false;
        self.precedence.stop_following();
    }

    /// The time until which a voter's refusal is expected to apply.
    pub fn refusal_ends(&self, why: &RefusalReason, now: BootInstant) -> BootInstant {
        let LeaseTiming { ttl, renewal, .. } = self.timing;
        now + match *why {
            RefusalReason::Held { by, remaining } if self.rank.has_handed_over(by, now) => {
                remaining.min(self.timing.min_request_interval())
            }
            // No promise lasts longer.
            RefusalReason::Held { remaining, .. } | RefusalReason::Quiet { remaining } => {
                remaining.min(promise_duration(ttl))
            }
            RefusalReason::NotCandidate if self.new_since.is_some_and(|at| now < at + ttl) => {
                renewal / 4
            }
            RefusalReason::NotCandidate | RefusalReason::TtlTooLong { .. } => ttl,
            RefusalReason::NewerMembership(_) | RefusalReason::OldRound { .. } => Duration::ZERO,
        }
    }

    /// Waits until a majority can be free.
    pub fn on_round_lost(&mut self, lost: &Tally, now: BootInstant) {
        self.is_refused_for_another = lost.is_promised_to_another(self.rank.me());
        if self.is_refused_for_another {
            self.precedence.follows_holder = true;
            if let Some((holder, free_at)) =
                lost.most_named_holder().zip(lost.free_at(now, |_| None))
            {
                self.follow(holder, free_at, now);
            }
        }
        self.wait_for_turn(self.rank.retry_time(lost, now, self.timing));
    }

    /// Waits for `holder`, whose promises end at `free_at`, unless it has given the group up.
    pub fn follow(&mut self, holder: NodeId, free_at: BootInstant, now: BootInstant) {
        if self.rank.is_other(holder) && !self.rank.has_handed_over(holder, now) {
            self.precedence.silent_holder.follow(holder, self.promised_at(free_at));
        }
    }

    /// The local voter has promised the group `to` a node.
    pub fn note_promise(&mut self, to: NodeId, until: BootInstant) {
        self.precedence.silent_holder.renew(to, self.promised_at(until));
    }

    fn promised_at(&self, until: BootInstant) -> BootInstant {
        until.saturating_sub(promise_duration(self.timing.ttl))
    }

    /// The local voter's promise to another node ends at `until`. A request that is due waits for
    /// that, and a later one is brought forward.
    pub fn on_promised_until(&mut self, until: BootInstant, now: BootInstant) {
        let CandidacyPhase::Waiting { retry_at } = self.phase else { return };
        let turn = self.delayed(self.rank.turn(until, self.timing));
        let retry_at = if now >= retry_at { turn } else { retry_at.min(turn) };
        self.phase = CandidacyPhase::Waiting { retry_at };
    }

    /// Returns true if requests may pause while the local voter has a promise to `by`: a majority
    /// refused for the same reason, and no handover is under way.
    pub fn may_pause(&self, by: NodeId, now: BootInstant) -> bool {
        self.is_waiting()
            && self.is_refused_for_another
            && !self.awaits_transfer
            && !self.rank.has_handed_over(by, now)
    }

    /// The holder `from` has released the group, so nobody waits for it any more.
    pub fn on_handover(&mut self, from: NodeId, first: Option<NodeId>, now: BootInstant) {
        self.precedence.listens_until = None;
        self.precedence.silent_holder.end();
        self.rank.record_handover(from, first, now + self.timing.renewal);
    }

    pub fn wait_after_handover(&mut self, now: BootInstant) {
        self.wait_for_turn(self.rank.turn_after_handover(now, self.timing));
    }

    /// This node's VIP is removed. A named successor goes first: a healthy former holder would
    /// otherwise win, because it knows first that the group is free.
    pub fn on_removed(&mut self, has_named_successor: bool, now: BootInstant) {
        self.phase = CandidacyPhase::Idle;
        if has_named_successor && self.fitness == Fitness::FULL {
            self.rank.back_off(now + self.timing.renewal);
        }
    }

    /// A silence of the network has cut off the holder too. It goes first, since some connections
    /// survive only there. This node waits only once, or packet loss could keep it from taking over.
    pub fn on_majority_returned(&mut self, silence: Duration, now: BootInstant) {
        let Precedence { follows_holder, listens_until, .. } = &mut self.precedence;
        if silence > self.timing.ttl / 2 && take(follows_holder) {
            // After a long silence, the holder needs a ttl to leave the fallback election.
            let wait = silence.min(self.timing.ttl * 3 / 2);
            *listens_until = Some(now + wait).max(*listens_until);
        }
    }

    fn wait_for_turn(&mut self, turn: BootInstant) {
        self.phase = CandidacyPhase::Waiting { retry_at: self.delayed(turn) };
    }

    /// A degraded node lets healthy ones go first, unless it is the named successor or the
    /// addresses are transferring between its own groups.
    fn delayed(&self, turn: BootInstant) -> BootInstant {
        let is_exempt = self.awaits_transfer || self.rank.is_named_successor(turn);
        if self.fitness < Fitness::FULL && !is_exempt { turn + self.timing.renewal } else { turn }
    }
}
