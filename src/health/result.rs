//! The result of one probe, shared by all kinds of check.

use lvs_model::{
    Weight,
    verdict::{Cause, HealthState, Reason},
};
use std::time::Duration;

/// A failure that took at least this long includes its duration, since the delay may be the
/// problem.
const SLOW_FAILURE: Duration = Duration::from_millis(100);

/// Whether a probe passed, failed or could not run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeOutcome {
    Passed,
    Failed,
    /// This node lacked a resource such as descriptors or ports. Says nothing about the server.
    Skipped,
    /// This node cannot probe until an operator fixes something on it. The observer withdraws its
    /// vote.
    Unable,
}

/// The result of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeResult {
    pub outcome: ProbeOutcome,
    /// The result without figures that vary between probes: `200`, `connection refused`.
    pub reason: Reason,
    /// The weight reported for the server. `None` means the configured weight.
    pub weight: Option<Weight>,
    pub took: Duration,
}

impl ProbeResult {
    /// A database that is full is busy, not down. It cannot tell its role, so call this for a check
    /// with `selects_role` only if the last probe has passed.
    pub(crate) fn pass_if_full(&mut self) {
        if self.is_full() {
            self.outcome = ProbeOutcome::Passed;
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        *self.reason.cause() == Cause::Full
    }

    /// Labels a timeout after `short_timeout`, which would seem to contradict the configuration.
    pub(crate) fn label_if_shortened(&mut self, short_timeout: Duration) {
        if let [Cause::Timeout { after_ms, .. }] = self.reason.causes()[..]
            && *after_ms == short_timeout.as_millis()
        {
            self.reason =
                self.reason.clone().labelled("its agent is unreachable, so the check waited less");
        }
    }

    /// Returns true if the server took over half of `timeout`. A check that passes on silence
    /// always takes all of it, and a connection that is never accepted points to the path.
    pub(crate) fn shows_load(&self, timeout: Duration) -> bool {
        match self.outcome {
            ProbeOutcome::Passed => timeout / 2 < self.took && self.took < timeout,
            ProbeOutcome::Failed => timeout / 2 < self.took && self.reason.unconnected().is_none(),
            ProbeOutcome::Skipped | ProbeOutcome::Unable => false,
        }
    }

    /// The result with its duration: `200 in 1 ms`, `status 503, expected 200-299 (after 812 ms)`.
    pub fn timed_reason(&self) -> Reason {
        // A timeout already states its duration.
        let is_late = self.took >= SLOW_FAILURE
            && !self.reason.causes().iter().any(|cause| matches!(cause, Cause::Timeout { .. }));
        match self.outcome {
            ProbeOutcome::Failed if is_late => {
                Cause::FailedAfter(self.reason.clone(), self.took.as_millis()).into()
            }
            ProbeOutcome::Passed => {
                Cause::PassedIn(self.reason.clone(), self.took.as_millis().max(1)).into()
            }
            ProbeOutcome::Failed | ProbeOutcome::Skipped | ProbeOutcome::Unable => {
                self.reason.clone()
            }
        }
    }
}

/// The worst state, with the reasons of all checks in that state.
pub(crate) fn worst(found: Vec<(HealthState, Reason)>) -> (HealthState, Reason) {
    let bad = [HealthState::Down, HealthState::Unable, HealthState::Suspect];
    let worst = bad
        .into_iter()
        .find(|bad| found.iter().any(|(state, _)| state == bad))
        .unwrap_or(HealthState::Up);
    (
        worst,
        found.into_iter().filter(|(state, _)| *state == worst).map(|(_, reason)| reason).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_late_response_shows_load() {
        let timeout = Duration::from_millis(500);
        let shows_load = |outcome, cause: Cause, took_ms| {
            let took = Duration::from_millis(took_ms);
            ProbeResult { outcome, reason: cause.into(), weight: None, took }.shows_load(timeout)
        };
        let address = "192.0.2.21:80".parse().unwrap();
        let unconnected = Cause::NotConnected(address, Cause::ConnectTimeout.into());
        assert!(shows_load(ProbeOutcome::Failed, Cause::Reset, 400));
        assert!(!shows_load(ProbeOutcome::Failed, Cause::Reset, 200));
        assert!(!shows_load(ProbeOutcome::Failed, unconnected, 500));
    }
}
