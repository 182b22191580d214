//! Starts a member: binds its port, starts Raft and serves other nodes.

use super::{ClusterMember, Inner};
use crate::{
    members::{contact_task, io::identity::NodeIdentity},
    raft::{MembershipObserver, RaftNode, RaftSettings, RaftStartError},
};
use lvs_model::NodeName;
use lvs_transport::tls::Credentials;
use std::{collections::BTreeSet, io, net::SocketAddr, path::PathBuf, sync::Arc};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
pub struct MemberSettings {
    pub data_dir: PathBuf,
    pub identity: NodeIdentity,
    /// The TCP listen address. Gossip uses the same port for UDP.
    pub addr: SocketAddr,
    /// Updated in place by certificate renewal.
    pub credentials: Credentials,
}

#[derive(Debug, thiserror::Error)]
pub enum MemberStartError {
    #[error(
        "cannot listen on {addr} (TCP): check that this machine has the address and that no other agent is running"
    )]
    Listen {
        addr: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}

impl ClusterMember {
    /// Starts the member. See [`RaftNode::start`] for `live`, `shutdown` and the state on return.
    ///
    /// # Errors
    /// The log is unusable, or the address is in use.
    pub async fn start(
        settings: MemberSettings,
        membership_observer: Arc<dyn MembershipObserver>,
        live: watch::Receiver<BTreeSet<NodeName>>,
        shutdown: CancellationToken,
    ) -> Result<Self, MemberStartError> {
        let MemberSettings { data_dir, identity, addr, credentials } = settings;
        // Bind first, so that a repeatedly failing start does not read the log each time.
        let listener = TcpListener::bind(addr)
            .await
            .map_err(|source| MemberStartError::Listen { addr, source })?;
        let NodeIdentity { cluster_id, node_id, name, timing, bootstrap_peers } = identity.clone();
        let raft = RaftSettings {
            data_dir: data_dir.clone(),
            cluster_id,
            me: node_id,
            name,
            timing,
            bootstrap_peers,
            credentials: credentials.clone(),
        };
        let raft = RaftNode::start(raft, membership_observer, live, shutdown.clone()).await?;
        let inner = Inner {
            raft: raft.clone(),
            addr,
            data_dir,
            identity,
            recent_admissions: Default::default(),
            bulk_inbox: Default::default(),
            request_inbox: Default::default(),
        };
        let member = Self { inner: Arc::new(inner) };
        raft.serve(listener, credentials, Arc::new(member.clone()));
        raft.tasks().spawn(
            "lost contact",
            &shutdown,
            contact_task::run(member.clone(), shutdown.clone()),
        );
        Ok(member)
    }
}
