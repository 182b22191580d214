//! The leader removes real servers that have been unreachable for `remove_servers_after`.

use super::Expiry;
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use lvs_cluster::raft::RaftNode;
use lvs_host::ConditionBoard;
use lvs_model::{Fault, state::Command};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// This task's name on the condition board.
const SOURCE: &str = "expiry";

/// Runs until `shutdown`.
pub async fn run(raft: RaftNode, board: ConditionBoard, shutdown: CancellationToken) {
    // Cancel-safe: an uncommitted removal is found again.
    shutdown.run_until_cancelled(expire(&raft, &board)).await;
    shutdown.cancelled().await;
}

async fn expire(raft: &RaftNode, board: &ConditionBoard) {
    let mut states = raft.state();
    let mut expiry = Expiry::default();
    while states.wait_for(|state| state.rules.remove_servers_after.is_some()).await.is_ok() {
        sleep(POLL_INTERVAL).await;
        let state = states.borrow().clone();
        let silent = raft.unreachable_for();
        if !raft.is_leader_with_quorum() {
            board.set(SOURCE, None::<Fault>);
            continue;
        }
        let decide = move || (expiry.decide(&state, &silent, BootClock.now()), expiry);
        let (decision, next) = blocking(decide).await;
        expiry = next;
        board.set(SOURCE, decision.faults());
        for name in decision.remove {
            if raft.is_leader_with_quorum() && raft.unreachable_for().contains_key(&name) {
                // Only a leader may propose this, so a new one decides afresh.
                let outcome =
                    raft.propose(Command::ServerExpired(name.clone()), POLL_INTERVAL).await;
                tracing::info!(
                    node = %name,
                    error = outcome.err().map(|error| error.to_string()),
                    "removing a real server that has been unreachable too long"
                );
            }
        }
    }
}
