//! All lease state of this node: one voter, a holder per eligible group, and the routing of
//! messages between them. Pure: it returns effects.

use super::{
    clock_rates::OwnClock,
    effect::Effect,
    group_state::{GroupEffect, GroupState, ReceivedAdvertisement, VrrpEvent},
    placement::Placement,
    protocol::GroupSpec,
};
use crate::lease::{
    ArpKind, FallbackEvent, HolderEffect, HolderEvent, HolderIncarnation, HolderState,
    LeaseMessage, LeaseTiming, Voter, VoterEffect, VoterEvent, rule_toggles::RuleToggles,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, HoldBlockers, LeaseMembership, NodeId, TimingProfile, VipName};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

mod answers;
mod batch;
mod deadlines;
mod fallback;
mod groups;
mod peer_addresses;
mod readiness;
mod reserve;
mod simulated;
mod sync_group;
mod transfer;
mod views;
mod vrrp;
mod work;

pub use fallback::ArpInterest;
use peer_addresses::PeerAddresses;
pub use vrrp::{VrrpInterest, VrrpSources};
use work::{Work, route};

/// The current time on both clocks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Moment {
    /// Boot-time clock, for all lease decisions.
    pub now: BootInstant,
    /// Unix time, for reports, VRRP signatures and initial round numbers.
    pub unix: Duration,
}

/// An input of [`Leases`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaseEvent {
    /// The effective Raft membership, from the worker.
    Membership(LeaseMembership),
    /// The lease address of every member, from the worker.
    Members(BTreeMap<NodeId, SocketAddr>),
    /// All VIP groups, from the worker.
    Groups(Vec<GroupSpec>),
    /// True if the kernel has the cluster configuration, from the worker.
    Ready(bool),
    /// This node's fitness per group, from the worker. Groups that are not listed are fully fit.
    Fitness(BTreeMap<VipName, Fitness>),
    /// True if a worker is running or was recently. Without one, this node is the last resort.
    WorkerAlive(bool),
    /// The eligible groups whose interface is unusable, with the reasons.
    Links(HoldBlockers),
    /// The state of the local clock.
    Clock(OwnClock),
    /// A group's addresses are missing, or neighbours may have forgotten them.
    NeedsRestore(VipName),
    /// A datagram from another guard.
    Received {
        from: NodeId,
        /// The address for responses.
        source: SocketAddr,
        messages: Vec<LeaseMessage>,
    },
    /// [`Effect::Probe`] failed, so other owners of the group cannot be detected.
    ProbeFailed(VipName),
    /// Another host's frame for an address in [`Leases::arp_interest`].
    Arp(VipName, ArpKind),
    /// The source address for each VRRP group.
    VrrpSources(VrrpSources),
    /// The part of [`Leases::vrrp_interest`] on which advertisements can now be received.
    VrrpListeners(VrrpInterest),
    /// An advertisement from another router.
    VrrpReceived(ReceivedAdvertisement),
    /// [`Effect::Advertise`] failed.
    AdvertFailed {
        group: VipName,
        /// The failed destinations.
        to: Vec<IpAddr>,
        /// The kernel's error.
        why: String,
    },
    /// [`Effect::Install`] completed.
    Installed {
        group: VipName,
        /// The kernel keeps the addresses at least until then.
        valid_until: BootInstant,
        /// Stale addresses that could not be removed.
        left: BTreeSet<Placement>,
    },
    /// The lease expired before [`Effect::Install`] ran.
    InstallExpired(VipName),
    /// [`Effect::Install`] failed.
    InstallFailed {
        group: VipName,
        /// The kernel's error.
        why: String,
    },
    /// [`Effect::Remove`] completed.
    Removed(VipName),
    /// [`Effect::Remove`] failed.
    RemovalFailed(VipName),
    /// [`Effect::Close`] completed.
    Closed(VipName),
    /// The kernel fence is unavailable, so nothing is closed.
    Unfenced,
    /// An operator requested a switchover.
    SwitchOver { group: VipName, to: NodeId },
    /// Release every group until [`LeaseEvent::Resume`]: on shutdown, leave or withdrawal. The
    /// voter keeps running.
    RetireAll,
    /// A worker sent `Hello` after [`LeaseEvent::RetireAll`].
    Resume,
    /// A deadline passed.
    Tick,
}

