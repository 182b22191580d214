//! Raft: openraft with a durable log, over the RPC layer.
//!
//! - `node` has [`RaftNode`], the handle. `task` starts it, and `proposer` commits changes.
//! - `voters` chooses the voters and changes the membership.
//! - `heartbeat_task` sends the leader's heartbeats, and `view_task` publishes the [`RaftView`].
//! - `sender_trust`, `higher_term` and `permissions` decide which messages are accepted.
//! - `dispute` decides between the states of a pair whose nodes disagree on the voter.
//! - `io::acting_state` and `own_maintenance_task` end this node's maintenance without a quorum.
//! - `io` has the log, the state machine, and the RPC client and server.
//! - `message`, `wire`, `record` and `format3` define the bytes on the network and on disk.

mod dispute;
mod effective_membership;
mod fault;
mod format3;
mod heartbeat_task;
mod higher_term;
mod io;
mod leader_contact;
mod leadership;
mod membership_observer;
pub(crate) mod message;
mod node;
mod own_maintenance_task;
pub(crate) mod packed_command;
mod permissions;
mod proposer;
mod quorum_flag;
mod recipients;
mod record;
mod removal_task;
mod replacement;
mod sender_trust;
mod slow_disk;
mod task;
mod timing;
pub(crate) mod types;
mod view;
mod view_task;
mod voters;
mod wire;

pub use dispute::Ruling;
pub use fault::{RaftFault, RaftStartError};
pub use io::disk::migration::BACKUP_BEFORE_FINISH;
pub use io::{
    discarded::Discarded,
    disk::format_at as log_format_at,
    state_machine::{AppliedState, VERSION as SNAPSHOT_VERSION, decode as decode_state},
    store_error::StoreError,
};
pub use membership_observer::{MembershipObserver, MembershipObserverError};
pub use message::Proposed;
pub use node::{FetchedState, OtherReplica, RaftNode};
pub use proposer::{Committed, ProposeError};
pub use replacement::{LogPosition, Replacement};
pub use types::{AppliedEntry, RaftMember};
pub use view::RaftView;
pub use voters::{MAX_VOTERS, Precedence, precedence, voter_limit};

pub(crate) use io::{
    bootstrap::{BootstrapError, Founder, bootstrap, create_log, discard_log},
    discarded::{DISCARDED_FILES, SUPERSEDED_FILE},
    disk::migration::MIGRATION_FILES,
    own_maintenance::MAINTENANCE_END_FILE,
    raft_server::RaftServer,
    removal::REMOVAL_FILE,
    store_error::RejoinHint,
};
pub(crate) use node::RaftSettings;
pub(crate) use proposer::NotLeading;
pub(crate) use removal_task::store_removal;
pub(crate) use replacement::after_recovery;
pub(crate) use task::start;
pub(crate) use voters::MemberLiveness;

/// Internals for the fuzz targets and the release tests.
#[cfg(feature = "testing")]
pub mod testing {
    pub use super::{
        io::{disk::LogOwner, log_store::LogStore, state_machine::StateMachine},
        message::*,
        packed_command::PackedCommand,
        types::{
            AppendResponse, LogId, RaftLogEntry, SnapshotMeta, StoredMembership, TypeConfig, Vote,
        },
        wire::{Wire, Wired},
    };

    pub mod record {
        pub use crate::raft::record::*;
    }

    pub mod state_machine {
        pub use crate::raft::io::state_machine::*;
    }
}
