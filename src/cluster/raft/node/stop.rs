//! Stops Raft: hands over leadership, keeps serving until that is done, and closes the log.

use super::{RaftNode, leadership};
use lvs_model::NodeId;
use openraft::{ServerState, async_runtime::WatchReceiver};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for a successor to take over from a stopping leader.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for each stage of the shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

impl RaftNode {
    pub(super) async fn stop_on_shutdown(self) {
        // Release waiters even if this task panics or is cancelled.
        let _stopped = self.inner.stopped.clone().drop_guard();
        self.inner.shutdown.cancelled().await;
        self.try_hand_over().await;
        if timeout(STOP_TIMEOUT, self.inner.raft.shutdown()).await.is_err() {
            tracing::warn!("raft did not stop in time");
        }
        self.inner.stop_serving.cancel();
        let closed = timeout(STOP_TIMEOUT, self.inner.log.close()).await;
        if !matches!(closed, Ok(Ok(()))) {
            tracing::warn!(?closed, "raft log was not closed cleanly");
        }
        if timeout(STOP_TIMEOUT, self.inner.tasks.all_ended()).await.is_err() {
            tracing::warn!(tasks = self.inner.tasks.running(), "raft tasks did not stop in time");
        }
    }

    /// Hands over leadership, if this node has it, within a timeout.
    pub(crate) async fn try_hand_over(&self) {
        if timeout(HANDOVER_TIMEOUT, self.hand_over()).await.is_err() {
            tracing::warn!("leadership transfer timed out");
        }
    }

    /// Transfers leadership to the most up-to-date voter and waits for it.
    async fn hand_over(&self) {
        let metrics = self.inner.raft.metrics();
        let (leads, successor) = {
            let metrics = metrics.borrow_watched();
            (
                metrics.state == ServerState::Leader,
                leadership::successor(&metrics, &self.state().borrow()),
            )
        };
        let Some(successor) = successor.filter(|_| leads) else { return };
        tracing::info!(node = %NodeId(successor), "transferring raft leadership");
        if !self.transfer_to(successor).await {
            return;
        }
        // Keep serving for the successor's first entry, which a cluster of two or three needs to
        // commit.
        sleep(self.inner.timing.pause).await;
    }

    /// Transfers leadership and waits until this node has stepped down. Returns false if openraft
    /// has stopped.
    pub(in crate::raft) async fn transfer_to(&self, successor: u64) -> bool {
        let mut metrics = self.raft().metrics();
        if self.raft().trigger().transfer_leader(successor).await.is_err() {
            return false;
        }
        while metrics.borrow_watched().state == ServerState::Leader {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Stops like a killed process, without a handover.
    #[cfg(test)]
    pub async fn crash(&self) {
        self.inner.stop_serving.cancel();
        let _ = self.inner.raft.shutdown().await;
        let _ = self.inner.log.close().await;
        // A restart needs the port.
        let port_is_free = async {
            while self.inner.tasks.running().contains(super::PEER_SERVER) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(STOP_TIMEOUT, port_is_free).await.expect("the port is free in time");
    }

    /// Waits until there are `count` voters and no change is in progress.
    #[cfg(test)]
    pub(crate) async fn voters_settled(&self, count: usize, within: Duration) {
        let settled = |metrics: &openraft::RaftMetrics<super::TypeConfig>| {
            let sets = metrics.membership_config.membership().get_joint_config();
            sets.len() == 1 && sets[0].len() == count
        };
        self.raft()
            .wait(Some(within))
            .metrics(settled, "the expected number of voters")
            .await
            .unwrap();
    }
}
