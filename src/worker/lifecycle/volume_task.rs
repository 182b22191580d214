//! Notices that a member's data has arrived after the agent's start, by a mount or a restore, and
//! gives up data that is damaged.

use lvs_base::{io::write_behind, tasks::blocking};
use lvs_cluster::members::{NodeIdentity, enrol::is_partner_member};
use lvs_config::AgentConfig;
use lvs_transport::files;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Data that was written within this time may be incomplete only because it is still being copied.
const COPY_PAUSE: Duration = Duration::from_secs(10);

/// Resolves once the directory of a node outside a cluster has an identity. Cancel-safe.
pub async fn identity_arrived(data_dir: &Path) {
    loop {
        sleep(POLL_INTERVAL).await;
        let path = data_dir.join(files::IDENTITY);
        if blocking(move || path.exists()).await {
            return;
        }
    }
}

/// Waits until the directory has stopped growing, so that no half-copied log is opened.
pub async fn copy_ended(data_dir: &Path) {
    let mut before = None;
    loop {
        let data_dir = data_dir.to_owned();
        let size = blocking(move || size_bytes(&data_dir)).await;
        if before.replace(size) == Some(size) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The size of a damaged data directory, and the time since which it has had that size.
#[derive(Default)]
pub struct Damage(Option<(u64, Instant)>);

impl Damage {
    /// Moves the log and identity aside if the node can enrol again, and then returns true.
    pub async fn give_up(&mut self, config: &AgentConfig) -> bool {
        let size = size_bytes(&config.data_dir);
        self.0.take_if(|(before, _)| *before != size);
        let (_, since) = *self.0.get_or_insert((size, Instant::now()));
        since.elapsed() >= COPY_PAUSE
            && is_partner_member(config).await
            && NodeIdentity::set_aside(&config.data_dir, &[]).is_ok()
    }
}

fn size_bytes(data_dir: &Path) -> u64 {
    let entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
}

/// Ends the worker if other data takes the place of the running member's. The guard starts the next
/// one on that data. Runs until `shutdown`.
pub async fn watch(data_dir: PathBuf, identity: NodeIdentity, shutdown: CancellationToken) {
    let opened = log_file(&data_dir);
    while shutdown.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
        let has_other_log = log_file(&data_dir).is_some_and(|log| Some(log) != opened)
            && data_dir.join(files::IDENTITY).exists();
        let is_displaced =
            NodeIdentity::is_displaced(&data_dir, &identity.cluster_id, identity.node_id);
        // A repair replaces the log after it has stopped the member.
        if (has_other_log || is_displaced) && !shutdown.is_cancelled() {
            tracing::warn!("the data directory was replaced: restarting the worker on its data");
            write_behind::flush(POLL_INTERVAL);
            // An orderly stop would write this member's state into the other one's files.
            std::process::exit(0);
        }
    }
}

/// The device and inode of the log.
fn log_file(data_dir: &Path) -> Option<(u64, u64)> {
    fs::metadata(data_dir.join(files::RAFT_LOG)).ok().map(|log| (log.dev(), log.ino()))
}
