//! Starts Raft and spawns the tasks around it.

use super::{
    fault::RaftStartError,
    heartbeat_task,
    membership_observer::MembershipObserver,
    node::{RaftNode, RaftSettings, TaskOutputs},
    own_maintenance_task, view_task,
    voters::leader_task,
};
use lvs_model::NodeName;
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Starts Raft. On return, [`RaftNode::state`] includes everything known to be committed at the
/// last stop.
///
/// `live` lists the nodes that gossip considers reachable. Cancelling `shutdown` hands over
/// leadership and closes the log, after which [`RaftNode::stopped`] resolves.
pub(crate) async fn start(
    settings: RaftSettings,
    membership_observer: Arc<dyn MembershipObserver>,
    live: watch::Receiver<BTreeSet<NodeName>>,
    shutdown: CancellationToken,
) -> Result<RaftNode, RaftStartError> {
    let (node, outputs) =
        RaftNode::open(settings, membership_observer, live, shutdown.clone()).await?;
    let TaskOutputs { view, state, liveness, fault, recipients, quorum_flag } = outputs;
    let tasks = node.tasks();
    let shutdown = &shutdown;
    let stop_serving = node.stop_serving();
    // Tasks that run until serving stops may end any time after `shutdown`.
    let view = view_task::run(node.clone(), view, state, stop_serving.clone());
    tasks.spawn("raft view", shutdown, view);
    let faults = view_task::watch_faults(node.clone(), fault, shutdown.clone());
    tasks.spawn("raft fault watch", shutdown, faults);
    let leader = leader_task::run(node.clone(), liveness, shutdown.clone());
    tasks.spawn("raft leader", shutdown, leader);
    let maintenance = own_maintenance_task::run(node.clone(), shutdown.clone());
    tasks.spawn("own maintenance", shutdown, maintenance);
    tokio::spawn(node.clone().stop_on_shutdown());
    let heartbeats = heartbeat_task::run(node.clone(), recipients, quorum_flag, stop_serving);
    tasks.spawn("raft heartbeats", shutdown, heartbeats);
    Ok(node)
}
