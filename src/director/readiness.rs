//! Decides whether this director is ready to hold VIPs.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{NodeName, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use std::time::Duration;

/// Time a director waits for its first health result before deferring to other directors. Results
/// normally arrive within a few gossip rounds.
const FIRST_RESULTS_TIMEOUT: Duration = Duration::from_secs(5);

/// A director without health results would claim a VIP and forward nothing, so it yields to one
/// that has results.
///
/// ```text
///             programmed                results, or 5 s and no director has any
/// NotReady ──────────────▶ Waiting ─────────────────────────────────────────────▶ Ready
///     ▲                       │
///     └───────────────────────┘ 5 s, and another director has results
/// ```
///
/// While waiting, and before the first reconcile pass, the guard keeps its previous readiness.
#[derive(Debug, Default)]
pub struct Readiness {
    /// Since when the kernel has been programmed without any health result being known.
    uninformed_since: Option<BootInstant>,
    has_timed_out: bool,
    was_ready: bool,
}

impl Readiness {
    /// Returns the readiness to send to the guard; `None` leaves it unchanged.
    pub fn step(
        &mut self,
        report: &ReconcileReport,
        others_have_results: bool,
        now: BootInstant,
    ) -> Option<bool> {
        let is_uninformed = report.ready && !report.has_server_state;
        self.uninformed_since = is_uninformed.then(|| self.uninformed_since.unwrap_or(now));
        self.has_timed_out =
            self.uninformed_since.is_some_and(|since| now >= since + FIRST_RESULTS_TIMEOUT);
        let has_reconciled = report.applied_revision > 0 || report.ready;
        let ready = if is_uninformed {
            self.has_timed_out.then_some(!others_have_results)
        } else {
            has_reconciled.then_some(report.ready)
        };
        if is_uninformed && self.was_ready && ready == Some(false) {
            tracing::warn!(
                "not ready to hold VIPs: waiting for the first health check results, which \
                 another director already has"
            );
        }
        self.was_ready = ready.unwrap_or(self.was_ready);
        ready
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.uninformed_since
            .filter(|_| !self.has_timed_out)
            .map(|since| since + FIRST_RESULTS_TIMEOUT)
    }
}

/// Returns true if another reachable director has health results.
pub fn has_informed_director(state: &ClusterState, view: &ClusterView, me: &NodeName) -> bool {
    let holds_some = |name: &NodeName| state.is_director(name) && !state.is_in_maintenance(name);
    view.nodes
        .iter()
        .any(|(name, node)| name != me && node.live && node.informed && holds_some(name))
}

/// The reason why this director is not ready; `None` if it is.
pub fn not_ready_reason(ready: Option<bool>, report: &ReconcileReport) -> Option<String> {
    if ready == Some(true) {
        return None;
    }
    Some(match &report.error {
        _ if report.ready => "waiting for the first health check results".to_owned(),
        Some(error) => format!("cannot program the kernel: {error}"),
        None => "the kernel is not programmed yet".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn report(ready: bool, has_server_state: bool) -> ReconcileReport {
        ReconcileReport { ready, has_server_state, applied_revision: 1, ..Default::default() }
    }

    #[test]
    fn readiness_follows_the_kernel_after_the_first_pass() {
        let mut readiness = Readiness::default();
        assert_eq!(readiness.step(&ReconcileReport::default(), true, at(0)), None);
        assert_eq!(readiness.step(&report(false, false), false, at(1)), Some(false));
        assert_eq!(readiness.step(&report(true, true), true, at(2)), Some(true));
        assert_eq!(readiness.deadline(), None);
    }

    #[test]
    fn director_without_results_waits_then_yields_to_one_with_results() {
        for others_have_results in [true, false] {
            let mut readiness = Readiness::default();
            let mut step = |seconds| {
                let ready = readiness.step(&report(true, false), others_have_results, at(seconds));
                (ready, readiness.deadline())
            };
            assert_eq!([step(1), step(5)], [(None, Some(at(6))); 2]);
            assert_eq!(step(6), (Some(!others_have_results), None));
        }
    }
}
