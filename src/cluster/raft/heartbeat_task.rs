//! Sends the leader's heartbeats. This replaces openraft's timer, because each round has its own
//! recipients and quorum flag.

use super::{
    node::RaftNode,
    quorum_flag::{QuorumFlag, has_quorum},
    recipients::Recipients,
    timing::LEARNER_HEARTBEAT_DIVISOR,
};
use lvs_model::NodeId;
use openraft::{ServerState, async_runtime::WatchReceiver};
use std::collections::BTreeSet;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// Triggers heartbeats while this node leads, and updates their recipients and quorum flag.
pub async fn run(
    node: RaftNode,
    recipients: Recipients,
    quorum_flag: QuorumFlag,
    shutdown: CancellationToken,
) {
    let mut server = node.raft().server_metrics();
    let mut clock = interval(node.timing().heartbeat);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sent = 0_u32;
    loop {
        if voters_if_leader(&node).is_none() {
            // If it leads again, a majority will have elected it.
            quorum_flag.set(true);
            tokio::select! {
                // Both arms are cancel-safe.
                () = shutdown.cancelled() => return,
                // openraft has stopped, which the fault watcher reports.
                changed = server.changed() => if changed.is_err() { return shutdown.cancelled().await },
            }
            sent = 0;
            clock.reset_immediately();
            continue;
        }
        tokio::select! {
            // Both arms are cancel-safe.
            () = shutdown.cancelled() => return,
            _ = clock.tick() => {}
        }
        let Some(voters) = voters_if_leader(&node) else { continue };
        if node.lacks_space() {
            // The others elect a leader that can write, or judge servers alone.
            continue;
        }
        let flag_changed = quorum_flag.set(has_quorum(
            node.is_leader_with_quorum(),
            node.timing().heartbeat * sent,
            node.timing(),
        ));
        recipients.set(
            (!flag_changed && !sent.is_multiple_of(LEARNER_HEARTBEAT_DIVISOR)).then_some(voters),
        );
        sent = sent.wrapping_add(1);
        // The fault watcher reports a stopped Raft.
        let _ = node.raft().trigger().heartbeat().await;
    }
}

/// If this node leads, the voters of both the newest and the committed membership.
fn voters_if_leader(node: &RaftNode) -> Option<BTreeSet<NodeId>> {
    let metrics = node.raft().server_metrics();
    let metrics = metrics.borrow_watched();
    let voters = metrics
        .membership_config
        .voter_ids()
        .chain(metrics.committed_membership_config.voter_ids());
    (metrics.state == ServerState::Leader).then(|| voters.map(NodeId).collect())
}
