//! The holder state machine: requests one group's lease, counts grants, and removes the VIP before
//! the lease expires.

mod addresses;
mod events;
mod failover_wait;
mod quorum_watch;

pub use events::{HolderEffect, HolderEvent, HolderState};

use self::{
    addresses::LeaseAddresses,
    failover_wait::FailoverWait,
    quorum_watch::{LeaseVote, QuorumWatch, Responses},
};
use super::{
    candidate_rank::CandidateRank,
    message::{AdvertState, HolderIncarnation, LeaseMessage, RefusalReason, Round},
    promise_duration,
    rounds::{KnownMembership, Rounds},
    rule_toggles::RuleToggles,
    tally::{RoundParams, RoundResult, Tally, VoterRefusal},
    timing::LeaseTiming,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, MembershipId, NodeId, VipName};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// Backoff after the kernel rejects the VIP, in ttls.
const BACK_OFF_TTLS: u32 = 10;

/// A membership adopted from refusals expires after this many ttls, in case it is never committed.
const ADOPTED_FOR_TTLS: u32 = 4;

/// A candidate offers to take over only if a majority responded to it within this many ttls.
/// Otherwise it could not win the lease.
const ANSWERED_WITHIN_TTLS: u32 = 2;

/// Failback is suppressed for this long after a switchover to a less fit director. Draining a
/// director moves its groups first and records the maintenance afterwards; they must not come back
/// in between.
const NO_FAILBACK_FOR: Duration = Duration::from_secs(60);

/// Time the target has to send its offer, in ttls. A paused target must first get responses from
/// the voters.
pub const OFFERS_WITHIN_TTLS: u32 = 4;

/// The most that one response can raise the epoch, so that a lying voter cannot exhaust it.
const MAX_EPOCH_STEP: u64 = 1 << 20;

/// The holder of one group on one node. Its rules are numbered in docs/internals/lease.md.
///
/// ```text
///   New            Idle ──eligible──▶ Waiting ──its turn──▶ Requesting
///    │             ▲  │                  ▲                    │    │
///    │ first event │  │ retire           └──── round lost ────┘    │ majority grants
///    │             │  ▼                                            ▼
///    │   confirmed │ Retired                                    Holding ◀─╮ renews
///    ▼             │                                               │  ╰───╯ every ttl/4
///   Removing ──────╯                                               │
///    ▲                                                             │
///    ╰──── expiring, ineligible, install failed, offer accepted ───╯
/// ```
///
/// `Waiting` and `Requesting` return to `Idle` when the node is no longer eligible. `Release` for
/// a held lease is sent only on leaving `Removing`.
///
/// The first effect is always [`HolderEffect::Remove`], and nothing is sent until that is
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
    addresses: LeaseAddresses,
    /// Renew as early as allowed, because a missing address may now be free.
    renew_soon: bool,
    responses: Responses,
    quorum: QuorumWatch,
    /// The pending [`HolderEvent::SwitchOver`].
    switchover: Option<SwitchoverTarget>,
    /// Set after a switchover to a less fit director: its deadline and that director's fitness.
    /// Until then this node offers to take the group back only on another switchover, or if that
    /// fitness drops further.
    no_failback: Option<(BootInstant, Fitness)>,
    /// The first and the latest of a series of `Leased` adverts that arrived while holding.
    rival_adverts: Option<(BootInstant, BootInstant)>,
    /// See [`Holder::set_new`].
    new_since: Option<BootInstant>,
    /// See [`Holder::listen`].
    listens_until: Option<BootInstant>,
    /// A majority has named another holder, which goes first after the next silence.
    follows_holder: bool,
    wait: FailoverWait,
    retiring: bool,
    /// See [`HolderEvent::Deleted`].
    is_deleted: bool,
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

/// The target of a pending switchover.
#[derive(Clone, Copy, Debug)]
struct SwitchoverTarget {
    node: NodeId,
    until: BootInstant,
}

