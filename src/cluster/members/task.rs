//! A running cluster member: its Raft and the services that it offers to other members.

use super::{io::identity::NodeIdentity, recent_admissions::RecentAdmissions};
use lvs_transport::parcel::ParcelInbox;
use crate::{rpc::VisitInbox, raft::RaftNode};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::Mutex;

mod start;

pub use start::{MemberSettings, MemberStartError};

/// A handle to this node's membership. Clones share state.
#[derive(Clone)]
pub struct ClusterMember {
    inner: Arc<Inner>,
}

struct Inner {
    raft: RaftNode,
    addr: SocketAddr,
    data_dir: PathBuf,
    identity: NodeIdentity,
    recent_admissions: Mutex<RecentAdmissions>,
    parcels: ParcelInbox,
    visits: VisitInbox,
}

impl ClusterMember {
    pub fn raft(&self) -> &RaftNode {
        &self.inner.raft
    }

    /// The inbox for other members' bulk messages.
    pub fn parcels(&self) -> &ParcelInbox {
        &self.inner.parcels
    }

    /// The inbox for other members' requests about this machine.
    pub fn visits(&self) -> &VisitInbox {
        &self.inner.visits
    }

    pub(super) fn identity(&self) -> &NodeIdentity {
        &self.inner.identity
    }

    pub(super) fn addr(&self) -> SocketAddr {
        self.inner.addr
    }

    pub(super) fn data_dir(&self) -> &Path {
        &self.inner.data_dir
    }

    pub(super) fn recent_admissions(&self) -> &Mutex<RecentAdmissions> {
        &self.inner.recent_admissions
    }
}

#[cfg(test)]
mod tests;
