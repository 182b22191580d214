//! The protocol and storage versions that `version` reports.

use lvs_cluster::{raft, rpc::PROTOCOL_VERSION};
use lvs_model::Level;
use lvs_transport::datagram;
use lvs_vip::guard::protocol::GUARD_CHANNEL;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The version of each format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Formats {
    /// Connections between nodes.
    pub peers: u16,
    /// Datagrams between nodes: gossip and leases.
    pub datagrams: u8,
    /// The Raft log on disk, and its entries on the wire.
    pub raft_log: u32,
    /// Snapshots of the cluster's state.
    pub snapshot: u16,
    /// Messages between the guard, worker and script runner of one node.
    pub guard_channel: u32,
}

impl Formats {
    /// This build's formats in a cluster at `level`.
    pub fn at(level: Level) -> Self {
        Self {
            peers: level.format(PROTOCOL_VERSION),
            datagrams: datagram::VERSION,
            raft_log: raft::log_format_at(level),
            snapshot: level.format(raft::SNAPSHOT_VERSION),
            guard_channel: GUARD_CHANNEL,
        }
    }
}
