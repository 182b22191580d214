//! The VIP groups of this node: one voter, the lease, fallback or VRRP state of each group, and the
//! routing of messages between them. Pure: it returns effects.

mod batch;
mod configured;
mod eligibility;
mod events;
mod lease_terms;
mod peer_addresses;
mod reserve;
mod router_messages;
mod senders;
mod step;
mod timing_change;
mod transfers;
mod waking;

pub use events::{ArpInterest, GroupEvent, Moment, VrrpInterest, VrrpSources};

use self::{
    batch::RenewalBatch,
    configured::ConfiguredGroups,
    eligibility::Eligibility,
    lease_terms::LeaseTerms,
    peer_addresses::PeerAddresses,
    reserve::RemovalTimer,
    senders::Senders,
    step::{StepState, Work, route},
    timing_change::TimingChange,
    transfers::{Transfers, held_predecessor, moving_addresses, protect_other_groups},
    waking::Waking,
};
use super::{
    clock_rates::OwnClock,
    effect::GuardEffect,
    group_state::{
        Election, FallbackRole, GroupState, Participation, ReceivedAdvertisement, VirtualRouter,
        VrrpElection, VrrpEvent,
    },
    interface_monitor::ClaimedPlacements,
    placement::Placement,
    problem::GuardProblem,
    protocol::GroupSpec,
    reception::{Hearing, Reception},
};
use crate::{
    lease::{
        AdvertState, ArpKind, BatchHasher, FallbackEvent, HolderEvent, HolderIncarnation,
        LeaseMessage, LeaseTiming, Round, RuleToggles, Voter, VoterEffect, VoterEvent,
        transition_time,
    },
    vrrp::all_ready_at,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, HoldBlockers, Holding, NodeId, Ownership, TimingProfile, VipName};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// One paused group still sends a request this often, so that guards can compare their clocks.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The lease, fallback and VRRP state machines of one guard.
///
/// ```text
///                                ╭─▶ Voter
///  GroupEvent ──▶ work queue ────┼─▶ Holder ────────╮
///                     ▲          ├─▶ Fallback ──────┼─▶ Installer ──▶ Effect
///                     │          ╰─▶ VirtualRouter ─╯   (one per group)
///                     ╰── messages addressed to this node
/// ```
///
/// A step runs until the queue is empty. It then creates and retires groups, and recomputes the
/// deadline.
#[derive(Clone, Debug)]
pub struct Groups {
    voter: Voter,
    groups: BTreeMap<VipName, GroupState>,
    configured: ConfiguredGroups,
    eligibility: Eligibility,
    terms: LeaseTerms,
    timing_change: TimingChange,
    batch: RenewalBatch,
    transfers: Transfers,
    /// Groups that are being adopted, or are moving from VRRP to a lease.
    in_transition: BTreeSet<VipName>,
    reception: Reception,
    waking: Waking,
    clock_messages: ClockMessages,
    vrrp: VrrpMachine,
    peers: PeerAddresses,
    senders: Senders,
    removals: RemovalTimer,
    summary: GroupsSummary,
    /// Buffers of the previous step, for reuse.
    scratch: StepState,
}

/// Messages that are sent only so that guards can compare their clocks.
#[derive(Clone, Debug, Default)]
struct ClockMessages {
    /// Time of the last request for a paused group.
    last_keepalive: BootInstant,
    /// Time of the next message while this node's clock is wrong.
    compare_at: Option<BootInstant>,
}

/// What this machine provides to its virtual routers.
#[derive(Clone, Debug, Default)]
struct VrrpMachine {
    sources: VrrpSources,
    listeners: VrrpInterest,
    /// See [`Groups::delay_vrrp`].
    not_before: BootInstant,
}

/// Facts about all groups, as of the last step.
#[derive(Clone, Debug, Default)]
struct GroupsSummary {
    deadline: Option<BootInstant>,
    /// The earliest expiry of all holds, as last sent to the driver.
    first_expiry: Option<BootInstant>,
    /// True if any group probes for its VIPs.
    is_probing: bool,
    /// True if this node is a candidate for a lease that it does not hold.
    has_standby: bool,
    /// See [`Groups::take_hearing_changed`].
    hearing_changed: bool,
    /// See [`Groups::take_tenure_ended`].
    tenure_ended: bool,
}

impl Groups {
    /// Promises made before `started` may have been forgotten. `incarnation` is a random base for
    /// the holders' incarnations.
    pub fn new(
        me: NodeId,
        timing: TimingProfile,
        started: BootInstant,
        incarnation: HolderIncarnation,
    ) -> Self {
        Self::with_toggles(me, timing, started, incarnation, RuleToggles::ON)
    }

    /// Creates leases with some safety rules disabled, for the simulation.
    #[doc(hidden)]
    pub fn with_toggles(
        me: NodeId,
        timing: TimingProfile,
        started: BootInstant,
        incarnation: HolderIncarnation,
        toggles: RuleToggles,
    ) -> Self {
        Self {
            voter: Voter::with_toggles(me, timing.ttl(), started, toggles),
            groups: BTreeMap::new(),
            configured: ConfiguredGroups::new(me),
            eligibility: Eligibility::default(),
            terms: LeaseTerms::new(LeaseTiming::from_ttl(timing.ttl()), toggles, incarnation),
            timing_change: TimingChange::new(timing),
            batch: RenewalBatch::default(),
            transfers: Transfers::default(),
            in_transition: BTreeSet::new(),
            reception: Reception::default(),
            waking: Waking::default(),
            clock_messages: ClockMessages::default(),
            vrrp: VrrpMachine::default(),
            peers: PeerAddresses::new(me),
            senders: Senders::default(),
            removals: RemovalTimer::default(),
            summary: GroupsSummary::default(),
            scratch: StepState::default(),
        }
    }

    /// Charges a datagram to its sender. Returns false if it is to be dropped.
    pub fn admits(&mut self, from: NodeId, messages: usize, now: BootInstant) -> bool {
        self.senders.admit(from, self.terms.is_voter(from), messages, now)
    }

    /// Handles one event and appends its effects, in order.
    pub fn step(&mut self, event: GroupEvent, at: Moment, effects: &mut VecDeque<GuardEffect>) {
        let mut step = std::mem::take(&mut self.scratch);
        step.at = at;
        std::mem::swap(&mut step.effects, effects);
        step.watches_changed |= matches!(
            event,
            GroupEvent::Groups(_)
                | GroupEvent::Installed { .. }
                | GroupEvent::Removed(_)
                | GroupEvent::Closed(_)
        );
        if self.waking.step(self.deadline(), self.terms.timing.ttl, at.now) {
            self.listen_after_pause(&mut step);
        }
        self.handle(event, &mut step);
        self.drain_queue(&mut step);
        self.advance_transitions(&mut step);
        step.groups_changed |= self.transfers.until.is_some();
        while std::mem::take(&mut step.groups_changed) {
            self.reconcile_groups(&mut step);
            self.drain_queue(&mut step);
        }
        self.transfers.notify_freed(&self.configured, &self.peers, &mut step);
        if std::mem::take(&mut step.watches_changed) {
            self.update_watches(step.at.now);
            step.deadlines_changed = true;
        }
        if std::mem::take(&mut step.deadlines_changed) {
            self.update_deadlines(&mut step);
        }
        std::mem::swap(&mut step.effects, effects);
        self.scratch = step;
    }

