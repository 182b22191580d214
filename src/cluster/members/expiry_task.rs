//! The leader removes real servers that have been unreachable for `remove_servers_after`.

use lvs_model::{NodeName, Role, state::{ClusterState, Command}};
use crate::raft::RaftNode;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const EVERY: Duration = Duration::from_secs(5);

/// Runs until `shutdown`.
pub async fn run(raft: RaftNode, shutdown: CancellationToken) {
    // Cancel-safe: an uncommitted removal is found again.
    shutdown.run_until_cancelled(expire(&raft)).await;
    shutdown.cancelled().await;
}

async fn expire(raft: &RaftNode) {
    let mut state = raft.state();
    while state.wait_for(|state| state.rules.remove_servers_after.is_some()).await.is_ok() {
        sleep(EVERY).await;
        let now = state.borrow().clone();
        for name in expired(&now, &raft.silent_for()) {
            if raft.is_leader_with_quorum() && raft.silent_for().contains_key(&name) {
                let outcome = raft.propose_here(Command::ServerExpired(name.clone()), raft.name()).await;
                tracing::info!(node = %name, ?outcome, "removing a real server that has been unreachable too long");
            }
        }
    }
}

/// Directors and witnesses never expire.
fn expired(state: &ClusterState, silent_for: &BTreeMap<NodeName, Duration>) -> Vec<NodeName> {
    let Some(limit) = state.rules.remove_servers_after else { return Vec::new() };
    let servers = state.nodes.values().filter(|node| node.roles.iter().all(|role| role == Role::RealServer));
    servers.map(|node| node.name.clone()).filter(|name| silent_for.get(name).is_some_and(|silent| *silent >= limit)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::{cluster, name};

    #[test]
    fn only_real_servers_expire_after_the_limit() {
        let (mut state, minutes) = (cluster(), |n: u64| Duration::from_secs(60 * n));
        let silent = BTreeMap::from([(name("d1"), minutes(99)), (name("r1"), minutes(10)), (name("r2"), minutes(9))]);
        assert_eq!(expired(&state, &silent), []);
        state.rules.remove_servers_after = Some(minutes(10));
        assert_eq!(expired(&state, &silent), [name("r1")]);
    }
}
