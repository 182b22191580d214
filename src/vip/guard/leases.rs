//! All lease state of this node: one voter, a holder per eligible group, and the routing of
//! messages between them. Pure: it returns effects.

use super::{
    clock_rates::OwnClock,
    effect::Effect,
    group_state::{GroupState, HeardAdvertisement, VrrpEvent, Wish},
    placement::Placement,
    protocol::GroupOrder,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId, Obstacles, TimingProfile, VipName, LeaseMembership};
use crate::lease::{ArpSeen, FallbackEvent, HolderEffect, HolderEvent, HolderState, LeaseMessage, LeaseTiming, Life, Voter, VoterEffect, VoterEvent, rule_toggles::RuleToggles};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

mod addresses;
mod answers;
mod bundle;
mod deadlines;
mod fallback;
mod groups;
mod heirs;
mod readiness;
mod reserve;
mod simulated;
mod together;
mod views;
mod vrrp;
mod work;

use addresses::Addresses;
pub use fallback::ArpInterest;
pub use vrrp::{VrrpInterest, VrrpSources};
use work::{Work, routed};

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
    Groups(Vec<GroupOrder>),
    /// True if the kernel has the cluster configuration, from the worker.
    Ready(bool),
    /// This node's fitness per group, from the worker. Groups that are not listed are fully fit.
    Fitness(BTreeMap<VipName, Fitness>),
    /// True if a worker is running or was recently. Without one, this node is the last resort.
    Tended(bool),
    /// The eligible groups whose interface is unusable, with the reasons.
    Links(Obstacles),
    /// The state of the local clock.
    Clock(OwnClock),
    /// A group's addresses are missing, or neighbours may have forgotten them.
    Disturbed(VipName),
    /// A datagram from another guard.
    Heard {
        from: NodeId,
        /// The address for responses.
        source: SocketAddr,
        messages: Vec<LeaseMessage>,
    },
    /// [`Effect::Probe`] failed, so other owners of the group cannot be detected.
    CannotLook(VipName),
    /// Another host's frame for an address in [`Leases::arp_interest`].
    Seen(VipName, ArpSeen),
    /// The source address for each VRRP group.
    VrrpSources(VrrpSources),
    /// The part of [`Leases::vrrp_interest`] on which advertisements can now be received.
    VrrpEars(VrrpInterest),
    /// An advertisement from another router.
    Advertised(HeardAdvertisement),
    /// [`Effect::Advertise`] failed.
    Unsent {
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
        lasts: BootInstant,
        /// Stale addresses that could not be removed.
        left: BTreeSet<Placement>,
    },
    /// The lease expired before [`Effect::Install`] ran.
    InstallLapsed(VipName),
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
    SwitchOver {
        group: VipName,
        to: NodeId,
    },
    /// Release every group until [`LeaseEvent::Resume`]: on shutdown, leave or withdrawal. The
    /// voter keeps running.
    RetireAll,
    /// A worker sent `Hello` after [`LeaseEvent::RetireAll`].
    Return,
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
    groups_here: BTreeMap<VipName, GroupState>,
    /// All configured groups.
    orders: BTreeMap<VipName, GroupOrder>,
    membership: Option<LeaseMembership>,
    ready: bool,
    fitness: BTreeMap<VipName, Fitness>,
    tended: bool,
    /// See [`LeaseEvent::Links`].
    barred: Obstacles,
    clock: OwnClock,
    retiring: bool,
    /// Group states may need to be created or retired.
    unsettled: bool,
    /// End of the period in which a group keeps addresses for another group on this node.
    moving_until: Option<BootInstant>,
    /// Groups whose addresses this node just removed on behalf of another group. Their candidates
    /// get a `HandOver`.
    passed_on: BTreeSet<VipName>,
    /// Cached result of [`Leases::deadline`].
    deadline: Option<BootInstant>,
    /// The earliest expiry of all holds, as last sent to the driver.
    first_end: Option<BootInstant>,
    /// True if any group is in fallback mode.
    elects: bool,
    /// A group's deadline or expiry may have changed.
    touched: bool,
    bundle: bundle::Bundle,
    /// Incarnation of the next holder.
    next_life: Life,
    addresses: Addresses,
    removals: reserve::Removals,
    vrrp_sources: VrrpSources,
    vrrp_ears: VrrpInterest,
    /// Buffers of the previous step, for reuse.
    spare: Step,
}

