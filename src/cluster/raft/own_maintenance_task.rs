//! Commits a `maintenance off` that was given without a quorum, once there is one.

use super::{io::own_maintenance::COMMIT_TIMEOUT, node::RaftNode};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Runs until `shutdown`.
pub async fn run(node: RaftNode, shutdown: CancellationToken) {
    let mut sources = node.own_maintenance().acting.sources();
    let mut view = node.view();
    let commit_ends = async {
        loop {
            // The fault watcher reports a stopped Raft.
            let _ = sources.wait_for(|sources| sources.end.is_some()).await;
            let _ = view.wait_for(|view| view.quorum).await;
            try_commit(&node).await;
            sleep(node.timing().pause).await;
        }
    };
    shutdown.run_until_cancelled(commit_ends).await;
}

/// Commits the end, or forgets it if its maintenance is over.
async fn try_commit(node: &RaftNode) {
    let own = node.own_maintenance();
    let Some(end) = own.acting.sources().borrow().end.clone() else { return };
    let Some(state) = node.current_state() else { return };
    if end.applies_to(&state) {
        let command = end.command().guarded(Some(state.basis()), None);
        if let Err(error) = node.propose_and_apply(command, COMMIT_TIMEOUT).await {
            return tracing::debug!(%error, "the end of maintenance is not committed yet");
        }
    }
    own.forget().await;
}
