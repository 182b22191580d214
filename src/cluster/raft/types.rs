//! openraft's type configuration, and conversions to the lease protocol's types.

use super::packed_command::PackedCommand;
use lvs_model::{
    LeaseMembership, Level, MembershipId, NodeId, NodeName, guard_addr, state::CommandRefusal,
};
use openraft::{
    EntryPayload,
    alias::{EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf},
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// The result of applying a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AppliedEntry {
    pub index: u64,
    /// The configuration revision after it.
    pub revision: u64,
    /// It changed the configuration.
    pub changed: bool,
    /// The ID of the affected node, if any, or the reason for rejecting the change.
    pub result: Result<Option<NodeId>, CommandRefusal>,
}

/// A node in the Raft membership.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RaftMember {
    pub name: NodeName,
    /// Its Raft address (TCP).
    pub addr: SocketAddr,
}

impl RaftMember {
    /// The address at which its guard receives lease messages.
    pub fn guard_addr(&self) -> SocketAddr {
        guard_addr(self.addr)
    }
}

/// openraft's storage test suite needs default nodes.
#[cfg(test)]
impl Default for RaftMember {
    fn default() -> Self {
        Self { name: "unknown".parse().unwrap(), addr: SocketAddr::from(([0, 0, 0, 0], 0)) }
    }
}

openraft::declare_raft_types!(
    pub TypeConfig: D = PackedCommand, R = AppliedEntry, NodeId = u64, Node = RaftMember
);

pub type RaftLogEntry = EntryOf<TypeConfig>;
pub type LogId = LogIdOf<TypeConfig>;
pub type Vote = VoteOf<TypeConfig>;
/// A membership with the ID of its log entry.
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// A follower's response to entries or a heartbeat. It names no log ID, since the leader knows
/// those of its request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AppendResponse {
    /// All entries are stored.
    Success,
    /// Entries up to this one are stored. The format allows it, but no node sends it.
    PartialSuccess(Option<LogId>),
    /// The receiver does not have the previous entry.
    Conflict,
    /// The receiver has seen a later vote.
    HigherVote(Vote),
}

/// The level that a build needs to apply the entry.
pub fn level_of(entry: &RaftLogEntry) -> Level {
    match &entry.payload {
        EntryPayload::Normal(command) => command.level(),
        EntryPayload::Blank | EntryPayload::Membership(_) => Level::FIRST,
    }
}

/// Converts a log ID for the lease protocol.
pub fn membership_id(id: &LogId) -> MembershipId {
    MembershipId { term: id.leader_id.term, leader: NodeId(id.leader_id.node_id), index: id.index }
}

/// Converts a membership for the lease protocol.
pub fn lease_membership(stored: &StoredMembership) -> LeaseMembership {
    let voters = stored
        .membership()
        .get_joint_config()
        .iter()
        .map(|set| set.iter().copied().map(NodeId).collect())
        .collect();
    let addresses = stored
        .membership()
        .voter_ids()
        .filter_map(|id| {
            stored.membership().get_node(&id).map(|node| (NodeId(id), node.guard_addr()))
        })
        .collect();
    LeaseMembership {
        id: stored.log_id().as_ref().map_or_default(membership_id),
        voters,
        addresses,
    }
}
