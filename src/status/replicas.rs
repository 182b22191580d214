//! Problems with the members' replicas of the cluster's state, as each member reports them. Pure.

use crate::{gossip::ClusterView, rules::ClusterState};

/// One line for each reachable member that lags, differs or has a slow disk.
pub(super) fn problems(state: &ClusterState, view: &ClusterView) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, node) in view.nodes.iter().filter(|(name, node)| node.live && state.nodes.contains_key(*name)) {
        let Some(replica) = node.facts.as_ref().map(|facts| facts.replica) else { continue };
        if replica.differs {
            problems.push(format!(
                "the state of node {name} differs from the leader's, as after a disk restore: it resynchronises by itself"
            ));
        } else if replica.behind {
            problems.push(format!(
                "the state of node {name} is behind the other nodes' (log entry {}): it catches up once a leader reaches it by TCP",
                replica.applied
            ));
        }
        problems.extend(replica.slow_disk_ms.map(|ms| {
            format!("the disk of node {name} is slow: a write to its Raft log takes {ms} ms, which delays elections and changes; give its `data_dir` a faster disk")
        }));
    }
    problems
}
