//! The record of verdict changes, for the damping invariant.

use super::Millis;
use lvs_model::state::Target;
use std::collections::BTreeMap;

/// The times at which each committed verdict changed.
#[derive(Debug, Default)]
pub(super) struct VerdictHistory(pub BTreeMap<Target, Vec<Millis>>);

impl VerdictHistory {
    pub fn record_change(&mut self, target: &Target, now: Millis) {
        self.0.entry(target.clone()).or_default().push(now);
    }

    /// Resets a target's history, because it now refers to another server.
    pub fn forget(&mut self, target: &Target) {
        self.0.remove(target);
    }

    pub fn forget_all(&mut self) {
        self.0.clear();
    }
}