    fn handle(&mut self, event: GroupEvent, step: &mut StepState) {
        step.deadlines_changed |= !matches!(event, GroupEvent::Received { .. });
        match event {
            GroupEvent::Membership(membership) => {
                self.batch.voters_changed();
                self.peers.set_membership(&membership);
                self.terms.membership = Some(membership.clone());
                step.queue.push_back(Work::Voter(VoterEvent::Membership(membership.clone())));
                self.broadcast(&HolderEvent::Membership(membership), step);
            }
            GroupEvent::Members(members) => {
                self.senders.retain(|node| members.contains_key(node));
                self.peers.set_members(members);
            }
            GroupEvent::LivingDirectors(living) => {
                self.terms.living_directors = Some(living.clone());
                self.broadcast(&HolderEvent::LivingDirectors(living), step);
            }
            GroupEvent::Groups(specs) => self.set_groups(specs, step),
            GroupEvent::Adopt(groups) => self.configured.to_adopt = groups,
            GroupEvent::Ready(ready) => {
                self.eligibility.ready = ready;
                self.eligibility.worker_exited = false;
                self.broadcast_readiness(step);
            }
            GroupEvent::Links(blocked_links) => self.set_blocked_links(blocked_links, step),
            GroupEvent::Clock(clock) => self.set_clock(clock, step),
            GroupEvent::NeedsRestore(group) => {
                // Check for lease expiry first.
                step.tell(&group, HolderEvent::Tick);
                self.drain_queue(step);
                let from = step.effects.len();
                step.effects.extend(self.groups.get_mut(&group).and_then(GroupState::restore));
                self.review_effects(from, step);
            }
            GroupEvent::Fitness(fitness) => {
                self.eligibility.fitness = fitness;
                self.broadcast_fitness(step);
            }
            GroupEvent::WorkerExited => {
                self.eligibility.worker_exited = true;
                self.broadcast_readiness(step);
            }
            GroupEvent::WorkerAlive(worker_alive) => {
                self.eligibility.worker_alive = worker_alive;
                self.broadcast_fitness(step);
            }
            GroupEvent::Received { from, source, messages } => {
                for message in messages {
                    self.receive(from, source, message, step);
                    self.drain_queue(step);
                }
            }
            GroupEvent::Installed { group, valid_until, left } => {
                self.on_installed(group, valid_until, left, step)
            }
            GroupEvent::InstallExpired(group) => {
                if let Some(state) = self.groups.get_mut(&group) {
                    state.installer.install_expired();
                }
            }
            GroupEvent::InstallFailed { group, why } => self.on_install_failed(group, why, step),
            GroupEvent::Removed(group) => self.on_removed(group, step),
            GroupEvent::RemovalFailed(group) => self.on_removal_failed(&group, step.at.now),
            GroupEvent::Closed(group) => self.on_fence_closed(group, step),
            GroupEvent::Unfenced => {
                self.groups.values_mut().for_each(|state| state.installer.unfenced())
            }
            GroupEvent::ProbeFailed(group) => {
                step.queue.push_back(Work::Fallback(group, FallbackEvent::ProbeFailed))
            }
            GroupEvent::Arp(group, seen) => self.on_arp(group, seen, step),
            GroupEvent::Heard(interfaces) => {
                self.groups.values_mut().for_each(|state| state.heard(&interfaces, step.at.now));
                self.on_reception(&interfaces, step);
            }
            GroupEvent::ProbeHeldBack(group) => {
                if let Some(state) = self.groups.get_mut(&group) {
                    state.probe_held_back();
                }
            }
            GroupEvent::Unsolicited { failed, held_back } => {
                self.reception.held_back(&held_back);
                for state in self.groups.values_mut() {
                    state.solicitation_held_back(&held_back);
                }
                self.on_reception(&failed, step);
            }
            GroupEvent::Timing(profile) => self.timing_change.begin(profile, step.at.now),
            GroupEvent::VrrpSources(sources) => self.set_vrrp_sources(sources, step),
            GroupEvent::VrrpListeners(listeners) => self.set_vrrp_listeners(listeners, step),
            GroupEvent::VrrpReceived(advert) => self.receive_advert(&advert, step),
            GroupEvent::AdvertFailed { group, to, why } => {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::SendFailed { to, why }))
            }
            GroupEvent::SwitchOver { group, to } => {
                step.queue.push_back(self.switchover(group, to))
            }
            GroupEvent::RetireAll | GroupEvent::Resume => {
                self.configured.retiring = event == GroupEvent::RetireAll;
                step.groups_changed = true;
            }
            GroupEvent::Tick => self.tick(step),
        }
    }

    fn receive(
        &mut self,
        from: NodeId,
        source: SocketAddr,
        message: LeaseMessage,
        step: &mut StepState,
    ) {
        if from == self.peers.me {
            // A spoofed or looped datagram: local messages never cross the network.
            return;
        }
        self.peers.learn(from, source, &message);
        if let LeaseMessage::HandOver { group, .. } | LeaseMessage::Advert { group, .. } = &message
        {
            self.groups.get_mut(group).into_iter().for_each(|state| state.stop_deferring(from));
        }
        if let Some(state) = message.group().and_then(|group| self.groups.get(group)) {
            router_messages::receive(state, from, source.ip(), &message, &self.peers, step);
        }
        if let LeaseMessage::Advert { group, state: AdvertState::Leased, .. } = &message {
            let event = HolderEvent::Received { from, message: message.clone() };
            step.tell(group, event);
        }
        step.queue.push_back(route(from, message));
    }

    fn broadcast(&self, event: &HolderEvent, step: &mut StepState) {
        step.queue
            .extend(self.groups.keys().map(|group| Work::Holder(group.clone(), event.clone())));
    }

    fn drain_queue(&mut self, step: &mut StepState) {
        while let Some(work) = step.queue.pop_front() {
            match work {
                Work::Voter(event) => self.step_voter(event, step),
                Work::Holder(group, event) => self.step_holder(&group, event, step),
                Work::Fallback(group, event) => self.step_fallback(&group, event, step),
                Work::Vrrp(group, event) => self.step_router(&group, event, step),
                Work::BatchResponse { by, round, is_renewed } => {
                    self.on_batch_response(by, round, is_renewed, step)
                }
            }
        }
    }

    fn step_voter(&mut self, event: VoterEvent, step: &mut StepState) {
        let released = match &event {
            VoterEvent::Received { from, message: LeaseMessage::Release { group, .. } } => {
                let had_promise = self.voter.promise(group).is_some_and(|(to, _)| to == *from);
                (had_promise || self.senders.is_candidate(*from)).then(|| group.clone())
            }
            VoterEvent::Received { .. } | VoterEvent::Membership(_) | VoterEvent::Candidates(_) => {
                None
            }
        };
        if let Some(VoterEffect::Send { to, message }) = self.voter.step(event, step.at.now) {
            step.post(&self.peers, to, message);
        }
        if let Some(group) = released
            && let Some(event) = self.on_promise_released(&group, step.at.now)
        {
            step.queue.push_back(Work::Holder(group, event));
        }
    }

    fn step_holder(&mut self, group: &VipName, event: HolderEvent, step: &mut StepState) {
        let Some(state) = self.groups.get_mut(group) else { return };
        step.deadlines_changed = true;
        let from = step.effects.len();
        let entry = RenewalBatch::entry(state);
        step.apply(&self.peers, state.step_holder(event, step.at.now));
        self.batch.invalidate_if_changed(state, &entry);
        self.review_effects(from, step);
        // Any holder step can affect the group's fallback or virtual router.
        self.step_fallback(group, FallbackEvent::Tick, step);
        self.step_router(group, VrrpEvent::Tick, step);
    }

    // --- Deadlines ---

    /// Time of the next `GroupEvent::Tick`.
    pub fn deadline(&self) -> Option<BootInstant> {
        let pulse = self.summary.has_standby.then(|| self.waking.next_pulse(self.terms.timing.ttl));
        earlier(self.summary.deadline, pulse)
    }

    /// If all directors were paused together, the holder ends its listening first.
    fn listen_after_pause(&mut self, step: &mut StepState) {
        let now = step.at.now;
        for state in self.groups.values_mut() {
            if state.tenure().is_some() {
                state.election.listen(now + self.terms.timing.ttl / 2, now);
            } else {
                state.election.listen(self.waking.listens_until(), now);
            }
        }
        step.deadlines_changed = true;
    }

    /// Recomputes the deadline and the earliest expiry in one pass, and renews the fence if that
    /// expiry changed.
    fn update_deadlines(&mut self, step: &mut StepState) {
        let own = [self.reception.deadline(), self.timing_change.deadline(), self.transfers.until];
        self.summary.deadline = own.into_iter().fold(self.clock_messages.compare_at, earlier);
        self.summary.is_probing = false;
        self.summary.has_standby = false;
        let mut first_expiry = None;
        for state in self.groups.values_mut() {
            self.summary.tenure_ended |= state.update_tenure(step.at.now);
            self.summary.deadline = earlier(self.summary.deadline, state.deadline());
            first_expiry = earlier(first_expiry, state.expiry());
            self.summary.is_probing |= state.election.is_probing();
            self.summary.has_standby |= !state.uses_vrrp() && !state.election.has_lease();
        }
        if first_expiry != std::mem::replace(&mut self.summary.first_expiry, first_expiry) {
            step.effects.extend(first_expiry.map(|until| GuardEffect::Extend { until }));
        }
    }

    /// Runs due work by urgency. Announcements come last, so that a group released meanwhile is not
    /// announced. When one lease is due, all are renewed: in a batch if possible, and otherwise in
    /// shared datagrams.
    fn tick(&mut self, step: &mut StepState) {
        let now = step.at.now;
        while let Some(stage) = self.timing_change.take_due(now) {
            self.voter.set_ttl_max(stage.ttl_max);
            self.set_timing(stage.holder);
        }
        let renews = self.groups.values().any(|state| {
            state.election.has_lease() && is_due(state.election.holder_deadline(), now)
        });
        if renews && self.groups.values().any(|state| state.election.has_unanswered_renewal()) {
            // Fallback mode continues the hold only if the voters are silent and the network is not.
            self.reception.solicit_now(now);
        }
        let batched = renews && self.batch.renew(&mut self.groups, &self.terms, &self.peers, step);
        let due = self.groups.iter().filter(|(_, state)| is_due(state.deadline(), now));
        let due: Vec<VipName> = due.map(|(group, _)| group.clone()).collect();
        self.give_up_slow(&due, step);
        self.tick_holders(&due, step);
        if renews && !batched {
            let held = self.groups.iter().filter(|(_, state)| state.election.has_lease());
            step.queue
                .extend(held.map(|(group, _)| Work::Holder(group.clone(), HolderEvent::Renew)));
        }
        self.tick_fallbacks(&due, step);
        self.tick_routers(&due, step);
        if is_due(self.clock_messages.compare_at, now) {
            self.compare_clock(step);
        }
        self.drain_queue(step);
        let from = step.effects.len();
        step.effects
            .extend(due.iter().filter_map(|group| self.groups.get_mut(group)?.take_due(now)));
        self.review_effects(from, step);
        self.tick_reception(step);
    }

    fn tick_holders(&mut self, due: &[VipName], step: &mut StepState) {
        let now = step.at.now;
        let deadlines = due
            .iter()
            .filter_map(|group| Some((self.groups.get(group)?.election.holder_deadline()?, group)));
        let mut due: Vec<_> = deadlines.filter(|(deadline, _)| *deadline <= now).collect();
        due.sort();
        for (_, group) in due {
            let event = self.due_event(group, now);
            step.tell(group, event);
        }
    }

    // --- Renewals and paused requests ---

    fn on_batch_response(
        &mut self,
        by: NodeId,
        round: Round,
        is_renewed: bool,
        step: &mut StepState,
    ) {
        if !self.terms.is_voter(by) {
            return;
        }
        if !is_renewed {
            return self.batch.on_not_renewed(round);
        }
        let from = step.effects.len();
        self.batch.on_renewed(by, round, &mut self.groups, &self.terms, &self.peers, step);
        self.review_effects(from, step);
    }

    /// The event for a holder that is due: a tick, or a pause because the local voter has promised
    /// the group to another node.
    fn due_event(&mut self, group: &VipName, now: BootInstant) -> HolderEvent {
        match self.promised_elsewhere(group, now) {
            Some((to, until)) if now < self.clock_messages.last_keepalive + MAX_PAUSE => {
                HolderEvent::Promised { to, until }
            }
            Some(_) => {
                self.clock_messages.last_keepalive = now;
                HolderEvent::Tick
            }
            None => HolderEvent::Tick,
        }
    }

    /// Wakes a paused holder after the local voter's promise was released early.
    fn on_promise_released(&self, group: &VipName, now: BootInstant) -> Option<HolderEvent> {
        let waits =
            self.groups.contains_key(group) && self.promised_elsewhere(group, now).is_none();
        waits.then_some(HolderEvent::PromiseReleased)
    }

    fn promised_elsewhere(
        &self,
        group: &VipName,
        now: BootInstant,
    ) -> Option<(NodeId, BootInstant)> {
        let votes = self.terms.is_voter(self.peers.me);
        let (by, until) = self
            .voter
            .promise(group)
            .filter(|(by, until)| votes && *by != self.peers.me && *until > now)?;
        self.groups.get(group)?.election.lease()?.holder.may_pause(by, now).then_some((by, until))
    }

    // --- Creating and retiring groups ---

    fn set_groups(&mut self, specs: Vec<GroupSpec>, step: &mut StepState) {
        step.groups_changed = true;
        self.senders.set_groups(&specs);
        self.reception.set_waits(specs.iter().map(|spec| spec.failover_wait));
        self.waking.configured(self.terms.timing.ttl, step.at.now);
        let transition_ends = step.at.now + transition_time(self.terms.timing.ttl);
        self.transfers.until = Some(transition_ends);
        // Grant no lease for a VRRP group, even to a node with an outdated configuration.
        let by_lease = |spec: &GroupSpec| {
            if spec.group.vrrp.is_some() { Vec::new() } else { spec.candidates.clone() }
        };
        let candidates =
            specs.iter().map(|spec| (spec.group.name.clone(), by_lease(spec))).collect();
        step.queue.push_back(Work::Voter(VoterEvent::Candidates(candidates)));
        self.configured.specs =
            specs.into_iter().map(|spec| (spec.group.name.clone(), spec)).collect();
        let former: Vec<VipName> = self.groups.keys().cloned().collect();
        self.add_successors(step);
        for name in former {
            self.reconfigure(&name, transition_ends, step);
            // A MASTER acts on its new configuration before the transfers are settled.
            if let Some(state) = self.groups.get_mut(&name).filter(|state| state.uses_vrrp()) {
                state.keep_for_transfer(moving_addresses(state, &self.configured));
            }
        }
    }

    /// Starts each new VRRP group as MASTER if this node holds its predecessor. They start before
    /// any other router takes a step, or the rest of their sync group would step back.
    fn add_successors(&mut self, step: &mut StepState) {
        let mut successors = Vec::new();
        for spec in self.configured.specs.values().filter(|spec| self.lacks(&spec.group.name)) {
            if let Some(predecessor) = held_predecessor(spec, &self.groups) {
                successors.push((spec.clone(), predecessor.clone()));
            }
        }
        for (spec, predecessor) in successors {
            let name = spec.group.name.clone();
            if let Some(source) = self.vrrp.sources.get(&predecessor).copied() {
                self.vrrp.sources.entry(name.clone()).or_insert(source);
            }
            if !self.configured.specs.contains_key(&predecessor)
                && let Some(state) = self.groups.get_mut(&predecessor)
            {
                state.mark_succeeded();
            }
            self.configured.to_adopt.insert(name);
            self.add_group(spec, step);
        }
    }

    /// A group is retired and recreated if it gains its first address, loses its last, changes its
    /// MAC, or switches from a lease to VRRP on a standby.
    fn reconfigure(&mut self, name: &VipName, transition_ends: BootInstant, step: &mut StepState) {
        let Some(state) = self.groups.get_mut(name) else { return };
        match self.configured.specs.get(name) {
            Some(spec) if state.is_compatible(spec) => {
                state.set_spec(spec.clone());
                step.tell(name, HolderEvent::Addresses(state.requested_addresses()));
                step.tell(name, HolderEvent::Candidates(spec.candidates.clone()));
            }
            Some(spec)
                if spec.candidates.contains(&self.peers.me) && state.can_move_to_lease(spec) =>
            {
                let lease = self.terms.election(self.peers.me, spec, step.at.unix);
                state.move_to_lease(spec.clone(), lease, transition_ends);
                self.in_transition.insert(name.clone());
                let addresses = &state.requested_addresses() | &spec.group.addresses;
                self.introduce(spec, addresses, step);
            }
            Some(spec) if self.configured.wants(name) && state.can_move_to_vrrp(spec) => {
                state.move_to_vrrp(spec.clone(), step.at.now);
                self.in_transition.insert(name.clone());
                step.tell(name, HolderEvent::Tick);
            }
            Some(_) => state.mark_leaving(),
            None => {
                state.mark_leaving();
                let Some(lease) = state.election.lease() else { return };
                let mut specs = self.configured.specs.values();
                if specs.all(|spec| spec.group.addresses.is_disjoint(lease.holder.leased())) {
                    step.tell(name, HolderEvent::Deleted);
                }
            }
        }
    }

    /// Creates a state for every eligible group. Unwanted states are retired and then dropped; a
    /// group that returns meanwhile gets a new state.
    fn reconcile_groups(&mut self, step: &mut StepState) {
        self.groups.retain(|_, state| !state.is_retired());
        let missing: Vec<GroupSpec> = self
            .configured
            .specs
            .values()
            .filter(|spec| self.lacks(&spec.group.name))
            .cloned()
            .collect();
        for spec in missing {
            self.add_group(spec, step);
        }
        if !self.configured.specs.is_empty() {
            self.configured.to_adopt.clear();
        }
        self.drain_queue(step);
        self.transfers.settle(&mut self.groups, &self.configured, step);
        for (name, state) in &self.groups {
            if (!self.configured.wants(name) || state.is_leaving())
                && !state.election.awaits_removal()
                && !state.installer.is_transferring()
            {
                step.tell(name, HolderEvent::Retire);
            }
        }
    }

    fn lacks(&self, group: &VipName) -> bool {
        self.configured.wants(group) && !self.groups.contains_key(group)
    }

    fn add_group(&mut self, spec: GroupSpec, step: &mut StepState) {
        let name = spec.group.name.clone();
        let adopts = self.configured.to_adopt.contains(&name);
        let election = match VrrpElection::new(&spec, adopts, step.at.now) {
            Some(vrrp) => Election::Vrrp(Box::new(vrrp)),
            None => {
                let mut lease = self.terms.election(self.peers.me, &spec, step.at.unix);
                lease.holder.set_new(step.at.now);
                lease.holder.listen(self.waking.listens_until());
                Election::Lease(lease)
            }
        };
        if election.is_adopting() {
            self.in_transition.insert(name.clone());
        }
        self.introduce(&spec, spec.group.addresses.clone(), step);
        let mut state = GroupState::new(spec, election);
        state.installer.blocker = self.eligibility.blocker(&name);
        self.groups.insert(name.clone(), state);
        step.tell(&name, self.readiness(&name));
    }

    /// Queues the first events of a new election.
    fn introduce(&self, spec: &GroupSpec, addresses: BTreeSet<IpAddr>, step: &mut StepState) {
        let name = &spec.group.name;
        self.terms.first_events(spec).for_each(|event| step.tell(name, event));
        step.tell(name, HolderEvent::Addresses(addresses));
        step.tell(name, HolderEvent::Fitness(self.fitness_for(name)));
    }

    /// Returns true if `specs` would make this node adopt a group, move one from VRRP to a lease,
    /// or end one of which it is MASTER.
    pub fn starts_transition(&self, specs: &[GroupSpec]) -> bool {
        let ends_as_master = |(name, state): (&VipName, &GroupState)| {
            state.uses_vrrp()
                && state.installer.is_held()
                && specs.iter().all(|spec| spec.group.name != *name)
        };
        if self.groups.iter().any(ends_as_master) {
            return true;
        }
        specs.iter().any(|spec| {
            let state = self.groups.get(&spec.group.name);
            self.configured.to_adopt.contains(&spec.group.name)
                || state.is_some_and(|state| state.can_move_to_lease(spec))
        })
    }

    /// Advances each group in transition, and tells its holder whether to request the lease.
    fn advance_transitions(&mut self, step: &mut StepState) {
        for group in std::mem::take(&mut self.in_transition) {
            let Some(state) = self.groups.get_mut(&group) else { continue };
            let from = step.effects.len();
            step.apply(
                &self.peers,
                state.advance_transition(self.eligibility.ready, step.at.now, step.at.unix),
            );
            if state.election.transition_deadline().is_some() {
                self.in_transition.insert(group.clone());
            } else {
                let addresses = HolderEvent::Addresses(state.requested_addresses());
                step.tell(&group, addresses);
            }
            self.review_effects(from, step);
            step.tell(&group, self.readiness(&group));
        }
        self.drain_queue(step);
    }

    // --- Readiness and fitness ---

    /// A group whose interface goes down is released immediately.
    fn set_blocked_links(&mut self, blocked: HoldBlockers, step: &mut StepState) {
        let before = std::mem::replace(&mut self.eligibility.blocked_links, blocked);
        self.update_blockers();
        let changed = self.groups.keys().filter(|group| {
            before.contains_key(*group) != self.eligibility.blocked_links.contains_key(*group)
        });
        step.queue.extend(changed.map(|group| Work::Holder(group.clone(), self.readiness(group))));
    }

    /// A node with a wrong clock holds no lease. With a fast clock it also grants none.
    fn set_clock(&mut self, clock: OwnClock, step: &mut StepState) {
        self.eligibility.clock = clock;
        self.clock_messages.compare_at = (!clock.may_hold()).then_some(step.at.now + MAX_PAUSE);
        self.voter.set_clock_is_fast(!clock.may_grant());
        self.update_blockers();
        self.broadcast_readiness(step);
    }

    /// Makes every voter respond. A node with a wrong clock requests no lease, so it would
    /// otherwise have no timestamps to compare: it would forget the fault, or never see it end.
    fn compare_clock(&mut self, step: &mut StepState) {
        self.clock_messages.compare_at = Some(step.at.now + MAX_PAUSE);
        let Some(membership) = &self.terms.membership else { return };
        // Voters refuse this round number, and the batch is empty.
        let refused = LeaseMessage::Renew {
            round: Round::MAX,
            membership: membership.id,
            ttl: self.terms.timing.ttl,
            batch: BatchHasher::default().id(),
        };
        for voter in membership.all_voters().filter(|voter| *voter != self.peers.me) {
            step.post(&self.peers, voter, refused.clone());
        }
    }

    fn broadcast_readiness(&self, step: &mut StepState) {
        step.queue.extend(
            self.groups.keys().map(|group| Work::Holder(group.clone(), self.readiness(group))),
        );
    }

    fn update_blockers(&mut self) {
        for (group, state) in &mut self.groups {
            state.installer.blocker = self.eligibility.blocker(group);
        }
    }

    /// A VRRP group requests a lease only to replace VRRP with it.
    fn readiness(&self, group: &VipName) -> HolderEvent {
        let state = self.groups.get(group).filter(|state| state.election.requests_lease());
        HolderEvent::Ready(state.is_some_and(|state| self.eligibility.is_ready(state)))
    }

    /// Releases groups that the kernel has not installed within one lease.
    fn give_up_slow(&mut self, due: &[VipName], step: &mut StepState) {
        for group in due {
            if self
                .groups
                .get_mut(group)
                .is_some_and(|state| state.installer.give_up_if_slow(step.at.now))
            {
                step.tell(group, self.readiness(group));
            }
        }
    }

    fn fitness_for(&self, group: &VipName) -> Fitness {
        let is_deaf = self.hearing(group) != Hearing::Good
            && self.groups.get(group).is_some_and(|state| !state.uses_vrrp());
        self.eligibility.fitness(group, is_deaf)
    }

    fn broadcast_fitness(&self, step: &mut StepState) {
        let fitness = |group: &VipName| HolderEvent::Fitness(self.fitness_for(group));
        step.queue
            .extend(self.groups.keys().map(|group| Work::Holder(group.clone(), fitness(group))));
    }

    // --- Kernel completions ---

    fn on_installed(
        &mut self,
        group: VipName,
        valid_until: BootInstant,
        left: BTreeSet<Placement>,
        step: &mut StepState,
    ) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let before = state.installer.placed().clone();
        state.installed(valid_until, &left, step.at.now, step.at.unix);
        let gone = &before - state.installer.placed();
        step.tell(&group, HolderEvent::Installed);
        self.transfers.on_removed(state, &gone, &self.configured, step);
        self.update_removal_reserve();
    }

    fn on_install_failed(&mut self, group: VipName, why: String, step: &mut StepState) {
        if self.groups.get_mut(&group).is_some_and(|state| state.installer.install_failed(why)) {
            step.tell(&group, HolderEvent::InstallFailed);
            step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::InstallFailed));
            step.queue.push_back(Work::Vrrp(group, VrrpEvent::InstallFailed));
        }
    }

    fn on_removed(&mut self, group: VipName, step: &mut StepState) {
        step.groups_changed = true;
        self.removals.end(step.at.now);
        let Some(state) = self.groups.get_mut(&group) else { return };
        let gone = state.installer.placed().clone();
        state.installer.removed();
        step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Removed));
        step.tell(&group, HolderEvent::Removed);
        step.tell(&group, self.readiness(&group));
        step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::Removed));
        self.transfers.on_removed(&self.groups[&group], &gone, &self.configured, step);
        self.update_removal_reserve();
    }

    /// The fence is closed, so the group counts as released. Its addresses are removed later.
    fn on_fence_closed(&mut self, group: VipName, step: &mut StepState) {
        if self.groups.get_mut(&group).is_some_and(|state| state.installer.closed(step.at.now)) {
            step.groups_changed = true;
            step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Removed));
            step.queue.push_back(Work::Holder(group, HolderEvent::Removed));
        }
    }

    fn on_removal_failed(&mut self, group: &VipName, now: BootInstant) {
        self.removals.end(now);
        if let Some(state) = self.groups.get_mut(group) {
            state.installer.removal_failed(now);
        }
    }

    /// Updates all holders after the address count or the estimate changed.
    fn update_removal_reserve(&mut self) {
        let addresses = self.groups.values().map(|state| state.installer.placed().len()).sum();
        let learned = if self.terms.toggles.learned_reserve {
            self.removals.reserve(addresses, self.terms.timing.removal, self.terms.timing.ttl)
        } else {
            self.terms.timing.removal
        };
        for lease in self.groups.values_mut().filter_map(|state| state.election.lease_mut()) {
            lease.holder.set_removal_reserve(learned);
        }
    }

    /// Post-processes the effects from index `from` on: protects other groups' addresses from
    /// removal, and times removals.
    fn review_effects(&mut self, from: usize, step: &mut StepState) {
        for effect in step.effects.iter_mut().skip(from) {
            protect_other_groups(effect, &mut self.groups);
            if let GuardEffect::Remove { places, .. } = effect {
                self.removals.begin(places.len(), step.at.now);
            }
        }
    }

    /// Returns true if this node may hold some group.
    pub fn is_candidate(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Returns true if this node holds every group.
    pub fn holds_all(&self) -> bool {
        let is_held = |name| self.groups.get(name).is_some_and(|state| state.installer.is_held());
        self.configured.specs.keys().all(is_held)
    }

    /// Returns true if this node now answers for `vip` on `interface`.
    pub fn answers_for(&self, interface: &str, vip: IpAddr) -> bool {
        self.groups
            .values()
            .filter(|state| state.installer.is_held() && state.expiry().is_some())
            .any(|state| state.vips().any(|place| place == (interface, vip)))
    }

    // --- Reception ---

    pub fn silent_interfaces(&self) -> BTreeSet<String> {
        self.reception.fallen_silent()
    }

    /// The addresses whose networks to listen on now.
    pub fn arp_interest(&self) -> ArpInterest {
        let watched = self.reception.watched();
        let mut interest: ArpInterest =
            watched.map(|(interface, samples)| (interface.clone(), samples)).collect();
        if self.summary.is_probing {
            for (group, state) in
                self.groups.iter().filter(|(_, state)| state.election.is_probing())
            {
                for (interface, vip) in state.vips() {
                    interest.entry(interface.to_owned()).or_default().insert(vip, group.clone());
                }
            }
        }
        interest
    }

    /// Returns true once after an interface has become deaf or has recovered.
    pub fn take_hearing_changed(&mut self) -> bool {
        std::mem::take(&mut self.summary.hearing_changed)
    }

    /// Watches the interfaces of the groups that need it. A deaf one stays watched until it
    /// recovers.
    fn update_watches(&mut self, now: BootInstant) {
        let mut wanted = BTreeMap::new();
        let groups = self.groups.iter().filter(|(_, state)| state.spec().needs_reception());
        for (group, state) in groups {
            let is_wanted = |(interface, _): &(&str, IpAddr)| {
                state.watches_reception() || self.reception.hearing(interface) != Hearing::Good
            };
            for place in state.spec().group.placements().filter(is_wanted) {
                Reception::add_sample(&mut wanted, place, group);
            }
        }
        self.reception.watch(wanted, now);
    }

    /// The best hearing of the group's interfaces and those of its sync group. One network may well
    /// have no host but the other director.
    fn hearing(&self, group: &VipName) -> Hearing {
        let needs_reception =
            self.configured.specs.get(group).is_some_and(GroupSpec::needs_reception);
        if self.reception.is_all_good() || !needs_reception {
            return Hearing::Good;
        }
        let tied = self
            .configured
            .sync_members(group)
            .chain([group])
            .filter_map(|tied| self.configured.specs.get(tied));
        let places = tied.flat_map(|spec| spec.group.placements());
        let wait = self.configured.specs.get(group).map_or_default(|spec| spec.failover_wait);
        places
            .map(|(interface, _)| self.reception.hearing_after(wait, interface))
            .min()
            .unwrap_or(Hearing::Good)
    }

    fn tick_reception(&mut self, step: &mut StepState) {
        let answers_for =
            |group: &VipName| self.groups.get(group).is_some_and(GroupState::answers_from_own_mac);
        let (solicitations, has_changed) = self.reception.tick(answers_for, step.at.now);
        step.effects.extend(solicitations);
        if has_changed {
            self.on_hearing_changed(step);
        }
    }

    /// These interfaces receive, or cannot be tested.
    fn on_reception(&mut self, interfaces: &BTreeSet<String>, step: &mut StepState) {
        if self.reception.heard(interfaces, step.at.now) {
            self.on_hearing_changed(step);
        }
        if self.summary.is_probing {
            let hearing = self.groups.iter().filter(|(_, state)| state.is_on(interfaces));
            for group in hearing.map(|(group, _)| group.clone()).collect::<Vec<_>>() {
                self.for_each_tied(&group, |router| router.heard(step.at.now));
            }
        }
    }

    fn on_hearing_changed(&mut self, step: &mut StepState) {
        self.summary.hearing_changed = true;
        step.watches_changed = true;
        self.broadcast_fitness(step);
    }

    fn on_arp(&mut self, group: VipName, seen: ArpKind, step: &mut StepState) {
        if seen == ArpKind::Claim {
            self.for_each_tied(&group, |router| router.answered(step.at.now));
        }
        if self
            .groups
            .get(&group)
            .and_then(|state| state.election.lease()?.fallback_role())
            .is_some()
        {
            step.queue.push_back(Work::Fallback(group, FallbackEvent::Arp(seen)));
        }
    }

    /// Blockers for groups that this node leaves to others, because no host responds.
    fn deaf_groups(&self) -> impl Iterator<Item = (VipName, String)> {
        let deaf = self.groups.iter().filter(|(group, state)| {
            !state.installer.is_held() && self.hearing(group) == Hearing::Deaf
        });
        deaf.filter_map(|(group, state)| {
            let (interface, _) = state.vips().next()?;
            Some((group.clone(), format!("no other host responds on {interface}")))
        })
    }

    // --- Fallback mode ---

    /// The groups in fallback mode, with this node's role.
    pub fn fallbacks(&self) -> BTreeMap<VipName, FallbackRole> {
        self.groups
            .iter()
            .filter_map(|(group, state)| {
                Some((group.clone(), state.election.lease()?.fallback_role()?))
            })
            .collect()
    }

    /// Ticks the fallbacks that are due among these groups.
    fn tick_fallbacks(&self, due: &[VipName], step: &mut StepState) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups
                .get(*group)
                .is_some_and(|state| is_due(state.election.fallback_deadline(), now))
        };
        step.queue.extend(
            due.iter()
                .filter(is_due)
                .map(|group| Work::Fallback(group.clone(), FallbackEvent::Tick)),
        );
    }

    fn step_fallback(&mut self, group: &VipName, event: FallbackEvent, step: &mut StepState) {
        let Some(state) = self.groups.get_mut(group) else { return };
        if let Some((lease, (to, until))) =
            state.election.lease_mut().zip(self.voter.promise(group))
        {
            lease.holder.note_promise(to, until);
        }
        let from = step.effects.len();
        step.deadlines_changed = true;
        step.apply(&self.peers, state.step_fallback(event, step.at.now));
        step.groups_changed |= state.is_retired();
        self.review_effects(from, step);
    }

    // --- VRRP ---

    /// No virtual router becomes MASTER before this time, unless it is adopted.
    pub fn delay_vrrp(&mut self, not_before: BootInstant) {
        self.vrrp.not_before = not_before;
    }

    fn routers(&self) -> impl Iterator<Item = (&VirtualRouter, &GroupSpec)> {
        self.groups.values().filter_map(|state| Some((state.election.router()?, state.spec())))
    }

    /// The interfaces to listen on now.
    pub fn vrrp_interest(&self) -> VrrpInterest {
        let listening = self.routers().filter(|(router, _)| router.is_listening());
        listening.map(|(router, spec)| (spec.group.interface.clone(), router.is_ipv4())).collect()
    }

    pub fn vrrp_sources(&self) -> &VrrpSources {
        &self.vrrp.sources
    }

    pub fn vrrp_listeners(&self) -> &VrrpInterest {
        &self.vrrp.listeners
    }

    /// A problem for each group whose advertisements cannot be sent.
    pub fn vrrp_send_problems(&self) -> impl Iterator<Item = GuardProblem> {
        self.routers().filter_map(|(router, spec)| router.send_problem(spec))
    }

    /// A problem for each mismatched router that shares a group's VRID.
    pub fn vrrp_mismatches(&self) -> impl Iterator<Item = GuardProblem> {
        self.routers().flat_map(|(router, spec)| router.mismatches(spec))
    }

    /// Blockers for VRRP groups without a source address.
    fn sourceless_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let sourceless = self.groups.iter().filter(|(group, state)| {
            matches!(state.election, Election::Vrrp(_)) && !self.vrrp.sources.contains_key(*group)
        });
        sourceless.map(|(group, _)| {
            (group.clone(), "its interface has no source address for VRRP".to_owned())
        })
    }

    /// Blockers for VRRP groups with a failing track.
    fn faulty_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let faulty = self
            .groups
            .iter()
            .filter(|(group, state)| state.uses_vrrp() && self.fitness_for(group) == Fitness::NONE);
        faulty.map(|(group, _)| {
            (group.clone(), "a failing track puts it in VRRP FAULT state".to_owned())
        })
    }

    fn set_vrrp_sources(&mut self, sources: VrrpSources, step: &mut StepState) {
        self.vrrp.sources = sources;
        self.tick_all_routers(step);
    }

    fn set_vrrp_listeners(&mut self, listeners: VrrpInterest, step: &mut StepState) {
        self.vrrp.listeners = listeners;
        self.tick_all_routers(step);
    }

    fn tick_all_routers(&self, step: &mut StepState) {
        let by_vrrp = self.groups.iter().filter(|(_, state)| state.uses_vrrp());
        step.queue.extend(by_vrrp.map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Tick)));
    }

    /// The work for a switchover. With VRRP, priorities choose the successor.
    fn switchover(&self, group: VipName, to: NodeId) -> Work {
        if self.groups.get(&group).is_some_and(GroupState::uses_vrrp) {
            Work::Vrrp(group, VrrpEvent::GiveWay)
        } else {
            Work::Holder(group, HolderEvent::SwitchOver(to))
        }
    }

    /// Returns true if an advertisement is for one of this node's virtual routers.
    pub fn wants_advert(&self, advert: &ReceivedAdvertisement) -> bool {
        self.routers().any(|(router, spec)| router.accepts(advert, spec))
    }

    /// Returns true if any configured group uses this VRID on the interface.
    pub fn has_vrid(&self, interface: &str, vrid: u8) -> bool {
        let mut groups = self
            .configured
            .specs
            .values()
            .map(|spec| &spec.group)
            .filter(|group| group.interface == interface);
        groups.any(|group| group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid))
    }

    fn receive_advert(&self, advert: &ReceivedAdvertisement, step: &mut StepState) {
        for (_, spec) in self.routers().filter(|(router, spec)| router.accepts(advert, spec)) {
            let event = VrrpEvent::Received(advert.clone());
            step.queue.push_back(Work::Vrrp(spec.group.name.clone(), event));
        }
    }

    /// Ticks the routers that are due among these groups.
    fn tick_routers(&self, due: &[VipName], step: &mut StepState) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups
                .get(*group)
                .is_some_and(|state| is_due(state.election.router_deadline(), now))
        };
        step.queue.extend(
            due.iter().filter(is_due).map(|group| Work::Vrrp(group.clone(), VrrpEvent::Tick)),
        );
    }

    fn step_router(&mut self, group: &VipName, event: VrrpEvent, step: &mut StepState) {
        let Some(state) = self.groups.get(group) else { return };
        let Some(router) = state.election.router() else { return };
        let link = (state.spec().group.interface.clone(), router.is_ipv4());
        let is_wanted = !state.is_leaving() && self.configured.wants(group);
        let is_eligible =
            (is_wanted || state.installer.is_transferring()) && self.eligibility.is_ready(state);
        let fitness = self.sync_group_fitness(group);
        let participation = Participation {
            eligible: (is_eligible && fitness > Fitness::NONE).then_some(fitness),
            source: self.vrrp.sources.get(group).copied(),
            can_receive: self.vrrp.listeners.contains(&link),
            hearing: self.hearing(group),
            not_before: self.vrrp.not_before,
            may_linger: true,
            awaits_worker: self.eligibility.awaits_worker(),
        };
        let Some(state) = self.groups.get_mut(group) else { return };
        let from = step.effects.len();
        let was_probing = state.election.is_probing();
        step.deadlines_changed = true;
        step.apply(&self.peers, state.step_vrrp(event, participation, step.at.now, step.at.unix));
        step.groups_changed |= state.is_retired();
        step.watches_changed |= state.election.is_probing() != was_probing;
        self.review_effects(from, step);
        self.propagate_to_sync_group(group, step);
    }

    // --- VRRP sync groups ---

    /// Visits the routers of the group and of the rest of its sync group.
    fn for_each_tied(&mut self, group: &VipName, mut visit: impl FnMut(&mut VirtualRouter)) {
        for tied in
            self.configured.sync_members(group).filter(|member| *member != group).chain([group])
        {
            if let Some(router) =
                self.groups.get_mut(tied).and_then(|state| state.election.router_mut())
            {
                visit(router);
            }
        }
    }

    /// Propagates a router's state to its sync group. Call after each router step.
    fn propagate_to_sync_group(&mut self, group: &VipName, step: &mut StepState) {
        let members: Vec<VipName> = self.configured.sync_members(group).cloned().collect();
        if members.is_empty() {
            return;
        }
        let all_ready = all_ready_at(
            members.iter().map(|group| Some(self.groups.get(group)?.election.router()?.router())),
        );
        for group in members {
            if self
                .groups
                .get_mut(&group)
                .and_then(|state| state.election.router_mut())
                .is_some_and(|router| router.set_sync_ready_at(all_ready, step.at.now))
            {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::StepBack));
            }
        }
    }

    /// The lowest fitness in the sync group. With different priorities, one member could move to
    /// another router without the rest.
    fn sync_group_fitness(&self, group: &VipName) -> Fitness {
        let least = self.configured.sync_members(group).map(|group| self.fitness_for(group)).min();
        least.unwrap_or_else(|| self.fitness_for(group))
    }

    /// Adds a blocker for every group whose sync group has a blocked member.
    fn with_sync_blockers(&self, own: HoldBlockers) -> HoldBlockers {
        let is_blocked =
            |group: &&VipName| own.contains_key(*group) || !self.groups.contains_key(*group);
        let why = |group: &VipName| {
            let other = self.configured.sync_members(group).find(is_blocked)?;
            Some((
                group.clone(),
                format!("VIP group {other} in the same sync group cannot be held here"),
            ))
        };
        let follow: HoldBlockers = self.groups.keys().filter_map(why).collect();
        // A group's own blocker wins, since it is closer to the cause.
        follow.into_iter().chain(own).collect()
    }

    // --- Reported state ---

    /// The state of every group, as reported to the worker. An adopted group is omitted until it is
    /// held, so that no hook takes it for BACKUP.
    pub fn ownership(&self) -> Ownership {
        let holding = |group| self.groups.get(group).map_or(Holding::NotHeld, GroupState::holding);
        let is_known = |(group, holding): &(VipName, Holding)| {
            holding.is_held()
                || !self.groups.get(group).is_some_and(|state| state.election.is_adopting())
        };
        self.configured
            .specs
            .keys()
            .map(|group| (group.clone(), holding(group)))
            .filter(is_known)
            .collect()
    }

    /// Like [`Self::ownership`], but without the releases that end within a failover wait.
    pub fn tenures(&self) -> Ownership {
        let mut tenures = self.ownership();
        for (group, holding) in &mut tenures {
            *holding = self.groups.get(group).and_then(GroupState::tenure).unwrap_or(*holding);
        }
        tenures
    }

    /// Returns true once after a tenure has ended, which needs no effect.
    pub fn take_tenure_ended(&mut self) -> bool {
        std::mem::take(&mut self.summary.tenure_ended)
    }

    /// Reasons why this node cannot hold groups: kernel errors, its clock, VRRP faults and
    /// interfaces.
    pub fn blockers(&self) -> HoldBlockers {
        let refused = self.groups.iter().filter_map(|(group, state)| {
            Some((group.clone(), state.installer.error()?.to_owned()))
        });
        let clock = self.eligibility.clock.problem().into_iter();
        let clock =
            clock.flat_map(|why| self.groups.keys().map(move |group| (group.clone(), why.clone())));
        let vrrp = self.deaf_groups().chain(self.faulty_routers()).chain(self.sourceless_routers());
        self.with_sync_blockers(
            refused
                .chain(clock)
                .chain(vrrp)
                .chain(self.eligibility.blocked_links.clone())
                .collect(),
        )
    }

    /// The last value of `GroupEvent::Links`.
    pub fn blocked_links(&self) -> &HoldBlockers {
        &self.eligibility.blocked_links
    }

    /// The addresses that the leases have on interfaces.
    pub fn claims(&self) -> ClaimedPlacements {
        let held = |(group, state): (&VipName, &GroupState)| {
            state.installer.is_held().then(|| (group.clone(), state.installer.placed().clone()))
        };
        ClaimedPlacements {
            ours: self.groups.values().flat_map(GroupState::claims).collect(),
            held: self.groups.iter().filter_map(held).collect(),
        }
    }

    /// Every address that this node has installed or may install.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.groups.values().flat_map(GroupState::places).collect()
    }

    /// Returns true once everything is released after `GroupEvent::RetireAll`.
    pub fn all_retired(&self) -> bool {
        self.groups.values().all(GroupState::is_retired)
    }

    /// Changes the timing of future requests.
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.terms.timing = timing;
        for lease in self.groups.values_mut().filter_map(|state| state.election.lease_mut()) {
            lease.holder.set_timing(timing);
            lease.fallback.set_timing(timing);
        }
        self.update_removal_reserve();
        // An immediate tick recomputes the deadlines.
        self.summary.deadline = Some(BootInstant::default());
    }

    // --- Simulation ---

    /// Expiry of the lease under which this node has `place` for `group`, if any.
    #[cfg(feature = "testing")]
    pub fn lease_on(&self, group: &VipName, place: &Placement) -> Option<BootInstant> {
        let state =
            self.groups.get(group).filter(|state| state.installer.placed().contains(place))?;
        let holder = &state.election.lease()?.holder;
        let crate::lease::HolderState::Holding { until, .. } = holder.state() else { return None };
        holder.leased().contains(&place.1).then_some(until)
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn states(&self) -> impl Iterator<Item = (&VipName, &GroupState)> {
        self.groups.iter()
    }
}

/// The earlier of two optional deadlines.
fn earlier(one: Option<BootInstant>, other: Option<BootInstant>) -> Option<BootInstant> {
    one.into_iter().chain(other).min()
}

fn is_due(deadline: Option<BootInstant>, now: BootInstant) -> bool {
    deadline.is_some_and(|deadline| deadline <= now)
}

#[cfg(test)]
mod tests;
