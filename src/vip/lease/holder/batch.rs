//! A holder's part in batched renewals, and its pause while the local voter has promised the group
//! to another node.

use super::{Holder, HolderEffect, HolderPhase};
use crate::lease::message::{HolderIncarnation, Round};
use lvs_base::clock::BootInstant;
use lvs_model::{MembershipId, NodeId};
use std::{collections::BTreeSet, net::IpAddr, sync::Arc, time::Duration};

impl Holder {
    /// This lease's entry in the batch: incarnation and requested addresses. `None` unless holding.
    pub fn batch_entry(&self) -> Option<(HolderIncarnation, &Arc<BTreeSet<IpAddr>>)> {
        matches!(self.phase, HolderPhase::Holding { .. })
            .then(|| (self.incarnation, self.addresses.requested()))
    }

    /// Returns true if this lease can be renewed in a batch. It must cover all wanted addresses,
    /// use the worker's membership, and have won one of its last two rounds. After two lost rounds
    /// the holder needs the hints in individual refusals.
    pub fn can_batch(&self, reported: MembershipId, now: BootInstant) -> bool {
        let HolderPhase::Holding { until, .. } = self.phase else { return false };
        let last_would_end = self.rounds.sent_at() + self.toggles.hold_duration(self.timing.ttl);
        now < until.saturating_sub(self.timing.removal)
            && self.addresses.are_all_leased()
            && !self.renew_soon
            && self.epoch_unknown_until.is_none()
            && self.ineligible_reason(now).is_none()
            && self.membership.at(now).is_some_and(|membership| membership.id == reported)
            && last_would_end <= until + self.timing.renewal_interval() * 3 / 2
    }

    pub fn last_round(&self) -> Round {
        self.rounds.last()
    }

    /// Records that a batch request was sent in `round`. `now` must be read before sending.
    pub fn on_batch_sent(
        &mut self,
        round: Round,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.rounds.record_batch(round, now);
        self.silence.on_request(now);
        self.seek(effects);
        self.seek_target(now, effects);
    }

    /// Extends the lease after a majority renewed the batch sent at `t0`.
    pub fn on_batch_renewed(
        &mut self,
        (t0, ttl): (BootInstant, Duration),
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        self.remove_if_expiring(now, effects);
        let renewed = t0 + self.toggles.hold_duration(ttl);
        if let HolderPhase::Holding { until, epoch } = self.phase
            && renewed > until
        {
            self.silence.on_majority();
            self.phase = HolderPhase::Holding { until: renewed, epoch };
            effects.push(HolderEffect::Extend { until: renewed, epoch });
        }
    }

    /// Returns true if requests may pause while the local voter has a promise to `by`: a majority
    /// refused for the same reason, and no handover is under way.
    pub fn may_pause(&self, by: NodeId, now: BootInstant) -> bool {
        let waits = matches!(self.phase, HolderPhase::Waiting { .. });
        waits
            && self.is_held_elsewhere()
            && !self.awaits_transfer
            && !self.rank.has_handed_over(by, now)
    }

    /// Reschedules the next request for the end of the local voter's promise to another node, which
    /// may also have moved earlier.
    pub(super) fn on_promised_until(&mut self, until: BootInstant, now: BootInstant) {
        let HolderPhase::Waiting { retry_at } = self.phase else { return };
        let turn = self.turn(self.rank.turn(until, self.timing));
        // Only a majority's refusal proves quorum. This voter alone also promises to candidates
        // that cannot reach a majority.
        if self.is_held_elsewhere() {
            self.silence.reset();
        }
        self.phase = HolderPhase::Waiting {
            retry_at: if now >= retry_at { turn } else { retry_at.min(turn) },
        };
    }
}
