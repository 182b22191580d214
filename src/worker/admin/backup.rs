//! Holds a backup back while its keys are being replaced, or this director is catching up.

use crate::lifecycle::{member::Member, recovery};
use lvs_api::{AdminError, BackupResponse};
use lvs_base::{errors::with_sources, io::durable, tasks::blocking};
use lvs_cluster::raft::BACKUP_BEFORE_FINISH;
use lvs_model::state::ClusterState;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A rotation takes a few seconds, unless it waits for an unreachable member.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(200);

/// Makes a backup. If it is about to be outdated in spite of the wait, its warnings say why.
pub(super) async fn backup(member: &Member) -> Result<BackupResponse, AdminError> {
    let until = Instant::now() + SETTLE_TIMEOUT;
    loop {
        let state = member.state();
        let view = member.view();
        let directors =
            view.others(member.raft().name()).filter(|(name, _)| state.is_director(name));
        let warnings = lacks(&state, directors.map(|(_, node)| node.revision).max());
        let is_last_try = !member.has_quorum() || Instant::now() >= until;
        if warnings.is_empty() || is_last_try {
            match recovery::backup(member.raft(), member.config()).await {
                // The key of a new CA is still on its way to this director.
                Err(AdminError::Refused(_)) if !is_last_try => {}
                result => {
                    let mut response = result?;
                    response.warnings = warnings;
                    return Ok(response);
                }
            }
        }
        sleep(POLL).await;
    }
}

/// Saves a backup that the previous release can still read, since a raised level is never lowered.
pub(super) async fn keep_before_finish(member: &Member) -> Result<(), AdminError> {
    let bytes = backup(member).await?.file().expect("the response has just been encoded");
    let path = member.config().data_dir.join(BACKUP_BEFORE_FINISH);
    blocking(move || durable::write(&path, &bytes)).await.map_err(|error| {
        AdminError::Refused(format!(
            "nothing was changed, because the backup before the upgrade failed: {}",
            with_sources(&error)
        ))
    })
}

/// Returns warnings if a backup of `state` is outdated, or soon will be. `newest` is the other
/// directors' highest revision.
fn lacks(state: &ClusterState, newest: Option<u64>) -> Vec<String> {
    const AGAIN: &str = "make another one when `lvs-agent status` shows no rotation";
    let authorities = &state.security.authorities;
    let keyring = &state.security.keyring;
    let mut lines = Vec::new();
    if authorities.is_issuer_ending() {
        lines.push(format!("this backup will be outdated, as its CA is being replaced: {AGAIN}"));
    } else if keyring.stale || keyring.next().is_some() {
        lines.push(format!("this backup's gossip key is being replaced: {AGAIN}"));
    }
    lines.extend(newest.filter(|newest| *newest > state.revision).map(|newest| {
        format!("this backup lacks revision {newest}, which another director has: make one there")
    }));
    lines
}
