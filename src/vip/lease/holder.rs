//! The holder of one group on one node. It passes events and messages between its parts:
//!
//! - `Lease` counts grants, and removes the VIP in time. It alone is responsible for safety.
//! - `Candidacy` decides when to request the lease.
//! - `Succession` decides when to give it to another director.
//! - `QuorumWatch` and `Responses` tell whether a majority responds at all, for fallback mode.

mod addresses;
mod candidacy;
mod events;
mod failover_wait;
mod lease;
mod quorum_watch;
mod succession;

pub use events::{HolderEffect, HolderEvent, HolderState};
pub use succession::OFFERS_WITHIN_TTLS;

use self::{
    candidacy::{Candidacy, CandidacyPhase},
    lease::{Lease, LeasePhase, Refused, Won, send_to_all},
    quorum_watch::{LeaseVote, QuorumWatch, Responses},
    succession::{Succession, Successor},
};
use super::{
    message::{AdvertState, HolderIncarnation, LeaseMessage, RefusalReason, Round},
    rule_toggles::RuleToggles,
    timing::LeaseTiming,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, MembershipId, NodeId, VipName};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

/// Backoff after the kernel rejects the VIP, in ttls.
const BACK_OFF_TTLS: u32 = 10;

/// A candidate offers to take over only if a majority responded to it within this many ttls.
/// Otherwise it could not win the lease.
const ANSWERED_WITHIN_TTLS: u32 = 2;

