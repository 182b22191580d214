//! Notices that a member's data directory was emptied. The Raft log stays open, so changes still
//! succeed, and are lost with the next restart.

use crate::condition_board::ConditionBoard;
use lvs_base::tasks::blocking;
use lvs_model::{Code, Problem, Severity, Subject};
use lvs_transport::files;
use std::{path::PathBuf, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
#[error("this node would lose its state at a restart: the files in {} were deleted", .0.display())]
struct DataDeleted(PathBuf);

impl Problem for DataDeleted {
    fn code(&self) -> Code {
        Code::DataDeleted
    }

    fn severity(&self) -> Severity {
        Severity::Critical
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        "save the configuration with `lvs-agent export` first; then let this node join again with a \
         new token"
            .to_owned()
    }
}

/// Runs until `shutdown`.
pub async fn run(data_dir: PathBuf, board: ConditionBoard, shutdown: CancellationToken) {
    let watching = async {
        // A node that is joining has no identity file yet.
        let mut has_existed = false;
        loop {
            let file = data_dir.join(files::IDENTITY);
            let exists = blocking(move || file.try_exists().ok()).await;
            has_existed |= exists == Some(true);
            let is_deleted = has_existed && exists == Some(false);
            board.set("data directory", is_deleted.then(|| DataDeleted(data_dir.clone())));
            sleep(PERIOD).await;
        }
    };
    shutdown.run_until_cancelled(watching).await;
}
