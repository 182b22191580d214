//! A running cluster member: its Raft and the services that it offers to other members.

use super::{
    admit::Admitter,
    certify::Certifier,
    contact_task,
    enrol::{Enroller, Remedy},
    handler::MemberHandler,
    io::identity::NodeIdentity,
    rejoin::{RejoinError, rejoin},
};
use crate::{
    raft::{self, MembershipObserver, RaftNode, RaftServer, RaftSettings, RaftStartError},
    rpc::RequestInbox,
};
use lvs_config::EnrolConfig;
use lvs_model::NodeName;
use lvs_transport::{bulk_message::BulkInbox, tls::Credentials, token::JoinToken};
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
    pub enrol: Option<EnrolConfig>,
}

#[derive(Debug, thiserror::Error)]
pub enum MemberStartError {
    #[error(
        "cannot listen on {addr} (TCP): check that this machine has the address and that no \
         other agent is running"
    )]
    Listen {
        addr: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}

/// A handle to this node's membership. Clones share state.
#[derive(Clone)]
pub struct ClusterMember {
    raft: RaftNode,
    admitter: Admitter,
    certifier: Certifier,
    enroller: watch::Sender<Option<Arc<Enroller>>>,
    credentials: Credentials,
    data_dir: PathBuf,
    bulk_inbox: BulkInbox,
    request_inbox: RequestInbox,
}

impl ClusterMember {
    /// Starts the member. On return, [`RaftNode::state`] includes everything known to be committed
    /// at the last stop.
    ///
    /// `live` lists the nodes that gossip considers reachable. Cancelling `shutdown` hands over
    /// leadership and closes the log, after which [`RaftNode::stopped`] resolves.
    ///
    /// # Errors
    /// The log is unusable, or the address is in use.
    pub async fn start(
        settings: MemberSettings,
        membership_observer: Arc<dyn MembershipObserver>,
        live: watch::Receiver<BTreeSet<NodeName>>,
        shutdown: CancellationToken,
    ) -> Result<Self, MemberStartError> {
        let MemberSettings { data_dir, identity, addr, credentials, enrol } = settings;
        // Bind first, so that a repeatedly failing start does not read the log each time.
        let listener = TcpListener::bind(addr)
            .await
            .map_err(|source| MemberStartError::Listen { addr, source })?;
        let NodeIdentity { cluster_id, node_id, name, timing, bootstrap_peers } = identity;
        let settings = RaftSettings {
            data_dir: data_dir.clone(),
            cluster_id,
            me: node_id,
            name,
            timing,
            bootstrap_peers,
            credentials: credentials.clone(),
        };
        let raft = raft::start(settings, membership_observer, live, shutdown.clone()).await?;
        let member = Self {
            raft: raft.clone(),
            admitter: Admitter::new(raft.clone()),
            certifier: Certifier::new(raft.clone(), data_dir.clone()),
            enroller: watch::Sender::new(None),
            credentials: credentials.clone(),
            data_dir,
            bulk_inbox: BulkInbox::default(),
            request_inbox: RequestInbox::default(),
        };
        member.set_enrol(enrol, addr);
        raft.serve(listener, credentials, Arc::new(member.handler(addr)));
        let contact = contact_task::run(raft.clone(), shutdown.clone());
        raft.tasks().spawn("lost contact", &shutdown, contact);
        let removal = raft::store_removal(raft.clone(), member.data_dir.clone(), shutdown.clone());
        raft.tasks().spawn("removal", &shutdown, removal);
        Ok(member)
    }

    /// Puts this `[enrol]` in force on the member that listens on `addr`.
    pub fn set_enrol(&self, enrol: Option<EnrolConfig>, addr: SocketAddr) {
        let enroller = enrol
            .map(|enrol| Enroller::new(self.raft.clone(), enrol, addr, self.credentials.clone()));
        self.enroller.send_replace(enroller.map(Arc::new));
    }

    fn handler(&self, addr: SocketAddr) -> MemberHandler {
        let Self { raft, admitter, certifier, enroller, bulk_inbox, request_inbox, .. } =
            self.clone();
        let raft_server = RaftServer::new(raft.clone());
        MemberHandler {
            raft,
            raft_server,
            admitter,
            certifier,
            enroller,
            addr,
            bulk_inbox,
            request_inbox,
        }
    }

    pub fn raft(&self) -> &RaftNode {
        &self.raft
    }

    /// The inbox for other members' bulk messages.
    pub fn bulk_inbox(&self) -> &BulkInbox {
        &self.bulk_inbox
    }

    /// The inbox for other members' requests about this machine.
    pub fn request_inbox(&self) -> &RequestInbox {
        &self.request_inbox
    }

    /// Resolves if this director has `[enrol]`, and either the others have lost their data and with
    /// it the quorum, or its own data is outdated for good. Cancel-safe.
    pub async fn needed_remedy(&self) -> Remedy {
        let enroller = self.enroller.borrow().clone();
        match enroller {
            Some(enroller) => enroller.needed_remedy().await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn certifier(&self) -> &Certifier {
        &self.certifier
    }

    /// Obtains a new certificate with a join token, after this node has missed a CA rotation.
    /// Returns it followed by the token's CA (DER). Writes nothing.
    pub async fn rejoin(
        &self,
        seeds: &[SocketAddr],
        token: &JoinToken,
    ) -> Result<Vec<Vec<u8>>, RejoinError> {
        rejoin(&self.raft, &self.data_dir, seeds, token).await
    }
}

#[cfg(test)]
mod tests;
