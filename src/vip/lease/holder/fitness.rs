//! Fitness-based handover: a degraded holder looks for a fitter candidate and hands over to it.

use super::{Holder, HolderEffect, HolderPhase, LeaseMessage, Successor};
use crate::lease::{
    majority_of_each,
    message::{HolderIncarnation, Round},
};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, LeaseMembership, NodeId};
use std::{collections::BTreeMap, time::Duration};

/// A candidate offers to take over only if a majority responded to it within this many ttls.
/// Otherwise it could not win the lease.
const ANSWERED_WITHIN_TTLS: u32 = 2;
/// Failback is suppressed for this long after a switchover to a less fit director. Draining a
/// director moves its groups first and records the maintenance afterwards; they must not come back
/// in between.
const NO_FAILBACK_FOR: Duration = Duration::from_secs(60);

/// Time of each voter's last response to this incarnation, grant or refusal. Responses count even
/// after their round is lost: with four voters, two refusals end a round before a majority has
/// responded.
#[derive(Clone, Debug, Default)]
pub(super) struct Responses {
    last: BTreeMap<NodeId, BootInstant>,
}

impl Responses {
    /// Drops nodes that no longer vote.
    pub fn set_membership(&mut self, membership: &LeaseMembership) {
        self.last.retain(|voter, _| membership.has_voter(*voter));
    }

    pub fn record(&mut self, by: NodeId, now: BootInstant) {
        self.last.insert(by, now);
    }

    /// Returns true if a majority of the voters has responded since `since`.
    pub fn has_majority_since(&self, membership: &LeaseMembership, since: BootInstant) -> bool {
        majority_of_each(&membership.voters, |voter| {
            self.last.get(voter).is_some_and(|at| *at >= since)
        })
    }
}

impl Holder {
    /// Records a response from any voter.
    pub(super) fn on_response(
        &mut self,
        by: NodeId,
        (round, incarnation): (Round, HolderIncarnation),
        now: BootInstant,
    ) {
        let votes = self.membership.at(now).is_some_and(|membership| membership.has_voter(by));
        if votes && incarnation == self.incarnation {
            self.responses.record(by, now);
            self.record_timely_response(by, round, now);
        }
    }

    pub(super) fn set_fitness(&mut self, fitness: Fitness, effects: &mut Vec<HolderEffect>) {
        self.fitness = fitness;
        // The cause of `LAST_RESORT` may hit the other directors a moment later, so that case waits
        // for the next renewal.
        if matches!(self.phase, HolderPhase::Holding { .. }) && fitness > Fitness::LAST_RESORT {
            self.seek(effects);
        }
    }

    /// Asks the other candidates for a fitter one. If none offers, this node keeps holding.
    pub(super) fn seek(&self, effects: &mut Vec<HolderEffect>) {
        if self.fitness < Fitness::FULL && self.fitness > Fitness::NONE {
            let message = LeaseMessage::Seek { group: self.group.clone(), fitness: self.fitness };
            effects.extend(
                self.rank.others().map(|to| HolderEffect::Send { to, message: message.clone() }),
            );
        }
    }

    pub(super) fn on_seek(
        &mut self,
        by: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        let since = now.saturating_sub(self.timing.ttl * ANSWERED_WITHIN_TTLS);
        let answered = self
            .membership
            .at(now)
            .is_some_and(|membership| self.responses.has_majority_since(membership, since));
        let wants = matches!(self.phase, HolderPhase::Waiting { .. } | HolderPhase::Requesting);
        // `Seek` with `Fitness::NONE` means a switchover to this node.
        let no_failback = self.no_failback.is_some_and(|(until, chosen)| {
            now < until && fitness >= chosen && fitness > Fitness::NONE
        });
        if !wants || no_failback || self.fitness <= fitness || !self.rank.may_request(now) {
            return;
        }
        if answered {
            let message = LeaseMessage::Offer { group: self.group.clone(), fitness: self.fitness };
            effects.push(HolderEffect::Send { to: by, message });
        } else if matches!(self.phase, HolderPhase::Waiting { .. }) {
            // Requests were paused. Send one, so that the voters have responded before the next
            // `Seek`.
            self.request(now, effects);
        }
    }

    pub(super) fn on_offer(
        &mut self,
        by: NodeId,
        fitness: Fitness,
        now: BootInstant,
        effects: &mut Vec<HolderEffect>,
    ) {
        if !matches!(self.phase, HolderPhase::Holding { .. }) {
            return;
        }
        if self.is_switchover_target(by) {
            if fitness < self.fitness {
                self.no_failback = Some((now + NO_FAILBACK_FOR, fitness));
            }
            self.remove("switchover to another director", Successor::First(by), effects);
        } else if fitness > self.fitness {
            self.remove("another director is healthier", Successor::First(by), effects);
        }
    }

    /// Adjusts the request time `at`. A degraded node lets healthy ones go first, unless it is the
    /// named successor or the addresses are transferring between its own groups.
    pub(super) fn turn(&self, at: BootInstant) -> BootInstant {
        if self.fitness < Fitness::FULL
            && !self.awaits_transfer
            && !self.rank.is_named_successor(at)
        {
            at + self.timing.renewal_interval()
        } else {
            at
        }
    }
}
