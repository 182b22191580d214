//! One VIP group on this node. Its [`Election`] decides whether to hold it, and its [`Installer`]
//! makes the kernel follow.

mod addresses;
mod election;
mod installer;
mod lease_election;
mod takeover_check;
mod tenure;
mod virtual_router;
mod vrrp_election;

pub use election::Election;
#[cfg(any(test, feature = "testing"))]
pub use installer::LINGER_TIME;
pub use lease_election::{FallbackRole, LeaseElection};
pub use virtual_router::{Participation, ReceivedAdvertisement, VirtualRouter, VrrpEvent};
pub use vrrp_election::VrrpElection;

use self::{
    installer::{Held, Installer},
    tenure::Tenure,
    vrrp_election::VrrpStage,
};
use super::{
    effect::{GroupEffect, GuardEffect, HeldBy},
    placement::{Placement, VirtualLink},
    protocol::GroupSpec,
};
use crate::{
    lease::{AdvertState, ArpKind, FallbackEvent, HolderEffect, HolderEvent},
    vrrp::RouterState,
};
use lvs_base::clock::BootInstant;
use lvs_model::{Holding, NodeId, OnQuorumLoss};
use std::{collections::BTreeSet, mem, net::IpAddr, time::Duration};

#[derive(Clone, Debug)]
pub struct GroupState {
    spec: GroupSpec,
    pub election: Election,
    pub installer: Installer,
    tenure: Option<Tenure>,
}

impl GroupState {
    pub fn new(spec: GroupSpec, election: Election) -> Self {
        Self { spec, election, installer: Installer::default(), tenure: None }
    }

    // --- Steps ---

    pub fn step_holder(&mut self, event: HolderEvent, now: BootInstant) -> Vec<GroupEffect> {
        let mut actions = Vec::new();
        if let Some(vrrp) = self.election.vrrp_mut() {
            let removal = vrrp.advance_stage(&event, &mut self.installer, &self.spec);
            actions.extend(removal.map(GroupEffect::Effect));
        }
        if let Some(lease) = self.election.lease_mut() {
            let effects = lease.holder.step(event, now);
            if lease.has_lease() {
                self.end_vrrp(Election::Lease);
            }
            actions.extend(effects.into_iter().filter_map(|effect| self.apply(effect, now)));
        }
        actions
    }

    /// Carries out an effect of the holder.
    pub fn apply(&mut self, effect: HolderEffect, now: BootInstant) -> Option<GroupEffect> {
        if let HolderEffect::HandOver { .. } = effect {
            self.tenure = None;
        }
        self.election.lease_mut()?.apply(effect, &mut self.installer, &self.spec, now)
    }

    /// Also call this after every holder step.
    pub fn step_fallback(&mut self, event: FallbackEvent, now: BootInstant) -> Vec<GroupEffect> {
        let Some(lease) = self.election.lease_mut() else { return Vec::new() };
        let was_held = self.installer.is_held();
        let effects = lease.step_fallback(event, &mut self.installer, &self.spec, now);
        // A fallback holder has already outlasted the wait when it gives up as deaf.
        let has_given_up = was_held && lease.fallback.may_be_deaf();
        if let Some(tenure) = &mut self.tenure
            && !self.installer.is_held()
            && (has_given_up || shows_other_holder(event))
        {
            tenure.cut_short();
        }
        effects
    }

    /// Also call this after every holder step. `unix` is for signatures.
    pub fn step_vrrp(
        &mut self,
        event: VrrpEvent,
        mut participation: Participation,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        if let Election::AwaitingLease { vrrp, .. } = &self.election {
            // The interface monitor finds no source for a group that is configured with a lease.
            participation.source.get_or_insert(vrrp.router.source());
            participation.may_linger = false;
        }
        let Some(vrrp) = self.election.vrrp_mut() else { return Vec::new() };
        if self.installer.is_transferring() {
            // Nor does it find one for a group that is no longer configured.
            participation.source.get_or_insert(vrrp.router.source());
        }
        vrrp.step(event, participation, &mut self.installer, &self.spec, now, unix)
    }

