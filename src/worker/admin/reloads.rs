//! The API's requests to the task that reloads this node's files.

use lvs_api::{AdminError, ReloadPlan, ReloadResponse};
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

/// After this time, as with a stalled disk, a status shows the previous comparison.
const COMPARE_WAIT: Duration = Duration::from_millis(100);

pub enum ReloadRequest {
    Reload {
        author: String,
        reply: oneshot::Sender<Result<ReloadResponse, AdminError>>,
    },
    Plan(oneshot::Sender<Result<ReloadPlan, AdminError>>),
    /// The next worker is to load agent.toml from disk, and counts as a start.
    KeepEdit(oneshot::Sender<Result<(), AdminError>>),
    /// The reply comes once the difference between the files and what is in force is posted.
    Compare(oneshot::Sender<()>),
}

/// Has the files compared now, so that a status just after an edit shows it.
pub(super) async fn compare_files(task: &mpsc::Sender<ReloadRequest>) {
    let (reply, answer) = oneshot::channel();
    if task.try_send(ReloadRequest::Compare(reply)).is_ok() {
        let _ = timeout(COMPARE_WAIT, answer).await;
    }
}
