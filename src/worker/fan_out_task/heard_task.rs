//! Computes local verdicts while no Raft leader can commit them.

use super::FanOut;
use lvs_base::clock::BootInstant;
use lvs_model::{
    state::ClusterState,
    verdict::{LocalVerdicts, ObserverPool, ObserverReports, local_verdicts},
};
use std::sync::Arc;

impl FanOut {
    /// Returns the verdicts that replace the committed ones, or `None` while those apply. `known`
    /// is the previous result, if its inputs are unchanged.
    pub(super) async fn local_verdicts(
        &mut self,
        state: &Arc<ClusterState>,
        reports: &ObserverReports<'_>,
        cached: Option<&Arc<LocalVerdicts>>,
        now: BootInstant,
    ) -> Option<Arc<LocalVerdicts>> {
        let (was_alone, has_quorum) =
            (self.leaderless.use_local_verdicts(), self.sources.raft.borrow().quorum);
        self.leaderless.step(has_quorum, now);
        if !state.is_director(&self.config.node) {
            return None;
        }
        match (was_alone, self.leaderless.use_local_verdicts()) {
            (false, true) => tracing::warn!(
                "no Raft leader: this director now decides server health from the checkers it can reach"
            ),
            (true, false) => tracing::info!(
                "Raft leader is back: this director uses the cluster's health state again"
            ),
            (true, true) | (false, false) => {}
        }
        if !self.leaderless.use_local_verdicts() {
            return None;
        }
        if let Some(cached) = cached {
            return Some(cached.clone());
        }
        let observers =
            self.observers.get(state, &ObserverPool::from_reports(state, reports)).await;
        Some(Arc::new(local_verdicts(&self.config.node, state, reports, &observers)))
    }
}
