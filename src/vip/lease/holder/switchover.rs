//! Switchover: the holder asks the target director and releases the group once it offers to take
//! over.

use super::{Holder, HolderEffect, HolderPhase, LeaseMessage, Successor};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, NodeId};

/// Time the target has to send its offer, in ttls. A paused target must first get responses from
/// the voters.
pub const OFFERS_WITHIN_TTLS: u32 = 4;

/// The target of a pending switchover.
#[derive(Clone, Copy, Debug)]
pub(super) struct SwitchoverTarget {
    node: NodeId,
    until: BootInstant,
}

impl Holder {
    pub(super) fn start_switchover(
        &mut self,
        node: NodeId,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if matches!(self.phase, HolderPhase::Holding { .. }) && self.rank.is_other(node) {
            self.switchover =
                Some(SwitchoverTarget { node, until: now + self.timing.ttl * OFFERS_WITHIN_TTLS });
            self.seek_target(now, effects);
        }
    }

    /// Sends `Seek` to the target, immediately and with each renewal. `Fitness::NONE` makes any
    /// eligible target offer.
    pub(super) fn seek_target(&mut self, now: BootInstant, effects: &mut Vec<HolderEffect>) {
        self.switchover = self.switchover.filter(|target| now < target.until);
        effects.extend(self.switchover.map(|SwitchoverTarget { node: to, .. }| {
            let message = LeaseMessage::Seek { group: self.group.clone(), fitness: Fitness::NONE };
            HolderEffect::Send { to, message }
        }));
    }

    pub(super) fn is_switchover_target(&self, node: NodeId) -> bool {
        self.switchover.is_some_and(|target| target.node == node)
    }

    /// Chooses how to release. With a named successor, or when retiring, the VIP keeps forwarding
    /// behind the fence until the successor has it.
    pub(super) fn release_effect(&self, why: &'static str, successor: Successor) -> HolderEffect {
        let is_graceful = match successor {
            Successor::Nobody => false,
            Successor::Any => self.retiring,
            Successor::First(_) => true,
        };
        match self.phase {
            HolderPhase::Holding { until, .. } if is_graceful => {
                HolderEffect::HandOver { why, by: until.saturating_sub(self.timing.removal) }
            }
            HolderPhase::New
            | HolderPhase::Idle
            | HolderPhase::Waiting { .. }
            | HolderPhase::Requesting
            | HolderPhase::Holding { .. }
            | HolderPhase::Removing { .. }
            | HolderPhase::Retired => HolderEffect::Remove { why },
        }
    }

    /// Lets a named successor go first. A healthy former holder would otherwise win, because it
    /// knows first that the group is free.
    pub(super) fn yield_to_successor(&mut self, successor: Successor, now: BootInstant) {
        self.switchover = None;
        if matches!(successor, Successor::First(_)) && self.fitness == Fitness::FULL {
            self.rank.back_off(now + self.timing.renewal_interval());
        }
    }
}
