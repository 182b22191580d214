//! The Raft voters, in the form in which the lease protocol counts majorities.

use crate::NodeId;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// Raft log id of a membership entry, in log order.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct MembershipId {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    pub leader: NodeId,
    pub index: u64,
}

/// The voters according to one Raft membership entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LeaseMembership {
    pub id: MembershipId,
    /// One voter set, or two during joint consensus.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// Lease addresses of the voters' guards.
    pub addresses: BTreeMap<NodeId, SocketAddr>,
}

impl LeaseMembership {
    /// Every voter of every set, without duplicates.
    pub fn all_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        let is_new =
            |nth: usize, voter: &NodeId| !self.voters[..nth].iter().any(|set| set.contains(voter));
        self.voters
            .iter()
            .enumerate()
            .flat_map(move |(nth, set)| set.iter().copied().filter(move |voter| is_new(nth, voter)))
    }

    pub fn has_voter(&self, node: NodeId) -> bool {
        self.voters.iter().any(|set| set.contains(&node))
    }
}