    /// The earliest deadline of this group.
    pub fn deadline(&self) -> Option<BootInstant> {
        let deadlines = [
            self.election.holder_deadline(),
            self.election.fallback_deadline(),
            self.election.router_deadline(),
            self.election.transition_deadline(),
            self.installer.deadline(),
            self.tenure.filter(|_| !self.installer.is_held()).map(Tenure::awaited_until),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns a due removal, installation or announcement.
    pub fn take_due(&mut self, now: BootInstant) -> Option<GuardEffect> {
        let scope = self.election.scope(&self.spec);
        if let Some(request) = self.installer.take_due_request(self.election.hold(), scope, now) {
            return Some(request);
        }
        let is_due = self.installer.take_due_announcement(&self.spec, now);
        (is_due && self.election.may_announce()).then(|| scope.announcement())
    }

    /// Completes [`GuardEffect::Install`].
    pub fn installed(
        &mut self,
        valid_until: BootInstant,
        left: &BTreeSet<Placement>,
        now: BootInstant,
        unix: Duration,
    ) {
        self.installer.installed(valid_until, left, self.election.scope(&self.spec), now, unix);
    }

    /// Reinstalls and announces held addresses that another program removed.
    pub fn restore(&mut self) -> Option<GuardEffect> {
        let hold = self.election.hold().filter(|_| self.installer.is_settled())?;
        Some(self.installer.install_and_announce(hold, self.election.scope(&self.spec)))
    }

    // --- Configuration ---

    pub fn spec(&self) -> &GroupSpec {
        &self.spec
    }

    /// Returns true if the group uses VRRP instead of a lease.
    pub fn uses_vrrp(&self) -> bool {
        self.spec.group.vrrp.is_some()
    }

    /// Returns true if this state can continue under a changed configuration of the same name.
    pub fn is_compatible(&self, spec: &GroupSpec) -> bool {
        let link = |group| VirtualLink::for_group(group).map(|link| (link.mac, link.name));
        self.uses_vrrp() == spec.group.vrrp.is_some()
            && self.spec.group.addresses.is_empty() == spec.group.addresses.is_empty()
            && link(&self.spec.group) == link(&spec.group)
    }

    /// Applies a compatible configuration, which cancels a move to a lease. New addresses are added
    /// once a majority grants them.
    pub fn set_spec(&mut self, spec: GroupSpec) {
        if let Election::AwaitingLease { vrrp, .. } = &self.election {
            self.election = Election::Vrrp(vrrp.clone());
        }
        if let Some(lease) = self.election.lease_mut() {
            lease.set_spec(&spec);
        }
        if let Some(vrrp) = self.election.vrrp_mut() {
            vrrp.is_succeeded = false;
            vrrp.router.set_spec(&spec);
        }
        let before = mem::replace(&mut self.spec, spec);
        self.installer.reconfigure(&before, self.election.scope(&self.spec));
    }

    /// Marks the group as deleted, or as changed too much to continue.
    pub fn mark_leaving(&mut self) {
        self.installer.addresses.is_leaving = true;
    }

    /// Another group on this node continues this one, so its end must not cause a takeover.
    pub fn mark_succeeded(&mut self) {
        if let Some(vrrp) = self.election.vrrp_mut() {
            vrrp.is_succeeded = true;
        }
    }

    pub fn is_leaving(&self) -> bool {
        self.installer.addresses.is_leaving
    }

    /// Sets the installed addresses that are about to move to another group on this node.
    pub fn keep_for_transfer(&mut self, kept: BTreeSet<IpAddr>) {
        self.installer.keep_for_transfer(kept, self.election.scope(&self.spec));
    }

    // --- Adoption, and moves between VRRP and a lease ---

    /// Returns true if `spec` replaces the lease with VRRP, and the addresses can stay installed.
    pub fn can_move_to_vrrp(&self, spec: &GroupSpec) -> bool {
        !self.uses_vrrp()
            && spec.group.vrrp.is_some()
            && spec.group.virtual_mac().is_none()
            && self.spec.group.addresses.is_empty() == spec.group.addresses.is_empty()
            && self.installer.is_held()
            && !self.is_leaving()
    }

    /// Continues as MASTER. The lease runs out instead of being released, since a standby that
    /// lacks the change would take it.
    pub fn move_to_vrrp(&mut self, spec: GroupSpec, now: BootInstant) {
        let Some(mut vrrp) = VrrpElection::new(&spec, true, now) else { return };
        // The addresses last no longer than the lease if the router cannot start.
        vrrp.stage = VrrpStage::Adopting { until: self.expiry().unwrap_or(now) };
        self.election = Election::Vrrp(Box::new(vrrp));
        self.set_spec(spec);
    }

    /// Returns true if `spec` replaces this group's VRRP with a lease.
    pub fn can_move_to_lease(&self, spec: &GroupSpec) -> bool {
        self.election.vrrp().is_some_and(|vrrp| vrrp.stage != VrrpStage::Retired)
            && spec.group.vrrp.is_none()
            && self.spec.group.addresses.is_empty() == spec.group.addresses.is_empty()
            && !self.is_leaving()
    }

    /// Starts the move from VRRP to `lease`, or updates the target of one that is under way.
    pub fn move_to_lease(
        &mut self,
        target: GroupSpec,
        mut lease: Box<LeaseElection>,
        until: BootInstant,
    ) {
        match &mut self.election {
            Election::Vrrp(vrrp) => {
                if vrrp.takes_part() {
                    vrrp.stage = VrrpStage::Running;
                    lease.holder.skip_startup_removal();
                }
                let spec = Box::new(target);
                self.election = Election::AwaitingLease { vrrp: vrrp.clone(), lease, spec, until };
            }
            Election::AwaitingLease { spec, .. } => **spec = target,
            Election::Lease(_) | Election::Deferring { .. } => {}
        }
    }

    /// `from` has won the lease or given up the addresses. Ignored unless it may have been MASTER.
    pub fn stop_deferring(&mut self, from: NodeId) {
        if let Election::Deferring { lease, routers, .. } = &self.election
            && (routers.contains(&from) || self.spec.candidates.contains(&from))
        {
            self.election = Election::Lease(lease.clone());
        }
    }

    /// Ends the transition if it is complete or overdue. `is_ready` is the worker's readiness.
    pub fn advance_transition(
        &mut self,
        is_ready: bool,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        let Some(until) = self.election.transition_deadline() else { return Vec::new() };
        let mut actions = Vec::new();
        match &mut self.election {
            Election::Vrrp(vrrp) => {
                let is_installed =
                    vrrp.state() != RouterState::Down && !self.installer.is_pending();
                if now >= until || (is_ready && is_installed) {
                    let removal = vrrp.end_adoption(&mut self.installer, &self.spec);
                    actions.extend(removal.map(GroupEffect::Effect));
                }
            }
            Election::AwaitingLease { vrrp, .. } if vrrp.state() != RouterState::Master => {
                let routers = self.spec.candidates.clone();
                self.end_vrrp(|lease| Election::Deferring { lease, routers, until });
            }
            Election::AwaitingLease { lease, .. } => {
                if now >= until || lease.holder.is_held_elsewhere() {
                    actions = self.step_vrrp(VrrpEvent::Tick, Participation::stopped(), now, unix);
                    self.end_vrrp(Election::Lease);
                }
            }
            Election::Deferring { lease, .. } if now >= until => {
                self.election = Election::Lease(lease.clone());
            }
            Election::Deferring { .. } | Election::Lease(_) => {}
        }
        actions
    }

    /// If a lease is awaited, drops the router without resigning and applies the new configuration.
    fn end_vrrp(&mut self, next: impl FnOnce(Box<LeaseElection>) -> Election) {
        if let Election::AwaitingLease { lease, spec, .. } = &self.election {
            let spec = GroupSpec::clone(spec);
            self.election = next(lease.clone());
            self.set_spec(spec);
        }
    }

    // --- State ---

    /// The state reported to the worker.
    pub fn holding(&self) -> Holding {
        let held = self.installer.held().copied();
        if let Some(router) = self.election.router() {
            let held_since = held.map(|held| held.since_unix_ms);
            return router.holding(held_since, self.installer.error().is_some());
        }
        match held {
            Some(Held { by: HeldBy::Lease, epoch, since_unix_ms, .. }) => {
                Holding::Held { epoch, since_unix_ms }
            }
            Some(Held { since_unix_ms, .. }) => Holding::Fallback { since_unix_ms },
            None => Holding::NotHeld,
        }
    }

    /// Time until which the installed addresses may stay. `None` if the group is not held or is
    /// being removed.
    pub fn expiry(&self) -> Option<BootInstant> {
        self.election.hold().map(|hold| hold.until).filter(|_| !self.installer.is_releasing())
    }

    /// Returns true once the group is released permanently.
    pub fn is_retired(&self) -> bool {
        self.election.is_retired() && !self.installer.is_releasing()
    }

    /// All configured and installed placements.
    pub fn places(&self) -> BTreeSet<Placement> {
        self.installer.addresses.all(&self.spec)
    }

    /// Placements that this group may legitimately occupy. Empty while it is idle.
    pub fn claims(&self) -> BTreeSet<Placement> {
        let is_idle = self.installer.is_empty() && !self.election.is_adopting();
        if is_idle { BTreeSet::new() } else { self.places() }
    }

    /// The addresses to request: the configured ones, plus any still installed.
    pub fn requested_addresses(&self) -> BTreeSet<IpAddr> {
        self.installer.addresses.requested(&self.spec)
    }

    /// The addresses that may be installed, with their interfaces.
    pub fn vips(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.election.scope(&self.spec).vips()
    }

    // --- Tenure ---

    /// Call this after each step. Returns true if the tenure has ended.
    pub fn update_tenure(&mut self, now: BootInstant) -> bool {
        if !self.installer.is_held() {
            let is_awaited = |tenure: Tenure| now < tenure.awaited_until() && self.may_return(now);
            return !self.tenure.is_some_and(is_awaited) && self.tenure.take().is_some();
        }
        let awaited_until = self.expiry().unwrap_or(now) + self.wait_beyond_lease();
        self.tenure = Some(Tenure::renew(self.tenure, self.holding(), awaited_until));
        false
    }

    /// Like [`Self::holding`], but it ignores a release that ends within the failover wait.
    pub fn tenure(&self) -> Option<Holding> {
        self.tenure.map(Tenure::holding)
    }

    fn wait_beyond_lease(&self) -> Duration {
        let beyond =
            |lease: &LeaseElection| self.spec.failover_wait.saturating_sub(lease.holder.ttl());
        self.election.lease().map_or_default(beyond)
    }

    /// Returns true if the standbys may still be waiting for this node, which wants the group back.
    fn may_return(&self, now: BootInstant) -> bool {
        let Some(LeaseElection { holder, .. }) = self.election.lease() else { return false };
        // A link that is down may have swallowed the handover. If it has not, the successor says
        // so, but only in a group with fallback mode.
        let awaits_link = self.installer.blocker.is_some()
            && self.spec.group.on_quorum_loss == OnQuorumLoss::Fallback;
        let is_eligible = holder.fallback_fitness(now).is_some();
        !self.wait_beyond_lease().is_zero()
            && !holder.is_held_elsewhere()
            && (is_eligible || awaits_link)
    }

    // --- Reception ---

    /// Records frames from other hosts. One of the group's interfaces is enough, since another
    /// holder would answer a probe on each.
    pub fn heard(&mut self, interfaces: &BTreeSet<String>, now: BootInstant) {
        if self.is_on(interfaces)
            && let Some(lease) = self.election.lease_mut()
        {
            lease.fallback.heard(now);
        }
    }

    /// The probe that was just requested has not been sent.
    pub fn probe_held_back(&mut self) {
        if let Some(lease) = self.election.lease_mut() {
            lease.fallback.probe_held_back();
        }
        if let Some(router) = self.election.router_mut() {
            router.probe_held_back();
        }
    }

    /// No solicitation has been sent on these interfaces, although one was due.
    pub fn solicitation_held_back(&mut self, interfaces: &BTreeSet<String>) {
        if self.is_on(interfaces)
            && let Some(lease) = self.election.lease_mut()
        {
            lease.fallback.solicitation_held_back();
        }
    }

    /// Returns true if one of these interfaces carries a VIP of the group.
    pub fn is_on(&self, interfaces: &BTreeSet<String>) -> bool {
        self.vips().any(|(interface, _)| interfaces.contains(interface))
    }

    /// Returns true if this node must know whether the group's interfaces receive: it holds the
    /// group or is about to, and another node might do better.
    pub fn watches_reception(&self) -> bool {
        let has_others = self.uses_vrrp() || self.spec.candidates.len() > 1;
        let is_taking_over = self.election.router().is_some_and(VirtualRouter::is_probing);
        (self.installer.is_held() || is_taking_over) && has_others
    }

    /// Returns true if the VIPs are installed, and frames from this machine's MAC may name them.
    pub fn answers_from_own_mac(&self) -> bool {
        self.installer.is_held()
            && self.expiry().is_some()
            && self.spec.group.virtual_mac().is_none()
            && self.election.may_announce()
    }
}

fn shows_other_holder(event: FallbackEvent) -> bool {
    matches!(
        event,
        FallbackEvent::Advert { state: AdvertState::Leased | AdvertState::Fallback, .. }
            | FallbackEvent::Arp(ArpKind::Claim)
    )
}
