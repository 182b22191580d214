//! Elects a group's holder by VRRP, with the messages that directors exchange beside it.

use super::{
    addresses::{AllowedAddresses, ProbeRotation},
    installer::{Hold, Installer},
    virtual_router::{Participation, VirtualRouter, VrrpEvent},
};
use crate::{
    guard::{
        effect::{GroupEffect, GuardEffect, HeldBy},
        protocol::GroupSpec,
        reception::Hearing,
    },
    lease::{AdvertState, HolderEvent, LeaseMessage},
    vrrp::{RouterEffect, RouterState},
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, vrrp_router::RESIGN_PRIORITY};
use std::{mem, time::Duration};

/// An adopted group counts as ready for this long, because its IPVS table is already in the kernel.
/// Waiting for the first reconcile pass would let a fast backup take over.
const ADOPTION_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct VrrpElection {
    pub(super) router: VirtualRouter,
    pub(super) stage: VrrpStage,
    /// As MASTER: time by which others may have taken over.
    until: Option<BootInstant>,
    /// Advertise priority 0 once the addresses are removed.
    resign_pending: bool,
    /// A group with another name advertises in its place.
    pub(super) is_succeeded: bool,
    probes: ProbeRotation,
}

/// ```text
///   New ──first event──▶ Clearing ──removed──▶ Running ──▶ Retired
///                        Adopting ───ready────▶
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum VrrpStage {
    New,
    /// Removes addresses that an earlier guard may have left.
    Clearing,
    /// keepalived or a former group has left the addresses in place, and the router starts as MASTER.
    Adopting {
        until: BootInstant,
    },
    Running,
    Retired,
}

impl VrrpElection {
    /// Returns `None` for a leased group.
    pub fn new(spec: &GroupSpec, adopts: bool, now: BootInstant) -> Option<Self> {
        Some(Self {
            router: VirtualRouter::from_spec(spec)?,
            stage: if adopts {
                VrrpStage::Adopting { until: now + ADOPTION_TIME }
            } else {
                VrrpStage::New
            },
            until: None,
            resign_pending: false,
            is_succeeded: false,
            probes: ProbeRotation::default(),
        })
    }

    pub(super) fn hold(&self) -> Option<Hold> {
        Some(Hold { until: self.until?, epoch: 0, by: HeldBy::Vrrp })
    }

    pub(super) fn state(&self) -> RouterState {
        self.router.router().state()
    }

    pub(super) fn takes_part(&self) -> bool {
        matches!(self.stage, VrrpStage::Adopting { .. } | VrrpStage::Running)
    }

    /// Follows the start and the end of the group, which are the same events as for a lease.
    pub(super) fn advance_stage(
        &mut self,
        event: &HolderEvent,
        installer: &mut Installer,
        spec: &GroupSpec,
    ) -> Option<GuardEffect> {
        match (self.stage, event) {
            (VrrpStage::New, _) => {
                self.stage = VrrpStage::Clearing;
                return installer.release("guard started", None, spec);
            }
            (VrrpStage::Clearing, HolderEvent::Removed) => self.stage = VrrpStage::Running,
            (_, HolderEvent::Retire) => {
                let removal = self.end_adoption(installer, spec);
                self.stage = VrrpStage::Retired;
                return removal;
            }
            _ => {}
        }
        None
    }

    /// Removes the adopted addresses unless the router has started.
    pub(super) fn end_adoption(
        &mut self,
        installer: &mut Installer,
        spec: &GroupSpec,
    ) -> Option<GuardEffect> {
        let VrrpStage::Adopting { .. } = self.stage else { return None };
        self.stage = VrrpStage::Running;
        if self.state() != RouterState::Down {
            return None;
        }
        installer.release("the adopted VIP cannot be held here", None, spec)
    }

    /// Steps the virtual router. `unix` is for signatures.
    pub(super) fn step(
        &mut self,
        event: VrrpEvent,
        mut participation: Participation,
        installer: &mut Installer,
        spec: &GroupSpec,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        self.router.starts_as_master = matches!(self.stage, VrrpStage::Adopting { .. });
        participation.eligible.take_if(|_| !self.takes_part());
        let mut actions = Vec::new();
        if event == VrrpEvent::Removed && mem::take(&mut self.resign_pending) {
            let advertisement = self.router.advertise(RESIGN_PRIORITY, spec, unix);
            actions.extend(advertisement.map(GroupEffect::Effect));
            // The other directors need not wait out their skew.
            let group = spec.group.name.clone();
            actions.extend(to_directors(spec, LeaseMessage::HandOver { group, first: None }));
        }
        let has_fault = installer.blocker.is_some()
            || matches!(event, VrrpEvent::InstallFailed | VrrpEvent::SendFailed { .. });
        let lingers_until =
            self.until.filter(|until| now < *until && !has_fault && participation.may_linger);
        let was_restrained = !self.router.may_announce();
        let is_cut_off = installer.blocker.is_some() || participation.hearing == Hearing::Deaf;
        for effect in self.router.step(event, participation, spec, now, unix) {
            if matches!(effect, RouterEffect::Remove { .. }) {
                self.router.interrupted_hold = self.until.filter(|_| is_cut_off);
            }
            let effect = self.apply(effect, lingers_until, installer, spec, unix);
            actions.extend(effect.map(GroupEffect::Effect));
        }
        if was_restrained && self.router.may_announce() {
            installer.restart_announcements(now);
        }
        if let Some(probe) = self.router.due_probe.take() {
            let scope = AllowedAddresses::whole(spec);
            actions.push(GroupEffect::Effect(self.probes.probe(scope, false, probe.urgency)));
            if probe.solicits {
                actions.push(GroupEffect::Effect(scope.solicitation()));
            }
            let question = LeaseMessage::Advert {
                group: spec.group.name.clone(),
                state: AdvertState::Probing,
                fitness: Fitness::NONE,
            };
            actions.extend(to_directors(spec, question));
        }
        actions
    }

    /// `lingers_until` is set if a release may be graceful, and is its deadline.
    fn apply(
        &mut self,
        effect: RouterEffect,
        lingers_until: Option<BootInstant>,
        installer: &mut Installer,
        spec: &GroupSpec,
        unix: Duration,
    ) -> Option<GuardEffect> {
        match effect {
            RouterEffect::Send { .. } if self.is_succeeded => None,
            // Priority 0 makes others take over, so it waits until the addresses are released.
            RouterEffect::Send { priority: RESIGN_PRIORITY } if installer.is_releasing() => {
                self.resign_pending = true;
                None
            }
            RouterEffect::Send { priority } => {
                self.resign_pending = false;
                self.router.clear_send_failure();
                self.router.advertise(priority, spec, unix)
            }
            RouterEffect::Hold { until, fresh } => {
                self.until = Some(until);
                installer.hold(self.hold()?, fresh, AllowedAddresses::whole(spec))
            }
            RouterEffect::Announce => (installer.is_settled() && self.router.may_announce())
                .then(|| AllowedAddresses::whole(spec).announcement()),
            RouterEffect::Remove { why } => {
                self.until = None;
                installer.release(why, lingers_until, spec)
            }
            RouterEffect::Discard { .. } => None,
        }
    }
}

fn to_directors(spec: &GroupSpec, message: LeaseMessage) -> impl Iterator<Item = GroupEffect> {
    spec.candidates.iter().map(move |director| GroupEffect::Send(*director, message.clone()))
}
