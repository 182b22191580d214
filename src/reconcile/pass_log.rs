//! What is said of the kernel, in the log and in the report: its troubles, and what somebody else has changed.

use super::{Drift, ReconcileReport, plan::found};
use crate::{
    clock::BootInstant,
    kernel::{KernelState, OUTDATED, Step},
    repeats::Repeats,
};
use tracing::{info, trace, warn};

/// Lines of drift in the log of one pass: somebody who flushes a thousand services gets a count.
const DRIFT_LINES: usize = 20;

/// What is said again and again.
#[derive(Default)]
pub(super) struct PassLog(Repeats<About>);

/// What a line is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum About {
    Trouble,
    Drift,
}

impl PassLog {
    /// Says a problem when it comes, changes, lasts, or goes; one that comes and goes all the time once a minute.
    pub fn trouble(&mut self, report: &mut ReconcileReport, error: Option<String>, now: BootInstant) {
        let line = error.as_deref().unwrap_or_default();
        let news = error.is_some() || report.error.is_some();
        let due = news.then(|| self.0.due(&About::Trouble, line, now)).flatten();
        match (&error, due) {
            (Some(error), Some(times)) => warn!(error, times, "the kernel is not as the rules want it, trying again"),
            (None, Some(times)) => info!(times, "the kernel is as the rules want it"),
            (_, None) => {}
        }
        report.error = error;
    }

    /// Says which steps come next. `drifted`: they put back what somebody else has changed.
    pub fn steps(
        &mut self,
        report: &mut ReconcileReport,
        steps: &[&Step],
        observed: &KernelState,
        drifted: bool,
        now: BootInstant,
    ) {
        if steps.is_empty() {
            return;
        }
        steps.iter().for_each(|step| trace!(%step, "next step"));
        let mut said = 0;
        // A sync daemon that restarts for its interface puts back nobody's change.
        let is_restart = |step: &&Step| found(step, observed).ends_with(OUTDATED);
        let drifted = drifted && !steps.iter().all(is_restart);
        if drifted {
            report.drifts += 1;
            // Another program that keeps changing the same is one line a minute.
            for step in steps.iter().take(DRIFT_LINES) {
                let found = found(step, observed);
                note(&mut report.drifted, step, &found, now);
                if let Some(times) = self.0.due(&About::Drift, &format!("{step} {found}"), now) {
                    said += 1;
                    warn!(%step, found, times, "somebody else changed what is ours in the kernel, putting it back");
                }
            }
        }
        if !drifted || said > 0 {
            info!(steps = steps.len(), drifted, "changing the kernel");
        }
    }
}

/// Remembers the latest drift.
fn note(drifted: &mut Vec<Drift>, step: &Step, found: &str, now: BootInstant) {
    let step = step.to_string();
    let before = drifted.iter().position(|drift| drift.step == step).map(|at| drifted.remove(at));
    drifted.push(Drift { step, found: found.to_owned(), times: before.map_or(1, |drift| drift.times + 1), last: now });
    drifted.drain(..drifted.len().saturating_sub(DRIFT_LINES));
}
