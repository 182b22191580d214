//! The holder state machine: requests one group's lease, counts grants, and removes the VIP before
//! the lease expires.

pub use super::holder_state::{HolderEffect, HolderEvent, HolderState, LeaseTiming};
use super::{
    candidate_rank::CandidateRank,
    message::{LeaseMessage, Life, RefusalReason, Round},
    rounds::{KnownMembership, Rounds},
    rule_toggles::RuleToggles,
    tally::{Asked, RoundResult},
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId, VipName};
use std::{collections::BTreeSet, time::Duration};

mod addresses;
mod bundle;
mod fitness;
mod messages;
mod silence;
mod switchover;

pub use switchover::OFFERS_WITHIN_TTLS;

/// Backoff after the kernel rejects the VIP, in ttls.
const BACK_OFF_TTLS: u32 = 10;

/// The holder of one group on one node.
///
/// Its first effect is always [`HolderEffect::Remove`], and it sends nothing until that is
/// confirmed. A previous guard may have left the VIP behind, and this guard's messages could
/// release the promise that covered it.
#[derive(Clone, Debug)]
pub struct Holder {
    group: VipName,
    life: Life,
    timing: LeaseTiming,
    toggles: RuleToggles,
    membership: KnownMembership,
    rank: CandidateRank,
    ready: bool,
    fitness: Fitness,
    /// Send time of the last round if it was lost, possibly for lack of responses.
    silent_since: Option<BootInstant>,
    /// See [`Holder::is_held_elsewhere`].
    elsewhere: bool,
    /// See [`HolderEvent::AwaitsTransfer`].
    inherits: bool,
    addresses: addresses::Addresses,
    /// Renew as early as allowed, because a missing address may now be free.
    asks_soon: bool,
    answers: fitness::Answers,
    silence: silence::Silence,
    /// The pending [`HolderEvent::SwitchOver`].
    chosen: Option<switchover::Chosen>,
    /// Set after a switchover to a less fit director: its deadline and that director's fitness.
    /// Until then this node offers to take the group back only on another switchover, or if that
    /// fitness drops further.
    yields: Option<(BootInstant, Fitness)>,
    retiring: bool,
    rounds: Rounds,
    epoch: u64,
    /// Voters learn a new epoch only once a round after this one is won. Batched renewals carry no
    /// epoch, so the holder renews on its own until then.
    epoch_unknown_until: Option<Round>,
    phase: HolderPhase,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum HolderPhase {
    /// The guard just started and has not removed the VIP yet.
    New,
    /// Not eligible for the group.
    Idle,
    /// Eligible; sends a request at `retry_at`.
    Waiting { retry_at: BootInstant },
    /// Waiting for responses to the newest open round.
    Asking,
    Holding { until: BootInstant, epoch: u64 },
    /// Waiting for the driver to complete [`HolderEffect::Remove`] or [`HolderEffect::HandOver`].
    Removing { successor: Successor },
    /// Released permanently.
    Retired,
}

/// Recipients of `HandOver` after a release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Successor {
    /// None: the lease expired, or another node already holds it.
    Nobody,
    /// All other candidates.
    Any,
    /// All other candidates; the named one requests first.
    First(NodeId),
}

impl Holder {
    /// Creates a holder.
    ///
    /// `first_round` must exceed every round of this node's previous guards: use the Unix time in
    /// microseconds. If that clock went back, voters refuse the round and the holder skips past
    /// theirs. `incarnation` must be unique among this node's holders.
    pub fn new(me: NodeId, group: VipName, timing: LeaseTiming, first_round: Round, life: Life) -> Self {
        Self::with_toggles(me, group, timing, first_round, life, RuleToggles::ON)
    }

    /// Creates a holder with some safety rules disabled, for the simulation.
    #[doc(hidden)]
    pub fn with_toggles(
        me: NodeId,
        group: VipName,
        timing: LeaseTiming,
        first_round: Round,
        life: Life,
        toggles: RuleToggles,
    ) -> Self {
        Self {
            group,
            life,
            timing,
            toggles,
            membership: KnownMembership::default(),
            rank: CandidateRank::new(me),
            ready: false,
            fitness: Fitness::WELL,
            silent_since: None,
            elsewhere: false,
            inherits: false,
            addresses: addresses::Addresses::default(),
            asks_soon: false,
            answers: fitness::Answers::default(),
            silence: silence::Silence::default(),
            chosen: None,
            yields: None,
            retiring: false,
            rounds: Rounds::new(first_round),
            epoch: 0,
            epoch_unknown_until: None,
            phase: if toggles.removal_at_start { HolderPhase::New } else { HolderPhase::Idle },
        }
    }

