//! Cluster membership: founding, joining, certificates, key rotation, address changes, leaving,
//! backup and recovery.
//!
//! [`init`] founds a cluster and [`join`] requests admission to one. [`ClusterMember`] is a running
//! member, and serves other nodes' join and certificate requests.

pub mod address_task;
mod admission;
mod admit_task;
mod answer_task;
mod backup;
mod certify_task;
mod clone_task;
pub mod expiry_task;
mod init_task;
mod io;
mod join_settings;
mod join_task;
pub mod key_inventory;
mod locate_task;
mod lost_contact_task;
mod message;
mod recent_admissions;
mod recover_task;
mod recovery;
mod rejoin_task;
pub mod removal_check;
mod renewal;
pub mod renewal_task;
pub mod request;
pub mod rotation_task;
mod task;

pub use backup::{Backup, MAX_BACKUP_BYTES};
pub use certify_task::CertifyError;
pub use clone_task::{CloneError, refuse_clone};
pub use init_task::{FoundedCluster, InitError, InitSettings, init};
pub use io::identity::{IdentityError, NodeIdentity};
pub use join_settings::{external, gossip_seeds, join_settings};
pub use join_task::{JoinError, JoinSettings, UNREACHABLE_HINT, join};
#[cfg(any(test, feature = "testing"))]
pub use message::Locate;
pub use message::{AuthorityKeyOf, CertifyRequest};
pub use recover_task::{RecoverError, Recovery};
pub use rejoin_task::RejoinError;
pub use request::{JoinAccepted, JoinRefusal, JoinRequest, SignedJoin};
pub use task::{ClusterMember, MemberSettings, MemberStartError};