/// The working state of one step. It is reused so that renewals do not allocate.
#[derive(Clone, Default, Debug)]
struct Step {
    at: Moment,
    queue: VecDeque<Work>,
    acts: VecDeque<Effect>,
    /// Scratch buffer for holder effects.
    wishes: Vec<HolderEffect>,
}

impl Leases {
    /// Promises made before `started` may have been forgotten. `incarnation` is a random base for
    /// the holders' incarnations.
    pub fn new(me: NodeId, timing: TimingProfile, started: BootInstant, life: Life) -> Self {
        Self::with_toggles(me, timing, started, life, RuleToggles::ON)
    }

    /// Creates leases with some safety rules disabled, for the simulation.
    #[doc(hidden)]
    pub fn with_toggles(me: NodeId, timing: TimingProfile, started: BootInstant, life: Life, toggles: RuleToggles) -> Self {
        Self {
            me,
            timing: LeaseTiming::of(timing.ttl()),
            toggles,
            voter: Voter::with_toggles(me, timing.ttl(), started, toggles),
            groups_here: BTreeMap::new(),
            orders: BTreeMap::new(),
            membership: None,
            ready: false,
            fitness: BTreeMap::new(),
            tended: true,
            barred: Obstacles::new(),
            clock: OwnClock::Good,
            retiring: false,
            unsettled: false,
            moving_until: None,
            passed_on: BTreeSet::new(),
            deadline: None,
            first_end: None,
            elects: false,
            touched: true,
            bundle: bundle::Bundle::default(),
            next_life: life,
            addresses: Addresses::default(),
            removals: reserve::Removals::default(),
            vrrp_sources: VrrpSources::new(),
            vrrp_ears: VrrpInterest::new(),
            spare: Step::default(),
        }
    }

    /// Handles one event and appends its effects, in order.
    pub fn step(&mut self, event: LeaseEvent, at: Moment, acts: &mut VecDeque<Effect>) {
        let mut step = std::mem::take(&mut self.spare);
        step.at = at;
        std::mem::swap(&mut step.acts, acts);
        self.take(event, &mut step);
        self.work_off(&mut step);
        self.unsettled |= self.moving_until.is_some();
        while std::mem::take(&mut self.unsettled) {
            self.fill_and_clear_groups(&mut step);
            self.work_off(&mut step);
        }
        self.pass_on(&mut step);
        if std::mem::take(&mut self.touched) {
            self.take_stock(&mut step);
        }
        std::mem::swap(&mut step.acts, acts);
        self.spare = step;
    }

