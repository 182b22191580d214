//! A running cluster member: its Raft and the services that it offers to other members.

use super::{io::identity::NodeIdentity, recent_admissions::RecentAdmissions};
use crate::{raft::RaftNode, rpc::RequestInbox};
use lvs_transport::bulk_message::BulkInbox;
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
    bulk_inbox: BulkInbox,
    request_inbox: RequestInbox,
}

impl ClusterMember {
    pub fn raft(&self) -> &RaftNode {
        &self.inner.raft
    }

    /// The inbox for other members' bulk messages.
    pub fn bulk_inbox(&self) -> &BulkInbox {
        &self.inner.bulk_inbox
    }

    /// The inbox for other members' requests about this machine.
    pub fn request_inbox(&self) -> &RequestInbox {
        &self.inner.request_inbox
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
