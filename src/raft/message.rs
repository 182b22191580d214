//! Raft's questions to other nodes over TCP: its own messages, proposals to the leader, and which nodes vote.

use super::packed_command::{MAX_CHANGE_BYTES, PackedCommand};
use super::types::{AppliedEntry, LogId, SnapshotMeta, TypeConfig, Vote};
use super::wire;
use crate::{
    model::NodeId,
    peers::{Ask, Topic, question::MAX_QUESTION_BYTES},
};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
};

/// Longest entry of the log: a change, or a membership, with its log id.
pub const MAX_ENTRY_BYTES: usize = MAX_CHANGE_BYTES + (64 << 10);
/// Longest snapshot, compressed: rules, as many verdicts with their votes, members.
pub const MAX_SNAPSHOT_BYTES: usize = 32 << 20;
/// Entries for one follower are sent in frames of about this size, or one by one where a single one is longer.
pub const APPEND_BYTES: usize = 2 << 20;
/// A snapshot's message, with everything around the state, is a question like any other.
const _: () = assert!(MAX_SNAPSHOT_BYTES + (64 << 10) <= MAX_QUESTION_BYTES);

/// A message of the Raft protocol.
#[derive(Serialize, Deserialize)]
pub enum RaftRequest {
    /// Entries, or a heartbeat.
    Append {
        /// What openraft has to say.
        #[serde(with = "wire")]
        request: AppendEntriesRequest<TypeConfig>,
        /// A majority of the voters is behind the leader.
        is_backed: bool,
    },
    /// An election.
    Vote(#[serde(with = "wire")] VoteRequest<TypeConfig>),
    /// A candidate asks whether it would be elected.
    PreVote(#[serde(with = "wire")] VoteRequest<TypeConfig>),
    /// The whole state.
    Snapshot {
        /// The leader's.
        #[serde(with = "wire")]
        vote: Vote,
        /// A majority of the voters is behind the leader.
        is_backed: bool,
        /// Up to where, and the membership there.
        #[serde(with = "wire")]
        meta: SnapshotMeta,
        /// The state.
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
    },
    /// The receiver shall become the leader.
    Transfer(#[serde(with = "wire")] TransferLeaderRequest<TypeConfig>),
}

impl RaftRequest {
    /// The node in whose name the message is: its leader or its candidate.
    pub fn speaks_for(&self) -> NodeId {
        NodeId(match self {
            RaftRequest::Append { request, .. } => request.vote.leader_id.node_id,
            RaftRequest::Vote(request) | RaftRequest::PreVote(request) => request.vote.leader_id.node_id,
            RaftRequest::Snapshot { vote, .. } => vote.leader_id.node_id,
            RaftRequest::Transfer(request) => request.from_leader().leader_id.node_id,
        })
    }
}

impl Ask for RaftRequest {
    const TOPIC: Topic = Topic::Raft;
    type Answer = RaftAnswer;
}

/// The answer to a [`RaftRequest`].
#[derive(Serialize, Deserialize)]
pub enum RaftAnswer {
    /// To `Append`.
    Append(#[serde(with = "wire")] AppendEntriesResponse<TypeConfig>),
    /// To `Vote` and `PreVote`.
    Vote(#[serde(with = "wire")] VoteResponse<TypeConfig>),
    /// To `Snapshot`.
    Snapshot(#[serde(with = "wire")] SnapshotResponse<TypeConfig>),
    /// To `Transfer`.
    Transfer(#[serde(with = "wire")] TransferLeaderResponse<TypeConfig>),
}

/// Asks the leader to commit a change.
#[derive(Serialize, Deserialize)]
pub struct Propose(pub PackedCommand);

impl Ask for Propose {
    const TOPIC: Topic = Topic::Propose;
    type Answer = Proposed;
}

/// A node that hears no leader asks a member which nodes vote.
#[derive(Serialize, Deserialize)]
pub struct WhoVotes;

impl Ask for WhoVotes {
    const TOPIC: Topic = Topic::Voters;
    type Answer = Voters;
}

/// The voters, as far as one node knows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Voters {
    /// In any of the voter sets of the newest membership in its log.
    pub voters: BTreeSet<NodeId>,
    /// Directors with their addresses, which can be asked, too.
    pub directors: BTreeMap<NodeId, SocketAddr>,
}

/// The result of a proposal at one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Proposed {
    /// Committed, applied.
    Done(AppliedEntry),
    /// This node does not lead. Nothing was written.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The change may or may not be committed.
    Unknown(String),
    /// The sender may not have this changed. Nothing was written.
    Forbidden(String),
}

/// A snapshot as it lies on disk and goes over the network. It holds secrets, so Debug tells its length only.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredSnapshot {
    /// Up to where, and the membership there.
    #[serde(with = "wire")]
    pub meta: SnapshotMeta,
    /// The state, encoded by the state machine.
    #[serde(with = "serde_bytes")]
    pub data: Vec<u8>,
}

impl fmt::Debug for StoredSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredSnapshot").field("meta", &self.meta).field("bytes", &self.data.len()).finish()
    }
}

/// Asks a member how far its replica is.
#[derive(Serialize, Deserialize)]
pub struct FetchState {
    /// The state itself is wanted, too.
    pub snapshot: bool,
    /// An entry of the sender's log; the answer says whether the receiver has it.
    #[serde(with = "wire")]
    pub entry: Option<LogId>,
}

impl Ask for FetchState {
    const TOPIC: Topic = Topic::State;
    type Answer = StateAnswer;
}

/// The answer to [`FetchState`].
#[derive(Serialize, Deserialize)]
pub struct StateAnswer {
    /// The member that answers.
    pub node: NodeId,
    /// Its current term.
    pub term: u64,
    /// The last entry that it has applied.
    #[serde(with = "wire")]
    pub applied: Option<LogId>,
    /// The revision of its rules.
    pub revision: u64,
    /// Its log lacks [`FetchState::entry`].
    pub lacks_entry: bool,
    /// Its state, if that was requested.
    pub snapshot: Option<StoredSnapshot>,
}
