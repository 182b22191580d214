//! Stores the end of this node's maintenance until it is committed.

use super::acting_state::{ActingState, MaintenanceEnd};
use crate::io::BootClock;
use lvs_base::{
    clock::Clock,
    errors::with_sources,
    io::durable::{self, FileIoError},
    tasks::blocking,
};
use lvs_model::{NodeName, state::ClusterState};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::timeout;

/// Keeps an uncommitted end across restarts.
pub const MAINTENANCE_END_FILE: &str = "maintenance-ended.json";
const MAX_FILE_BYTES: u64 = 1 << 16;
/// Timeout for one attempt to commit the end.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The end of this node's maintenance while it awaits a quorum.
pub struct OwnMaintenance {
    pub(in crate::raft) acting: ActingState,
    file: PathBuf,
}

impl OwnMaintenance {
    /// Applies the end that an earlier worker has stored.
    pub(in crate::raft) async fn load(data_dir: &Path, acting: ActingState) -> Self {
        let file = data_dir.join(MAINTENANCE_END_FILE);
        let path = file.clone();
        let stored = blocking(move || durable::read(&path, MAX_FILE_BYTES)).await;
        acting.set_end(stored.ok().flatten().and_then(|json| serde_json::from_slice(&json).ok()));
        Self { acting, file }
    }

    /// Puts `node`, which is this one, back into service at once.
    ///
    /// # Errors
    /// The end could not be stored, so it lasts only as long as this worker.
    pub async fn end(&self, node: &NodeName, committed: &ClusterState) -> Result<(), FileIoError> {
        let now = BootClock.unix_now().as_secs();
        let Some(end) = MaintenanceEnd::new(committed, node, now) else { return Ok(()) };
        let json = serde_json::to_vec(&end).expect("an end is serialisable");
        self.acting.set_end(Some(end));
        let file = self.file.clone();
        blocking(move || durable::write(&file, &json)).await
    }

    /// Waits briefly until no end awaits its commit. Returns false if one still does.
    pub async fn settle(&self) -> bool {
        let mut sources = self.acting.sources();
        timeout(COMMIT_TIMEOUT, sources.wait_for(|sources| sources.end.is_none())).await.is_ok()
    }

    pub(in crate::raft) async fn forget(&self) {
        self.acting.set_end(None);
        let file = self.file.clone();
        if let Err(error) = blocking(move || durable::remove(&file)).await {
            tracing::warn!(error = with_sources(&error), "cannot remove the end of maintenance");
        }
    }
}
