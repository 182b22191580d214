//! Raft's RPC types: protocol messages, proposals, and queries for voters and state.

use super::{
    packed_command::{MAX_CHANGE_BYTES, PackedCommand},
    types::{AppendResponse, AppliedEntry, LogId, SnapshotMeta, TypeConfig, Vote},
    wire,
};
use crate::rpc::{Method, Rpc, message::MAX_REQUEST_BYTES};
use lvs_model::NodeId;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Size limit of a log entry, including its log ID.
pub const MAX_ENTRY_BYTES: usize = MAX_CHANGE_BYTES + (64 << 10);
/// Size limit of a compressed snapshot.
pub const MAX_SNAPSHOT_BYTES: usize = 32 << 20;
/// Approximate batch size for replication. A larger entry is sent alone.
pub const APPEND_BYTES: usize = 2 << 20;
/// A snapshot and its metadata must fit in one request.
const _: () = assert!(MAX_SNAPSHOT_BYTES + (64 << 10) <= MAX_REQUEST_BYTES);

/// A Raft protocol message.
#[derive(Serialize, Deserialize)]
pub enum RaftRequest {
    /// Entries, or a heartbeat.
    Append {
        #[serde(with = "wire")]
        request: AppendEntriesRequest<TypeConfig>,
        /// The leader has a quorum.
        leader_has_quorum: bool,
    },
    Vote(#[serde(with = "wire")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "wire")] VoteRequest<TypeConfig>),
    Snapshot {
        /// The leader's vote.
        #[serde(with = "wire")]
        vote: Vote,
        /// The leader has a quorum.
        leader_has_quorum: bool,
        #[serde(with = "wire")]
        meta: SnapshotMeta,
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// Asks the receiver to take over as leader.
    Transfer(#[serde(with = "wire")] TransferLeaderRequest<TypeConfig>),
}

impl RaftRequest {
    /// The leader or candidate that the message claims to come from.
    pub fn claimed_sender(&self) -> NodeId {
        NodeId(match self {
            RaftRequest::Append { request, .. } => request.vote.leader_id.node_id,
            RaftRequest::Vote(request) | RaftRequest::PreVote(request) => {
                request.vote.leader_id.node_id
            }
            RaftRequest::Snapshot { vote, .. } => vote.leader_id.node_id,
            RaftRequest::Transfer(request) => request.from_leader().leader_id.node_id,
        })
    }
}

impl Rpc for RaftRequest {
    const METHOD: Method = Method::Raft;
    type Response = RaftResponse;
}

/// The response to a [`RaftRequest`].
#[derive(Serialize, Deserialize)]
pub enum RaftResponse {
    Append(#[serde(with = "wire")] AppendResponse),
    /// For both `Vote` and `PreVote`.
    Vote(#[serde(with = "wire")] VoteResponse<TypeConfig>),
    Snapshot(#[serde(with = "wire")] SnapshotResponse<TypeConfig>),
    Transfer(#[serde(with = "wire")] TransferLeaderResponse<TypeConfig>),
}

/// Asks the leader to commit a change.
#[derive(Serialize, Deserialize)]
pub struct Propose(pub PackedCommand);

impl Rpc for Propose {
    const METHOD: Method = Method::Propose;
    type Response = Proposed;
}

/// The result of a proposal at one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proposed {
    /// Committed and applied.
    Done(AppliedEntry),
    /// This node is not the leader. Nothing was written.
    NotLeader { leader: Option<NodeId> },
    /// The change may or may not be committed.
    Unknown(String),
    /// The sender is not permitted to make this change. Nothing was written.
    Forbidden(String),
}

/// A snapshot, as stored and sent. It contains secrets, so `Debug` shows only its length.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    #[serde(with = "wire")]
    pub meta: SnapshotMeta,
    /// The state, encoded by the state machine.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
}

impl fmt::Debug for StoredSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredSnapshot")
            .field("meta", &self.meta)
            .field("bytes", &self.data.len())
            .finish()
    }
}

/// Asks a member for its replica's position.
#[derive(Serialize, Deserialize)]
pub struct FetchState {
    /// Also requests the state itself.
    pub snapshot: bool,
    /// An entry in the sender's log. The response says whether the receiver has it.
    #[serde(with = "wire")]
    pub entry: Option<LogId>,
}

impl Rpc for FetchState {
    const METHOD: Method = Method::State;
    type Response = StateResponse;
}

/// The response to [`FetchState`].
#[derive(Serialize, Deserialize)]
pub struct StateResponse {
    pub node: NodeId,
    pub term: u64,
    #[serde(with = "wire")]
    pub applied: Option<LogId>,
    /// The revision of its cluster configuration.
    pub revision: u64,
    /// Its log lacks [`FetchState::entry`].
    pub lacks_entry: bool,
    /// Present if requested.
    pub snapshot: Option<StoredSnapshot>,
}
