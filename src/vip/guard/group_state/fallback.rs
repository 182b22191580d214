//! Connects a group's fallback state machine to its holder and to the kernel.

use super::{GroupState, Held, Wish};
use lvs_base::clock::BootInstant;
use crate::{guard::effect::Effect, lease::{Circumstances, FallbackEffect, FallbackEvent, HolderEffect, HolderState, LeaseMessage, LeaseSide}};
use lvs_model::{Fitness, OnQuorumLoss};
use std::{collections::BTreeMap, net::IpAddr};

/// A group's fallback role, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackStanding {
    /// No majority responds, and this director takes part in the election.
    Elects,
    /// This director holds the group in fallback mode.
    Holds,
}

impl GroupState {
    /// Steps the fallback state machine. Also call this after every holder step.
    pub fn step_fallback(&mut self, event: FallbackEvent, now: BootInstant) -> Vec<Wish> {
        let circumstances = self.circumstances(now);
        let effects = self.fallback.step(event, circumstances, now);
        self.holder.ask_dry_until(self.fallback.asks_dry_until());
        let fitness = circumstances.may.unwrap_or(Fitness::NONE);
        effects.into_iter().filter_map(|effect| self.of_fallback(effect, fitness)).collect()
    }

    pub fn fallback_deadline(&self) -> Option<BootInstant> {
        self.fallback.deadline()
    }

    /// Returns `None` outside fallback mode.
    pub fn fallback_standing(&self) -> Option<FallbackStanding> {
        match self.fallback.until() {
            Some(_) => Some(FallbackStanding::Holds),
            None => self.fallback.is_active().then_some(FallbackStanding::Elects),
        }
    }

    /// The addresses, with their interfaces, whose ARP frames the fallback needs now.
    pub fn watched_by_fallback(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.vips().filter(|_| self.fallback.is_active())
    }

    /// Returns true once the holder, fallback and virtual router have all released permanently.
    pub fn is_retired(&self) -> bool {
        self.holder.state() == HolderState::Retired
            && self.fallback.is_at_rest()
            && self.vrrp_is_at_rest()
            && self.removing.is_none()
    }

    /// Expiry and epoch of the current hold, whether by lease, fallback or VRRP.
    pub(super) fn tenure(&self) -> Option<(BootInstant, u64)> {
        match self.holder.state() {
            HolderState::Holding { until, epoch } => Some((until, epoch)),
            HolderState::Idle | HolderState::Asking | HolderState::Removing | HolderState::Retired => {
                Some((self.fallback.until().or(self.vrrp_until())?, 0))
            }
        }
    }

    /// Converts a fallback hold into the lease just won. Returns false if there was none.
    pub(super) fn goes_on_by_lease(&mut self, label: u64) -> bool {
        match &mut self.held {
            Some(held @ Held { by_lease: false, .. }) => {
                (held.by_lease, held.epoch) = (true, label);
                true
            }
            Some(_) | None => false,
        }
    }

    fn circumstances(&self, now: BootInstant) -> Circumstances {
        let lease = match self.holder.state() {
            HolderState::Holding { .. } => LeaseSide::Holds,
            HolderState::Idle | HolderState::Asking => LeaseSide::Free,
            HolderState::Removing | HolderState::Retired => LeaseSide::Busy,
        };
        let may = self.holder.may_hold(now).filter(|_| self.order.group.on_quorum_loss == OnQuorumLoss::Fallback);
        let (unanswered_since, was_answered) = (self.holder.unanswered_since(), self.holder.has_been_answered());
        Circumstances { may, lease, unanswered_since, was_answered }
    }

    fn of_fallback(&mut self, effect: FallbackEffect, fitness: Fitness) -> Option<Wish> {
        match effect {
            FallbackEffect::Send { to, standing } => {
                Some(Wish::Send(to, LeaseMessage::Advert { group: self.name(), standing, fitness }))
            }
            FallbackEffect::Probe { all } => {
                let one = self.probed.checked_rem(self.vips().count());
                let mut vips = BTreeMap::<String, Vec<IpAddr>>::new();
                for (_, (interface, vip)) in self.vips().enumerate().filter(|(nth, _)| all || one == Some(*nth)) {
                    vips.entry(interface.to_owned()).or_default().push(vip);
                }
                self.probed = self.probed.wrapping_add(1);
                Some(Wish::Effect(Effect::Probe { group: self.name(), vips }))
            }
            FallbackEffect::Announce => Some(Wish::Effect(self.announce_act())),
            FallbackEffect::Take { until, fresh } => self.translate(HolderEffect::Install { until, fresh, epoch: 0 }),
            FallbackEffect::Remove { why } => self.translate(HolderEffect::Remove { why }),
        }
    }

    /// The addresses that may be installed, with their interfaces.
    fn vips(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.order.group.places().filter(|(_, address)| self.may_have(*address))
    }
}
