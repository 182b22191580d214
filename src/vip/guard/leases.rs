//! All lease state of this node: one voter, a holder per eligible group, and the routing of
//! messages between them. Pure: it returns effects.

mod events;
mod peer_addresses;
mod reserve;
mod senders;
mod step;
mod timing_change;

pub use events::{ArpInterest, LeaseEvent, Moment, VrrpInterest, VrrpSources};

use self::{
    peer_addresses::PeerAddresses,
    reserve::RemovalTimer,
    senders::Senders,
    step::{Step, Work, route},
    timing_change::TimingChange,
};
use super::{
    clock_rates::OwnClock,
    effect::Effect,
    group_state::{FallbackRole, GroupState, Participation, ReceivedAdvertisement, VrrpEvent},
    interface_monitor::Claims,
    placement::Placement,
    problem::GuardProblem,
    protocol::GroupSpec,
    reception::{Hearing, Reception},
};
use crate::{
    lease::{
        AdvertState, ArpKind, BatchHasher, BatchId, BatchRounds, Fallback, FallbackEvent, Holder,
        HolderEffect, HolderEvent, HolderIncarnation, HolderState, LeaseMessage, LeaseTiming,
        Round, RuleToggles, Voter, VoterEffect, VoterEvent, transition_time,
    },
    vrrp::all_ready_at,
};
use lvs_base::clock::BootInstant;
use lvs_model::{
    Fitness, HoldBlockers, Holding, LeaseMembership, NodeId, Ownership, SyncName, TimingProfile,
    VipName,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// One paused group still sends a request this often, so that guards can compare their clocks.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Release reason when the interface goes down.
const LINK_LOST: &str = "its interface is unusable";

/// Release reason when the clock cannot time a lease.
const WRONG_CLOCK: &str = "this node's clock rate differs from the voters'";

/// The lease, fallback and VRRP state machines of one guard.
///
/// ```text
///                                ╭─▶ Voter
///  LeaseEvent ──▶ work queue ────┼─▶ Holder ────────╮
///                     ▲          ├─▶ Fallback ──────┼─▶ GroupState ──▶ Effect
///                     │          ╰─▶ VirtualRouter ─╯   (one per group)
///                     ╰── messages addressed to this node
/// ```
///
/// A step runs until the queue is empty. It then creates and retires groups, and recomputes the
/// deadline.
#[derive(Clone, Debug)]
pub struct Leases {
    me: NodeId,
    timing: LeaseTiming,
    timing_change: TimingChange,
    toggles: RuleToggles,
    voter: Voter,
    groups: BTreeMap<VipName, GroupState>,
    /// All configured groups.
    specs: BTreeMap<VipName, GroupSpec>,
    membership: Option<LeaseMembership>,
    ready: bool,
    fitness: BTreeMap<VipName, Fitness>,
    worker_alive: bool,
    /// See [`LeaseEvent::Links`].
    blocked_links: HoldBlockers,
    clock: OwnClock,
    /// Time of the next message that lets a wrong clock be compared with the voters'.
    compare_clock_at: Option<BootInstant>,
    retiring: bool,
    /// Group states may need to be created or retired.
    groups_changed: bool,
    /// End of the period in which a group keeps addresses for another group on this node.
    transfer_until: Option<BootInstant>,
    /// Groups whose addresses this node just removed on behalf of another group. Their candidates
    /// get a `HandOver`.
    freed_groups: BTreeSet<VipName>,
    /// See [`LeaseEvent::Adopt`].
    to_adopt: BTreeSet<VipName>,
    /// Groups that are being adopted, or are moving from VRRP to a lease.
    in_transition: BTreeSet<VipName>,
    /// Cached result of [`Leases::deadline`].
    deadline: Option<BootInstant>,
    /// The earliest expiry of all holds, as last sent to the driver.
    first_expiry: Option<BootInstant>,
    /// True if any group probes for its VIPs.
    is_probing: bool,
    reception: Reception,
    /// The interfaces that `reception` must watch may have changed.
    watches_changed: bool,
    /// See [`Leases::take_hearing_changed`].
    hearing_changed: bool,
    /// See [`Leases::delay_vrrp`].
    vrrp_not_before: BootInstant,
    /// A group's deadline or expiry may have changed.
    deadlines_changed: bool,
    batch: RenewalBatch,
    /// Incarnation of the next holder.
    next_incarnation: HolderIncarnation,
    peers: PeerAddresses,
    senders: Senders,
    /// See [`LeaseEvent::LivingDirectors`].
    living_directors: Option<BTreeSet<NodeId>>,
    removals: RemovalTimer,
    vrrp_sources: VrrpSources,
    vrrp_listeners: VrrpInterest,
    /// Buffers of the previous step, for reuse.
    scratch: Step,
}

/// State of batched renewal.
#[derive(Clone, Debug, Default)]
struct RenewalBatch {
    rounds: BatchRounds,
    /// Cached batch id. `None` after a change.
    id: Option<BatchId>,
    /// Time of the last request for a paused group.
    last_keepalive: BootInstant,
}

/// A snapshot of a group's batch entry. The `Arc` keeps its address set alive, so pointer
/// comparison is reliable.
type BatchEntry = Option<(HolderIncarnation, Arc<BTreeSet<IpAddr>>)>;

impl RenewalBatch {
    /// Invalidates open requests. A change of held groups does not: a voter promised any new group
    /// later than the batch that it renews, so that promise lasts longer.
    pub fn voters_changed(&mut self) {
        self.rounds.clear();
    }
}

impl Leases {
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
            me,
            timing: LeaseTiming::from_ttl(timing.ttl()),
            timing_change: TimingChange::new(timing),
            toggles,
            voter: Voter::with_toggles(me, timing.ttl(), started, toggles),
            groups: BTreeMap::new(),
            specs: BTreeMap::new(),
            membership: None,
            ready: false,
            fitness: BTreeMap::new(),
            worker_alive: true,
            blocked_links: HoldBlockers::new(),
            clock: OwnClock::Good,
            compare_clock_at: None,
            retiring: false,
            groups_changed: false,
            transfer_until: None,
            freed_groups: BTreeSet::new(),
            to_adopt: BTreeSet::new(),
            in_transition: BTreeSet::new(),
            deadline: None,
            first_expiry: None,
            is_probing: false,
            reception: Reception::default(),
            watches_changed: false,
            hearing_changed: false,
            vrrp_not_before: BootInstant::default(),
            deadlines_changed: true,
            batch: RenewalBatch::default(),
            next_incarnation: incarnation,
            peers: PeerAddresses::default(),
            senders: Senders::default(),
            living_directors: None,
            removals: RemovalTimer::default(),
            vrrp_sources: VrrpSources::new(),
            vrrp_listeners: VrrpInterest::new(),
            scratch: Step::default(),
        }
    }

    /// Charges a datagram to its sender. Returns false if it is to be dropped.
    pub fn admits(&mut self, from: NodeId, messages: usize, now: BootInstant) -> bool {
        let votes = self.membership.as_ref().is_some_and(|membership| membership.has_voter(from));
        self.senders.admit(from, votes, messages, now)
    }

    /// Handles one event and appends its effects, in order.
    pub fn step(&mut self, event: LeaseEvent, at: Moment, effects: &mut VecDeque<Effect>) {
        let mut step = std::mem::take(&mut self.scratch);
        step.at = at;
        std::mem::swap(&mut step.effects, effects);
        self.watches_changed |= matches!(
            event,
            LeaseEvent::Groups(_)
                | LeaseEvent::Installed { .. }
                | LeaseEvent::Removed(_)
                | LeaseEvent::Closed(_)
        );
        self.handle(event, &mut step);
        self.drain_queue(&mut step);
        self.advance_transitions(&mut step);
        self.groups_changed |= self.transfer_until.is_some();
        while std::mem::take(&mut self.groups_changed) {
            self.reconcile_groups(&mut step);
            self.drain_queue(&mut step);
        }
        self.notify_freed_groups(&mut step);
        if std::mem::take(&mut self.watches_changed) {
            self.update_watches(step.at.now);
        }
        if std::mem::take(&mut self.deadlines_changed) {
            self.update_deadlines(&mut step);
        }
        std::mem::swap(&mut step.effects, effects);
        self.scratch = step;
    }

    fn handle(&mut self, event: LeaseEvent, step: &mut Step) {
        self.deadlines_changed |= !matches!(event, LeaseEvent::Received { .. });
        match event {
            LeaseEvent::Membership(membership) => {
                self.batch.voters_changed();
                self.peers.set_membership(&membership);
                self.membership = Some(membership.clone());
                step.queue.push_back(Work::Voter(VoterEvent::Membership(membership.clone())));
                self.broadcast(&HolderEvent::Membership(membership), step);
            }
            LeaseEvent::Members(members) => {
                self.senders.retain(|node| members.contains_key(node));
                self.peers.set_members(members);
            }
            LeaseEvent::LivingDirectors(living) => {
                self.living_directors = Some(living.clone());
                self.broadcast(&HolderEvent::LivingDirectors(living), step);
            }
            LeaseEvent::Groups(specs) => self.set_groups(specs, step),
            LeaseEvent::Adopt(groups) => self.to_adopt = groups,
            LeaseEvent::Ready(ready) => {
                self.ready = ready;
                self.broadcast_readiness(step);
            }
            LeaseEvent::Links(blocked_links) => self.set_blocked_links(blocked_links, step),
            LeaseEvent::Clock(clock) => self.set_clock(clock, step),
            LeaseEvent::NeedsRestore(group) => {
                // Check for lease expiry first.
                step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Tick));
                self.drain_queue(step);
                let from = step.effects.len();
                step.effects.extend(self.groups.get_mut(&group).and_then(GroupState::restore));
                self.review_effects(from, step);
            }
            LeaseEvent::Fitness(fitness) => {
                self.fitness = fitness;
                self.broadcast_fitness(step);
            }
            LeaseEvent::WorkerAlive(worker_alive) => {
                self.worker_alive = worker_alive;
                self.broadcast_fitness(step);
            }
            LeaseEvent::Received { from, source, messages } => {
                for message in messages {
                    self.receive(from, source, message, step);
                    self.drain_queue(step);
                }
            }
            LeaseEvent::Installed { group, valid_until, left } => {
                self.on_installed(group, valid_until, left, step)
            }
            LeaseEvent::InstallExpired(group) => {
                self.groups.get_mut(&group).into_iter().for_each(GroupState::install_expired);
            }
            LeaseEvent::InstallFailed { group, why } => self.on_install_failed(group, why, step),
            LeaseEvent::Removed(group) => self.on_removed(group, step),
            LeaseEvent::RemovalFailed(group) => self.on_removal_failed(&group, step.at.now),
            LeaseEvent::Closed(group) => self.on_fence_closed(group, step),
            LeaseEvent::Unfenced => self.groups.values_mut().for_each(GroupState::unfenced),
            LeaseEvent::ProbeFailed(group) => {
                step.queue.push_back(Work::Fallback(group, FallbackEvent::ProbeFailed))
            }
            LeaseEvent::Arp(group, seen) => self.on_arp(group, seen, step),
            LeaseEvent::Heard(interfaces) => {
                self.groups.values_mut().for_each(|state| state.heard(&interfaces, step.at.now));
                self.on_reception(&interfaces, step);
            }
            LeaseEvent::SolicitFailed(interfaces) => self.on_reception(&interfaces, step),
            LeaseEvent::Timing(profile) => self.timing_change.begin(profile, step.at.now),
            LeaseEvent::VrrpSources(sources) => self.set_vrrp_sources(sources, step),
            LeaseEvent::VrrpListeners(listeners) => self.set_vrrp_listeners(listeners, step),
            LeaseEvent::VrrpReceived(advert) => self.receive_advert(&advert, step),
            LeaseEvent::AdvertFailed { group, to, why } => {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::SendFailed { to, why }))
            }
            LeaseEvent::SwitchOver { group, to } => {
                step.queue.push_back(self.switchover(group, to))
            }
            LeaseEvent::RetireAll => (self.retiring, self.groups_changed) = (true, true),
            LeaseEvent::Resume => (self.retiring, self.groups_changed) = (false, true),
            LeaseEvent::Tick => self.tick(step),
        }
    }

    fn receive(
        &mut self,
        from: NodeId,
        source: SocketAddr,
        message: LeaseMessage,
        step: &mut Step,
    ) {
        if from == self.me {
            // A spoofed or looped datagram: local messages never cross the network.
            return;
        }
        self.peers.learn(from, source, &message);
        if let LeaseMessage::HandOver { group, .. } | LeaseMessage::Advert { group, .. } = &message
        {
            self.groups.get_mut(group).into_iter().for_each(|state| state.stop_deferring(from));
        }
        self.receive_for_router(from, source.ip(), &message, step);
        if let LeaseMessage::Advert { group, state: AdvertState::Leased, .. } = &message {
            let event = HolderEvent::Received { from, message: message.clone() };
            step.queue.push_back(Work::Holder(group.clone(), event));
        }
        step.queue.push_back(route(from, message));
    }

    fn broadcast(&self, event: &HolderEvent, step: &mut Step) {
        step.queue
            .extend(self.groups.keys().map(|group| Work::Holder(group.clone(), event.clone())));
    }

    fn drain_queue(&mut self, step: &mut Step) {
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

    fn step_voter(&mut self, event: VoterEvent, step: &mut Step) {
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
            step.post(self.me, &self.peers, to, message);
        }
        if let Some(group) = released
            && let Some(event) = self.on_promise_released(&group, step.at.now)
        {
            step.queue.push_back(Work::Holder(group, event));
        }
    }

    fn step_holder(&mut self, group: &VipName, event: HolderEvent, step: &mut Step) {
        let Some(state) = self.groups.get_mut(group) else { return };
        self.deadlines_changed = true;
        let (from, entry) = (step.effects.len(), Self::batch_entry(state));
        for effect in state.holder_mut().step(event, step.at.now) {
            state
                .translate(effect)
                .into_iter()
                .for_each(|action| step.apply(self.me, &self.peers, action));
        }
        self.invalidate_batch_if_changed(group, &entry);
        self.review_effects(from, step);
        // Any holder step can affect the group's fallback or virtual router.
        self.step_fallback(group, FallbackEvent::Tick, step);
        self.step_router(group, VrrpEvent::Tick, step);
    }

    // --- Deadlines ---

    /// Time of the next `LeaseEvent::Tick`.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.deadline
    }

    /// Recomputes the deadline and the earliest expiry in one pass, and renews the fence if that
    /// expiry changed.
    fn update_deadlines(&mut self, step: &mut Step) {
        let own = [self.reception.deadline(), self.timing_change.deadline(), self.transfer_until];
        self.deadline = own.into_iter().fold(self.compare_clock_at, earlier);
        self.is_probing = false;
        let mut first_expiry = None;
        for state in self.groups.values() {
            self.deadline = earlier(self.deadline, state.deadline());
            first_expiry = earlier(first_expiry, state.expiry());
            self.is_probing |= state.is_probing();
        }
        if first_expiry != std::mem::replace(&mut self.first_expiry, first_expiry) {
            step.effects.extend(first_expiry.map(|until| Effect::Extend { until }));
        }
    }

    /// Runs due work by urgency. Announcements come last, so that a group released meanwhile is not
    /// announced. When one lease is due, all are renewed: in a batch if possible, and otherwise in
    /// shared datagrams.
    fn tick(&mut self, step: &mut Step) {
        let now = step.at.now;
        while let Some(stage) = self.timing_change.take_due(now) {
            self.voter.set_ttl_max(stage.ttl_max);
            self.set_timing(stage.holder);
        }
        let renews =
            self.groups.values().any(|state| state.holds() && is_due(state.holder_deadline(), now));
        let batched = renews && self.renew_batch(step);
        let due = self.groups.iter().filter(|(_, state)| is_due(state.deadline(), now));
        let due: Vec<VipName> = due.map(|(group, _)| group.clone()).collect();
        self.give_up_slow(&due, step);
        self.tick_holders(&due, step);
        if renews && !batched {
            let held = self.groups.iter().filter(|(_, state)| state.holds());
            step.queue
                .extend(held.map(|(group, _)| Work::Holder(group.clone(), HolderEvent::Renew)));
        }
        self.tick_fallbacks(&due, step);
        self.tick_routers(&due, step);
        if is_due(self.compare_clock_at, now) {
            self.compare_clock(step);
        }
        self.drain_queue(step);
        let from = step.effects.len();
        step.effects
            .extend(due.iter().filter_map(|group| self.groups.get_mut(group)?.take_due(now)));
        self.review_effects(from, step);
        self.tick_reception(step);
    }

    fn tick_holders(&mut self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let deadlines = due
            .iter()
            .filter_map(|group| Some((self.groups.get(group)?.holder_deadline()?, group)));
        let mut due: Vec<_> = deadlines.filter(|(deadline, _)| *deadline <= now).collect();
        due.sort();
        for (_, group) in due {
            let event = self.due_event(group, now);
            step.queue.push_back(Work::Holder(group.clone(), event));
        }
    }

    // --- Batched renewal ---

    /// Sends a batched renewal unless some lease must be renewed on its own. Returns true if it was
    /// sent.
    fn renew_batch(&mut self, step: &mut Step) -> bool {
        let may_batch = self.batch.rounds.may_batch();
        let Some(membership) = self.membership.as_ref().filter(|_| may_batch) else { return false };
        let (id, now) = (membership.id, step.at.now);
        let mut hasher = self.batch.id.is_none().then(BatchHasher::default);
        let mut last = 0;
        for (group, state) in &self.groups {
            let holder = state.holder();
            let Some((incarnation, addresses)) = holder.batch_entry() else { continue };
            if !holder.can_batch(id, now) {
                return false;
            }
            if let Some(hasher) = &mut hasher {
                hasher.add(group, incarnation, addresses.iter());
            }
            last = last.max(holder.last_round());
        }
        let batch = *self.batch.id.get_or_insert_with(|| hasher.unwrap_or_default().id());
        let (round, ttl) = (last + 1, self.timing.ttl);
        self.batch.rounds.start(round, ttl, now);
        self.deadlines_changed = true;
        for voter in membership.all_voters() {
            step.post(
                self.me,
                &self.peers,
                voter,
                LeaseMessage::Renew { round, membership: id, ttl, batch },
            );
        }
        self.for_each_holding(step, |holder, holder_effects| {
            holder.on_batch_sent(round, now, holder_effects)
        });
        true
    }

    /// Handles a voter's response to a batch.
    fn on_batch_response(&mut self, by: NodeId, round: Round, is_renewed: bool, step: &mut Step) {
        let Some(membership) =
            self.membership.as_ref().filter(|membership| membership.has_voter(by))
        else {
            return;
        };
        if !is_renewed {
            return self.batch.rounds.record_not_renewed(round);
        }
        let Some(won) = self.batch.rounds.record_renewed(by, round, membership) else { return };
        self.deadlines_changed = true;
        let from = step.effects.len();
        let now = step.at.now;
        self.for_each_holding(step, |holder, holder_effects| {
            holder.on_batch_renewed(won, now, holder_effects)
        });
        self.review_effects(from, step);
    }

    fn for_each_holding(
        &mut self,
        step: &mut Step,
        notify: impl Fn(&mut Holder, &mut Vec<HolderEffect>),
    ) {
        let mut holder_effects = std::mem::take(&mut step.holder_effects);
        for state in self.groups.values_mut().filter(|state| state.holds()) {
            notify(state.holder_mut(), &mut holder_effects);
            for effect in holder_effects.drain(..) {
                state
                    .translate(effect)
                    .into_iter()
                    .for_each(|action| step.apply(self.me, &self.peers, action));
            }
        }
        step.holder_effects = holder_effects;
    }

    /// A group's current batch entry.
    fn batch_entry(state: &GroupState) -> BatchEntry {
        state
            .holder()
            .batch_entry()
            .map(|(incarnation, addresses)| (incarnation, Arc::clone(addresses)))
    }

    /// Invalidates the batch id if a group's entry differs from `before`.
    fn invalidate_batch_if_changed(&mut self, group: &VipName, before: &BatchEntry) {
        let now = self.groups.get(group).and_then(Self::batch_entry);
        let is_same = match (before, &now) {
            (None, None) => true,
            (Some((incarnation, addresses)), Some((now, present))) => {
                incarnation == now && Arc::ptr_eq(addresses, present)
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        if !is_same {
            self.batch.id = None;
        }
    }

    /// The event for a holder that is due: a tick, or a pause because the local voter has promised
    /// the group to another node.
    fn due_event(&mut self, group: &VipName, now: BootInstant) -> HolderEvent {
        match self.promised_elsewhere(group, now) {
            Some(until) if now < self.batch.last_keepalive + MAX_PAUSE => {
                HolderEvent::PromisedUntil(until)
            }
            Some(_) => {
                self.batch.last_keepalive = now;
                HolderEvent::Tick
            }
            None => HolderEvent::Tick,
        }
    }

    /// Wakes a paused holder after the local voter's promise was released early.
    fn on_promise_released(&self, group: &VipName, now: BootInstant) -> Option<HolderEvent> {
        let waits =
            self.groups.contains_key(group) && self.promised_elsewhere(group, now).is_none();
        // Wait briefly: a `HandOver` may follow and set the order.
        waits.then(|| HolderEvent::PromisedUntil(now + self.timing.step * 2))
    }

    fn promised_elsewhere(&self, group: &VipName, now: BootInstant) -> Option<BootInstant> {
        let votes =
            self.membership.as_ref().is_some_and(|membership| membership.has_voter(self.me));
        let (by, until) = self
            .voter
            .promise(group)
            .filter(|(by, until)| votes && *by != self.me && *until > now)?;
        self.groups.get(group).filter(|state| state.holder().may_pause(by, now)).map(|_| until)
    }

    // --- Creating and retiring groups ---

    fn set_groups(&mut self, specs: Vec<GroupSpec>, step: &mut Step) {
        self.groups_changed = true;
        self.senders.set_groups(&specs);
        let transition_ends = step.at.now + transition_time(self.timing.ttl);
        self.transfer_until = Some(transition_ends);
        // Grant no lease for a VRRP group, even to a node with an outdated configuration.
        let by_lease = |spec: &GroupSpec| {
            if spec.group.vrrp.is_some() { Vec::new() } else { spec.candidates.clone() }
        };
        let candidates =
            specs.iter().map(|spec| (spec.group.name.clone(), by_lease(spec))).collect();
        step.queue.push_back(Work::Voter(VoterEvent::Candidates(candidates)));
        self.specs = specs.into_iter().map(|spec| (spec.group.name.clone(), spec)).collect();
        for (name, state) in &mut self.groups {
            // A group is retired and recreated if it switches from a lease to VRRP, gains its
            // first address, loses its last, or changes its MAC.
            if let Some(spec) = self.specs.get(name).filter(|spec| state.is_compatible(spec)) {
                state.set_spec(spec.clone());
                step.queue.push_back(Work::Holder(
                    name.clone(),
                    HolderEvent::Addresses(state.requested_addresses()),
                ));
                step.queue.push_back(Work::Holder(
                    name.clone(),
                    HolderEvent::Candidates(spec.candidates.clone()),
                ));
            } else if let Some(spec) = self
                .specs
                .get(name)
                .filter(|spec| spec.candidates.contains(&self.me) && state.can_move_to_lease(spec))
            {
                state.move_to_lease(spec.clone(), transition_ends);
                self.in_transition.insert(name.clone());
                let addresses = &state.requested_addresses() | &spec.group.addresses;
                let events = [
                    HolderEvent::Addresses(addresses),
                    HolderEvent::Candidates(spec.candidates.clone()),
                ];
                step.queue.extend(events.map(|event| Work::Holder(name.clone(), event)));
            } else {
                state.mark_leaving();
                let succeeds = |spec: &GroupSpec| {
                    spec.group.name == *name
                        || !spec.group.addresses.is_disjoint(state.holder().leased())
                };
                if !self.specs.values().any(succeeds) {
                    step.queue.push_back(Work::Holder(name.clone(), HolderEvent::Deleted));
                }
            }
        }
    }

    /// Creates a state for every eligible group. Unwanted states are retired and then dropped; a
    /// group that returns meanwhile gets a new state.
    fn reconcile_groups(&mut self, step: &mut Step) {
        self.groups.retain(|_, state| !state.is_retired());
        let missing: Vec<GroupSpec> =
            self.specs.values().filter(|spec| self.lacks(&spec.group.name)).cloned().collect();
        for spec in missing {
            self.add_group(spec, step);
        }
        if !self.specs.is_empty() {
            self.to_adopt.clear();
        }
        self.drain_queue(step);
        self.settle_transfers(step);
        for (name, state) in &self.groups {
            if (!self.wants(name) || state.is_leaving())
                && state.state() != HolderState::Removing
                && !state.is_transferring()
            {
                step.queue.push_back(Work::Holder(name.clone(), HolderEvent::Retire));
            }
        }
    }

    fn wants(&self, group: &VipName) -> bool {
        !self.retiring
            && self.specs.get(group).is_some_and(|spec| spec.candidates.contains(&self.me))
    }

    fn lacks(&self, group: &VipName) -> bool {
        self.wants(group) && !self.groups.contains_key(group)
    }

    fn add_group(&mut self, spec: GroupSpec, step: &mut Step) {
        let name = spec.group.name.clone();
        let first_round = u64::try_from(step.at.unix.as_micros()).unwrap_or(u64::MAX);
        let mut holder = Holder::with_toggles(
            self.me,
            name.clone(),
            self.timing,
            first_round,
            self.next_incarnation,
            self.toggles,
        );
        holder.set_new(step.at.now);
        if spec.group.addresses.is_empty() {
            holder.set_name_only();
        }
        self.next_incarnation = self.next_incarnation.wrapping_add(1);
        let mut send = |event| step.queue.push_back(Work::Holder(name.clone(), event));
        if let Some(membership) = &self.membership {
            send(HolderEvent::Membership(membership.clone()));
        }
        if let Some(living) = &self.living_directors {
            send(HolderEvent::LivingDirectors(living.clone()));
        }
        send(HolderEvent::Candidates(spec.candidates.clone()));
        send(HolderEvent::Addresses(spec.group.addresses.clone()));
        send(HolderEvent::Fitness(self.fitness_for(&name)));
        let mut state = GroupState::new(spec, holder, Fallback::new(self.me, self.timing));
        if self.to_adopt.contains(&name) && state.uses_vrrp() {
            state.adopt(step.at.now);
            self.in_transition.insert(name.clone());
        }
        self.groups.insert(name.clone(), state);
        send(self.readiness(&name));
        self.update_blockers();
    }

    /// Returns true if `specs` would make this node adopt a group, or move one from VRRP to a lease.
    pub fn starts_transition(&self, specs: &[GroupSpec]) -> bool {
        specs.iter().any(|spec| {
            let state = self.groups.get(&spec.group.name);
            self.to_adopt.contains(&spec.group.name)
                || state.is_some_and(|state| state.can_move_to_lease(spec))
        })
    }

    /// Advances each group in transition, and tells its holder whether to request the lease.
    fn advance_transitions(&mut self, step: &mut Step) {
        for group in std::mem::take(&mut self.in_transition) {
            let Some(state) = self.groups.get_mut(&group) else { continue };
            let from = step.effects.len();
            for action in state.advance_transition(self.ready, step.at.now, step.at.unix) {
                step.apply(self.me, &self.peers, action);
            }
            if state.is_in_transition() {
                self.in_transition.insert(group.clone());
            } else {
                let addresses = HolderEvent::Addresses(state.requested_addresses());
                step.queue.push_back(Work::Holder(group.clone(), addresses));
            }
            self.review_effects(from, step);
            step.queue.push_back(Work::Holder(group.clone(), self.readiness(&group)));
        }
        self.drain_queue(step);
    }

    // --- Readiness and fitness ---

    /// A group whose interface goes down is released immediately.
    fn set_blocked_links(&mut self, blocked: HoldBlockers, step: &mut Step) {
        let before = std::mem::replace(&mut self.blocked_links, blocked);
        self.update_blockers();
        let changed = self
            .groups
            .keys()
            .filter(|group| before.contains_key(*group) != self.blocked_links.contains_key(*group));
        step.queue.extend(changed.map(|group| Work::Holder(group.clone(), self.readiness(group))));
    }

    /// A node with a wrong clock holds no lease. With a fast clock it also grants none.
    fn set_clock(&mut self, clock: OwnClock, step: &mut Step) {
        self.clock = clock;
        self.compare_clock_at = (!clock.may_hold()).then_some(step.at.now + MAX_PAUSE);
        self.voter.set_clock_is_fast(!clock.may_grant());
        self.update_blockers();
        self.broadcast_readiness(step);
    }

    /// Makes every voter respond. A node with a wrong clock requests no lease, so it would
    /// otherwise have no timestamps to compare: it would forget the fault, or never see it end.
    fn compare_clock(&mut self, step: &mut Step) {
        self.compare_clock_at = Some(step.at.now + MAX_PAUSE);
        let Some(membership) = &self.membership else { return };
        // Voters refuse this round number, and the batch is empty.
        let refused = LeaseMessage::Renew {
            round: Round::MAX,
            membership: membership.id,
            ttl: self.timing.ttl,
            batch: BatchHasher::default().id(),
        };
        for voter in membership.all_voters().filter(|voter| *voter != self.me) {
            step.post(self.me, &self.peers, voter, refused.clone());
        }
    }

    fn broadcast_readiness(&self, step: &mut Step) {
        step.queue.extend(
            self.groups.keys().map(|group| Work::Holder(group.clone(), self.readiness(group))),
        );
    }

    fn update_blockers(&mut self) {
        for (group, state) in &mut self.groups {
            let link = self.blocked_links.contains_key(group).then_some(LINK_LOST);
            state.set_blocker(link.or((!self.clock.may_hold()).then_some(WRONG_CLOCK)));
        }
    }

    /// A VRRP group requests a lease only to replace VRRP with it.
    fn readiness(&self, group: &VipName) -> HolderEvent {
        let requests = self.groups.get(group).is_some_and(GroupState::requests_lease);
        HolderEvent::Ready(requests && self.is_ready(group))
    }

    /// This node is ready for a group if the kernel has the configuration, the interface is usable,
    /// the clock is good, and no installation has timed out.
    fn is_ready(&self, group: &VipName) -> bool {
        let is_given_up = self.groups.get(group).is_some_and(GroupState::is_given_up);
        (self.ready || self.groups.get(group).is_some_and(GroupState::is_adopting))
            && !self.blocked_links.contains_key(group)
            && self.clock.may_hold()
            && !is_given_up
    }

    /// Releases groups that the kernel has not installed within one lease.
    fn give_up_slow(&mut self, due: &[VipName], step: &mut Step) {
        for group in due {
            if self.groups.get_mut(group).is_some_and(|state| state.give_up_if_slow(step.at.now)) {
                step.queue.push_back(Work::Holder(group.clone(), self.readiness(group)));
            }
        }
    }

    fn fitness_for(&self, group: &VipName) -> Fitness {
        let reported = self.fitness.get(group).copied().unwrap_or(Fitness::FULL);
        let is_deaf = || {
            self.hearing(group) != Hearing::Good
                && self.groups.get(group).is_some_and(|state| !state.uses_vrrp())
        };
        if self.worker_alive && !is_deaf() { reported } else { reported.min(Fitness::LAST_RESORT) }
    }

    fn broadcast_fitness(&self, step: &mut Step) {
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
        step: &mut Step,
    ) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let before = state.placed().clone();
        state.installed(step.at.now, step.at.unix, valid_until, left);
        let gone = &before - state.placed();
        step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Installed));
        self.on_addresses_removed(&group, &gone, step);
        self.update_removal_reserve();
    }

    fn on_install_failed(&mut self, group: VipName, why: String, step: &mut Step) {
        if self.groups.get_mut(&group).is_some_and(|state| state.install_failed(why)) {
            step.queue.push_back(Work::Holder(group.clone(), HolderEvent::InstallFailed));
            step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::InstallFailed));
            step.queue.push_back(Work::Vrrp(group, VrrpEvent::InstallFailed));
        }
    }

    fn on_removed(&mut self, group: VipName, step: &mut Step) {
        self.groups_changed = true;
        self.removals.end(step.at.now);
        let Some(state) = self.groups.get_mut(&group) else { return };
        let gone = state.placed().clone();
        state.removed();
        step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Removed));
        step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Removed));
        step.queue.push_back(Work::Holder(group.clone(), self.readiness(&group)));
        step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::Removed));
        self.on_addresses_removed(&group, &gone, step);
        self.update_removal_reserve();
    }

    /// The fence is closed, so the group counts as released. Its addresses are removed later.
    fn on_fence_closed(&mut self, group: VipName, step: &mut Step) {
        if self.groups.get_mut(&group).is_some_and(|state| state.closed(step.at.now)) {
            self.groups_changed = true;
            step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Removed));
            step.queue.push_back(Work::Holder(group, HolderEvent::Removed));
        }
    }

    fn on_removal_failed(&mut self, group: &VipName, now: BootInstant) {
        self.removals.end(now);
        if let Some(state) = self.groups.get_mut(group) {
            state.removal_failed(now);
        }
    }

    /// Starts timing if the effect is a removal.
    fn note_removal(&mut self, effect: &Effect, now: BootInstant) {
        if let Effect::Remove { places, .. } = effect {
            self.removals.begin(places.len(), now);
        }
    }

    /// Updates all holders after the address count or the estimate changed.
    fn update_removal_reserve(&mut self) {
        let addresses = self.groups.values().map(|state| state.placed().len()).sum();
        let learned = if self.toggles.learned_reserve {
            self.removals.reserve(addresses, self.timing.removal, self.timing.ttl)
        } else {
            self.timing.removal
        };
        self.groups.values_mut().for_each(|state| state.holder_mut().set_removal_reserve(learned));
    }

    // --- Address transfer between groups ---

    /// Passes addresses to targets that now hold them, and keeps those that a target may still win.
    fn settle_transfers(&mut self, step: &mut Step) {
        let Some(until) = self.transfer_until else { return };
        let in_time = step.at.now < until;
        let (mut targets, mut succeeded) = (BTreeSet::new(), BTreeSet::new());
        for source in self.groups.keys().cloned().collect::<Vec<_>>() {
            let (mut ceded, mut kept) = (BTreeSet::new(), BTreeSet::new());
            // A pending installation could add the address again.
            let is_settled = self.groups.get(&source).is_some_and(|state| !state.is_pending());
            for (place, target) in self.pending_transfers(&source) {
                let Some(state) = self.groups.get(&target) else { continue };
                if is_settled
                    && state.settled_places().is_some_and(|places| places.contains(&place))
                {
                    ceded.insert(place);
                    succeeded.insert(target);
                } else if in_time && may_win(state) {
                    kept.insert(place.1);
                    targets.insert(target);
                }
            }
            let Some(state) = self.groups.get_mut(&source) else { continue };
            if state.cede(&ceded) {
                step.queue.push_back(Work::Holder(
                    source.clone(),
                    HolderEvent::Addresses(state.requested_addresses()),
                ));
            }
            state.keep_for_transfer(kept);
        }
        // The source group may have been the last to set their lifetimes.
        self.groups
            .iter_mut()
            .filter(|(group, _)| succeeded.contains(*group))
            .for_each(|(_, state)| state.refresh_soon());
        for group in self.groups.keys() {
            step.queue.push_back(Work::Holder(
                group.clone(),
                HolderEvent::AwaitsTransfer(targets.contains(group)),
            ));
        }
        if targets.is_empty() {
            self.transfer_until = None;
        }
    }

    /// The installed addresses of `source` that now belong to another group on this node, with that
    /// group.
    fn pending_transfers(&self, source: &VipName) -> BTreeMap<Placement, VipName> {
        let Some(state) = self.groups.get(source) else { return BTreeMap::new() };
        // A leaving group is recreated under the same name as a different kind of group.
        let is_own = |place: &Placement| {
            self.wants(source) && !state.is_leaving() && state.is_configured(place)
        };
        let target = |place: &Placement| {
            let has = |(name, state): &(&VipName, &GroupState)| {
                *name != source && self.wants(name) && state.is_configured(place)
            };
            self.groups.iter().find(has).map(|(name, _)| name.clone())
        };
        let leaving = state.placed().iter().filter(|place| !is_own(place));
        leaving.filter_map(|place| Some((place.clone(), target(place)?))).collect()
    }

    /// Post-processes the effects from index `from` on: protects other groups' addresses from
    /// removal, and times removals.
    fn review_effects(&mut self, from: usize, step: &mut Step) {
        for effect in step.effects.iter_mut().skip(from) {
            self.protect_other_groups(effect);
            self.note_removal(effect, step.at.now);
        }
    }

    /// Drops addresses that another group keeps from a removal. That group is responsible for them
    /// from now on.
    fn protect_other_groups(&mut self, effect: &mut Effect) {
        let (group, leaving) = match effect {
            Effect::Remove { group, places, .. } => (group, places),
            Effect::Install { group, stale, .. } if !stale.is_empty() => (group, stale),
            Effect::Install { .. }
            | Effect::Send { .. }
            | Effect::Extend { .. }
            | Effect::Close { .. }
            | Effect::Announce { .. }
            | Effect::Probe { .. }
            | Effect::Solicit { .. }
            | Effect::Advertise { .. } => return,
        };
        for (_, other) in self.groups.iter_mut().filter(|(name, _)| *name != group) {
            let before = leaving.len();
            leaving.retain(|place| !other.keeps(place));
            if leaving.len() < before {
                other.refresh_soon();
            }
        }
    }

    /// Tells the voters about removed addresses, and notes the groups that now own them.
    fn on_addresses_removed(
        &mut self,
        group: &VipName,
        gone: &BTreeSet<Placement>,
        step: &mut Step,
    ) {
        let Some(state) = self.groups.get(group) else { return };
        if gone.is_empty() {
            return;
        }
        step.queue.push_back(Work::Holder(
            group.clone(),
            HolderEvent::Addresses(state.requested_addresses()),
        ));
        let gone: BTreeSet<IpAddr> = gone.iter().map(|(_, address)| *address).collect();
        // A VRRP group may have been replaced by a leased one of the same name.
        let is_other = |name: &VipName, spec: &GroupSpec| {
            name != group || (state.uses_vrrp() && spec.group.vrrp.is_none())
        };
        let others = self.specs.iter().filter(|(name, spec)| {
            is_other(name, spec) && !spec.group.addresses.is_disjoint(&gone)
        });
        self.freed_groups.extend(others.map(|(name, _)| name.clone()));
    }

    /// Tells the other candidates of those groups that the addresses are free.
    fn notify_freed_groups(&mut self, step: &mut Step) {
        for group in std::mem::take(&mut self.freed_groups) {
            let Some(spec) = self.specs.get(&group) else { continue };
            for to in spec.candidates.iter().filter(|node| **node != self.me) {
                step.post(
                    self.me,
                    &self.peers,
                    *to,
                    LeaseMessage::HandOver { group: group.clone(), first: None },
                );
            }
        }
    }

    // --- Reception ---

    /// The addresses whose networks to listen on now.
    pub fn arp_interest(&self) -> ArpInterest {
        let watched = self.reception.watched();
        let mut interest: ArpInterest =
            watched.map(|(interface, samples)| (interface.clone(), samples)).collect();
        if self.is_probing {
            for (group, state) in self.groups.iter().filter(|(_, state)| state.is_probing()) {
                for (interface, vip) in state.vips() {
                    interest.entry(interface.to_owned()).or_default().insert(vip, group.clone());
                }
            }
        }
        interest
    }

    /// Returns true once after an interface has become deaf or has recovered.
    pub fn take_hearing_changed(&mut self) -> bool {
        std::mem::take(&mut self.hearing_changed)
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
        self.deadlines_changed = true;
    }

    /// The best hearing of the group's interfaces and those of its sync group. One network may well
    /// have no host but the other director.
    fn hearing(&self, group: &VipName) -> Hearing {
        let needs_reception = self.specs.get(group).is_some_and(GroupSpec::needs_reception);
        if self.reception.is_all_good() || !needs_reception {
            return Hearing::Good;
        }
        let tied = self.sync_members(group).chain([group]).filter_map(|tied| self.specs.get(tied));
        let places = tied.flat_map(|spec| spec.group.placements());
        places
            .map(|(interface, _)| self.reception.hearing(interface))
            .min()
            .unwrap_or(Hearing::Good)
    }

    fn tick_reception(&mut self, step: &mut Step) {
        let answers_for =
            |group: &VipName| self.groups.get(group).is_some_and(GroupState::answers_from_own_mac);
        let (solicitations, has_changed) = self.reception.tick(answers_for, step.at.now);
        step.effects.extend(solicitations);
        if has_changed {
            self.on_hearing_changed(step);
        }
    }

    /// These interfaces receive, or cannot be tested.
    fn on_reception(&mut self, interfaces: &BTreeSet<String>, step: &mut Step) {
        if self.reception.heard(interfaces, step.at.now) {
            self.on_hearing_changed(step);
        }
        if self.is_probing {
            let hearing = self.groups.iter().filter(|(_, state)| state.is_on(interfaces));
            for group in hearing.map(|(group, _)| group.clone()).collect::<Vec<_>>() {
                self.for_each_tied(&group, |state| state.router_heard(step.at.now));
            }
        }
    }

    fn on_hearing_changed(&mut self, step: &mut Step) {
        (self.hearing_changed, self.watches_changed) = (true, true);
        self.broadcast_fitness(step);
    }

    fn on_arp(&mut self, group: VipName, seen: ArpKind, step: &mut Step) {
        if seen == ArpKind::Claim {
            self.for_each_tied(&group, |state| state.router_answered(step.at.now));
        }
        if self.groups.get(&group).is_some_and(|state| state.fallback_role().is_some()) {
            step.queue.push_back(Work::Fallback(group, FallbackEvent::Arp(seen)));
        }
    }

    /// Blockers for groups that this node leaves to others, because no host responds.
    fn deaf_groups(&self) -> impl Iterator<Item = (VipName, String)> {
        let deaf = self.groups.iter().filter(|(group, state)| {
            state.held_places().is_none() && self.hearing(group) == Hearing::Deaf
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
            .filter_map(|(group, state)| Some((group.clone(), state.fallback_role()?)))
            .collect()
    }

    /// Ticks the fallbacks that are due among these groups.
    fn tick_fallbacks(&self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups.get(*group).is_some_and(|state| is_due(state.fallback_deadline(), now))
        };
        step.queue.extend(
            due.iter()
                .filter(is_due)
                .map(|group| Work::Fallback(group.clone(), FallbackEvent::Tick)),
        );
    }

    fn step_fallback(&mut self, group: &VipName, event: FallbackEvent, step: &mut Step) {
        let Some(state) = self.groups.get_mut(group) else { return };
        let from = step.effects.len();
        self.deadlines_changed = true;
        for action in state.step_fallback(event, step.at.now) {
            step.apply(self.me, &self.peers, action);
        }
        self.groups_changed |= state.is_retired();
        self.review_effects(from, step);
    }

    // --- VRRP ---

    /// No virtual router becomes MASTER before this time, unless it is adopted.
    pub fn delay_vrrp(&mut self, not_before: BootInstant) {
        self.vrrp_not_before = not_before;
    }

    /// Handles what the virtual routers of directors tell each other beside VRRP.
    fn receive_for_router(
        &self,
        from: NodeId,
        source: IpAddr,
        message: &LeaseMessage,
        step: &mut Step,
    ) {
        let Some((group, state)) = message.group().and_then(|name| self.groups.get_key_value(name))
        else {
            return;
        };
        let candidates = &state.spec().candidates;
        if !state.uses_vrrp() || !candidates.contains(&from) {
            return;
        }
        if let LeaseMessage::HandOver { .. } = message {
            step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::HandedOver));
            // The short skews may differ by less than the network's delay, or not at all.
            let Some(fitness) = state.offered_priority() else { return };
            for &to in candidates.iter().filter(|node| ![self.me, from].contains(node)) {
                let offer = LeaseMessage::Offer { group: group.clone(), fitness };
                step.post(self.me, &self.peers, to, offer);
            }
        } else if let LeaseMessage::Offer { fitness, .. } = *message {
            let rank = |node| candidates.iter().rev().position(|other| *other == node);
            let is_lower = |own| (own, rank(self.me)) < (fitness, rank(from));
            if state.offered_priority().is_some_and(is_lower) {
                step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Outranked));
            }
        } else if let LeaseMessage::Advert { state: AdvertState::Leased, fitness, .. } = message {
            let priority = u8::try_from(fitness.0).unwrap_or(u8::MAX);
            step.queue
                .push_back(Work::Vrrp(group.clone(), VrrpEvent::Confirmed { source, priority }));
        } else if let LeaseMessage::Advert { state: AdvertState::Probing, .. } = message
            && let Some(confirmation) = state.confirmation()
        {
            step.post(self.me, &self.peers, from, confirmation);
        }
    }

    /// The interfaces to listen on now.
    pub fn vrrp_interest(&self) -> VrrpInterest {
        let listening = self.groups.values().filter_map(GroupState::listens_on);
        listening.map(|(interface, is_ipv4)| (interface.to_owned(), is_ipv4)).collect()
    }

    pub fn vrrp_sources(&self) -> &VrrpSources {
        &self.vrrp_sources
    }

    pub fn vrrp_listeners(&self) -> &VrrpInterest {
        &self.vrrp_listeners
    }

    /// A problem for each group whose advertisements cannot be sent.
    pub fn vrrp_send_problems(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups.values().filter_map(GroupState::vrrp_send_problem)
    }

    /// A problem for each mismatched router that shares a group's VRID.
    pub fn vrrp_mismatches(&self) -> impl Iterator<Item = GuardProblem> {
        self.groups.values().flat_map(GroupState::vrrp_mismatches)
    }

    /// Blockers for VRRP groups without a source address.
    fn sourceless_routers(&self) -> impl Iterator<Item = (VipName, String)> {
        let sourceless =
            self.groups.iter().filter(|(_, state)| !state.awaits_lease()).filter(
                |(group, state)| state.uses_vrrp() && !self.vrrp_sources.contains_key(*group),
            );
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

    fn set_vrrp_sources(&mut self, sources: VrrpSources, step: &mut Step) {
        self.vrrp_sources = sources;
        self.tick_all_routers(step);
    }

    fn set_vrrp_listeners(&mut self, listeners: VrrpInterest, step: &mut Step) {
        self.vrrp_listeners = listeners;
        self.tick_all_routers(step);
    }

    fn tick_all_routers(&self, step: &mut Step) {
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
        self.groups.values().any(|state| state.concerns(advert))
    }

    /// Returns true if any configured group uses this VRID on the interface.
    pub fn has_vrid(&self, interface: &str, vrid: u8) -> bool {
        let mut groups = self
            .specs
            .values()
            .map(|spec| &spec.group)
            .filter(|group| group.interface == interface);
        groups.any(|group| group.vrrp.as_ref().is_some_and(|instance| instance.vrid == vrid))
    }

    fn receive_advert(&self, advert: &ReceivedAdvertisement, step: &mut Step) {
        let concerned = self.groups.iter().filter(|(_, state)| state.concerns(advert));
        step.queue.extend(
            concerned
                .map(|(group, _)| Work::Vrrp(group.clone(), VrrpEvent::Received(advert.clone()))),
        );
    }

    /// Ticks the routers that are due among these groups.
    fn tick_routers(&self, due: &[VipName], step: &mut Step) {
        let now = step.at.now;
        let is_due = |group: &&VipName| {
            self.groups.get(*group).is_some_and(|state| is_due(state.vrrp_deadline(), now))
        };
        step.queue.extend(
            due.iter().filter(is_due).map(|group| Work::Vrrp(group.clone(), VrrpEvent::Tick)),
        );
    }

    fn step_router(&mut self, group: &VipName, event: VrrpEvent, step: &mut Step) {
        if !self.groups.get(group).is_some_and(GroupState::uses_vrrp) {
            return;
        }
        let participation = Participation {
            eligible: self.vrrp_fitness(group),
            source: self.vrrp_sources.get(group).copied(),
            can_receive: self.can_receive_vrrp(group),
            hearing: self.hearing(group),
            not_before: self.vrrp_not_before,
        };
        let Some(state) = self.groups.get_mut(group) else { return };
        let (from, was_probing) = (step.effects.len(), state.is_probing());
        self.deadlines_changed = true;
        for action in state.step_vrrp(event, participation, step.at.now, step.at.unix) {
            step.apply(self.me, &self.peers, action);
        }
        self.groups_changed |= state.is_retired();
        self.watches_changed |= state.is_probing() != was_probing;
        self.review_effects(from, step);
        self.propagate_to_sync_group(group, step);
    }

    /// Returns true if the group's advertisements can be received.
    fn can_receive_vrrp(&self, group: &VipName) -> bool {
        let link = self.groups.get(group).and_then(GroupState::vrrp_link);
        link.is_some_and(|(interface, is_ipv4)| {
            self.vrrp_listeners.contains(&(interface.to_owned(), is_ipv4))
        })
    }

    /// This node's fitness for a VRRP group, or `None` if it is not eligible.
    fn vrrp_fitness(&self, group: &VipName) -> Option<Fitness> {
        let stays = self.groups.get(group).is_some_and(|state| !state.is_leaving());
        let eligible = stays && self.wants(group) && self.is_ready(group);
        Some(self.sync_group_fitness(group)).filter(|fitness| eligible && *fitness > Fitness::NONE)
    }

    // --- VRRP sync groups ---

    /// All members of the group's sync group, including itself. Empty if it has none.
    fn sync_members(&self, group: &VipName) -> impl Iterator<Item = &VipName> {
        // Skip the scan in the common case: this is called for each of up to a thousand groups.
        let sync = self.specs.get(group).and_then(sync_of);
        let members_of =
            move |sync| self.specs.iter().filter(move |(_, spec)| sync_of(spec) == Some(sync));
        sync.into_iter().flat_map(members_of).map(|(name, _)| name)
    }

    /// Visits the group and the rest of its sync group.
    fn for_each_tied(&mut self, group: &VipName, mut visit: impl FnMut(&mut GroupState)) {
        let tied: BTreeSet<VipName> = self.sync_members(group).chain([group]).cloned().collect();
        for group in &tied {
            self.groups.get_mut(group).into_iter().for_each(&mut visit);
        }
    }

    /// Propagates a router's state to its sync group. Call after each router step.
    fn propagate_to_sync_group(&mut self, group: &VipName, step: &mut Step) {
        let members: Vec<VipName> = self.sync_members(group).cloned().collect();
        if members.is_empty() {
            return;
        }
        let all_ready = all_ready_at(
            members.iter().map(|group| self.groups.get(group).and_then(GroupState::router)),
        );
        for group in members {
            if self
                .groups
                .get_mut(&group)
                .is_some_and(|state| state.set_sync_ready_at(all_ready, step.at.now))
            {
                step.queue.push_back(Work::Vrrp(group, VrrpEvent::StepBack));
            }
        }
    }

    /// The lowest fitness in the sync group. With different priorities, one member could move to
    /// another router without the rest.
    fn sync_group_fitness(&self, group: &VipName) -> Fitness {
        let least = self.sync_members(group).map(|group| self.fitness_for(group)).min();
        least.unwrap_or_else(|| self.fitness_for(group))
    }

    /// Adds a blocker for every group whose sync group has a blocked member.
    fn with_sync_blockers(&self, own: HoldBlockers) -> HoldBlockers {
        let is_blocked =
            |group: &&VipName| own.contains_key(*group) || !self.groups.contains_key(*group);
        let why = |group: &VipName| {
            let other = self.sync_members(group).find(is_blocked)?;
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
            holding.is_held() || !self.groups.get(group).is_some_and(GroupState::is_adopting)
        };
        self.specs.keys().map(|group| (group.clone(), holding(group))).filter(is_known).collect()
    }

    /// Reasons why this node cannot hold groups: kernel errors, its clock, VRRP faults and
    /// interfaces.
    pub fn blockers(&self) -> HoldBlockers {
        let refused = self
            .groups
            .iter()
            .filter_map(|(group, state)| Some((group.clone(), state.install_error()?.to_owned())));
        let clock = self.clock.problem().into_iter();
        let clock =
            clock.flat_map(|why| self.groups.keys().map(move |group| (group.clone(), why.clone())));
        let vrrp = self.deaf_groups().chain(self.faulty_routers()).chain(self.sourceless_routers());
        self.with_sync_blockers(
            refused.chain(clock).chain(vrrp).chain(self.blocked_links.clone()).collect(),
        )
    }

    /// The last value of `LeaseEvent::Links`.
    pub fn blocked_links(&self) -> &HoldBlockers {
        &self.blocked_links
    }

    /// The addresses that the leases have on interfaces.
    pub fn claims(&self) -> Claims {
        let held = |(group, state): (&VipName, &GroupState)| {
            Some((group.clone(), state.held_places()?.clone()))
        };
        Claims {
            ours: self.groups.values().flat_map(GroupState::claims).collect(),
            held: self.groups.iter().filter_map(held).collect(),
        }
    }

    /// Every address that this node has installed or may install.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.groups.values().flat_map(GroupState::places).collect()
    }

    /// Returns true once everything is released after `LeaseEvent::RetireAll`.
    pub fn all_retired(&self) -> bool {
        self.groups.values().all(GroupState::is_retired)
    }

    /// Changes the timing of future requests.
    pub fn set_timing(&mut self, timing: LeaseTiming) {
        self.timing = timing;
        self.groups.values_mut().for_each(|state| state.set_timing(timing));
        self.update_removal_reserve();
        // An immediate tick recomputes the deadlines.
        self.deadline = Some(BootInstant::default());
        self.deadlines_changed = true;
    }

    // --- Simulation ---

    /// Expiry of the lease under which this node has `place` for `group`, if any.
    #[cfg(feature = "testing")]
    pub fn lease_on(&self, group: &VipName, place: &Placement) -> Option<BootInstant> {
        let state = self.groups.get(group).filter(|state| {
            state.placed().contains(place) && state.holder().leased().contains(&place.1)
        })?;
        match state.state() {
            HolderState::Holding { until, .. } => Some(until),
            HolderState::Idle
            | HolderState::Requesting
            | HolderState::Removing
            | HolderState::Retired => None,
        }
    }

    #[cfg(feature = "testing")]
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

/// Returns true if this node may still win a newly configured group. Another holder would not
/// release it for this node.
fn may_win(state: &GroupState) -> bool {
    match state.state() {
        HolderState::Requesting => !state.is_held_elsewhere(),
        HolderState::Holding { .. } | HolderState::Removing => true,
        HolderState::Idle | HolderState::Retired => false,
    }
}

fn sync_of(spec: &GroupSpec) -> Option<&SyncName> {
    spec.group.vrrp.as_ref()?.sync.as_ref()
}

#[cfg(test)]
mod tests;
