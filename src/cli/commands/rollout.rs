//! `--wait`: follows a committed change until it is in force, and ends the command's output.

use super::{print_json, verified::Verified};
use crate::{
    CommandFailure, Exit,
    terminal::{self, Progress},
};
use lvs_api::{ApplyResponse, Client, PendingPart};
use lvs_model::DurationText;
use serde::Serialize;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The JSON output of `apply` and `rollback`.
#[derive(Serialize)]
struct Output<'a> {
    #[serde(flatten)]
    response: &'a ApplyResponse,
    #[serde(skip_serializing_if = "Option::is_none")]
    verify: Option<&'a Verified>,
    /// With `--wait`: the parts that did not have the change in force at the timeout.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<&'a [PendingPart]>,
}

/// Waits for at most `limit`, if given, prints the JSON output, and returns the command's result.
pub(super) async fn finish(
    client: &Client,
    response: &ApplyResponse,
    verify: Option<&Verified>,
    limit: Option<Duration>,
    json: bool,
) -> Result<Exit, CommandFailure> {
    // After a rollback, wait briefly in any case, so that the services work again on return.
    const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);
    let restored = verify.and_then(|verify| verify.rollback_revision);
    let revision = restored.unwrap_or(response.revision);
    let limit = limit.or(restored.map(|_| RESTORE_TIMEOUT));
    let pending = match limit {
        Some(limit) => Some(wait(client, revision, limit).await),
        None => None,
    };
    if json {
        print_json(&Output { response, verify, pending: pending.as_deref() })?;
    }
    if let Some(failure) = verify.and_then(|verify| verify.failure(response.revision)) {
        return Err(failure);
    }
    match pending.zip(limit) {
        Some((pending, limit)) if !pending.is_empty() => {
            let headline = format!(
                "revision {revision} is committed, but not in force everywhere after {}",
                DurationText(limit)
            );
            let lines = pending.iter().map(|part| format!("  {}: {}", part.subject, part.why));
            let lines = [headline].into_iter().chain(lines).collect();
            return Err(CommandFailure { exit: Exit::NotInForce, lines });
        }
        Some(_) if !json => {
            terminal::print(&format!("revision {revision} is in force on every node\n"))?;
        }
        Some(_) | None => {}
    }
    Ok(Exit::Ok)
}

/// Returns the parts that are still pending after `limit`. The agent may restart meanwhile.
async fn wait(client: &Client, revision: u64, limit: Duration) -> Vec<PendingPart> {
    let (started, mut progress) = (Instant::now(), Progress::begin());
    loop {
        let pending = match client.rollout(revision).await {
            Ok(rollout) => rollout.pending,
            Err(error) => {
                let why = CommandFailure::from(error).lines.join("; ");
                vec![PendingPart { subject: "the agent".to_owned(), why }]
            }
        };
        match pending.first() {
            Some(first) if started.elapsed() < limit => {
                progress.step(&format!("waiting for {}: {}", first.subject, first.why));
            }
            _ => return pending,
        }
        sleep(POLL_INTERVAL).await;
    }
}