/// The first effect is always [`HolderEffect::Remove`], and nothing is sent until that is confirmed.
#[derive(Clone, Debug)]
pub struct Holder {
    lease: Lease,
    candidacy: Candidacy,
    succession: Succession,
    quorum: QuorumWatch,
    responses: Responses,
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
            lease: Lease::new(group, timing, first_round, incarnation, toggles),
            candidacy: Candidacy::new(me, timing),
            succession: Succession::default(),
            quorum: QuorumWatch::default(),
            responses: Responses::default(),
        }
    }

    /// Handles one event and returns its effects in order. `now` must be monotonic.
    pub fn step(&mut self, event: HolderEvent, now: BootInstant) -> Vec<HolderEffect> {
        let mut effects = Vec::new();
        self.remove_if_due(now, &mut effects);
        self.handle(event, now, &mut effects);
        self.advance(now, &mut effects);
        effects
    }

    /// Time of the next [`HolderEvent::Tick`], if one is needed.
    pub fn deadline(&self) -> Option<BootInstant> {
        match (self.lease.phase(), self.candidacy.phase()) {
            (LeasePhase::New, _) => Some(BootInstant::default()),
            (LeasePhase::Free, CandidacyPhase::Waiting { retry_at }) => Some(retry_at),
            (LeasePhase::Requesting, _) => Some(self.lease.round_ends()),
            (LeasePhase::Holding { until, .. }, _) => {
                Some(self.lease.renewal_at().min(self.lease.removal_at(until)))
            }
            (LeasePhase::Free | LeasePhase::Removing, _) => None,
        }
    }

    pub fn state(&self) -> HolderState {
        match (self.lease.phase(), self.candidacy.phase()) {
            (LeasePhase::New | LeasePhase::Removing, _) => HolderState::Removing,
            (LeasePhase::Holding { until, epoch }, _) => HolderState::Holding { until, epoch },
            (LeasePhase::Free, CandidacyPhase::Idle) => HolderState::Idle,
            (LeasePhase::Free, CandidacyPhase::Retired) => HolderState::Retired,
            (LeasePhase::Free | LeasePhase::Requesting, _) => HolderState::Requesting,
        }
    }

    /// Runs before every event.
    fn remove_if_due(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(removal) = self.lease.due_removal(now) {
            if self.lease.is_held() {
                self.responses.note_failure(self.lease.rounds().sent_at());
            }
            self.remove(removal, Successor::Nobody, effects);
        }
    }

    fn handle(&mut self, event: HolderEvent, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let LeaseTiming { ttl, renewal, step, .. } = self.lease.timing;
        let is_held = self.lease.is_held();
        match event {
            HolderEvent::Membership(membership) => {
                self.responses.set_membership(&membership);
                self.lease.membership.set_reported(membership);
            }
            HolderEvent::Candidates(candidates) => self.candidacy.set_candidates(candidates),
            HolderEvent::Addresses(wanted) => {
                if self.lease.set_addresses(&wanted) && is_held {
                    self.renew(now, effects);
                }
            }
            HolderEvent::AwaitsTransfer(awaits) => self.candidacy.set_awaits_transfer(awaits, now),
            HolderEvent::LivingDirectors(living) => self.quorum.living = Some(living),
            HolderEvent::Ready(is_ready) => self.candidacy.is_ready = is_ready,
            HolderEvent::Fitness(fitness) => {
                self.candidacy.fitness = fitness;
                // The cause of `LAST_RESORT` may hit the other directors a moment later, so that
                // case waits for the next renewal.
                if is_held && fitness > Fitness::LAST_RESORT {
                    self.seek_fitter(effects);
                }
            }
            HolderEvent::Received { from, message } => self.receive(from, message, now, effects),
            HolderEvent::InstallFailed if is_held => {
                self.candidacy.rank.back_off(now + ttl * BACK_OFF_TTLS);
                self.give_up("the kernel rejected the VIP", Successor::Any, effects);
            }
            HolderEvent::Removed if self.lease.phase() == LeasePhase::Removing => {
                self.on_removed(now, effects);
            }
            HolderEvent::SwitchOver(target) => {
                self.lease.publish_epoch();
                if is_held && self.candidacy.rank.is_other(target) {
                    self.succession.start_switchover(target, ttl, now);
                    self.seek_target(now, effects);
                }
            }
            HolderEvent::Retire => self.candidacy.is_retiring = true,
            HolderEvent::Deleted => self.lease.is_deleted = true,
            HolderEvent::Renew if is_held && now >= self.lease.rounds().sent_at() + renewal / 4 => {
                self.renew(now, effects);
            }
            HolderEvent::Promised { to, until } => {
                self.candidacy.follow(to, until, now);
                self.on_promised_until(until, now);
            }
            // A `HandOver` may follow and set the order.
            HolderEvent::PromiseReleased => self.on_promised_until(now + step * 2, now),
            HolderEvent::InstallFailed
            | HolderEvent::Removed
            | HolderEvent::Renew
            | HolderEvent::Installed
            | HolderEvent::Tick => {}
        }
    }

    /// Makes the transition that follows from the current inputs and `now`.
    fn advance(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(reason) = self.ineligible_reason(now) {
            self.quorum.reset();
            self.give_up(reason, Successor::Any, effects);
            self.lease.abandon(effects);
            if self.lease.phase() == LeasePhase::Free {
                self.candidacy.withdraw();
            }
            return;
        }
        match self.lease.phase() {
            LeasePhase::Free if self.candidacy.has_turn(now) => self.request(now, effects),
            LeasePhase::Requesting if now >= self.lease.round_ends() => {
                self.on_round_lost(now, effects);
            }
            LeasePhase::Holding { .. } if now >= self.lease.renewal_at() => {
                self.renew(now, effects)
            }
            _ => {}
        }
    }

    fn ineligible_reason(&self, now: BootInstant) -> Option<&'static str> {
        if self.candidacy.is_retiring {
            Some("shutting down or group removed")
        } else if self.lease.addresses().all_moved_away() {
            Some("its addresses moved to another VIP group")
        } else if !self.candidacy.rank.is_candidate() {
            Some("this node is no longer a candidate")
        } else if !self.candidacy.is_ready {
            Some("this node is not ready to forward")
        } else if self.candidacy.fitness == Fitness::NONE {
            Some("this node is unfit")
        } else {
            self.lease.voters(now).is_none().then_some("Raft membership is unknown")
        }
    }

    // --- Requests and responses ---

    /// This is a pre-vote while another director has precedence, and after a round that no majority
    /// answered. A real request would then collect promises from the reachable minority, and block a
    /// candidate that can reach a majority.
    fn request(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let Some(voters) = self.lease.voters(now) else { return };
        let was_silent = self.responses.take_silence(voters);
        let pre_vote =
            !self.lease.is_held() && (was_silent || now < self.candidacy.pre_vote_until());
        self.quorum.on_request(pre_vote, self.ttl(), now);
        self.candidacy.on_request();
        self.lease.request(pre_vote, now, effects);
    }

    fn renew(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.lease.simulate_early_release(effects);
        self.request(now, effects);
        self.seek_fitter(effects);
        self.seek_target(now, effects);
    }

    fn receive(
        &mut self,
        from: NodeId,
        message: LeaseMessage,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if message.group() != Some(&self.lease.group) {
            return;
        }
        match message {
            // A voter that withholds addresses for nobody counts as silent.
            LeaseMessage::Grant { lacking, .. }
                if !lacking.is_empty() && self.quorum.has_no_rival(self.candidacy.rank.me()) => {}
            LeaseMessage::Grant { round, incarnation, lacking, epoch, .. } => {
                let vote =
                    if lacking.is_empty() { LeaseVote::Granted } else { LeaseVote::PartlyGranted };
                self.note_response(from, (round, incarnation), Some(vote), now);
                if self.lease.accept_response(from, (round, incarnation), epoch)
                    && let Some(won) = self.lease.on_grant(from, (round, lacking), now, effects)
                {
                    self.on_won(won, now, effects);
                }
            }
            LeaseMessage::Refuse { round, incarnation, why, epoch, .. } => {
                self.note_response(from, (round, incarnation), LeaseVote::of_refusal(&why), now);
                if self.lease.accept_response(from, (round, incarnation), epoch) {
                    self.on_refusal(from, round, why, now, effects);
                }
            }
            _ if !self.candidacy.rank.is_other(from) => {}
            LeaseMessage::HandOver { first, .. } => self.on_handover(from, first, now, effects),
            LeaseMessage::Seek { fitness, .. } => self.on_seek(from, fitness, now, effects),
            LeaseMessage::Offer { fitness, .. } => self.on_offer(from, fitness, now, effects),
            LeaseMessage::Advert { state: AdvertState::Leased, .. } => {
                self.on_rival(from, now, effects);
            }
            // These are for `Fallback`, the voter and batched renewal.
            LeaseMessage::Advert { .. }
            | LeaseMessage::Request { .. }
            | LeaseMessage::Release { .. }
            | LeaseMessage::Renew { .. }
            | LeaseMessage::Renewed { .. }
            | LeaseMessage::NotRenewed { .. } => {}
        }
    }

    /// Records that a voter has responded, even to a closed round.
    fn note_response(
        &mut self,
        by: NodeId,
        (round, incarnation): (Round, HolderIncarnation),
        vote: Option<LeaseVote>,
        now: BootInstant,
    ) {
        let Some(voters) = self.lease.voters(now) else { return };
        if !voters.has_voter(by) || incarnation != self.lease.incarnation {
            return;
        }
        self.responses.record(by, now);
        let rounds = self.lease.rounds();
        let is_timely =
            round == rounds.last() && now <= rounds.sent_at() + self.lease.timing.renewal;
        let Some(vote) = vote.filter(|_| is_timely) else { return };
        let unanswered_since = self.quorum.unanswered_since();
        self.quorum.on_vote(by, vote, voters, now);
        if let Some(since) = unanswered_since
            && self.quorum.unanswered_since().is_none()
        {
            self.candidacy.on_majority_returned(now - since, now);
        }
    }

    fn on_won(&mut self, won: Won, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        match won {
            Won::PreVote => {
                self.responses.forget_failure();
                if self.candidacy.on_pre_vote_won(now) {
                    self.request(now, effects);
                } else {
                    self.lease.abandon_pre_vote();
                }
            }
            Won::Lease => {
                self.quorum.on_majority();
                self.candidacy.on_won();
            }
            Won::Renewal | Won::Late => self.quorum.on_majority(),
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
        let rank = &self.candidacy.rank;
        let rival = match why {
            RefusalReason::Held { by, .. } if rank.is_other(by) && self.lease.is_held() => Some(by),
            _ => None,
        };
        let free_at = self.candidacy.refusal_ends(&why, now);
        match self.lease.on_refusal((from, rank.me()), round, (why, free_at), now) {
            Some(Refused::Lost) => self.on_round_lost(now, effects),
            Some(Refused::Outdated) if self.lease.is_held() => self.request(now, effects),
            Some(Refused::Outdated) => {
                self.lease.abandon(effects);
                self.candidacy.retry(now);
            }
            Some(Refused::Superseded) => {
                let why = "a majority of voters granted the lease to another node";
                self.give_up(why, Successor::Nobody, effects);
            }
            None => effects.extend(rival.map(|rival| self.advert_to(rival))),
        }
    }

    fn on_round_lost(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let lost = self.lease.rounds().newest().expect("a request has an open round");
        self.responses.note_failure(lost.t0);
        self.candidacy.on_round_lost(lost, now);
        self.lease.abandon_lost(effects);
    }

    fn on_promised_until(&mut self, until: BootInstant, now: BootInstant) {
        // Only a majority's refusal proves quorum. This voter alone also promises to candidates
        // that cannot reach a majority.
        if self.candidacy.is_waiting() && self.candidacy.is_refused_for_another() {
            self.quorum.reset();
        }
        self.candidacy.on_promised_until(until, now);
    }

    // --- Handovers ---

    /// Removes the VIP, if the lease is held. With a named successor, or when retiring, it keeps
    /// forwarding behind the fence until the successor has it.
    fn give_up(
        &mut self,
        why: &'static str,
        successor: Successor,
        effects: &mut Vec<HolderEffect>,
    ) {
        let LeasePhase::Holding { until, .. } = self.lease.phase() else { return };
        let is_graceful = match successor {
            Successor::Nobody => false,
            Successor::Any => self.candidacy.is_retiring,
            Successor::First(_) => true,
        };
        let removal = if is_graceful {
            HolderEffect::HandOver { why, by: self.lease.removal_at(until) }
        } else {
            HolderEffect::Remove { why }
        };
        self.remove(removal, successor, effects);
    }

    fn remove(
        &mut self,
        removal: HolderEffect,
        successor: Successor,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.succession.successor = successor;
        if self.lease.remove(removal, effects) {
            self.notify_successors(effects);
        }
    }

    fn on_removed(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.succession.end_switchover();
        self.candidacy.on_removed(matches!(self.succession.successor, Successor::First(_)), now);
        if self.lease.on_removed(effects) {
            self.notify_successors(effects);
        }
    }

    fn notify_successors(&self, effects: &mut Vec<HolderEffect>) {
        let first = match self.succession.successor {
            Successor::Nobody => return,
            Successor::Any => None,
            Successor::First(node) => Some(node),
        };
        let message = LeaseMessage::HandOver { group: self.lease.group.clone(), first };
        send_to_all(self.candidacy.rank.others(), &message, effects);
    }

    fn on_handover(
        &mut self,
        from: NodeId,
        first: Option<NodeId>,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.candidacy.on_handover(from, first, now);
        if self.lease.is_held() {
            self.lease.request_missing_addresses();
        } else if self.state() == HolderState::Requesting {
            self.lease.abandon(effects);
            self.candidacy.wait_after_handover(now);
        }
    }

    /// Asks the other candidates for a fitter one. If none offers, this node keeps holding.
    fn seek_fitter(&self, effects: &mut Vec<HolderEffect>) {
        let fitness = self.candidacy.fitness;
        if fitness < Fitness::FULL && fitness > Fitness::NONE {
            let message = LeaseMessage::Seek { group: self.lease.group.clone(), fitness };
            send_to_all(self.candidacy.rank.others(), &message, effects);
        }
    }

    /// Asks the target of a switchover. `Fitness::NONE` makes any eligible one offer.
    fn seek_target(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        if let Some(to) = self.succession.switchover_target(now) {
            let group = self.lease.group.clone();
            let message = LeaseMessage::Seek { group, fitness: Fitness::NONE };
            effects.push(HolderEffect::Send { to, message });
        }
    }

    fn on_seek(
        &mut self,
        by: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let own = self.candidacy.fitness;
        if self.state() != HolderState::Requesting
            || own <= fitness
            || self.succession.declines_failback(fitness, now)
            || !self.candidacy.rank.may_request(now)
        {
            return;
        }
        if self.has_majority_within(self.ttl() * ANSWERED_WITHIN_TTLS, now) {
            let message = LeaseMessage::Offer { group: self.lease.group.clone(), fitness: own };
            effects.push(HolderEffect::Send { to: by, message });
        } else if self.candidacy.is_waiting() {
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
        if self.lease.is_held()
            && let Some(why) =
                self.succession.accept_offer((by, fitness), self.candidacy.fitness, now)
        {
            self.give_up(why, Successor::First(by), effects);
        }
    }

    /// Holder rule 13: of two holders, the one with the higher ID gives up.
    fn on_rival(&mut self, rival: NodeId, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        let ttl = self.ttl();
        if self.lease.is_held()
            && rival < self.candidacy.rank.me()
            && self.succession.on_rival_advert(ttl, now)
        {
            // The rival must first win the promises that this node releases.
            self.candidacy.rank.back_off(now + ttl);
            let why = "a voter also grants the lease to another director";
            self.give_up(why, Successor::Nobody, effects);
            // It responds by announcing the VIP.
            effects.push(self.advert_to(rival));
        }
    }

    /// Tells another candidate that this node holds the lease.
    fn advert_to(&self, to: NodeId) -> HolderEffect {
        let message = LeaseMessage::Advert {
            group: self.lease.group.clone(),
            state: AdvertState::Leased,
            fitness: self.candidacy.fitness,
        };
        HolderEffect::Send { to, message }
    }

    // --- Settings and state ---

    pub fn ttl(&self) -> Duration {
        self.lease.timing.ttl
    }

    /// Changes the timing of future requests. The present lease keeps its end.
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.lease.timing = timing;
        self.candidacy.timing = timing;
    }

    /// Sets how long before lease expiry the removal starts.
    pub fn set_removal_reserve(&mut self, reserve: Duration) {
        self.lease.timing.removal = reserve;
    }

    /// Sets how long this node waits for a silent holder, from that holder's last renewal.
    pub fn set_failover_wait(&mut self, wait: Duration) {
        self.candidacy.precedence.silent_holder.set_duration(wait);
    }

    /// Leaves the VIP in place at startup. Only for a VRRP group, whose addresses no promise
    /// covers. Call before the first event.
    pub fn skip_startup_removal(&mut self) {
        self.lease.leave_vip();
    }

    /// Marks the group as just configured. Nodes learn of it at different moments, so a refusal as
    /// `NotCandidate` is retried soon, and each better candidate gets a whole renewal interval.
    pub fn set_new(&mut self, now: BootInstant) {
        self.candidacy.new_since = Some(now);
    }

    /// Marks the group as configured without addresses, so only its name is leased. Call before the
    /// first event.
    pub fn set_name_only(&mut self) {
        self.lease.set_name_only();
    }

    /// Addresses that may be on the interface while in [`HolderState::Holding`].
    pub fn leased(&self) -> &BTreeSet<IpAddr> {
        self.lease.addresses().leased()
    }

    /// Returns true if a majority refused the last round because the group or its addresses are
    /// promised to another node.
    pub fn is_held_elsewhere(&self) -> bool {
        self.candidacy.is_refused_for_another() && self.state() == HolderState::Requesting
    }

    // --- Batched renewal ---

    /// This lease's entry in the batch: incarnation and requested addresses. `None` unless holding.
    pub fn batch_entry(&self) -> Option<(HolderIncarnation, &Arc<BTreeSet<IpAddr>>)> {
        self.lease.is_held().then(|| (self.lease.incarnation, self.lease.addresses().requested()))
    }

    pub fn can_batch(&self, reported: MembershipId, now: BootInstant) -> bool {
        self.lease.can_batch(reported, now) && self.ineligible_reason(now).is_none()
    }

    pub fn last_round(&self) -> Round {
        self.lease.rounds().last()
    }

    /// Records that a batch request was sent in `round`. `now` must be read before sending.
    pub fn on_batch_sent(
        &mut self,
        round: Round,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.lease.on_batch_sent(round, now);
        self.quorum.on_request(false, self.ttl(), now);
        self.seek_fitter(effects);
        self.seek_target(now, effects);
    }

    /// Extends the lease after a majority renewed a batch, given by its send time and ttl.
    pub fn on_batch_renewed(
        &mut self,
        batch: (BootInstant, Duration),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.remove_if_due(now, effects);
        if self.lease.on_batch_renewed(batch, effects) {
            self.quorum.on_majority();
        }
    }

    /// Returns true if requests may pause while the local voter has a promise to `by`.
    pub fn may_pause(&self, by: NodeId, now: BootInstant) -> bool {
        self.candidacy.may_pause(by, now)
    }

    // --- Fallback mode ---

    /// Time since which requests have had no timely majority. `None` if the last one did, or none
    /// was sent.
    pub fn unanswered_since(&self) -> Option<BootInstant> {
        self.quorum.unanswered_since()
    }

    /// Returns true if a majority has ever responded in time.
    pub fn has_been_answered(&self) -> bool {
        self.quorum.ever_answered()
    }

    /// True if a majority has responded to any request within the last half of a lease.
    pub fn hears_majority(&self, now: BootInstant) -> bool {
        self.has_majority_within(self.ttl() / 2, now)
    }

    fn has_majority_within(&self, time: Duration, now: BootInstant) -> bool {
        let since = now.saturating_sub(time);
        self.lease
            .voters(now)
            .is_some_and(|voters| self.responses.has_majority_since(voters, since))
    }

    /// The local voter has promised the group `to` a node. It sees a holder's renewals even while
    /// the responses to this node's own requests come too late.
    pub fn note_promise(&mut self, to: NodeId, until: BootInstant) {
        self.candidacy.note_promise(to, until);
    }

    /// The end of the wait for the last known holder, if there is one.
    pub fn waits_until(&self) -> Option<BootInstant> {
        self.candidacy.precedence.silent_holder.until()
    }

    /// This node's fitness for fallback mode, or `None` if it may not hold the group at all.
    pub fn fallback_fitness(&self, now: BootInstant) -> Option<Fitness> {
        (self.ineligible_reason(now).is_none() && self.candidacy.rank.may_request(now))
            .then_some(self.candidacy.fitness)
    }

    /// Sends only pre-votes until `until`, so that the fallback holder wins the lease first.
    pub fn set_pre_vote_until(&mut self, until: BootInstant) {
        self.candidacy.precedence.fallback_until = until;
    }

    /// Sends only pre-votes until `until` or a handover, because this node has been away and may
    /// not know of a fallback holder yet.
    pub fn listen(&mut self, until: BootInstant) {
        self.candidacy.precedence.listens_until = Some(until);
    }

    /// Waits for no other holder, because this node has the VIP or that one has given it up.
    pub fn stop_following(&mut self) {
        self.candidacy.precedence.stop_following();
    }

    /// Fallback mode has taken over the addresses after [`HolderEffect::Expire`].
    pub fn on_continued(&mut self, now: BootInstant) {
        self.lease.leave_vip();
        self.succession.end_switchover();
        self.candidacy.retry(now);
    }
}

#[cfg(test)]
mod tests;
