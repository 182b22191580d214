//! Renews all promises to a node at once, if they match its batch id.

use super::{Expiry, Promise, Promises};
use crate::lease::{
    message::{BatchId, Round},
    renewal_batch::BatchHasher,
    rule_toggles::RuleToggles,
};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName};
use std::time::Duration;

/// The cached batch id of the promises to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CachedBatch {
    id: BatchId,
    /// Number of groups hashed. A different count shows that a promise has expired since.
    groups: usize,
}

/// A batched renewal request, with its sender.
#[derive(Clone, Copy, Debug)]
pub struct BatchRequest {
    pub from: NodeId,
    pub round: Round,
    pub ttl: Duration,
    pub batch: BatchId,
}

impl Promises {
    /// Renews all unexpired promises to the sender, or none, as per-group requests in this round
    /// would. `may_hold` checks that the sender is still eligible for a group. Returns true if they
    /// were renewed.
    pub fn renew_all(
        &mut self,
        request: BatchRequest,
        may_hold: impl Fn(&VipName) -> bool,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> bool {
        let runs =
            |promise: &&Promise| promise.holder == request.from && promise.expiry.until > now;
        let mut groups = 0;
        for (group, record) in &self.groups {
            let Some(promise) = record.promise.as_ref().filter(runs) else { continue };
            let last =
                record.last_rounds.get(&request.from).copied().unwrap_or(0).max(promise.round);
            let is_old = request.round <= last && toggles.old_rounds;
            if is_old
                || !may_hold(group)
                || promise.addresses.values().any(|expiry| expiry.until <= now)
            {
                return false;
            }
            groups += 1;
        }
        let is_whole = groups > 0 && self.batch_id(request.from, groups, now) == request.batch;
        if !is_whole && toggles.whole_batch {
            return false;
        }
        let until = now + toggles.promise_duration(request.ttl);
        for record in self.groups.values_mut() {
            let runs = |promise: &&mut Promise| {
                promise.holder == request.from && promise.expiry.until > now
            };
            let Some(promise) = record.promise.as_mut().filter(runs) else { continue };
            promise.renew_in_place(request.round, until, toggles);
            record.last_rounds.insert(request.from, request.round);
        }
        true
    }

    fn batch_id(&mut self, node: NodeId, groups: usize, now: BootInstant) -> BatchId {
        if let Some(known) = self.batch_ids.get(&node).filter(|known| known.groups == groups) {
            return known.id;
        }
        let mut hasher = BatchHasher::default();
        for (group, record) in &self.groups {
            if let Some(promise) = record
                .promise
                .as_ref()
                .filter(|promise| promise.holder == node && promise.expiry.until > now)
            {
                hasher.add(group, promise.incarnation, promise.addresses.keys());
            }
        }
        let id = hasher.id();
        self.batch_ids.insert(node, CachedBatch { id, groups });
        id
    }
}

impl Promise {
    /// Updates only the round and the expiries.
    pub(super) fn renew_in_place(
        &mut self,
        round: Round,
        until: BootInstant,
        toggles: RuleToggles,
    ) {
        self.round = round;
        for expiry in self.addresses.values_mut().chain([&mut self.expiry]) {
            *expiry = Expiry::renewed(until, Some(*expiry), true, toggles);
        }
    }
}
