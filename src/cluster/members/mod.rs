//! Cluster membership: founding, joining, certificates, key rotation, address changes, leaving,
//! backup and recovery.
//!
//! [`init`] founds a cluster and [`join`] requests admission to one. [`ClusterMember`] is a running
//! member, and serves other nodes' join and certificate requests.

pub mod address_task;
mod admission;
mod admit;
mod backup;
mod certify;
mod clone_check;
mod contact_task;
pub mod expiry_task;
mod handler;
mod init;
mod io;
mod join;
mod join_settings;
pub mod key_inventory;
mod locate;
mod member;
mod message;
mod recent_admissions;
mod recover;
mod recovery_plan;
mod rejoin;
mod removal_check;
mod renewal;
pub mod renewal_task;
pub mod request;
pub mod rotation_task;

pub use backup::{Backup, MAX_BACKUP_BYTES};
pub use certify::CertifyError;
pub use clone_check::{CloneError, refuse_clone};
pub use init::{FoundedCluster, InitError, InitSettings, init};
pub use io::identity::{IdentityError, NodeIdentity};
pub use join::{JoinError, JoinSettings, UNREACHABLE_HINT, join};
pub use join_settings::{external_credentials, gossip_seeds, join_settings};
pub use member::{ClusterMember, MemberSettings, MemberStartError};
#[cfg(any(test, feature = "testing"))]
pub use message::Locate;
pub use message::{CertifyRequest, FetchAuthorityKey};
pub use recover::{RecoverError, Recovery};
pub use rejoin::RejoinError;
pub use removal_check::RemovalCheck;
pub use request::{JoinAccepted, JoinRefusal, JoinRequest, SignedJoin};
