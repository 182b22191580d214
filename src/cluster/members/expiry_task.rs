//! The leader removes real servers that have been unreachable for `remove_servers_after`.

use crate::raft::RaftNode;
use lvs_model::{
    NodeName, Role,
    state::{ClusterState, Command},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until `shutdown`.
pub async fn run(raft: RaftNode, shutdown: CancellationToken) {
    // Cancel-safe: an uncommitted removal is found again.
    shutdown.run_until_cancelled(expire(&raft)).await;
    shutdown.cancelled().await;
}

async fn expire(raft: &RaftNode) {
    let mut state = raft.state();
    while state.wait_for(|state| state.rules.remove_servers_after.is_some()).await.is_ok() {
        sleep(POLL_INTERVAL).await;
        let now = state.borrow().clone();
        for name in expired(&now, &raft.unreachable_for()) {
            if raft.is_leader_with_quorum() && raft.unreachable_for().contains_key(&name) {
                let outcome = raft
                    .proposer()
                    .propose_here(Command::ServerExpired(name.clone()), raft.name())
                    .await;
                tracing::info!(
                    node = %name,
                    ?outcome,
                    "removing a real server that has been unreachable too long"
                );
            }
        }
    }
}

/// Directors and witnesses never expire.
fn expired(state: &ClusterState, unreachable_for: &BTreeMap<NodeName, Duration>) -> Vec<NodeName> {
    let Some(limit) = state.rules.remove_servers_after else { return Vec::new() };
    let servers =
        state.nodes.values().filter(|node| node.roles.iter().all(|role| role == Role::RealServer));
    servers
        .map(|node| node.name.clone())
        .filter(|name| unreachable_for.get(name).is_some_and(|unreachable| *unreachable >= limit))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name};

    #[test]
    fn only_real_servers_expire_after_the_limit() {
        let (mut state, minutes) = (cluster(), |n: u64| Duration::from_secs(60 * n));
        let unreachable = BTreeMap::from([
            (name("d1"), minutes(99)),
            (name("r1"), minutes(10)),
            (name("r2"), minutes(9)),
        ]);
        assert_eq!(expired(&state, &unreachable), []);
        state.rules.remove_servers_after = Some(minutes(10));
        assert_eq!(expired(&state, &unreachable), [name("r1")]);
    }
}