/// The lease, fallback and VRRP state machines of one guard.
#[derive(Clone, Debug)]
pub struct Leases {
    me: NodeId,
    timing: LeaseTiming,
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
    retiring: bool,
    /// Group states may need to be created or retired.
    groups_changed: bool,
    /// End of the period in which a group keeps addresses for another group on this node.
    transfer_until: Option<BootInstant>,
    /// Groups whose addresses this node just removed on behalf of another group. Their candidates
    /// get a `HandOver`.
    freed_groups: BTreeSet<VipName>,
    /// Cached result of [`Leases::deadline`].
    deadline: Option<BootInstant>,
    /// The earliest expiry of all holds, as last sent to the driver.
    first_expiry: Option<BootInstant>,
    /// True if any group is in fallback mode.
    in_fallback: bool,
    /// A group's deadline or expiry may have changed.
    deadlines_changed: bool,
    batch: batch::RenewalBatch,
    /// Incarnation of the next holder.
    next_incarnation: HolderIncarnation,
    peers: PeerAddresses,
    removals: reserve::RemovalTimer,
    vrrp_sources: VrrpSources,
    vrrp_listeners: VrrpInterest,
    /// Buffers of the previous step, for reuse.
    scratch: Step,
}

/// The working state of one step. It is reused so that renewals do not allocate.
#[derive(Clone, Default, Debug)]
struct Step {
    at: Moment,
    queue: VecDeque<Work>,
    effects: VecDeque<Effect>,
    /// Scratch buffer for holder effects.
    holder_effects: Vec<HolderEffect>,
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
            retiring: false,
            groups_changed: false,
            transfer_until: None,
            freed_groups: BTreeSet::new(),
            deadline: None,
            first_expiry: None,
            in_fallback: false,
            deadlines_changed: true,
            batch: batch::RenewalBatch::default(),
            next_incarnation: incarnation,
            peers: PeerAddresses::default(),
            removals: reserve::RemovalTimer::default(),
            vrrp_sources: VrrpSources::new(),
            vrrp_listeners: VrrpInterest::new(),
            scratch: Step::default(),
        }
    }

    /// Handles one event and appends its effects, in order.
    pub fn step(&mut self, event: LeaseEvent, at: Moment, effects: &mut VecDeque<Effect>) {
        let mut step = std::mem::take(&mut self.scratch);
        step.at = at;
        std::mem::swap(&mut step.effects, effects);
        self.handle(event, &mut step);
        self.drain_queue(&mut step);
        self.groups_changed |= self.transfer_until.is_some();
        while std::mem::take(&mut self.groups_changed) {
            self.reconcile_groups(&mut step);
            self.drain_queue(&mut step);
        }
        self.notify_freed_groups(&mut step);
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
            LeaseEvent::Members(members) => self.peers.set_members(members),
            LeaseEvent::Groups(specs) => self.set_groups(specs, step),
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
            LeaseEvent::Arp(group, seen) => {
                step.queue.push_back(Work::Fallback(group, FallbackEvent::Arp(seen)))
            }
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
            VoterEvent::Received { message: LeaseMessage::Release { group, .. }, .. } => {
                Some(group.clone())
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
}

impl Step {
    fn apply(&mut self, me: NodeId, addresses: &PeerAddresses, action: GroupEffect) {
        match action {
            GroupEffect::Send(to, message) => self.post(me, addresses, to, message),
            GroupEffect::Effect(effect) => self.effects.push_back(effect),
        }
    }

    /// Delivers a message locally, or emits a datagram if the peer's address is known.
    fn post(&mut self, me: NodeId, addresses: &PeerAddresses, to: NodeId, message: LeaseMessage) {
        if to == me {
            self.queue.push_back(route(me, message));
        } else if let Some(to) = addresses.destination(to, &message) {
            self.effects.push_back(Effect::Send { to, message });
        }
    }
}

#[cfg(test)]
mod tests;
