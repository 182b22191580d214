//! Enables and starts lvs-agent.service, then waits for the agent to respond.

use super::super::systemctl::{self, UNIT, property};
use lvs_api::{Client, ClientError};
use lvs_base::errors::with_sources;
use crate::{CommandFailure, Exit, render::ServiceOutcome, terminal::Progress};
use std::{path::Path, time::Duration};
use tokio::time::{Instant, sleep};

/// Exists if systemd is the init system (sd_booted(3)).
const BOOTED: &str = "/run/systemd/system";
/// systemctl blocks until the unit is ready. The unit allows 15 s to stop and 30 s to start.
const SYSTEMCTL_LIMIT: Duration = Duration::from_secs(60);
/// The worker, which serves the API, starts shortly after the guard, which is the service.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// A node that reports that it cannot start may only need a moment more.
const START_LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);

/// Enables and starts the service, or restarts it if its configuration has `changed`. Also returns
/// the reason why the node cannot start, if any.
///
/// `is_default_path` is true if the file written is the one that the unit reads.
pub(super) async fn take_up(
    client: &Client,
    unit_reads_it: bool,
    changed: bool,
    progress: &mut Progress,
) -> Result<(ServiceOutcome, Option<String>), CommandFailure> {
    if !is_systemds() {
        return Ok((ServiceOutcome::NoSystemd, None));
    }
    let unit = Unit::look().await?;
    match unit.load.as_str() {
        "not-found" => return Ok((ServiceOutcome::NotInstalled, None)),
        "loaded" if !unit_reads_it => return Ok((ServiceOutcome::OtherFile, None)),
        "loaded" => {}
        "masked" => return Err(failed(format!("{UNIT} is masked: run `systemctl unmask {UNIT}` and try again"))),
        state => return Err(with_status(format!("systemd cannot load {UNIT} ({state})")).await),
    }
    done(&["enable", UNIT]).await?;
    let outcome = match (unit.runs(), changed || unit.active != "active") {
        (false, _) => ServiceOutcome::Started,
        (true, true) => ServiceOutcome::Restarted,
        (true, false) => ServiceOutcome::Running,
    };
    match outcome {
        ServiceOutcome::Started => {
            progress.step("starting lvs-agent");
            done(&["start", UNIT]).await?;
        }
        ServiceOutcome::Restarted => {
            progress.step("restarting lvs-agent; it hands its VIPs over first");
            done(&["restart", UNIT]).await?;
        }
        _ => {}
    }
    progress.step("waiting for the agent to respond");
    Ok((outcome, answered(client).await?))
}

/// Returns true if systemd is the init system.
pub(super) fn is_systemds() -> bool {
    Path::new(BOOTED).is_dir()
}

/// The unit's `LoadState` and `ActiveState`.
struct Unit {
    load: String,
    active: String,
}

impl Unit {
    async fn look() -> Result<Self, CommandFailure> {
        let said = done(&["show", UNIT, "--property=LoadState,ActiveState"]).await?;
        let value = |name: &str| property(&said, name).unwrap_or_default().to_owned();
        Ok(Self { load: value("LoadState"), active: value("ActiveState") })
    }

    /// Returns true if the unit is running or in transition.
    fn runs(&self) -> bool {
        ["active", "activating", "reloading", "deactivating"].contains(&self.active.as_str())
    }
}

/// Waits for the agent to respond. Returns the reason if its node still cannot start.
async fn answered(client: &Client) -> Result<Option<String>, CommandFailure> {
    let begun = Instant::now();
    loop {
        let waited = begun.elapsed();
        match client.status().await {
            Ok(status) if status.not_started.is_none() || waited >= START_LIMIT => return Ok(status.not_started),
            Ok(_) => {}
            Err(error @ (ClientError::NotReachable { .. } | ClientError::NoAnswer(_))) if waited >= ANSWER_LIMIT => {
                let line = format!("the service is running, but the agent did not respond within {} s", ANSWER_LIMIT.as_secs());
                let mut failure = with_status(format!("{line}: {}", with_sources(&error))).await;
                failure.exit = Exit::NotReachable;
                return Err(failure);
            }
            Err(ClientError::NotReachable { .. } | ClientError::NoAnswer(_)) => {}
            Err(error) => return Err(error.into()),
        }
        sleep(POLL).await;
    }
}

/// Runs systemctl and returns its stdout. A failure includes the unit's status.
async fn done(words: &[&str]) -> Result<String, CommandFailure> {
    match systemctl::done(words, SYSTEMCTL_LIMIT).await {
        Ok(said) => Ok(said),
        Err(why) => Err(with_status(why).await),
    }
}

fn failed(line: String) -> CommandFailure {
    CommandFailure::new(Exit::Failed, line)
}

/// Builds a failure that includes `systemctl status`, and with it the last log lines.
async fn with_status(line: String) -> CommandFailure {
    let mut failure = failed(line);
    if let Ok(output) = systemctl::run(&["status", UNIT, "--full", "--lines=10"], SYSTEMCTL_LIMIT).await {
        failure.lines.extend(String::from_utf8_lossy(&output.stdout).lines().map(|line| format!("  {line}")));
    }
    failure.lines.push(format!("for details, run `journalctl -u {UNIT} -n 50`"));
    failure
}
