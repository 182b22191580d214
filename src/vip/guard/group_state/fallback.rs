//! Connects a group's fallback state machine to its holder and to the kernel.

use super::{GroupEffect, GroupState, Held};
use crate::{
    guard::effect::Effect,
    lease::{
        FallbackContext, FallbackEffect, FallbackEvent, HolderEffect, HolderState, LeaseMessage,
        LeaseSide,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, OnQuorumLoss};
use std::{collections::BTreeMap, net::IpAddr};

/// A group's fallback role, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackRole {
    /// No majority responds, and this director takes part in the election.
    Electing,
    /// This director holds the group in fallback mode.
    Holding,
}

impl GroupState {
    /// Steps the fallback state machine. Also call this after every holder step.
    pub fn step_fallback(&mut self, event: FallbackEvent, now: BootInstant) -> Vec<GroupEffect> {
        let context = self.fallback_context(now);
        let effects = self.fallback.step(event, context, now);
        self.holder_mut.set_pre_vote_until(self.fallback.pre_vote_until());
        let fitness = context.eligible.unwrap_or(Fitness::NONE);
        effects.into_iter().filter_map(|effect| self.translate_fallback(effect, fitness)).collect()
    }

    pub fn fallback_deadline(&self) -> Option<BootInstant> {
        self.fallback.deadline()
    }

    /// Returns `None` outside fallback mode.
    pub fn fallback_role(&self) -> Option<FallbackRole> {
        match self.fallback.until() {
            Some(_) => Some(FallbackRole::Holding),
            None => self.fallback.is_active().then_some(FallbackRole::Electing),
        }
    }

    /// The addresses, with their interfaces, whose ARP frames the fallback needs now.
    pub fn watched_by_fallback(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.vips().filter(|_| self.fallback.is_active())
    }

    /// Returns true once the holder, fallback and virtual router have all released permanently.
    pub fn is_retired(&self) -> bool {
        self.holder_mut.state() == HolderState::Retired
            && self.fallback.is_idle()
            && self.vrrp_is_idle()
            && self.removing.is_none()
    }

    /// Expiry and epoch of the current hold, whether by lease, fallback or VRRP.
    pub(super) fn current_hold(&self) -> Option<(BootInstant, u64)> {
        match self.holder_mut.state() {
            HolderState::Holding { until, epoch } => Some((until, epoch)),
            HolderState::Idle
            | HolderState::Requesting
            | HolderState::Removing
            | HolderState::Retired => Some((self.fallback.until().or(self.vrrp_until())?, 0)),
        }
    }

    /// Converts a fallback hold into the lease just won. Returns false if there was none.
    pub(super) fn upgrade_to_lease(&mut self, epoch: u64) -> bool {
        match &mut self.held {
            Some(held @ Held { by_lease: false, .. }) => {
                (held.by_lease, held.epoch) = (true, epoch);
                true
            }
            Some(_) | None => false,
        }
    }

    fn fallback_context(&self, now: BootInstant) -> FallbackContext {
        let lease = match self.holder_mut.state() {
            HolderState::Holding { .. } => LeaseSide::Holds,
            HolderState::Idle | HolderState::Requesting => LeaseSide::Free,
            HolderState::Removing | HolderState::Retired => LeaseSide::Busy,
        };
        let eligible = self
            .holder_mut
            .fallback_fitness(now)
            .filter(|_| self.spec.group.on_quorum_loss == OnQuorumLoss::Fallback);
        let (unanswered_since, was_answered) =
            (self.holder_mut.unanswered_since(), self.holder_mut.has_been_answered());
        FallbackContext { eligible, lease, unanswered_since, was_answered }
    }

    fn translate_fallback(
        &mut self,
        effect: FallbackEffect,
        fitness: Fitness,
    ) -> Option<GroupEffect> {
        match effect {
            FallbackEffect::Send { to, state } => Some(GroupEffect::Send(
                to,
                LeaseMessage::Advert { group: self.name(), state, fitness },
            )),
            FallbackEffect::Probe { all } => {
                let one = self.probe_count.checked_rem(self.vips().count());
                let mut vips = BTreeMap::<String, Vec<IpAddr>>::new();
                for (_, (interface, vip)) in
                    self.vips().enumerate().filter(|(nth, _)| all || one == Some(*nth))
                {
                    vips.entry(interface.to_owned()).or_default().push(vip);
                }
                self.probe_count = self.probe_count.wrapping_add(1);
                Some(GroupEffect::Effect(Effect::Probe { group: self.name(), vips }))
            }
            FallbackEffect::Announce => Some(GroupEffect::Effect(self.announce_effect())),
            FallbackEffect::Hold { until, fresh } => {
                self.translate(HolderEffect::Install { until, fresh, epoch: 0 })
            }
            FallbackEffect::Remove { why } => self.translate(HolderEffect::Remove { why }),
        }
    }

    /// The addresses that may be installed, with their interfaces.
    fn vips(&self) -> impl Iterator<Item = (&str, IpAddr)> {
        self.spec.group.placements().filter(|(_, address)| self.may_have(*address))
    }
}
