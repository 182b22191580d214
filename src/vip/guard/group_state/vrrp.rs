//! Connects a group's virtual router to the kernel and the network.

use super::{
    GroupState, Wish,
    virtual_router::{HeardAdvertisement, Part, Stranger, Unsent, VirtualRouter, VrrpEvent},
};
use lvs_base::clock::BootInstant;
use crate::{guard::{effect::Effect, problem::GuardProblem}, lease::{HolderEffect, HolderState}, vrrp::{Router, RouterEffect, RouterEvent, RouterState, SignatureFlaw, checksum_form, destinations, sign}};
use lvs_model::{VrrpInstance, vrrp_router::RESIGNS};
use std::{net::IpAddr, time::Duration};

impl GroupState {
    /// Returns true if the group uses VRRP instead of a lease.
    pub fn is_by_vrrp(&self) -> bool {
        self.order.group.vrrp.is_some()
    }

    /// Steps the virtual router. Also call this after every holder step. `unix` is for signatures.
    pub fn step_vrrp(&mut self, event: VrrpEvent, part: Part, now: BootInstant, unix: Duration) -> Vec<Wish> {
        let Some(mut virtual_router) = self.virtual_router.take() else { return Vec::new() };
        // The holder's startup removal must finish first.
        let part = Part { may: part.may.filter(|_| self.holder.state() == HolderState::Idle), ..part };
        let mut wishes = Vec::new();
        if event == VrrpEvent::Removed && std::mem::take(&mut virtual_router.resigns) {
            wishes.extend(self.advertise(&mut virtual_router, RESIGNS, unix));
        }
        let mut events = virtual_router.prepare(part, &self.order, now);
        let heard = match event {
            VrrpEvent::Look => {
                events.extend(virtual_router.may_lead(now).then_some(RouterEvent::Look));
                None
            }
            VrrpEvent::Heard(HeardAdvertisement { source, said: Err(why), .. }) => {
                virtual_router.cannot_read(source, why, now);
                None
            }
            VrrpEvent::Heard(HeardAdvertisement { source, said: Ok((advertisement, signed)), .. }) => {
                let flaw = virtual_router.flaw(signed.as_ref(), source, &self.order, unix);
                if flaw.is_none_or(|flaw| flaw == SignatureFlaw::Tolerated) {
                    events.push(RouterEvent::Heard { advertisement: advertisement.clone(), source });
                }
                Some((source, advertisement, flaw))
            }
            VrrpEvent::InstallFailed => {
                events.push(RouterEvent::Refused);
                None
            }
            VrrpEvent::StepBack => {
                virtual_router.steps_back = false;
                events.push(RouterEvent::StepBack);
                None
            }
            VrrpEvent::GiveWay => {
                events.push(RouterEvent::GiveWay);
                None
            }
            VrrpEvent::Unsent { to, why } => {
                virtual_router.unsent = Some(Unsent { why, at: now });
                events.push(RouterEvent::Unsent(to));
                None
            }
            VrrpEvent::Removed => None,
        };
        let effects: Vec<RouterEffect> = events.into_iter().flat_map(|event| virtual_router.router.step(event, now)).collect();
        if let Some((source, advertisement, flaw)) = heard {
            let discarded = effects.iter().find_map(|effect| match effect {
                RouterEffect::Discard { why } => Some(*why),
                RouterEffect::Send { .. } | RouterEffect::Hold { .. } | RouterEffect::Announce | RouterEffect::Remove { .. } => {
                    None
                }
            });
            virtual_router.note(source, &advertisement, flaw, discarded, &self.order, now);
            if effects.contains(&RouterEffect::Announce) {
                virtual_router.meets_rival(&advertisement, now);
            }
        }
        if virtual_router.router.state() != RouterState::Backup {
            virtual_router.master = None;
        }
        virtual_router.forget(now);
        for effect in effects {
            wishes.extend(self.of_router(effect, &mut virtual_router, unix));
        }
        self.virtual_router = Some(virtual_router);
        wishes
    }

