//! The gossip task's input channels.

use crate::gossip::view::NodeState;
use lvs_model::{state::security::PeerKeys, verdict::TargetIndexes};
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};
use tokio::sync::watch;

#[derive(Debug)]
pub struct GossipInputs {
    /// Seed addresses. Unreachable seeds are contacted in turn, and reaching any member discovers
    /// all.
    pub seeds: watch::Receiver<BTreeSet<SocketAddr>>,
    /// The members and keys. Only these nodes are accepted, and nothing is sent without a key.
    pub peer_keys: watch::Receiver<Arc<PeerKeys>>,
    /// The state to publish.
    pub node_state: watch::Receiver<Arc<NodeState>>,
    /// Needed to decode other nodes' bitmaps of healthy servers.
    pub target_indexes: watch::Receiver<TargetIndexes>,
}
