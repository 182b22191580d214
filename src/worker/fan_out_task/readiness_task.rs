//! Decides whether this director is ready to hold VIPs.

use super::{FIRST_RESULTS_TIMEOUT, FanOut};
use crate::projections;
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::reconcile::ReconcileReport;
use lvs_model::state::ClusterState;
use tokio::time::Instant;

impl FanOut {
    /// The readiness to send to the guard, if known. Logs when this director yields to a better
    /// informed one.
    pub(super) fn readiness(
        &mut self,
        state: &ClusterState,
        view: &ClusterView,
        report: &ReconcileReport,
    ) -> Option<bool> {
        // Until this worker has reconciled once, the previous worker's readiness remains in force.
        let in_kernel = (report.applied_revision > 0 || report.ready).then_some(report.ready);
        if report.has_server_state || !report.ready {
            self.uninformed_since = None;
        } else {
            self.uninformed_since.get_or_insert_with(Instant::now);
        }
        let waited = self.uninformed_since.map(|since| since.elapsed() >= FIRST_RESULTS_TIMEOUT);
        let others_know = projections::has_informed_director(state, view, &self.config.node);
        let ready =
            in_kernel.and_then(|in_kernel| projections::readiness(in_kernel, waited, others_know));
        if ready == Some(false) && self.sent.ready == Some(true) && report.ready {
            tracing::warn!(
                "not ready to hold VIPs: waiting for the first health check results, which another director already has"
            );
        }
        ready
    }
}