    /// Changes the ttl of future requests, for the simulation.
    #[doc(hidden)]
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.timing = timing;
    }

    /// Sets how long before lease expiry the removal starts.
    pub fn keep_free(&mut self, reserve: Duration) {
        self.timing.removal = reserve;
    }

    /// Handles one event and returns its effects in order. `now` must be monotonic.
    pub fn step(&mut self, event: HolderEvent, now: BootInstant) -> Vec<HolderEffect> {
        let mut effects = Vec::new();
        self.remove_in_time(now, &mut effects);
        self.take(event, now, &mut effects);
        self.pursue(now, &mut effects);
        effects
    }

    /// Time of the next [`HolderEvent::Tick`], if one is needed.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            HolderPhase::New => Some(BootInstant::default()),
            HolderPhase::Waiting { retry_at } => Some(retry_at),
            HolderPhase::Asking => Some(self.round_ends()),
            HolderPhase::Holding { until, .. } => Some(self.next_ask().min(until.saturating_sub(self.timing.removal))),
            HolderPhase::Idle | HolderPhase::Removing { .. } | HolderPhase::Retired => None,
        }
    }

    pub fn state(&self) -> HolderState {
        match self.phase {
            HolderPhase::Idle => HolderState::Idle,
            HolderPhase::Waiting { .. } | HolderPhase::Asking => HolderState::Asking,
            HolderPhase::Holding { until, epoch } => HolderState::Holding { until, epoch },
            HolderPhase::New | HolderPhase::Removing { .. } => HolderState::Removing,
            HolderPhase::Retired => HolderState::Retired,
        }
    }

    /// Removes the VIP if the lease has expired or is about to. Runs before every event.
    fn remove_in_time(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        match self.phase {
            HolderPhase::New => self.remove("guard started", Successor::Nobody, effects),
            HolderPhase::Holding { until, .. } if now >= until.saturating_sub(self.timing.removal) => {
                self.silent_since = Some(self.rounds.asked_at());
                self.remove("lease expired without renewal", Successor::Nobody, effects);
            }
            HolderPhase::Holding { .. }
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Asking
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn take(&mut self, event: HolderEvent, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        match event {
            HolderEvent::Membership(membership) => {
                self.answers.membership_is(&membership);
                self.membership.tell(membership);
            }
            HolderEvent::Candidates(candidates) => self.rank.candidates_are(candidates),
            HolderEvent::Addresses(wanted) => self.addresses_are(&wanted, now, effects),
            HolderEvent::Inherits(inherits) => self.inherits(inherits, now),
            HolderEvent::Ready(ready) => self.ready = ready,
            HolderEvent::Fitness(fitness) => self.fitness_is(fitness, effects),
            HolderEvent::Heard { from, message } => self.heard(from, message, now, effects),
            HolderEvent::InstallFailed => self.install_failed(now, effects),
            HolderEvent::Removed => self.removed(now, effects),
            HolderEvent::SwitchOver(to) => {
                // Voters must have this epoch before the successor increments it.
                self.asks_soon |= self.epoch_unknown_until.is_some() && matches!(self.phase, HolderPhase::Holding { .. });
                self.choose(to, now, effects);
            }
            HolderEvent::Retire => self.retiring = true,
            HolderEvent::Renew => self.renew_early(now, effects),
            HolderEvent::PromisedUntil(until) => self.promised_until(until, now),
            HolderEvent::Installed | HolderEvent::Tick => {}
        }
    }

    /// Makes the transition that follows from the current inputs and `now`.
    fn pursue(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(reason) = self.unwanted(now) {
            self.silence.rests();
            return self.give_up(reason, effects);
        }
        if self.phase == HolderPhase::Idle {
            let turn = if self.inherits { self.rank.turn_of_an_heir(now) } else { self.rank.turn(now, self.timing) };
            self.phase = HolderPhase::Waiting { retry_at: self.turn(turn) };
        }
        match self.phase {
            HolderPhase::Waiting { retry_at } if now >= retry_at => self.ask(now, effects),
            HolderPhase::Asking if now >= self.round_ends() => self.round_lost(now, effects),
            HolderPhase::Holding { .. } if now >= self.next_ask() => self.renew(now, effects),
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Asking
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn unwanted(&self, now: BootInstant) -> Option<&'static str> {
        if self.retiring {
            Some("shutting down or group removed")
        } else if self.addresses.are_elsewhere() {
            Some("its addresses moved to another VIP group")
        } else if !self.rank.has_me() {
            Some("this node is no longer a candidate")
        } else if !self.ready {
            Some("this node is not ready to forward")
        } else if self.fitness == Fitness::NONE {
            Some("this node is unfit")
        } else {
            self.membership.at(now).is_none().then_some("Raft membership is unknown")
        }
    }

    fn give_up(&mut self, reason: &'static str, effects: &mut Vec<HolderEffect>) {
        match self.phase {
            HolderPhase::Holding { .. } => self.remove(reason, Successor::Any, effects),
            HolderPhase::Asking => {
                self.release(false, effects);
                self.phase = self.at_rest();
            }
            HolderPhase::Idle | HolderPhase::Waiting { .. } => self.phase = self.at_rest(),
            HolderPhase::New | HolderPhase::Removing { .. } | HolderPhase::Retired => {}
        }
    }

    fn at_rest(&self) -> HolderPhase {
        if self.retiring { HolderPhase::Retired } else { HolderPhase::Idle }
    }

    /// Sends a request to every voter. `now` must be read before sending.
    ///
    /// After a round that no majority answered, this is a pre-vote. A real request would collect
    /// promises from the reachable minority and block a candidate that can reach a majority.
    fn ask(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let Some(membership) = self.membership.at(now) else { return };
        self.asks_soon = false;
        let silent = self.silent_since.take().is_some_and(|since| !self.answers.are_of_a_majority(membership, since));
        let dry = (silent || self.silence.is_dry(now)) && !matches!(self.phase, HolderPhase::Holding { .. });
        self.silence.asked(now);
        let asked = Asked { ttl: self.timing.ttl, dry, addresses: self.addresses.wanted() };
        let tally = self.rounds.ask(asked, membership, now);
        let (round, ttl, epoch, membership) = (tally.round, tally.ttl, self.epoch, membership.id);
        for to in tally.voters().collect::<BTreeSet<_>>() {
            let (group, life, addresses) = (self.group.clone(), self.life, tally.addresses.clone());
            let message = LeaseMessage::Ask { group, round, life, membership, ttl, addresses, dry, epoch };
            effects.push(HolderEffect::Send { to, message });
        }
        if !matches!(self.phase, HolderPhase::Holding { .. }) {
            self.phase = HolderPhase::Asking;
        }
    }

    fn renew(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.release_failed_renewal(effects);
        self.ask(now, effects);
        self.seek(effects);
        self.ask_chosen(now, effects);
    }

    fn renew_early(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let has_just_asked = now < self.rounds.asked_at() + self.timing.renewal_interval() / 4;
        if matches!(self.phase, HolderPhase::Holding { .. }) && !has_just_asked {
            self.renew(now, effects);
        }
    }

    fn next_ask(&self) -> BootInstant {
        let pause = if self.asks_soon { self.timing.shortest_pause() } else { self.timing.renewal_interval() };
        self.rounds.asked_at() + pause
    }

    /// Timeout of the newest round: when a majority can be free without the silent voters, and at
    /// most one renewal interval.
    fn round_ends(&self) -> BootInstant {
        let asked_at = self.rounds.asked_at();
        let without_the_silent = self.rounds.newest().and_then(|tally| tally.free_at(asked_at, |_| None));
        without_the_silent.map_or(self.next_ask(), |at| at.max(asked_at + self.timing.step / 2).min(self.next_ask()))
    }

    fn install_failed(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if matches!(self.phase, HolderPhase::Holding { .. }) {
            self.rank.back_off(now + self.timing.ttl * BACK_OFF_TTLS);
            self.remove("the kernel rejected the VIP", Successor::Any, effects);
        }
    }

    fn remove(&mut self, why: &'static str, successor: Successor, effects: &mut Vec<HolderEffect>) {
        self.asks_soon = false;
        let lets_go = self.letting_go(why, successor);
        let is_hasty = !self.toggles.fence_before_release && matches!(lets_go, HolderEffect::HandOver { .. });
        effects.push(lets_go);
        self.phase = HolderPhase::Removing { successor };
        if !self.toggles.removal_before_release || is_hasty {
            self.let_go(successor, effects);
        }
    }

    fn removed(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let HolderPhase::Removing { successor } = self.phase {
            self.phase = HolderPhase::Idle;
            self.make_way(successor, now);
            if self.toggles.removal_before_release {
                self.let_go(successor, effects);
            }
        }
    }

    /// Releases the lease and notifies the other candidates. The VIP must already be removed or
    /// fenced.
    fn let_go(&mut self, successor: Successor, effects: &mut Vec<HolderEffect>) {
        self.release(true, effects);
        let first = match successor {
            Successor::Nobody => return,
            Successor::Any => None,
            Successor::First(node) => Some(node),
        };
        for to in self.rank.others() {
            effects.push(HolderEffect::Send { to, message: LeaseMessage::HandOver { group: self.group.clone(), first } });
        }
    }

    /// Invalidates all rounds so far and sends `Release`, either to all voters of the open rounds
    /// or only to those that may have promised.
    fn release(&mut self, to_all: bool, effects: &mut Vec<HolderEffect>) {
        let voters = if to_all { self.rounds.voters() } else { self.rounds.possible_promisers() };
        for to in voters {
            let message = LeaseMessage::Release { group: self.group.clone(), round: self.rounds.last(), life: self.life };
            effects.push(HolderEffect::Send { to, message });
        }
        if self.toggles.dead_rounds {
            self.rounds.declare_dead();
        }
    }

    /// Deliberately breaks holder rule 5 (docs/internals/lease.md). Enabled only by the simulation.
    fn release_failed_renewal(&mut self, effects: &mut Vec<HolderEffect>) {
        let failed = self.rounds.newest().is_some_and(|tally| self.outcome(tally) != RoundResult::Won);
        if failed && !self.toggles.no_release_while_holding {
            self.release(true, effects);
        }
    }
}

#[cfg(test)]
mod tests;