    pub fn vrrp_deadline(&self) -> Option<BootInstant> {
        let VirtualRouter { router, all_ready, listens_again, .. } = self.virtual_router.as_ref()?;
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
    pub fn all_are_ready(&mut self, at: Option<BootInstant>, now: BootInstant) -> bool {
        let Some(virtual_router) = &mut self.virtual_router else { return false };
        virtual_router.all_ready = at;
        let is_alone = virtual_router.router.state() == RouterState::Master && at.is_none_or(|at| now < at);
        is_alone && !std::mem::replace(&mut virtual_router.steps_back, true)
    }

    /// The VRRP interface and whether it uses IPv4. `None` for a leased group.
    pub fn vrrp_link(&self) -> Option<(&str, bool)> {
        let virtual_router = self.virtual_router.as_ref()?;
        Some((&self.order.group.interface, virtual_router.source.is_ipv4()))
    }

    /// Like `vrrp_link`, but only while the router needs advertisements.
    pub fn listens_on(&self) -> Option<(&str, bool)> {
        let VirtualRouter { router, listens_again, .. } = self.virtual_router.as_ref()?;
        self.vrrp_link().filter(|_| router.state() != RouterState::Down || listens_again.is_some())
    }

    /// Returns true if an advertisement is for this group's virtual router.
    pub fn concerns(&self, heard: &HeardAdvertisement) -> bool {
        let Some((instance, virtual_router)) = self.order.group.vrrp.as_ref().zip(self.virtual_router.as_ref()) else {
            return false;
        };
        let VrrpInstance { vrid, peers, .. } = instance;
        let from_whom_it_hears = if peers.is_empty() { heard.to_all } else { peers.contains(&heard.source) };
        let is_here = heard.interface == self.order.group.interface && heard.source.is_ipv4() == virtual_router.source.is_ipv4();
        is_here && from_whom_it_hears && heard.vrid == *vrid
    }

    /// The problem to report if advertisements cannot be sent.
    pub fn unsent(&self) -> Option<GuardProblem> {
        let Unsent { why, .. } = self.virtual_router.as_ref()?.unsent.as_ref()?;
        let (group, interface) = (&self.order.group.name, &self.order.group.interface);
        Some(GuardProblem::VrrpUnsent { group: group.clone(), interface: interface.clone(), error: why.clone() })
    }

    /// The problems to report about other routers with this VRID.
    pub fn strangers(&self) -> impl Iterator<Item = GuardProblem> {
        let router = self.virtual_router.iter().flat_map(|router| &router.strangers);
        let (group, interface) = (&self.order.group.name, &self.order.group.interface);
        let vrid = self.order.group.vrrp.as_ref().map_or(0, |instance| instance.vrid);
        router.map(move |(source, Stranger { why, remedy, .. })| GuardProblem::VrrpMismatch {
            group: group.clone(),
            interface: interface.clone(),
            vrid,
            router: *source,
            mismatch: why.to_string(),
            remedy: remedy.to_string(),
        })
    }

    /// Priority, state, current Master and rival count. `None` for a leased group.
    pub(super) fn vrrp_standing(&self) -> Option<(u8, RouterState, Option<IpAddr>, u32)> {
        let VirtualRouter { router, priority, master, rivals, .. } = self.virtual_router.as_ref()?;
        Some((*priority, router.state(), *master, *rivals))
    }

    /// Expiry of the current VRRP hold.
    pub(super) fn vrrp_until(&self) -> Option<BootInstant> {
        self.virtual_router.as_ref()?.until
    }

    /// Returns true if there is no running virtual router.
    pub(super) fn vrrp_is_at_rest(&self) -> bool {
        self.virtual_router.as_ref().is_none_or(|router| router.router.state() == RouterState::Down)
    }

    fn of_router(&mut self, effect: RouterEffect, virtual_router: &mut VirtualRouter, unix: Duration) -> Option<Wish> {
        match effect {
            // Priority 0 makes others take over, so it waits until the addresses are removed.
            RouterEffect::Send { priority: RESIGNS } if self.removing.is_some() => {
                virtual_router.resigns = true;
                None
            }
            RouterEffect::Send { priority } => {
                // If this send fails too, the failure is reported again immediately.
                (virtual_router.resigns, virtual_router.unsent) = (false, None);
                self.advertise(virtual_router, priority, unix)
            }
            RouterEffect::Hold { until, fresh } => {
                virtual_router.until = Some(until);
                self.translate(HolderEffect::Install { until, fresh, epoch: 0 })
            }
            RouterEffect::Announce => self.held_at().is_some().then(|| Wish::Effect(self.announce_act())),
            RouterEffect::Remove { why } => {
                virtual_router.until = None;
                self.translate(HolderEffect::Remove { why })
            }
            RouterEffect::Discard { .. } => None,
        }
    }

    fn advertise(&self, virtual_router: &mut VirtualRouter, priority: u8, unix: Duration) -> Option<Wish> {
        let VirtualRouter { router, source, signed, .. } = virtual_router;
        let instance = self.order.group.vrrp.as_ref()?;
        let advertisement = router.settings().advertisement(priority);
        let trailer = instance.hmac.as_ref().and_then(|hmac| sign(&advertisement, *source, hmac, signed, unix));
        Some(Wish::Effect(Effect::Advertise {
            group: self.name(),
            interface: self.order.group.interface.clone(),
            source: *source,
            to: destinations(instance, *source),
            advertisement,
            trailer,
            checksum: checksum_form(&instance.protocol),
        }))
    }
}
