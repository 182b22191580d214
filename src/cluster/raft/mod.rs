//! Raft: openraft with a durable log, over the RPC layer.
//!
//! [`RaftNode`] is the agent's handle. Around it are tasks that propose changes, publish the
//! [`RaftView`], serve other members' requests, send heartbeats and choose the voters.

mod effective_membership;
mod fault;
mod format3;
mod handler;
mod heartbeat_task;
mod higher_term;
pub mod io;
mod membership_observer;
pub mod message;
mod node;
pub mod packed_command;
mod permissions;
mod propose;
mod quorum_flag;
mod recipients;
pub mod record;
mod replacement;
mod sender_trust;
mod slow_disk;
mod timing;
pub mod types;
mod view_task;
mod voter_lookup;
mod voters;
mod wire;

pub use fault::{RaftFault, RaftStartError};
pub(crate) use io::disk::migration::MIGRATION_FILES;
pub use io::state_machine::{AppliedState, decode as decode_state};
pub(crate) use io::store_error::RejoinHint;
pub use io::{
    disk::format_at as log_format_at, state_machine::VERSION as SNAPSHOT_VERSION,
    store_error::StoreError,
};
pub use membership_observer::{MembershipObserver, MembershipObserverError};
pub use message::Proposed;
pub(crate) use node::{BootstrapError, Founder, bootstrap, create_log, discard_log};
pub use node::{FetchedState, NewerReplica, RaftNode, RaftSettings};
pub use propose::{Committed, NotLeading, ProposeError};
pub use replacement::{LogPosition, Replacement};
pub use types::{AppliedEntry, RaftMember};
pub(crate) use voters::Liveness;
pub use voters::{MAX_VOTERS, Precedence, precedence, voter_limit};

#[cfg(feature = "testing")]
pub use wire::{Wire, Wired};

use lvs_model::NodeId;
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
    /// The state has been restored up to the last stored commit index, so it is safe to act on.
    pub loaded: bool,
    /// Set permanently once this node is no longer a member, with the reason and the next step.
    pub refused: Option<String>,
    /// Set while TLS fails with every reachable member, with one of the errors.
    pub untrusted: Option<String>,
}