    fn take(&mut self, event: LeaseEvent, step: &mut Step) {
        self.touched |= !matches!(event, LeaseEvent::Heard { .. });
        match event {
            LeaseEvent::Membership(membership) => {
                self.bundle.voters_changed();
                self.addresses.membership_is(&membership);
                self.membership = Some(membership.clone());
                step.queue.push_back(Work::Voter(VoterEvent::Membership(membership.clone())));
                self.tell_all(&HolderEvent::Membership(membership), step);
            }
            LeaseEvent::Members(members) => self.addresses.members_are(members),
            LeaseEvent::Groups(orders) => self.groups_are(orders, step),
            LeaseEvent::Ready(ready) => {
                self.ready = ready;
                self.tell_readiness(step);
            }
            LeaseEvent::Links(barred) => self.links_are(barred, step),
            LeaseEvent::Clock(clock) => self.clock_is(clock, step),
            LeaseEvent::Disturbed(group) => {
                // Check for lease expiry first.
                step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Tick));
                self.work_off(step);
                let from = step.acts.len();
                step.acts.extend(self.groups_here.get_mut(&group).and_then(GroupState::put_back));
                self.see_to_acts(from, step);
            }
            LeaseEvent::Fitness(fitness) => {
                self.fitness = fitness;
                self.tell_fitness(step);
            }
            LeaseEvent::Tended(tended) => {
                self.tended = tended;
                self.tell_fitness(step);
            }
            LeaseEvent::Heard { from, source, messages } => {
                for message in messages {
                    self.heard_from(from, source, message, step);
                    self.work_off(step);
                }
            }
            LeaseEvent::Installed { group, lasts, left } => self.installed(group, lasts, left, step),
            LeaseEvent::InstallLapsed(group) => {
                self.groups_here.get_mut(&group).into_iter().for_each(GroupState::install_lapsed);
            }
            LeaseEvent::InstallFailed { group, why } => self.install_failed(group, why, step),
            LeaseEvent::Removed(group) => self.removed(group, step),
            LeaseEvent::RemovalFailed(group) => self.removal_failed(&group, step.at.now),
            LeaseEvent::Closed(group) => self.closed(group, step),
            LeaseEvent::Unfenced => self.groups_here.values_mut().for_each(GroupState::unfenced),
            LeaseEvent::CannotLook(group) => step.queue.push_back(Work::Fallback(group, FallbackEvent::CannotLook)),
            LeaseEvent::Seen(group, seen) => step.queue.push_back(Work::Fallback(group, FallbackEvent::Seen(seen))),
            LeaseEvent::VrrpSources(sources) => self.vrrp_sources_are(sources, step),
            LeaseEvent::VrrpEars(ears) => self.vrrp_ears_are(ears, step),
            LeaseEvent::Advertised(heard) => self.hear_router(&heard, step),
            LeaseEvent::Unsent { group, to, why } => step.queue.push_back(Work::Vrrp(group, VrrpEvent::Unsent { to, why })),
            LeaseEvent::SwitchOver { group, to } => step.queue.push_back(self.switchover(group, to)),
            LeaseEvent::RetireAll => (self.retiring, self.unsettled) = (true, true),
            LeaseEvent::Return => (self.retiring, self.unsettled) = (false, true),
            LeaseEvent::Tick => self.tick(step),
        }
    }

    fn heard_from(&mut self, from: NodeId, source: SocketAddr, message: LeaseMessage, step: &mut Step) {
        if from == self.me {
            // A spoofed or looped datagram: local messages never cross the network.
            return;
        }
        self.addresses.heard(from, source, &message);
        step.queue.push_back(routed(from, message));
    }

    fn tell_all(&self, event: &HolderEvent, step: &mut Step) {
        step.queue.extend(self.groups_here.keys().map(|group| Work::Holder(group.clone(), event.clone())));
    }

    fn work_off(&mut self, step: &mut Step) {
        while let Some(work) = step.queue.pop_front() {
            match work {
                Work::Voter(event) => self.step_voter(event, step),
                Work::Holder(group, event) => self.step_holder(&group, event, step),
                Work::Fallback(group, event) => self.step_fallback(&group, event, step),
                Work::Vrrp(group, event) => self.step_router(&group, event, step),
                Work::Bundle { by, round, is_renewed } => self.bundle_answered(by, round, is_renewed, step),
            }
        }
    }

    fn step_voter(&mut self, event: VoterEvent, step: &mut Step) {
        let released = match &event {
            VoterEvent::Heard { message: LeaseMessage::Release { group, .. }, .. } => Some(group.clone()),
            VoterEvent::Heard { .. } | VoterEvent::Membership(_) | VoterEvent::Candidates(_) => None,
        };
        if let Some(VoterEffect::Send { to, message }) = self.voter.step(event, step.at.now) {
            step.post(self.me, &self.addresses, to, message);
        }
        if let Some(group) = released
            && let Some(event) = self.released(&group, step.at.now)
        {
            step.queue.push_back(Work::Holder(group, event));
        }
    }

    fn step_holder(&mut self, group: &VipName, event: HolderEvent, step: &mut Step) {
        let Some(state) = self.groups_here.get_mut(group) else { return };
        self.touched = true;
        let (from, part) = (step.acts.len(), Self::part(state));
        for effect in state.holder().step(event, step.at.now) {
            state.translate(effect).into_iter().for_each(|wish| step.fulfil(self.me, &self.addresses, wish));
        }
        self.compare_part(group, &part);
        self.see_to_acts(from, step);
        // Any holder step can affect the group's fallback or virtual router.
        self.step_fallback(group, FallbackEvent::Look, step);
        self.step_router(group, VrrpEvent::Look, step);
    }
}

impl Step {
    fn fulfil(&mut self, me: NodeId, addresses: &Addresses, wish: Wish) {
        match wish {
            Wish::Send(to, message) => self.post(me, addresses, to, message),
            Wish::Effect(effect) => self.acts.push_back(effect),
        }
    }

    /// Delivers a message locally, or emits a datagram if the peer's address is known.
    fn post(&mut self, me: NodeId, addresses: &Addresses, to: NodeId, message: LeaseMessage) {
        if to == me {
            self.queue.push_back(routed(me, message));
        } else if let Some(to) = addresses.of(to, &message) {
            self.acts.push_back(Effect::Send { to, message });
        }
    }
}

#[cfg(test)]
mod tests;
