//! The holder state machine: requests one group's lease, counts grants, and removes the VIP before
//! the lease expires.

pub use super::holder_state::{HolderEffect, HolderEvent, HolderState, LeaseTiming};
use super::{
    candidate_rank::CandidateRank,
    message::{HolderIncarnation, LeaseMessage, RefusalReason, Round},
    rounds::{KnownMembership, Rounds},
    rule_toggles::RuleToggles,
    tally::{RoundParams, RoundResult},
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId, VipName};
use std::{collections::BTreeSet, time::Duration};

mod addresses;
mod batch;
mod fitness;
mod messages;
mod quorum_watch;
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
    incarnation: HolderIncarnation,
    timing: LeaseTiming,
    toggles: RuleToggles,
    membership: KnownMembership,
    rank: CandidateRank,
    ready: bool,
    fitness: Fitness,
    /// Send time of the last round if it was lost, possibly for lack of responses.
    silent_since: Option<BootInstant>,
    /// See [`Holder::is_held_elsewhere`].
    held_elsewhere: bool,
    /// See [`HolderEvent::AwaitsTransfer`].
    awaits_transfer: bool,
    addresses: addresses::Addresses,
    /// Renew as early as allowed, because a missing address may now be free.
    renew_soon: bool,
    responses: fitness::Responses,
    silence: quorum_watch::QuorumWatch,
    /// The pending [`HolderEvent::SwitchOver`].
    switchover: Option<switchover::SwitchoverTarget>,
    /// Set after a switchover to a less fit director: its deadline and that director's fitness.
    /// Until then this node offers to take the group back only on another switchover, or if that
    /// fitness drops further.
    no_failback: Option<(BootInstant, Fitness)>,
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
    Waiting {
        retry_at: BootInstant,
    },
    /// Waiting for responses to the newest open round.
    Requesting,
    Holding {
        until: BootInstant,
        epoch: u64,
    },
    /// Waiting for the driver to complete [`HolderEffect::Remove`] or [`HolderEffect::HandOver`].
    Removing {
        successor: Successor,
    },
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
    /// `first_sync_round` must exceed every round of this node's previous guards: use the Unix time in
    /// microseconds. If that clock went back, voters refuse the round and the holder skips past
    /// theirs. `incarnation` must be unique among this node's holders.
    pub fn new(
        me: NodeId,
        group: VipName,
        timing: LeaseTiming,
        first_round: Round,
        incarnation: HolderIncarnation,
    ) -> Self {
        Self::with_toggles(me, group, timing, first_round, incarnation, RuleToggles::ON)
    }

    /// Creates a holder with some safety rules disabled, for the simulation.
    #[doc(hidden)]
    pub fn with_toggles(
        me: NodeId,
        group: VipName,
        timing: LeaseTiming,
        first_round: Round,
        incarnation: HolderIncarnation,
        toggles: RuleToggles,
    ) -> Self {
        Self {
            group,
            incarnation,
            timing,
            toggles,
            membership: KnownMembership::default(),
            rank: CandidateRank::new(me),
            ready: false,
            fitness: Fitness::FULL,
            silent_since: None,
            held_elsewhere: false,
            awaits_transfer: false,
            addresses: addresses::Addresses::default(),
            renew_soon: false,
            responses: fitness::Responses::default(),
            silence: quorum_watch::QuorumWatch::default(),
            switchover: None,
            no_failback: None,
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
    pub fn set_removal_reserve(&mut self, reserve: Duration) {
        self.timing.removal = reserve;
    }

    /// Handles one event and returns its effects in order. `now` must be monotonic.
    pub fn step(&mut self, event: HolderEvent, now: BootInstant) -> Vec<HolderEffect> {
        let mut effects = Vec::new();
        self.remove_if_expiring(now, &mut effects);
        self.handle(event, now, &mut effects);
        self.advance(now, &mut effects);
        effects
    }

    /// Time of the next [`HolderEvent::Tick`], if one is needed.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            HolderPhase::New => Some(BootInstant::default()),
            HolderPhase::Waiting { retry_at } => Some(retry_at),
            HolderPhase::Requesting => Some(self.round_ends()),
            HolderPhase::Holding { until, .. } => {
                Some(self.next_request_at().min(until.saturating_sub(self.timing.removal)))
            }
            HolderPhase::Idle | HolderPhase::Removing { .. } | HolderPhase::Retired => None,
        }
    }

    pub fn state(&self) -> HolderState {
        match self.phase {
            HolderPhase::Idle => HolderState::Idle,
            HolderPhase::Waiting { .. } | HolderPhase::Requesting => HolderState::Requesting,
            HolderPhase::Holding { until, epoch } => HolderState::Holding { until, epoch },
            HolderPhase::New | HolderPhase::Removing { .. } => HolderState::Removing,
            HolderPhase::Retired => HolderState::Retired,
        }
    }

    /// Removes the VIP if the lease has expired or is about to. Runs before every event.
    fn remove_if_expiring(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        match self.phase {
            HolderPhase::New => self.remove("guard started", Successor::Nobody, effects),
            HolderPhase::Holding { until, .. }
                if now >= until.saturating_sub(self.timing.removal) =>
            {
                self.silent_since = Some(self.rounds.sent_at());
                self.remove("lease expired without renewal", Successor::Nobody, effects);
            }
            HolderPhase::Holding { .. }
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn handle(&mut self, event: HolderEvent, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        match event {
            HolderEvent::Membership(membership) => {
                self.responses.set_membership(&membership);
                self.membership.set_reported(membership);
            }
            HolderEvent::Candidates(candidates) => self.rank.set_candidates(candidates),
            HolderEvent::Addresses(wanted) => self.set_addresses(&wanted, now, effects),
            HolderEvent::AwaitsTransfer(awaits_transfer) => {
                self.set_awaits_transfer(awaits_transfer, now)
            }
            HolderEvent::Ready(ready) => self.ready = ready,
            HolderEvent::Fitness(fitness) => self.set_fitness(fitness, effects),
            HolderEvent::Received { from, message } => self.receive(from, message, now, effects),
            HolderEvent::InstallFailed => self.on_install_failed(now, effects),
            HolderEvent::Removed => self.on_removed(now, effects),
            HolderEvent::SwitchOver(to) => {
                // Voters must have this epoch before the successor increments it.
                self.renew_soon |= self.epoch_unknown_until.is_some()
                    && matches!(self.phase, HolderPhase::Holding { .. });
                self.start_switchover(to, now, effects);
            }
            HolderEvent::Retire => self.retiring = true,
            HolderEvent::Renew => self.renew_early(now, effects),
            HolderEvent::PromisedUntil(until) => self.on_promised_until(until, now),
            HolderEvent::Installed | HolderEvent::Tick => {}
        }
    }

    /// Makes the transition that follows from the current inputs and `now`.
    fn advance(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(reason) = self.ineligible_reason(now) {
            self.silence.reset();
            return self.give_up(reason, effects);
        }
        if self.phase == HolderPhase::Idle {
            let turn = if self.awaits_transfer {
                self.rank.turn_for_transfer(now)
            } else {
                self.rank.turn(now, self.timing)
            };
            self.phase = HolderPhase::Waiting { retry_at: self.turn(turn) };
        }
        match self.phase {
            HolderPhase::Waiting { retry_at } if now >= retry_at => self.request(now, effects),
            HolderPhase::Requesting if now >= self.round_ends() => self.on_round_lost(now, effects),
            HolderPhase::Holding { .. } if now >= self.next_request_at() => {
                self.renew(now, effects)
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn ineligible_reason(&self, now: BootInstant) -> Option<&'static str> {
        if self.retiring {
            Some("shutting down or group removed")
        } else if self.addresses.all_moved_away() {
            Some("its addresses moved to another VIP group")
        } else if !self.rank.is_candidate() {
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
            HolderPhase::Requesting => {
                self.release(false, effects);
                self.phase = self.idle_phase();
            }
            HolderPhase::Idle | HolderPhase::Waiting { .. } => self.phase = self.idle_phase(),
            HolderPhase::New | HolderPhase::Removing { .. } | HolderPhase::Retired => {}
        }
    }

    fn idle_phase(&self) -> HolderPhase {
        if self.retiring { HolderPhase::Retired } else { HolderPhase::Idle }
    }

    /// Sends a request to every voter. `now` must be read before sending.
    ///
    /// After a round that no majority answered, this is a pre-vote. A real request would collect
    /// promises from the reachable minority and block a candidate that can reach a majority.
    fn request(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let Some(membership) = self.membership.at(now) else { return };
        self.renew_soon = false;
        let silent = self
            .silent_since
            .take()
            .is_some_and(|since| !self.responses.has_majority_since(membership, since));
        let pre_vote = (silent || self.silence.is_pre_vote(now))
            && !matches!(self.phase, HolderPhase::Holding { .. });
        self.silence.on_request(now);
        let params =
            RoundParams { ttl: self.timing.ttl, pre_vote, addresses: self.addresses.wanted() };
        let tally = self.rounds.start(params, membership, now);
        let (round, ttl, epoch, membership) = (tally.round, tally.ttl, self.epoch, membership.id);
        for to in tally.voters().collect::<BTreeSet<_>>() {
            let (group, incarnation, addresses) =
                (self.group.clone(), self.incarnation, tally.addresses.clone());
            let message = LeaseMessage::Request {
                group,
                round,
                incarnation,
                membership,
                ttl,
                addresses,
                pre_vote,
                epoch,
            };
            effects.push(HolderEffect::Send { to, message });
        }
        if !matches!(self.phase, HolderPhase::Holding { .. }) {
            self.phase = HolderPhase::Requesting;
        }
    }

    fn renew(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.release_failed_renewal(effects);
        self.request(now, effects);
        self.seek(effects);
        self.seek_target(now, effects);
    }

    fn renew_early(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let has_just_asked = now < self.rounds.sent_at() + self.timing.renewal_interval() / 4;
        if matches!(self.phase, HolderPhase::Holding { .. }) && !has_just_asked {
            self.renew(now, effects);
        }
    }

    fn next_request_at(&self) -> BootInstant {
        let pause = if self.renew_soon {
            self.timing.min_request_interval()
        } else {
            self.timing.renewal_interval()
        };
        self.rounds.sent_at() + pause
    }

    /// Timeout of the newest round: when a majority can be free without the silent voters, and at
    /// most one renewal interval.
    fn round_ends(&self) -> BootInstant {
        let sent_at = self.rounds.sent_at();
        let without_silent_voters =
            self.rounds.newest().and_then(|tally| tally.free_at(sent_at, |_| None));
        without_silent_voters.map_or(self.next_request_at(), |at| {
            at.max(sent_at + self.timing.step / 2).min(self.next_request_at())
        })
    }

    fn on_install_failed(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if matches!(self.phase, HolderPhase::Holding { .. }) {
            self.rank.back_off(now + self.timing.ttl * BACK_OFF_TTLS);
            self.remove("the kernel rejected the VIP", Successor::Any, effects);
        }
    }

    fn remove(&mut self, why: &'static str, successor: Successor, effects: &mut Vec<HolderEffect>) {
        self.renew_soon = false;
        let effect = self.release_effect(why, successor);
        let skips_fence =
            !self.toggles.fence_before_release && matches!(effect, HolderEffect::HandOver { .. });
        effects.push(effect);
        self.phase = HolderPhase::Removing { successor };
        if !self.toggles.removal_before_release || skips_fence {
            self.release_and_notify(successor, effects);
        }
    }

    fn on_removed(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let HolderPhase::Removing { successor } = self.phase {
            self.phase = HolderPhase::Idle;
            self.yield_to_successor(successor, now);
            if self.toggles.removal_before_release {
                self.release_and_notify(successor, effects);
            }
        }
    }

    /// Releases the lease and notifies the other candidates. The VIP must already be removed or
    /// fenced.
    fn release_and_notify(&mut self, successor: Successor, effects: &mut Vec<HolderEffect>) {
        self.release(true, effects);
        let first = match successor {
            Successor::Nobody => return,
            Successor::Any => None,
            Successor::First(node) => Some(node),
        };
        for to in self.rank.others() {
            effects.push(HolderEffect::Send {
                to,
                message: LeaseMessage::HandOver { group: self.group.clone(), first },
            });
        }
    }

    /// Invalidates all rounds so far and sends `Release`, either to all voters of the open rounds
    /// or only to those that may have promised.
    fn release(&mut self, to_all: bool, effects: &mut Vec<HolderEffect>) {
        let voters = if to_all { self.rounds.voters() } else { self.rounds.possible_promisers() };
        for to in voters {
            let message = LeaseMessage::Release {
                group: self.group.clone(),
                round: self.rounds.last(),
                incarnation: self.incarnation,
            };
            effects.push(HolderEffect::Send { to, message });
        }
        if self.toggles.dead_rounds {
            self.rounds.close_all();
        }
    }

    /// Deliberately breaks holder rule 5 (docs/internals/lease.md). Enabled only by the simulation.
    fn release_failed_renewal(&mut self, effects: &mut Vec<HolderEffect>) {
        let failed =
            self.rounds.newest().is_some_and(|tally| self.outcome(tally) != RoundResult::Won);
        if failed && !self.toggles.no_release_while_holding {
            self.release(true, effects);
        }
    }
}

#[cfg(test)]
mod tests;
