//! Elects a group's holder by lease, and by fallback mode while no majority responds.

use super::{
    addresses::{AllowedAddresses, ProbeRotation},
    installer::{Hold, Installer},
};
use crate::{
    guard::{
        arp_budget::Urgency,
        effect::{GroupEffect, HeldBy},
        protocol::GroupSpec,
    },
    lease::{
        AdvertState, Fallback, FallbackContext, FallbackEffect, FallbackEvent, Holder,
        HolderEffect, HolderState, LeaseMessage, LeaseSide,
    },
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, OnQuorumLoss};

#[derive(Clone, Debug)]
pub struct LeaseElection {
    pub holder: Holder,
    pub fallback: Fallback,
    probes: ProbeRotation,
}

/// A group's fallback role, for the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FallbackRole {
    /// No majority responds, and this director takes part in the election.
    Electing,
    /// This director holds the group in fallback mode.
    Holding,
}

impl LeaseElection {
    pub fn new(holder: Holder, fallback: Fallback) -> Self {
        Self { holder, fallback, probes: ProbeRotation::default() }
    }

    pub fn set_spec(&mut self, spec: &GroupSpec) {
        self.holder.set_failover_wait(spec.failover_wait);
        self.fallback.set_failover_wait(spec.failover_wait);
        self.fallback.set_candidates(spec.candidates.clone());
    }

    pub fn has_lease(&self) -> bool {
        matches!(self.holder.state(), HolderState::Holding { .. })
    }

    /// Returns `None` outside fallback mode.
    pub fn fallback_role(&self) -> Option<FallbackRole> {
        match self.fallback.until() {
            Some(_) => Some(FallbackRole::Holding),
            None => self.fallback.is_active().then_some(FallbackRole::Electing),
        }
    }

    pub(super) fn hold(&self) -> Option<Hold> {
        if let HolderState::Holding { until, epoch } = self.holder.state() {
            return Some(Hold { until, epoch, by: HeldBy::Lease });
        }
        Some(Hold { until: self.fallback.until()?, epoch: 0, by: HeldBy::Fallback })
    }

    pub(super) fn scope<'a>(&'a self, spec: &'a GroupSpec) -> AllowedAddresses<'a> {
        AllowedAddresses { spec, leased: self.has_lease().then(|| self.holder.leased()) }
    }

    /// Carries out an effect of the holder.
    pub(super) fn apply(
        &mut self,
        effect: HolderEffect,
        installer: &mut Installer,
        spec: &GroupSpec,
        now: BootInstant,
    ) -> Option<GroupEffect> {
        let by = HeldBy::Lease;
        let request = match effect {
            HolderEffect::Send { to, message } => return Some(GroupEffect::Send(to, message)),
            HolderEffect::Install { until, fresh, epoch } => {
                installer.hold(Hold { until, epoch, by }, fresh, self.scope(spec))
            }
            HolderEffect::Extend { until, epoch } => {
                installer.extend(Hold { until, epoch, by }, self.scope(spec))
            }
            HolderEffect::Expire { until } => {
                // Addresses that were never leased or installed need the probes of an election.
                let is_serving = now < until
                    && installer.is_held()
                    && !spec.group.addresses.is_empty()
                    && spec.group.addresses == *self.holder.leased();
                let context = self.fallback_context(spec, now);
                let voters_are_late = self.holder.hears_majority(now);
                if is_serving && self.fallback.continue_lease(context, voters_are_late, now) {
                    self.holder.on_continued(now);
                    return None;
                }
                installer.release("lease expired without renewal", None, spec)
            }
            HolderEffect::Remove { why } => installer.release(why, None, spec),
            HolderEffect::HandOver { why, by } => installer.release(why, Some(by), spec),
        };
        request.map(GroupEffect::Effect)
    }

    /// Also call this after every holder step.
    pub(super) fn step_fallback(
        &mut self,
        event: FallbackEvent,
        installer: &mut Installer,
        spec: &GroupSpec,
        now: BootInstant,
    ) -> Vec<GroupEffect> {
        if let FallbackEvent::Advert { from, state: AdvertState::Released, .. } = event
            && spec.candidates.contains(&from)
        {
            self.holder.stop_following();
        }
        let context = self.fallback_context(spec, now);
        let effects = self.fallback.step(event, context, now);
        self.holder.set_pre_vote_until(self.fallback.pre_vote_until());
        if self.fallback.until().is_some() {
            self.holder.stop_following();
        }
        let fitness = context.eligible.unwrap_or(Fitness::NONE);
        effects
            .into_iter()
            .filter_map(|effect| self.apply_fallback(effect, fitness, installer, spec))
            .collect()
    }

    fn fallback_context(&self, spec: &GroupSpec, now: BootInstant) -> FallbackContext {
        // A group that moves to a lease keeps its VRRP settings until it has won.
        let has_fallback =
            spec.group.on_quorum_loss == OnQuorumLoss::Fallback && spec.group.vrrp.is_none();
        FallbackContext {
            eligible: self.holder.fallback_fitness(now).filter(|_| has_fallback),
            lease: match self.holder.state() {
                HolderState::Holding { .. } => LeaseSide::Holds,
                HolderState::Idle | HolderState::Requesting => LeaseSide::Free,
                HolderState::Removing | HolderState::Retired => LeaseSide::Busy,
            },
            unanswered_since: self.holder.unanswered_since(),
            was_answered: self.holder.has_been_answered(),
            waits_until: self.holder.waits_until(),
        }
    }

    fn apply_fallback(
        &mut self,
        effect: FallbackEffect,
        fitness: Fitness,
        installer: &mut Installer,
        spec: &GroupSpec,
    ) -> Option<GroupEffect> {
        Some(GroupEffect::Effect(match effect {
            FallbackEffect::Send { to, state } => {
                let group = spec.group.name.clone();
                return Some(GroupEffect::Send(to, LeaseMessage::Advert { group, state, fitness }));
            }
            FallbackEffect::Probe { all } => {
                let urgency = if all { Urgency::Needed } else { Urgency::Routine };
                self.probes.probe(AllowedAddresses::whole(spec), all, urgency)
            }
            FallbackEffect::Solicit => self.scope(spec).solicitation(),
            FallbackEffect::Announce => self.scope(spec).announcement(),
            FallbackEffect::Hold { until, fresh } => {
                let hold = Hold { until, epoch: 0, by: HeldBy::Fallback };
                installer.hold(hold, fresh, AllowedAddresses::whole(spec))?
            }
            FallbackEffect::Remove { why } => installer.release(why, None, spec)?,
        }))
    }
}
