//! This node's identity and timing in gossip.

use super::io::transport::LossCounters;
use lvs_model::{NodeId, NodeName};
use lvs_transport::node_key::NodeKey;
use std::{net::SocketAddr, sync::Arc, time::Duration};

#[derive(Clone, Debug)]
pub struct GossipSettings {
    pub node: NodeName,
    pub id: NodeId,
    /// Gossip from other clusters is rejected.
    pub cluster_id: String,
    /// The UDP address, both bound and advertised.
    pub listen: SocketAddr,
    /// Time between gossip rounds.
    pub interval: Duration,
    /// Must increase at every start of the agent; see `next_session`.
    pub generation: u64,
    /// Signs datagrams and the node state.
    pub key: Arc<NodeKey>,
    /// Receives the counts of lost messages.
    pub losses: Arc<LossCounters>,
}
