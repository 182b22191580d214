//! `apply --verify`: probes the services before and after a change, and undoes it if one breaks.
//!
//! The change is made with a confirmation deadline. If this process dies, or the change cuts its
//! connection to the agent, the cluster therefore rolls back by itself.

mod judge;

use crate::{CommandFailure, Exit, progress, terminal};
use judge::{ChangeVerdict, Judge, MAX_SETTLING};
use lvs_api::{
    ApplyResponse, ChangeOptions, Client, ConfirmRequest, ProbeResult, RollbackRequest,
    ServiceProbes,
};
use lvs_model::{DurationText, ServiceName, state::join_abbreviated};
use serde::Serialize;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

/// Longer than any verification.
pub(super) const CONFIRM_WITHIN: Duration = Duration::from_mins(2);
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// The result of a verification.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub(super) struct Verified {
    /// The services that the change broke, each with the symptom.
    failed: BTreeMap<ServiceName, String>,
    /// The revision that undid the change.
    pub(super) rollback_revision: Option<u64>,
}

impl Verified {
    /// The command's failure, if `revision` was rolled back.
    pub(super) fn failure(&self, revision: u64) -> Option<CommandFailure> {
        let headline = format!(
            "revision {revision} failed verification and was rolled back: the cluster is at \
             revision {}",
            self.rollback_revision?
        );
        let lines = self.failed.iter().map(|(service, why)| format!("  service {service}: {why}"));
        let lines = [headline].into_iter().chain(lines).collect();
        Some(CommandFailure { exit: Exit::RolledBack, lines })
    }
}

/// Probes the services before the change, and names those that cannot be verified fully.
pub(super) async fn baseline(client: &Client) -> Result<ServiceProbes, CommandFailure> {
    progress::step("probing the services before the change");
    let before = client.probes().await?;
    let note = |results: &[ProbeResult], consequence: &str| {
        let found = before.services.iter().filter(|(_, probe)| results.contains(&probe.result));
        let found: Vec<_> = found.map(|(name, probe)| format!("{name} ({})", probe.why)).collect();
        if !found.is_empty() {
            terminal::warn(&format!("note: {consequence}: {}\n", join_abbreviated(&found)));
        }
    };
    note(
        &[ProbeResult::Unprobed],
        "--verify can test only the servers of these services, not their VIPs",
    );
    note(
        &[ProbeResult::Pending, ProbeResult::Failed],
        "--verify ignores services that do not work before the change",
    );
    Ok(before)
}

/// Probes until the change is known to work, or rolls it back. With `prune`, services may go away.
/// With `confirms`, a revision that works is confirmed.
pub(super) async fn verify(
    client: &Client,
    before: ServiceProbes,
    applied: &ApplyResponse,
    prune: bool,
    confirms: bool,
) -> Result<Verified, CommandFailure> {
    let revision = applied.revision;
    let undecided = |mut failure: CommandFailure| {
        failure.lines.push(format!(
            "revision {revision} is not confirmed, so the cluster will roll it back: see \
             `lvs-agent history`"
        ));
        failure
    };
    let started = Instant::now();
    let mut judge = Judge::new(before, &applied.traffic, prune);
    if confirms {
        // A command that is killed cannot say this afterwards.
        terminal::warn(&format!(
            "note: if this command is stopped, revision {revision} stays in force until the \
             cluster rolls it back in {}; `lvs-agent rollback` does that at once\n",
            DurationText(CONFIRM_WITHIN)
        ));
    }
    progress::step("probing the services after the change");
    let failed = loop {
        let elapsed = started.elapsed();
        let after = client.probes().await.map_err(|error| undecided(error.into()))?;
        if after.revision != revision {
            let line = format!(
                "revision {revision} was replaced during its verification: the cluster is at \
                 revision {}; see `lvs-agent history`",
                after.revision
            );
            return Err(CommandFailure::new(Exit::RolledBack, line));
        }
        match judge.round(&after, elapsed) {
            ChangeVerdict::Undecided => sleep(ROUND_INTERVAL).await,
            ChangeVerdict::Works => {
                note_gaps(&judge, &after);
                if confirms {
                    let request = ConfirmRequest { revision: Some(revision) };
                    client.confirm(request).await.map_err(|error| undecided(error.into()))?;
                }
                return Ok(Verified::default());
            }
            ChangeVerdict::Broken(failed) => break failed,
        }
    };
    terminal::note("verification failed: rolling back");
    let names: Vec<_> = failed.keys().take(3).collect();
    let message = format!("--verify: service {} failed", join_abbreviated(&names));
    let request = RollbackRequest {
        revision: None,
        base_revision: Some(revision),
        prune: true,
        options: ChangeOptions { message: Some(message), confirm_within_s: None, drain_s: Some(0) },
    };
    let undone = client.rollback(&request).await.map_err(|error| undecided(error.into()))?;
    Ok(Verified { failed, rollback_revision: Some(undone.revision) })
}

/// Names what a successful verification has not shown.
fn note_gaps(judge: &Judge, after: &ServiceProbes) {
    let servers = judge.unverified(after);
    if !servers.is_empty() {
        terminal::warn(&format!(
            "note: these servers are not verified, because they cannot be tested or did not \
             work before: {}\n",
            join_abbreviated(&servers)
        ));
    }
    if Duration::from_millis(after.settle_ms) > MAX_SETTLING {
        terminal::warn(
            "note: servers may still fail their shorter check timeout, because the check runs \
             too rarely to be verified: watch `lvs-agent status`\n",
        );
    }
}
