//! Renews all promises to a node at once, if they match its batch id.

use super::{Ends, Promise, Promises};
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName};
use crate::lease::{bundle::BundleContent, message::{BundleId, Round}, rule_toggles::RuleToggles};
use std::time::Duration;

/// The cached batch id of the promises to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct KnownBundle {
    id: BundleId,
    /// Number of groups hashed. A different count shows that a promise has expired since.
    groups: usize,
}

/// A batched renewal request, with its sender.
#[derive(Clone, Copy, Debug)]
pub struct BundleAsk {
    pub from: NodeId,
    pub round: Round,
    pub ttl: Duration,
    pub bundle: BundleId,
}

impl Promises {
    /// Renews all unexpired promises to the sender, or none, as per-group requests in this round
    /// would. `may_hold` checks that the sender is still eligible for a group. Returns true if they
    /// were renewed.
    pub fn renew_all(
        &mut self,
        asked: BundleAsk,
        may_have: impl Fn(&VipName) -> bool,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> bool {
        let runs = |promise: &&Promise| promise.holder == asked.from && promise.ends.until > now;
        let mut groups = 0;
        for (group, record) in &self.groups {
            let Some(promise) = record.promise.as_ref().filter(runs) else { continue };
            let last = record.last_rounds.get(&asked.from).copied().unwrap_or(0).max(promise.round);
            let is_old = asked.round <= last && toggles.old_rounds;
            if is_old || !may_have(group) || promise.addresses.values().any(|ends| ends.until <= now) {
                return false;
            }
            groups += 1;
        }
        let is_whole = groups > 0 && self.bundle_of(asked.from, groups, now) == asked.bundle;
        if !is_whole && toggles.whole_bundle {
            return false;
        }
        let until = now + toggles.promised(asked.ttl);
        for record in self.groups.values_mut() {
            let runs = |promise: &&mut Promise| promise.holder == asked.from && promise.ends.until > now;
            let Some(promise) = record.promise.as_mut().filter(runs) else { continue };
            promise.renew_in_place(asked.round, until, toggles);
            record.last_rounds.insert(asked.from, asked.round);
        }
        true
    }

    fn bundle_of(&mut self, node: NodeId, groups: usize, now: BootInstant) -> BundleId {
        if let Some(known) = self.bundles.get(&node).filter(|known| known.groups == groups) {
            return known.id;
        }
        let mut content = BundleContent::default();
        for (group, record) in &self.groups {
            if let Some(promise) = record.promise.as_ref().filter(|promise| promise.holder == node && promise.ends.until > now) {
                content.add(group, promise.life, promise.addresses.keys());
            }
        }
        let id = content.id();
        self.bundles.insert(node, KnownBundle { id, groups });
        id
    }
}

impl Promise {
    /// Updates only the round and the expiries.
    pub(super) fn renew_in_place(&mut self, round: Round, until: BootInstant, toggles: RuleToggles) {
        self.round = round;
        for ends in self.addresses.values_mut().chain([&mut self.ends]) {
            *ends = Ends::renewed(until, Some(*ends), true, toggles);
        }
    }
}