impl Holder {
    /// Creates a holder.
    ///
    /// `first_round` must exceed every round of this node's previous guards: use the Unix time in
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
            addresses: LeaseAddresses::default(),
            renew_soon: false,
            responses: Responses::default(),
            quorum: QuorumWatch::default(),
            switchover: None,
            no_failback: None,
            rival_adverts: None,
            new_since: None,
            listens_until: None,
            follows_holder: false,
            wait: FailoverWait::default(),
            retiring: false,
            is_deleted: false,
            rounds: Rounds::new(first_round),
            epoch: 0,
            epoch_unknown_until: None,
            phase: if toggles.removal_at_start { HolderPhase::New } else { HolderPhase::Idle },
        }
    }

    pub fn ttl(&self) -> Duration {
        self.timing.ttl
    }

    /// Changes the timing of future requests. The present lease keeps its end.
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.timing = timing;
    }

    /// Sets how long this node waits for a silent holder, from that holder's last renewal.
    pub fn set_failover_wait(&mut self, wait: Duration) {
        self.wait.set_duration(wait);
    }

    /// Leaves the VIP in place at startup. Only for a VRRP group, whose addresses no promise
    /// covers. Call before the first event.
    pub fn skip_startup_removal(&mut self) {
        self.phase = HolderPhase::Idle;
    }

    /// Marks the group as just configured. Nodes learn of it at different moments, so a refusal as
    /// `NotCandidate` is retried soon, and each better candidate gets a whole renewal interval.
    pub fn set_new(&mut self, now: BootInstant) {
        self.new_since = Some(now);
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
                self.end_hold(HolderEffect::Expire { until }, Successor::Nobody, effects);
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
            HolderEvent::Candidates(candidates) => {
                self.wait.set_candidates(&candidates);
                self.rank.set_candidates(candidates);
            }
            HolderEvent::Addresses(wanted) => self.set_addresses(&wanted, now, effects),
            HolderEvent::AwaitsTransfer(awaits_transfer) => {
                self.set_awaits_transfer(awaits_transfer, now)
            }
            HolderEvent::LivingDirectors(living) => self.quorum.living = Some(living),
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
            HolderEvent::Deleted => self.is_deleted = true,
            HolderEvent::Renew => self.renew_early(now, effects),
            HolderEvent::Promised { to, until } => {
                self.follow(to, until, now);
                self.on_promised_until(until, now);
            }
            // A `HandOver` may follow and set the order.
            HolderEvent::PromiseReleased => self.on_promised_until(now + self.timing.step * 2, now),
            HolderEvent::Installed | HolderEvent::Tick => {}
        }
    }

    /// Makes the transition that follows from the current inputs and `now`.
    fn advance(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(reason) = self.ineligible_reason(now) {
            self.quorum.reset();
            return self.give_up(reason, effects);
        }
        if self.phase == HolderPhase::Idle {
            let turn = if self.awaits_transfer {
                self.rank.turn_for_transfer(now)
            } else {
                let first = self.new_since.map(|since| self.rank.first_turn(since, self.timing));
                self.rank.turn(now, self.timing).max(first.unwrap_or(now))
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
        let pre_vote = (silent || now < self.pre_vote_until())
            && !matches!(self.phase, HolderPhase::Holding { .. });
        self.quorum.on_request(pre_vote, self.timing.ttl, now);
        let params =
            RoundParams { ttl: self.timing.ttl, pre_vote, addresses: self.addresses.wanted() };
        let tally = self.rounds.start(params, membership, now);
        let round = tally.round;
        let ttl = tally.ttl;
        let epoch = self.epoch;
        let membership = membership.id;
        for to in tally.voters().collect::<BTreeSet<_>>() {
            let group = self.group.clone();
            let incarnation = self.incarnation;
            let addresses = tally.addresses.clone();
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
        let has_just_asked = now < self.rounds.sent_at() + self.timing.renewal / 4;
        if matches!(self.phase, HolderPhase::Holding { .. }) && !has_just_asked {
            self.renew(now, effects);
        }
    }

    fn next_request_at(&self) -> BootInstant {
        let pause =
            if self.renew_soon { self.timing.min_request_interval() } else { self.timing.renewal };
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
        self.end_hold(self.release_effect(why, successor), successor, effects);
    }

    fn end_hold(
        &mut self,
        effect: HolderEffect,
        successor: Successor,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.renew_soon = false;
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
        if self.is_deleted {
            return self.rounds.close_all();
        }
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

    // --- Responses and handovers ---

    fn receive(
        &mut self,
        from: NodeId,
        message: LeaseMessage,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if message.group() != Some(&self.group) {
            return;
        }
        match &message {
            // A voter that withholds addresses for nobody counts as silent.
            LeaseMessage::Grant { lacking, .. }
                if !lacking.is_empty() && self.quorum.has_no_rival(self.rank.me()) =>
            {
                return;
            }
            LeaseMessage::Grant { round, incarnation, lacking, .. } => {
                let vote =
                    if lacking.is_empty() { LeaseVote::Granted } else { LeaseVote::PartlyGranted };
                self.on_response(from, (*round, *incarnation), Some(vote), now);
            }
            LeaseMessage::Refuse { round, incarnation, why, .. } => {
                self.on_response(from, (*round, *incarnation), LeaseVote::of_refusal(why), now);
            }
            LeaseMessage::Request { .. }
            | LeaseMessage::Renew { .. }
            | LeaseMessage::Renewed { .. }
            | LeaseMessage::NotRenewed { .. }
            | LeaseMessage::Release { .. }
            | LeaseMessage::HandOver { .. }
            | LeaseMessage::Seek { .. }
            | LeaseMessage::Offer { .. }
            | LeaseMessage::Advert { .. } => {}
        }
        match message {
            LeaseMessage::Grant { round, incarnation, lacking, epoch, .. }
                if self.is_valid_response(from, round, incarnation) =>
            {
                self.learn_epoch(epoch);
                self.on_grant(from, (round, lacking), now, effects);
            }
            LeaseMessage::Refuse { round, incarnation, why, epoch, .. }
                if self.is_valid_response(from, round, incarnation) =>
            {
                self.learn_epoch(epoch);
                self.on_refusal(from, round, why, now, effects);
            }
            LeaseMessage::HandOver { first, .. } if self.rank.is_other(from) => {
                self.on_handover(from, first, now, effects)
            }
            LeaseMessage::Seek { fitness, .. } if self.rank.is_other(from) => {
                self.on_seek(from, fitness, now, effects)
            }
            LeaseMessage::Offer { fitness, .. } if self.rank.is_other(from) => {
                self.on_offer(from, fitness, now, effects)
            }
            LeaseMessage::Advert { state: AdvertState::Leased, .. } if self.rank.is_other(from) => {
                self.on_rival(from, now, effects)
            }
            // The round is closed, or the sender was not asked. Such a response must not change the
            // membership or the round, because a non-voter could forge it.
            LeaseMessage::Grant { .. } | LeaseMessage::Refuse { .. } => {}
            // The sender is not a candidate.
            LeaseMessage::HandOver { .. }
            | LeaseMessage::Seek { .. }
            | LeaseMessage::Offer { .. } => {}
            // Handled by `Fallback`.
            LeaseMessage::Advert { .. } => {}
            // Handled by the voter or by batched renewal.
            LeaseMessage::Request { .. }
            | LeaseMessage::Release { .. }
            | LeaseMessage::Renew { .. } => {}
            LeaseMessage::Renewed { .. } | LeaseMessage::NotRenewed { .. } => {}
        }
    }

    fn learn_epoch(&mut self, epoch: u64) {
        self.epoch = epoch.clamp(self.epoch, self.epoch.saturating_add(MAX_EPOCH_STEP));
    }

    /// Tells another candidate that this node holds the lease.
    fn advertise(&self, to: NodeId, effects: &mut Vec<HolderEffect>) {
        let group = self.group.clone();
        let state = AdvertState::Leased;
        let fitness = self.fitness;
        let message = LeaseMessage::Advert { group, state, fitness };
        effects.push(HolderEffect::Send { to, message });
    }

    /// Holder rule 13. A single advert may be a late one from the previous holder.
    fn on_rival(&mut self, rival: NodeId, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if !matches!(self.phase, HolderPhase::Holding { .. }) || rival > self.rank.me() {
            return;
        }
        let series = self.rival_adverts.filter(|(_, latest)| now < *latest + self.timing.ttl);
        let first = series.map_or(now, |(first, _)| first);
        self.rival_adverts = Some((first, now));
        if now >= first + self.timing.ttl {
            // The rival must first win the promises that this node releases.
            self.rank.back_off(now + self.timing.ttl);
            self.remove(
                "a voter also grants the lease to another director",
                Successor::Nobody,
                effects,
            );
            // It responds by announcing the VIP.
            self.advertise(rival, effects);
        }
    }

    fn is_valid_response(
        &self,
        from: NodeId,
        round: Round,
        incarnation: HolderIncarnation,
    ) -> bool {
        let was_asked = |tally: &Tally| tally.is_voter(from) || !self.toggles.only_round_voters;
        (incarnation == self.incarnation || !self.toggles.same_incarnation)
            && self.rounds.get(round).is_some_and(was_asked)
    }

    fn on_grant(
        &mut self,
        from: NodeId,
        (round, lacking): (Round, BTreeSet<IpAddr>),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let Some(tally) = self.rounds.get_mut(round) else { return };
        tally.grant(from, lacking);
        let Some(tally) = self.rounds.get(round) else { return };
        if self.outcome(tally) != RoundResult::Won {
            return;
        }
        let counted_from = if self.toggles.count_from_t0 { tally.t0 } else { now };
        let until = counted_from + self.toggles.hold_duration(tally.ttl);
        let is_won_already =
            matches!(self.phase, HolderPhase::Holding { until: before, .. } if before == until);
        if is_won_already && self.addresses.are_all_leased() {
            return;
        }
        let addresses =
            self.addresses.valid_in_round(tally.won_addresses(self.toggles.both_majorities), round);
        if !self.addresses.suffice(&addresses) {
            // A lease without any address is useless.
            return;
        }
        if tally.pre_vote {
            return self.on_pre_vote_won(round, now, effects);
        }
        if now < until.saturating_sub(self.timing.removal) {
            self.quorum.on_majority();
            self.epoch_unknown_until.take_if(|last| round > *last);
            self.on_won(until, addresses, effects);
            self.rounds.forget_before(round);
        }
    }

    /// A renewal needs a majority for every address already held. Other addresses are optional.
    fn outcome(&self, tally: &Tally) -> RoundResult {
        let nothing = BTreeSet::new();
        let needed = if matches!(self.phase, HolderPhase::Holding { .. }) {
            self.addresses.leased()
        } else {
            &nothing
        };
        tally.outcome(needed, self.toggles.both_majorities)
    }

    fn on_won(
        &mut self,
        until: BootInstant,
        addresses: BTreeSet<IpAddr>,
        effects: &mut Vec<HolderEffect>,
    ) {
        match self.phase {
            // Later grants can add addresses to a round that is already won.
            HolderPhase::Holding { until: before, epoch }
                if until > before
                    || (until == before && !addresses.is_subset(self.addresses.leased())) =>
            {
                self.addresses.lease(addresses);
                self.phase = HolderPhase::Holding { until, epoch };
                effects.push(HolderEffect::Install { until, fresh: false, epoch });
            }
            // `Waiting` has no open round unless the simulation disables `dead_rounds`.
            HolderPhase::Requesting | HolderPhase::Waiting { .. } => {
                self.epoch = self.epoch.saturating_add(1);
                self.epoch_unknown_until = Some(self.rounds.last());
                self.held_elsewhere = false;
                self.stop_following();
                self.addresses.lease(addresses);
                self.phase = HolderPhase::Holding { until, epoch: self.epoch };
                effects.push(HolderEffect::Install { until, fresh: true, epoch: self.epoch });
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    fn on_refusal(
        &mut self,
        from: NodeId,
        round: Round,
        why: RefusalReason,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let may_have_granted = matches!(why, RefusalReason::OldRound { .. });
        let held_by = if let RefusalReason::Held { by, .. } = &why { Some(*by) } else { None };
        let Some(tally) = self.rounds.get_mut(round) else { return };
        // Cap the reported time: no promise lasts longer.
        let longest = promise_duration(self.timing.ttl);
        let free_at = match why {
            RefusalReason::Held { by, remaining } if self.rank.has_handed_over(by, now) => {
                now + remaining.min(self.timing.min_request_interval())
            }
            RefusalReason::Held { remaining, .. } | RefusalReason::Quiet { remaining } => {
                now + remaining.min(longest)
            }
            RefusalReason::NotCandidate
                if self.new_since.is_some_and(|since| now < since + self.timing.ttl) =>
            {
                now + self.timing.renewal / 4
            }
            RefusalReason::NotCandidate | RefusalReason::TtlTooLong { .. } => now + self.timing.ttl,
            RefusalReason::NewerMembership(membership) => {
                tally.hints.record_membership(from, membership);
                now
            }
            RefusalReason::OldRound { last } => {
                tally.hints.record_round(from, last);
                now
            }
        };
        tally.refuse(from, VoterRefusal { free_at, held_by, may_have_granted });
        let another_holds = tally.is_promised_to_another(self.rank.me());
        let lost =
            self.rounds.get(round).is_some_and(|tally| self.outcome(tally) == RoundResult::Lost);
        let learned = self.apply_hints(round, now);
        match self.phase {
            HolderPhase::Requesting if learned => {
                self.release(false, effects);
                self.phase = HolderPhase::Waiting { retry_at: now };
            }
            HolderPhase::Requesting if lost => self.on_round_lost(now, effects),
            // The lease must have expired although the local clock disagrees. The machine may have
            // been frozen together with its clock.
            HolderPhase::Holding { .. } if another_holds => {
                self.remove(
                    "a majority of voters granted the lease to another node",
                    Successor::Nobody,
                    effects,
                );
            }
            HolderPhase::Holding { .. } if learned => self.request(now, effects),
            HolderPhase::Holding { .. } => {
                if let Some(rival) = held_by.filter(|by| self.rank.is_other(*by)) {
                    self.advertise(rival, effects);
                }
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => {}
        }
    }

    /// A majority granted the pre-vote.
    fn on_pre_vote_won(&mut self, round: Round, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let is_newest = self.rounds.newest().is_some_and(|tally| tally.round == round);
        if self.phase == HolderPhase::Requesting && is_newest {
            self.silent_since = None;
            self.held_elsewhere = false;
            if now < self.pre_vote_until() {
                return self.defer_to_fallback_holder(now);
            }
            self.request(now, effects);
        }
    }

    /// Adopts the membership or round that enough voters reported. Returns true if anything
    /// changed.
    fn apply_hints(&mut self, round: Round, now: BootInstant) -> bool {
        let Some(tally) = self.rounds.get(round) else { return false };
        let min_voters = if self.toggles.two_voter_hints { tally.hint_threshold() } else { 1 };
        let newer = tally.hints.newer_membership(min_voters).cloned();
        let last = tally.hints.last_round(min_voters);
        let expires = now + self.timing.ttl * ADOPTED_FOR_TTLS;
        let adopted = newer.is_some_and(|newer| {
            self.membership.adopt(newer, now, expires, self.toggles.reported_and_adopted)
        });
        let caught_up = last.is_some_and(|last| self.rounds.catch_up(last));
        adopted || caught_up
    }

    /// Releases the lost round and schedules a retry for when a majority can be free.
    fn on_round_lost(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let retry_at =
            self.rounds.newest().map_or(now, |tally| self.rank.retry_time(tally, now, self.timing));
        self.silent_since = self.rounds.newest().map(|tally| tally.t0);
        self.held_elsewhere =
            self.rounds.newest().is_some_and(|tally| tally.is_promised_to_another(self.rank.me()));
        self.follows_holder |= self.held_elsewhere;
        if let Some(tally) = self.rounds.newest().filter(|_| self.held_elsewhere)
            && let Some(holder) = tally.most_named_holder()
            && let Some(free_at) = tally.free_at(now, |_| None)
        {
            self.follow(holder, free_at, now);
        }
        if let Some(last) = self.rounds.newest().and_then(|tally| tally.hints.plausible_round()) {
            self.rounds.catch_up(last);
        }
        self.release(false, effects);
        self.phase = HolderPhase::Waiting { retry_at: self.turn(retry_at) };
    }

    /// Waits for `holder`, whose promises end at `free_at`, unless it has given the group up.
    fn follow(&mut self, holder: NodeId, free_at: BootInstant, now: BootInstant) {
        if self.rank.is_other(holder) && !self.rank.has_handed_over(holder, now) {
            self.wait.follow(holder, free_at.saturating_sub(promise_duration(self.timing.ttl)));
        }
    }

    fn on_handover(
        &mut self,
        from: NodeId,
        first: Option<NodeId>,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.listens_until = None;
        self.wait.end();
        self.rank.record_handover(from, first, now + self.timing.renewal);
        if matches!(self.phase, HolderPhase::Holding { .. }) {
            return self.request_missing_addresses();
        }
        if self.phase == HolderPhase::Requesting {
            self.release(false, effects);
        }
        if matches!(self.phase, HolderPhase::Requesting | HolderPhase::Waiting { .. }) {
            self.phase = HolderPhase::Waiting {
                retry_at: self.turn(self.rank.turn_after_handover(now, self.timing)),
            };
        }
    }

    // --- Addresses ---

    /// Addresses that may be on the interface while in
    /// [`HolderState::Holding`].
    pub fn leased(&self) -> &BTreeSet<IpAddr> {
        self.addresses.leased()
    }

    /// Marks the group as configured without addresses, so only its name is leased. Call before the
    /// first event.
    pub fn set_name_only(&mut self) {
        self.addresses.set_name_only();
    }

    /// Returns true if a majority refused the last round because the group or its addresses are
    /// promised to another node.
    pub fn is_held_elsewhere(&self) -> bool {
        self.held_elsewhere
            && matches!(self.phase, HolderPhase::Waiting { .. } | HolderPhase::Requesting)
    }

    /// A change is sent to the voters immediately.
    fn set_addresses(
        &mut self,
        wanted: &BTreeSet<IpAddr>,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let changed = self.addresses.set_wanted(wanted, self.rounds.next());
        if changed && matches!(self.phase, HolderPhase::Holding { .. }) {
            self.renew(now, effects);
        }
    }

    /// If another group on this node holds addresses of this one, the holder skips the wait for its
    /// rank.
    fn set_awaits_transfer(&mut self, inherits: bool, now: BootInstant) {
        let begins = inherits && !self.awaits_transfer;
        self.awaits_transfer = inherits;
        if let HolderPhase::Waiting { .. } = self.phase
            && begins
        {
            self.phase =
                HolderPhase::Waiting { retry_at: self.turn(self.rank.turn_for_transfer(now)) };
        }
    }

    /// Renews early if addresses are missing: another candidate may just have released them.
    fn request_missing_addresses(&mut self) {
        self.renew_soon = !self.addresses.are_all_leased();
    }

    // --- Batched renewal ---

    /// This lease's entry in the batch: incarnation and requested addresses. `None` unless holding.
    pub fn batch_entry(&self) -> Option<(HolderIncarnation, &Arc<BTreeSet<IpAddr>>)> {
        matches!(self.phase, HolderPhase::Holding { .. })
            .then(|| (self.incarnation, self.addresses.requested()))
    }

    /// Returns true if this lease can be renewed in a batch. It must cover all wanted addresses,
    /// use the worker's membership, and have won one of its last two rounds. After two lost rounds
    /// the holder needs the hints in individual refusals.
    pub fn can_batch(&self, reported: MembershipId, now: BootInstant) -> bool {
        let HolderPhase::Holding { until, .. } = self.phase else { return false };
        let last_would_end = self.rounds.sent_at() + self.toggles.hold_duration(self.timing.ttl);
        now < until.saturating_sub(self.timing.removal)
            && self.addresses.are_all_leased()
            && !self.renew_soon
            && self.epoch_unknown_until.is_none()
            && self.ineligible_reason(now).is_none()
            && self.membership.at(now).is_some_and(|membership| membership.id == reported)
            && last_would_end <= until + self.timing.renewal * 3 / 2
    }

    pub fn last_round(&self) -> Round {
        self.rounds.last()
    }

    /// Records that a batch request was sent in `round`. `now` must be read before sending.
    pub fn on_batch_sent(
        &mut self,
        round: Round,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.rounds.record_batch(round, now);
        self.quorum.on_request(false, self.timing.ttl, now);
        self.seek(effects);
        self.seek_target(now, effects);
    }

    /// Extends the lease after a majority renewed the batch sent at `t0`.
    pub fn on_batch_renewed(
        &mut self,
        (t0, ttl): (BootInstant, Duration),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.remove_if_expiring(now, effects);
        let renewed = t0 + self.toggles.hold_duration(ttl);
        if let HolderPhase::Holding { until, epoch } = self.phase
            && renewed > until
        {
            self.quorum.on_majority();
            self.phase = HolderPhase::Holding { until: renewed, epoch };
            effects.push(HolderEffect::Extend { until: renewed, epoch });
        }
    }

    /// Returns true if requests may pause while the local voter has a promise to `by`: a majority
    /// refused for the same reason, and no handover is under way.
    pub fn may_pause(&self, by: NodeId, now: BootInstant) -> bool {
        let waits = matches!(self.phase, HolderPhase::Waiting { .. });
        waits
            && self.is_held_elsewhere()
            && !self.awaits_transfer
            && !self.rank.has_handed_over(by, now)
    }

    /// Reschedules the next request for the end of the local voter's promise to another node, which
    /// may also have moved earlier.
    fn on_promised_until(&mut self, until: BootInstant, now: BootInstant) {
        let HolderPhase::Waiting { retry_at } = self.phase else { return };
        let turn = self.turn(self.rank.turn(until, self.timing));
        // Only a majority's refusal proves quorum. This voter alone also promises to candidates
        // that cannot reach a majority.
        if self.is_held_elsewhere() {
            self.quorum.reset();
        }
        self.phase = HolderPhase::Waiting {
            retry_at: if now >= retry_at { turn } else { retry_at.min(turn) },
        };
    }

    // --- Fitness ---

    /// Records a response from any voter.
    fn on_response(
        &mut self,
        by: NodeId,
        (round, incarnation): (Round, HolderIncarnation),
        vote: Option<LeaseVote>,
        now: BootInstant,
    ) {
        let votes = self.membership.at(now).is_some_and(|membership| membership.has_voter(by));
        if votes && incarnation == self.incarnation {
            self.responses.record(by, now);
            if let Some(vote) = vote {
                self.record_timely_vote(by, round, vote, now);
            }
        }
    }

    fn set_fitness(&mut self, fitness: Fitness, effects: &mut Vec<HolderEffect>) {
        self.fitness = fitness;
        // The cause of `LAST_RESORT` may hit the other directors a moment later, so that case waits
        // for the next renewal.
        if matches!(self.phase, HolderPhase::Holding { .. }) && fitness > Fitness::LAST_RESORT {
            self.seek(effects);
        }
    }

    /// Asks the other candidates for a fitter one. If none offers, this node keeps holding.
    fn seek(&self, effects: &mut Vec<HolderEffect>) {
        if self.fitness < Fitness::FULL && self.fitness > Fitness::NONE {
            let message = LeaseMessage::Seek { group: self.group.clone(), fitness: self.fitness };
            effects.extend(
                self.rank.others().map(|to| HolderEffect::Send { to, message: message.clone() }),
            );
        }
    }

    fn on_seek(
        &mut self,
        by: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let since = now.saturating_sub(self.timing.ttl * ANSWERED_WITHIN_TTLS);
        let answered = self
            .membership
            .at(now)
            .is_some_and(|membership| self.responses.has_majority_since(membership, since));
        let wants = matches!(self.phase, HolderPhase::Waiting { .. } | HolderPhase::Requesting);
        // `Seek` with `Fitness::NONE` means a switchover to this node.
        let no_failback = self.no_failback.is_some_and(|(until, chosen)| {
            now < until && fitness >= chosen && fitness > Fitness::NONE
        });
        if !wants || no_failback || self.fitness <= fitness || !self.rank.may_request(now) {
            return;
        }
        if answered {
            let message = LeaseMessage::Offer { group: self.group.clone(), fitness: self.fitness };
            effects.push(HolderEffect::Send { to: by, message });
        } else if matches!(self.phase, HolderPhase::Waiting { .. }) {
            // Requests were paused. Send one, so that the voters have responded before the next
            // `Seek`.
            self.request(now, effects);
        }
    }

    fn on_offer(
        &mut self,
        by: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if !matches!(self.phase, HolderPhase::Holding { .. }) {
            return;
        }
        if self.is_switchover_target(by) {
            if fitness < self.fitness {
                self.no_failback = Some((now + NO_FAILBACK_FOR, fitness));
            }
            self.remove("switchover to another director", Successor::First(by), effects);
        } else if fitness > self.fitness {
            self.remove("another director is healthier", Successor::First(by), effects);
        }
    }

    /// Adjusts the request time `at`. A degraded node lets healthy ones go first, unless it is the
    /// named successor or the addresses are transferring between its own groups.
    fn turn(&self, at: BootInstant) -> BootInstant {
        if self.fitness < Fitness::FULL
            && !self.awaits_transfer
            && !self.rank.is_named_successor(at)
        {
            at + self.timing.renewal
        } else {
            at
        }
    }

    // --- Switchover ---

    fn start_switchover(
        &mut self,
        node: NodeId,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if matches!(self.phase, HolderPhase::Holding { .. }) && self.rank.is_other(node) {
            self.switchover =
                Some(SwitchoverTarget { node, until: now + self.timing.ttl * OFFERS_WITHIN_TTLS });
            self.seek_target(now, effects);
        }
    }

    /// Sends `Seek` to the target, immediately and with each renewal. `Fitness::NONE` makes any
    /// eligible target offer.
    fn seek_target(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.switchover = self.switchover.filter(|target| now < target.until);
        effects.extend(self.switchover.map(|SwitchoverTarget { node: to, .. }| {
            let message = LeaseMessage::Seek { group: self.group.clone(), fitness: Fitness::NONE };
            HolderEffect::Send { to, message }
        }));
    }

    fn is_switchover_target(&self, node: NodeId) -> bool {
        self.switchover.is_some_and(|target| target.node == node)
    }

    /// Chooses how to release. With a named successor, or when retiring, the VIP keeps forwarding
    /// behind the fence until the successor has it.
    fn release_effect(&self, why: &'static str, successor: Successor) -> HolderEffect {
        let is_graceful = match successor {
            Successor::Nobody => false,
            Successor::Any => self.retiring,
            Successor::First(_) => true,
        };
        match self.phase {
            HolderPhase::Holding { until, .. } if is_graceful => {
                HolderEffect::HandOver { why, by: until.saturating_sub(self.timing.removal) }
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => HolderEffect::Remove { why },
        }
    }

    /// Lets a named successor go first. A healthy former holder would otherwise win, because it
    /// knows first that the group is free.
    fn yield_to_successor(&mut self, successor: Successor, now: BootInstant) {
        self.switchover = None;
        if matches!(successor, Successor::First(_)) && self.fitness == Fitness::FULL {
            self.rank.back_off(now + self.timing.renewal);
        }
    }

    // --- Quorum loss ---

    /// Time since which requests have had no timely majority. `None` if the last one did, or none
    /// was sent.
    pub fn unanswered_since(&self) -> Option<BootInstant> {
        self.quorum.unanswered_since()
    }

    /// True if a majority has responded to any request within the last half of a lease.
    pub fn hears_majority(&self, now: BootInstant) -> bool {
        let since = now.saturating_sub(self.timing.ttl / 2);
        let membership = self.membership.at(now);
        membership.is_some_and(|membership| self.responses.has_majority_since(membership, since))
    }

    /// The local voter has promised the group `to` a node. It sees a holder's renewals even while
    /// the responses to this node's own requests come too late.
    pub fn note_promise(&mut self, to: NodeId, until: BootInstant) {
        self.wait.renew(to, until.saturating_sub(promise_duration(self.timing.ttl)));
    }

    /// The end of the wait for the last known holder, if there is one.
    pub fn waits_until(&self) -> Option<BootInstant> {
        self.wait.until()
    }

    /// Returns true if a majority has ever responded in time.
    pub fn has_been_answered(&self) -> bool {
        self.quorum.ever_answered()
    }

    /// This node's fitness for fallback mode, or `None` if it may not hold the group at all.
    pub fn fallback_fitness(&self, now: BootInstant) -> Option<Fitness> {
        (self.ineligible_reason(now).is_none() && self.rank.may_request(now))
            .then_some(self.fitness)
    }

    /// Sends only pre-votes until `until`, so that the fallback holder wins the lease first.
    pub fn set_pre_vote_until(&mut self, until: BootInstant) {
        self.quorum.pre_vote_until = until;
    }

    /// Sends only pre-votes until `until` or a handover, because this node has been away and may
    /// not know of a fallback holder yet.
    pub fn listen(&mut self, until: BootInstant) {
        self.listens_until = Some(until);
    }

    /// Waits for no other holder, because this node has the VIP or that one has given it up.
    pub fn stop_following(&mut self) {
        self.follows_holder = false;
        self.wait.end();
    }

    /// Fallback mode has taken over the addresses after [`HolderEffect::Expire`].
    pub fn on_continued(&mut self, now: BootInstant) {
        self.rounds.close_all();
        self.switchover = None;
        self.phase = HolderPhase::Waiting { retry_at: now };
    }

    fn pre_vote_until(&self) -> BootInstant {
        let has_rivals = self.rank.others().next().is_some();
        let after_wait = |until| self.turn(self.rank.turn(until, self.timing));
        let for_others =
            self.quorum.pre_vote_until.max(self.wait.until().map_or_default(after_wait));
        match self.listens_until {
            Some(until) if has_rivals => self.rank.turn(until, self.timing).max(for_others),
            Some(_) | None => for_others,
        }
    }

    /// Records a voter's response, which may complete a majority.
    fn record_timely_vote(&mut self, by: NodeId, round: Round, vote: LeaseVote, now: BootInstant) {
        let is_late =
            round != self.rounds.last() || now > self.rounds.sent_at() + self.timing.renewal;
        let Some(membership) = self.membership.at(now).filter(|_| !is_late) else { return };
        let unanswered_since = self.quorum.unanswered_since();
        self.quorum.on_vote(by, vote, membership, now);
        if let Some(since) = unanswered_since
            && self.quorum.unanswered_since().is_none()
        {
            self.on_majority_returned(now - since, now);
        }
    }

    /// A silence of the network has cut off the holder too. It goes first, since some connections
    /// survive only there. This node waits only once, or packet loss could keep it from taking over.
    fn on_majority_returned(&mut self, silence: Duration, now: BootInstant) {
        if silence > self.timing.ttl / 2 && std::mem::take(&mut self.follows_holder) {
            // After a long silence, the holder needs a ttl to leave the fallback election.
            let wait = silence.min(self.timing.ttl * 3 / 2);
            self.listens_until = self.listens_until.max(Some(now + wait));
        }
    }

    /// The pre-vote succeeded, but another director may still have precedence.
    fn defer_to_fallback_holder(&mut self, now: BootInstant) {
        let retry_at = self.pre_vote_until().min(now + self.timing.renewal);
        self.phase = HolderPhase::Waiting { retry_at };
    }
}

#[cfg(test)]
mod tests;
