//! Computes local verdicts while no Raft leader can commit them.

use super::FanOut;
use lvs_base::clock::BootInstant;
use lvs_model::{state::ClusterState, verdict::{HeardVerdicts, ObserverReports, Witnesses, heard_verdicts}};
use std::sync::Arc;

impl FanOut {
    /// Returns the verdicts that replace the committed ones, or `None` while those apply. `known`
    /// is the previous result, if its inputs are unchanged.
    pub(super) async fn heard_verdicts(
        &mut self,
        state: &Arc<ClusterState>,
        heard: &ObserverReports<'_>,
        known: Option<&Arc<HeardVerdicts>>,
        now: BootInstant,
    ) -> Option<Arc<HeardVerdicts>> {
        let (was_alone, has_quorum) = (self.leaderless.is_alone(), self.sources.raft.borrow().quorum);
        self.leaderless.step(has_quorum, now);
        if !state.is_director(&self.config.node) {
            return None;
        }
        match (was_alone, self.leaderless.is_alone()) {
            (false, true) => tracing::warn!("no Raft leader: this director now decides server health from the checkers it can reach"),
            (true, false) => tracing::info!("Raft leader is back: this director uses the cluster's health state again"),
            (true, true) | (false, false) => {}
        }
        if !self.leaderless.is_alone() {
            return None;
        }
        if let Some(known) = known {
            return Some(known.clone());
        }
        let observers = self.observers.of(state, &Witnesses::heard(state, heard)).await;
        Some(Arc::new(heard_verdicts(&self.config.node, state, heard, &observers)))
    }
}
