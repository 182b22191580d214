//! This node's view of Raft, as published to the rest of the worker.

use crate::gossip::ClusterView;
use lvs_model::{NodeId, state::ClusterState};
use std::collections::BTreeSet;

/// This node's view of Raft: leader, voters and quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftView {
    /// The leader, as far as this node knows.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// The voters, including both sets during a joint configuration.
    pub voters: BTreeSet<NodeId>,
    /// Members that do not vote.
    pub learners: BTreeSet<NodeId>,
    /// A leader has a quorum. The leader knows from acknowledgements, and tells the others in each
    /// message.
    pub quorum: bool,
    /// Last applied log index.
    pub applied: u64,
    /// The state has been restored up to the last stored commit index, and at least up to this
    /// node's admission, so it is safe to act on.
    pub loaded: bool,
    /// Set permanently once this node is no longer a member, with the reason and the next step.
    pub refused: Option<String>,
    /// Set while certificates keep this node out of its cluster, with one of the TLS errors.
    pub untrusted: Option<String>,
}

impl RaftView {
    /// Whether gossip shows a majority of the voters as reachable.
    pub fn has_live_majority(&self, state: &ClusterState, view: &ClusterView) -> bool {
        let voters = self.voters.iter().filter_map(|id| state.node_by_id(*id));
        let live = voters.filter(|voter| view.nodes.get(&voter.name).is_some_and(|seen| seen.live));
        live.count() > self.voters.len() / 2
    }
}
