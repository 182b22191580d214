//! Maintains the target index for this node's bitmap of healthy servers.

use super::FanOut;
use lvs_base::{clock::BootInstant, tasks::{blocking, send_news}};
use lvs_model::{state::{ClusterState, RuleSet}, verdict::Numbering};
use std::sync::Arc;

/// Below this many targets, all results are gossiped in full. That is cheap, and shows operators
/// each server's uptime and response time.
const FEWEST: usize = 1000;

impl FanOut {
    /// Indexes the configuration once it is loaded. Returns true if this node switched to another
    /// index.
    pub(super) async fn renumber(&mut self, loaded: bool, state: &Arc<ClusterState>, now: BootInstant) -> bool {
        if loaded && !self.numberings.is_of(state.revision) {
            let rules = state.rules.clone();
            // With thousands of servers this takes long enough to stall other tasks.
            let numbered = blocking(move || numbering(&rules)).await;
            self.numberings.note(state.revision, numbered, now);
        }
        let has_changed = self.numberings.step(now);
        send_news(&self.sinks.numberings, self.numberings.clone());
        has_changed
    }
}

/// The index of this configuration; empty if it has few targets.
fn numbering(rules: &RuleSet) -> Numbering {
    Some(Numbering::of(rules)).filter(|all| all.len() >= FEWEST).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{RealServer, state::fixture::{name, server, service, web}};

    #[test]
    fn small_configurations_use_no_bitmap() {
        let of = |count: usize| {
            let mut rules = web();
            let servers = (0..count).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
            service(&mut rules).servers = servers.map(|server| (server.name.clone(), server)).collect();
            numbering(&rules).len()
        };
        assert_eq!([of(2), of(FEWEST - 1), of(FEWEST)], [0, 0, FEWEST]);
    }
}
