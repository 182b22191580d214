//! Maintains the target index for this node's bitmap of healthy servers.

use super::FanOut;
use lvs_base::{
    clock::BootInstant,
    tasks::{blocking, send_if_changed},
};
use lvs_model::{
    state::{ClusterState, RuleSet},
    verdict::TargetIndex,
};
use std::sync::Arc;

/// Below this many targets, all results are gossiped in full. That is cheap, and shows operators
/// each server's uptime and response time.
const MIN_TARGETS_FOR_BITMAP: usize = 1000;

impl FanOut {
    /// Indexes the configuration once it is loaded. Returns true if this node switched to another
    /// index.
    pub(super) async fn reindex(
        &mut self,
        loaded: bool,
        state: &Arc<ClusterState>,
        now: BootInstant,
    ) -> bool {
        if loaded && !self.target_indexes.is_for_revision(state.revision) {
            let rules = state.rules.clone();
            // With thousands of servers this takes long enough to stall other tasks.
            let index = blocking(move || target_index(&rules)).await;
            self.target_indexes.record(state.revision, index, now);
        }
        let has_changed = self.target_indexes.step(now);
        send_if_changed(&self.sinks.target_indexes, self.target_indexes.clone());
        has_changed
    }
}

/// The index of this configuration; empty if it has few targets.
fn target_index(rules: &RuleSet) -> TargetIndex {
    Some(TargetIndex::from_rules(rules))
        .filter(|all| all.len() >= MIN_TARGETS_FOR_BITMAP)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        RealServer,
        state::fixture::{name, server, service, web},
    };

    #[test]
    fn small_configurations_use_no_bitmap() {
        let of = |count: usize| {
            let mut rules = web();
            let servers =
                (0..count).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
            service(&mut rules).servers =
                servers.map(|server| (server.name.clone(), server)).collect();
            target_index(&rules).len()
        };
        assert_eq!(
            [of(2), of(MIN_TARGETS_FOR_BITMAP - 1), of(MIN_TARGETS_FOR_BITMAP)],
            [0, 0, MIN_TARGETS_FOR_BITMAP]
        );
    }
}
