//! Cluster membership: founding, joining, certificates, key rotation, address changes, leaving,
//! backup and recovery.
//!
//! - `init` founds a cluster and `join` requests admission to one, with the types in `request`.
//!   `path_check_io` then tests that the leader and the new member reach each other.
//! - `enrol` lets directors do both by themselves, with a shared secret.
//! - `member` has [`ClusterMember`], a running member. Its `handler` routes other nodes' requests
//!   to `admit` (which applies the rules in `admission`), `certify` and `locate`.
//! - `renewal_task` and `rotation_task` replace certificates and keys. `rejoin` catches up after a
//!   missed CA rotation.
//! - `address_task` and `clone_check` handle moved and cloned machines. `contact_task` notices that
//!   this node was removed.
//! - `backup`, `recovery_plan` and `recover` rebuild a cluster that has lost its quorum.
//!   `recovery_survey_io` first asks the other members, and `recovery_report` tells the effects.

pub mod address_task;
mod admission;
mod admit;
mod backup;
mod certify;
mod clone_check;
mod contact_task;
pub mod deadline_task;
pub mod enrol;
mod handler;
mod init;
mod io;
mod join;
mod join_settings;
mod key_inventory;
mod locate;
mod member;
mod message;
mod path_check_io;
mod recent_admissions;
mod recover;
mod recovery_plan;
mod recovery_report;
mod recovery_survey_io;
mod rejoin;
mod removal_check;
mod renewal;
pub mod renewal_task;
mod request;
pub mod rotation_task;
mod trust_reports;

pub use backup::{Backup, BackupError, MAX_BACKUP_BYTES};
pub use certify::CertifyError;
pub use clone_check::{CloneError, refuse_clone};
pub use init::{FoundedCluster, InitError, InitSettings, init};
pub use io::identity::{IdentityError, NodeIdentity};
pub use io::past::Past;
pub use join::{JoinError, JoinSettings, UNREACHABLE_HINT, join, join_with_retries};
pub use join_settings::{external_credentials, gossip_seeds, join_settings};
pub use key_inventory::key_inventory;
pub use locate::listed_members;
pub use member::{ClusterMember, MemberSettings, MemberStartError};
pub use path_check_io::{PathFault, check_paths};
pub use recover::{RecoverError, Recovery};
pub use recovery_report::RecoveryReport;
pub use rejoin::RejoinError;
pub use removal_check::RemovalCheck;
pub use request::{JoinAccepted, JoinRefusal, JoinRequest, SignedJoin};

#[cfg(any(test, feature = "testing"))]
pub use {
    message::{CertifyRequest, CheckPath, FetchAuthorityKey, Locate},
    request::MAX_JOIN_REQUEST_BYTES,
};
