//! Logs and reports reconcile errors and drift.

use super::{Drift, ReconcileReport, plan::describe_observed};
use lvs_base::{clock::BootInstant, repeats::LogThrottles};
use lvs_kernel::{KernelState, KernelStep, OUTDATED, RouteStep};
use tracing::{info, trace, warn};

/// Drift log lines per pass. A flush of a thousand services is summarised by a count.
const DRIFT_LINES: usize = 20;

/// Throttles repeated log lines.
#[derive(Default)]
pub(super) struct PassLog(LogThrottles<LogTopic>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum LogTopic {
    Error,
    Drift,
}

impl PassLog {
    /// Logs an error when it appears, changes, persists or clears. A flapping error is logged once
    /// a minute.
    pub fn error(&mut self, report: &mut ReconcileReport, error: Option<String>, now: BootInstant) {
        let line = error.as_deref().unwrap_or_default();
        let should_log = error.is_some() || report.error.is_some();
        let due = should_log.then(|| self.0.due(&LogTopic::Error, line, now)).flatten();
        match (&error, due) {
            (Some(error), Some(times)) => {
                warn!(error, times, "kernel state differs from the cluster configuration, retrying")
            }
            (None, Some(times)) => {
                info!(times, "kernel state matches the cluster configuration again")
            }
            (_, None) => {}
        }
        report.error = error;
    }

    /// Logs the steps about to run, which change these `servers`. `drifted` is true if they revert
    /// an external change.
    pub fn steps(
        &mut self,
        report: &mut ReconcileReport,
        steps: &[&KernelStep],
        servers: Option<&str>,
        observed: &KernelState,
        drifted: bool,
        now: BootInstant,
    ) {
        if steps.is_empty() {
            return;
        }
        steps.iter().for_each(|step| trace!(%step, "next step"));
        let mut logged = 0;
        // Restarting a sync daemon because its interface changed is not drift.
        let is_restart = |step: &&KernelStep| describe_observed(step, observed).ends_with(OUTDATED);
        let drifted = drifted && !steps.iter().all(is_restart) && !restores_routes_of_link(steps);
        if drifted {
            report.drift_count += 1;
            // A program that keeps making the same change causes one line a minute.
            for step in steps.iter().take(DRIFT_LINES) {
                let found = describe_observed(step, observed);
                record_drift(&mut report.recent_drift, step, &found, now);
                if let Some(times) = self.0.due(&LogTopic::Drift, &format!("{step} {found}"), now) {
                    logged += 1;
                    warn!(%step, found, times, "reverting an external change to kernel state");
                }
            }
        }
        if !drifted || logged > 0 {
            info!(servers, steps = steps.len(), drifted, "updating the kernel");
        }
    }
}

/// True if the steps only restore routes whose rules are still there. The kernel itself deletes such
/// routes when their interface goes down.
fn restores_routes_of_link(steps: &[&KernelStep]) -> bool {
    let has_lost_route = |step: &&KernelStep| matches!(step, KernelStep::Route(RouteStep::Remove(rule)) if rule.gateway.is_unspecified());
    let adds_route = |step: &&KernelStep| matches!(step, KernelStep::Route(RouteStep::Add(_)));
    steps.iter().any(has_lost_route)
        && steps.iter().all(|step| has_lost_route(step) || adds_route(step))
}

/// Records the latest drift.
fn record_drift(drifted: &mut Vec<Drift>, step: &KernelStep, found: &str, now: BootInstant) {
    let step = step.to_string();
    let before = drifted.iter().position(|drift| drift.step == step).map(|at| drifted.remove(at));
    drifted.push(Drift {
        step,
        found: found.to_owned(),
        times: before.map_or(1, |drift| drift.times + 1),
        last: now,
    });
    drifted.drain(..drifted.len().saturating_sub(DRIFT_LINES));
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_kernel::{ReplyRoute, Selector};

    #[test]
    fn route_that_ended_with_its_link_is_no_drift() {
        let selector = Selector::UnroutedFrom([10, 0, 0, 22].into());
        let via = |gateway: [u8; 4]| ReplyRoute { selector, gateway: gateway.into() };
        let remove = KernelStep::Route(RouteStep::Remove(via([0; 4])));
        let add = KernelStep::Route(RouteStep::Add(via([10, 0, 0, 100])));
        let drifts = |steps: &[&KernelStep]| {
            let mut report = ReconcileReport::default();
            let kernel = KernelState::default();
            PassLog::default().steps(
                &mut report,
                steps,
                None,
                &kernel,
                true,
                BootInstant::default(),
            );
            report.drift_count
        };
        assert_eq!((drifts(&[&remove, &add]), drifts(&[&add])), (0, 1));
    }
}
