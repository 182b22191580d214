//! Connects a group's virtual router to the kernel and the network.

use super::{
    GroupEffect, GroupState,
    virtual_router::{
        Mismatch, Participation, ReceivedAdvertisement, SendFailure, VirtualRouter, VrrpEvent,
    },
};
use crate::{
    guard::{effect::Effect, problem::GuardProblem},
    lease::{HolderEffect, HolderState},
    vrrp::{
        Router, RouterEffect, RouterEvent, RouterState, SignatureProblem, checksum_form,
        destinations, sign,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{VrrpInstance, vrrp_router::RESIGN_PRIORITY};
use std::{net::IpAddr, time::Duration};

impl GroupState {
    /// Returns true if the group uses VRRP instead of a lease.
    pub fn uses_vrrp(&self) -> bool {
        self.spec.group.vrrp.is_some()
    }

    /// Steps the virtual router. Also call this after every holder step. `unix` is for signatures.
    pub fn step_vrrp(
        &mut self,
        event: VrrpEvent,
        participation: Participation,
        now: BootInstant,
        unix: Duration,
    ) -> Vec<GroupEffect> {
        let Some(mut virtual_router) = self.virtual_router.take() else { return Vec::new() };
        // The holder's startup removal must finish first.
        let participation = Participation {
            eligible: participation
                .eligible
                .filter(|_| self.holder_mut.state() == HolderState::Idle),
            ..participation
        };
        let mut actions = Vec::new();
        if event == VrrpEvent::Removed && std::mem::take(&mut virtual_router.resign_pending) {
            actions.extend(self.advertise(&mut virtual_router, RESIGN_PRIORITY, unix));
        }
        let mut events = virtual_router.prepare(participation, &self.spec, now);
        let received = match event {
            VrrpEvent::Tick => {
                events.extend(virtual_router.may_be_master(now).then_some(RouterEvent::Tick));
                None
            }
            VrrpEvent::Received(ReceivedAdvertisement { source, decoded: Err(why), .. }) => {
                virtual_router.record_malformed(source, why, now);
                None
            }
            VrrpEvent::Received(ReceivedAdvertisement {
                source,
                decoded: Ok((advertisement, signed)),
                ..
            }) => {
                let problem =
                    virtual_router.verify_signature(signed.as_ref(), source, &self.spec, unix);
                if problem.is_none_or(|problem| problem == SignatureProblem::Tolerated) {
                    events.push(RouterEvent::Received {
                        advertisement: advertisement.clone(),
                        source,
                    });
                }
                Some((source, advertisement, problem))
            }
            VrrpEvent::InstallFailed => {
                events.push(RouterEvent::InstallFailed);
                None
            }
            VrrpEvent::StepBack => {
                virtual_router.step_back_queued = false;
                events.push(RouterEvent::StepBack);
                None
            }
            VrrpEvent::GiveWay => {
                events.push(RouterEvent::GiveWay);
                None
            }
            VrrpEvent::SendFailed { to, why } => {
                virtual_router.send_failure = Some(SendFailure { why, at: now });
                events.push(RouterEvent::SendFailed(to));
                None
            }
            VrrpEvent::Removed => None,
        };
        let effects: Vec<RouterEffect> =
            events.into_iter().flat_map(|event| virtual_router.router.step(event, now)).collect();
        if let Some((source, advertisement, problem)) = received {
            let discarded = effects.iter().find_map(|effect| match effect {
                RouterEffect::Discard { why } => Some(*why),
                RouterEffect::Send { .. }
                | RouterEffect::Hold { .. }
                | RouterEffect::Announce
                | RouterEffect::Remove { .. } => None,
            });
            virtual_router.record_sender(
                source,
                &advertisement,
                problem,
                discarded,
                &self.spec,
                now,
            );
            if effects.contains(&RouterEffect::Announce) {
                virtual_router.count_rival(&advertisement, now);
            }
        }
        if virtual_router.router.state() != RouterState::Backup {
            virtual_router.master = None;
        }
        virtual_router.expire(now);
        for effect in effects {
            actions.extend(self.translate_router(effect, &mut virtual_router, unix));
        }
        self.virtual_router = Some(virtual_router);
        actions
    }

    pub fn vrrp_deadline(&self) -> Option<BootInstant> {
        let VirtualRouter { router, all_ready, listen_retry_at: listens_again, .. } =
            self.virtual_router.as_ref()?;
        match router.state() {
            RouterState::Down => *listens_again,
            RouterState::Backup => Some(router.deadline()?.max((*all_ready)?)),
            RouterState::Master => router.deadline(),
        }
    }

    /// Returns `None` for a leased group.
    pub fn router(&self) -> Option<&Router> {
        self.virtual_router.as_ref().map(|virtual_router| &virtual_router.router)
    }

    /// Sets the time from which the whole sync group can be MASTER (`None` if a member is down).
    /// Returns true if this group must step back.
    pub fn set_sync_ready_at(&mut self, at: Option<BootInstant>, now: BootInstant) -> bool {
        let Some(virtual_router) = &mut self.virtual_router else { return false };
        virtual_router.all_ready = at;
        let is_alone =
            virtual_router.router.state() == RouterState::Master && at.is_none_or(|at| now < at);
        is_alone && !std::mem::replace(&mut virtual_router.step_back_queued, true)
    }

    /// The VRRP interface and whether it uses IPv4. `None` for a leased group.
    pub fn vrrp_link(&self) -> Option<(&str, bool)> {
        let virtual_router = self.virtual_router.as_ref()?;
        Some((&self.spec.group.interface, virtual_router.source.is_ipv4()))
    }

    /// Like `vrrp_link`, but only while the router needs advertisements.
    pub fn listens_on(&self) -> Option<(&str, bool)> {
        let VirtualRouter { router, listen_retry_at: listens_again, .. } =
            self.virtual_router.as_ref()?;
        self.vrrp_link().filter(|_| router.state() != RouterState::Down || listens_again.is_some())
    }

    /// Returns true if an advertisement is for this group's virtual router.
    pub fn concerns(&self, received: &ReceivedAdvertisement) -> bool {
        let Some((instance, virtual_router)) =
            self.spec.group.vrrp.as_ref().zip(self.virtual_router.as_ref())
        else {
            return false;
        };
        let VrrpInstance { vrid, peers, .. } = instance;
        let is_expected_sender =
            if peers.is_empty() { received.is_multicast } else { peers.contains(&received.source) };
        let is_here = received.interface == self.spec.group.interface
            && received.source.is_ipv4() == virtual_router.source.is_ipv4();
        is_here && is_expected_sender && received.vrid == *vrid
    }

    /// The problem to report if advertisements cannot be sent.
    pub fn vrrp_send_problem(&self) -> Option<GuardProblem> {
        let SendFailure { why, .. } = self.virtual_router.as_ref()?.send_failure.as_ref()?;
        let (group, interface) = (&self.spec.group.name, &self.spec.group.interface);
        Some(GuardProblem::VrrpUnsent {
            group: group.clone(),
            interface: interface.clone(),
            error: why.clone(),
        })
    }

    /// The problems to report about other routers with this VRID.
    pub fn vrrp_mismatches(&self) -> impl Iterator<Item = GuardProblem> {
        let router = self.virtual_router.iter().flat_map(|router| &router.mismatches);
        let (group, interface) = (&self.spec.group.name, &self.spec.group.interface);
        let vrid = self.spec.group.vrrp.as_ref().map_or(0, |instance| instance.vrid);
        router.map(move |(source, Mismatch { why, remedy, .. })| GuardProblem::VrrpMismatch {
            group: group.clone(),
            interface: interface.clone(),
            vrid,
            router: *source,
            mismatch: why.to_string(),
            remedy: remedy.to_string(),
        })
    }

    /// Priority, state, current Master and rival count. `None` for a leased group.
    pub(super) fn vrrp_status(&self) -> Option<(u8, RouterState, Option<IpAddr>, u32)> {
        let VirtualRouter { router, priority, master, rivals, .. } =
            self.virtual_router.as_ref()?;
        Some((*priority, router.state(), *master, *rivals))
    }

    /// Expiry of the current VRRP hold.
    pub(super) fn vrrp_until(&self) -> Option<BootInstant> {
        self.virtual_router.as_ref()?.until
    }

    /// Returns true if there is no running virtual router.
    pub(super) fn vrrp_is_idle(&self) -> bool {
        self.virtual_router.as_ref().is_none_or(|router| router.router.state() == RouterState::Down)
    }

    fn translate_router(
        &mut self,
        effect: RouterEffect,
        virtual_router: &mut VirtualRouter,
        unix: Duration,
    ) -> Option<GroupEffect> {
        match effect {
            // Priority 0 makes others take over, so it waits until the addresses are removed.
            RouterEffect::Send { priority: RESIGN_PRIORITY } if self.removing.is_some() => {
                virtual_router.resign_pending = true;
                None
            }
            RouterEffect::Send { priority } => {
                // If this send fails too, the failure is reported again immediately.
                (virtual_router.resign_pending, virtual_router.send_failure) = (false, None);
                self.advertise(virtual_router, priority, unix)
            }
            RouterEffect::Hold { until, fresh } => {
                virtual_router.until = Some(until);
                self.translate(HolderEffect::Install { until, fresh, epoch: 0 })
            }
            RouterEffect::Announce => {
                self.settled_places().is_some().then(|| GroupEffect::Effect(self.announce_effect()))
            }
            RouterEffect::Remove { why } => {
                virtual_router.until = None;
                self.translate(HolderEffect::Remove { why })
            }
            RouterEffect::Discard { .. } => None,
        }
    }

    fn advertise(
        &self,
        virtual_router: &mut VirtualRouter,
        priority: u8,
        unix: Duration,
    ) -> Option<GroupEffect> {
        let VirtualRouter { router, source, last_sequence: signed, .. } = virtual_router;
        let instance = self.spec.group.vrrp.as_ref()?;
        let advertisement = router.settings().advertisement(priority);
        let trailer = instance
            .hmac
            .as_ref()
            .and_then(|hmac| sign(&advertisement, *source, hmac, signed, unix));
        Some(GroupEffect::Effect(Effect::Advertise {
            group: self.name(),
            interface: self.spec.group.interface.clone(),
            source: *source,
            to: destinations(instance, *source),
            advertisement,
            trailer,
            checksum: checksum_form(&instance.protocol),
        }))
    }
}
