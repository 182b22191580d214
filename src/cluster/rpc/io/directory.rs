//! Looks up cluster members and their addresses.

use crate::{
    io::BootClock,
    rpc::{
        address_hints::AddressHints,
        hello::HelloRefusal,
        identify::{BootstrapPeer, KnownMembers, PeerStatus},
    },
};
use lvs_base::clock::Clock;
use lvs_model::{
    Level, NodeId, NodeName, NodeRecord,
    state::{ClusterState, TRUST_LEVEL},
};
use lvs_transport::certificate::Certificate;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::sync::watch;

/// The cluster state as applied on this node.
#[derive(Clone, Debug, Default)]
pub struct PublishedState {
    pub state: Arc<ClusterState>,
    /// Index of the last applied log entry.
    pub applied: u64,
    /// The voters of the last applied membership, including both sets during a joint configuration.
    pub voters: BTreeSet<NodeId>,
}

/// Looks up members in the state or, until it arrives, among the bootstrap peers. Clones share
/// state.
#[derive(Clone)]
pub struct Directory {
    me: NodeId,
    cluster_id: Arc<str>,
    published: watch::Receiver<PublishedState>,
    bootstrap_peers: Arc<[BootstrapPeer]>,
    address_hints: Arc<Mutex<AddressHints>>,
    /// CAs (DER) that the state may lack: from a join token, or from before a crash.
    newer_authorities: watch::Sender<Arc<[Vec<u8>]>>,
    /// The level of this node's log when it was opened.
    log_level: Level,
}

impl Directory {
    pub fn new(
        me: NodeId,
        cluster_id: &str,
        published: watch::Receiver<PublishedState>,
        bootstrap_peers: &[BootstrapPeer],
    ) -> Self {
        Self {
            me,
            newer_authorities: watch::Sender::default(),
            log_level: Level::MIN,
            cluster_id: cluster_id.into(),
            published,
            bootstrap_peers: bootstrap_peers.into(),
            address_hints: Arc::default(),
        }
    }

    pub(crate) fn with_log_at(self, log_level: Level) -> Self {
        Self { log_level, ..self }
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub(crate) fn state(&self) -> Arc<ClusterState> {
        self.published.borrow().state.clone()
    }

    /// The level at which this node speaks: the cluster's, but none that is older than the previous
    /// release. A new node replays the log from level 1.
    pub fn level(&self) -> Level {
        self.published.borrow().state.level.max(Level::MIN)
    }

    /// False only until data from before [`TRUST_LEVEL`] has been raised. See [`ClusterState::may_lead`].
    pub fn only_directors_lead(&self) -> bool {
        self.published.borrow().state.level.max(self.log_level) >= TRUST_LEVEL
    }

    /// Sets the trusted CAs (DER) that a lagging state lacks.
    pub(crate) fn set_newer_authorities(&self, authorities: Vec<Vec<u8>>) {
        self.newer_authorities.send_replace(authorities.into());
    }

    /// True if the peer with this certificate and claimed ID is a director.
    pub fn is_director(&self, certificate: &Certificate, claimed: NodeId) -> bool {
        self.with_members(|known| known.is_director(certificate, claimed))
    }

    /// True if the state allows `id` to lead.
    pub fn may_lead(&self, id: NodeId) -> bool {
        self.published.borrow().state.may_lead(id)
    }

    /// The member's record, if certificates come from the built-in CA and so contain its key.
    pub(super) fn certified_record(&self, id: NodeId) -> Option<NodeRecord> {
        let state = self.published.borrow().state.clone();
        state.node_by_id(id).filter(|_| !state.security.uses_external_ca()).cloned()
    }

    /// True if the state shows that `id` was a member and no longer is.
    pub(super) fn was_removed(&self, id: NodeId) -> bool {
        let state = self.published.borrow().state.clone();
        id.0 <= state.next_node && state.node_by_id(id).is_none()
    }

    /// The members at the time this node joined.
    pub fn bootstrap_peers(&self) -> &[BootstrapPeer] {
        &self.bootstrap_peers
    }

    /// Classifies a peer from its certificate and its claimed node ID.
    ///
    /// # Errors
    /// The reason for rejecting the peer.
    pub fn status(
        &self,
        certificate: &Certificate,
        claimed: NodeId,
    ) -> Result<PeerStatus, HelloRefusal> {
        self.with_members(|known| known.status(certificate, claimed))
    }

    pub fn name_of(&self, id: NodeId) -> Option<NodeName> {
        self.with_members(|known| known.name_of(id))
    }

    /// A member's name for messages, or its ID if this node does not know it.
    pub fn label(&self, id: NodeId) -> String {
        self.name_of(id).map_or_else(|| format!("node #{}", id.0), |name| name.to_string())
    }

    /// True if `id` is a voter in the committed membership.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.published.borrow().voters.contains(&id)
    }

    /// A member's announced address if it has moved, otherwise its registered one.
    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        let moved = self.moved().get(&id).copied();
        self.with_members(|known| {
            known.state.node_by_id(id).map(|record| moved.unwrap_or(record.addr))
        })
    }

    /// Temporarily overrides a member's registered address.
    pub fn note_move(&self, id: NodeId, addr: SocketAddr) {
        self.address_hints().note_move(id, addr, BootClock.now());
    }

    /// The current overrides from [`Directory::note_move`].
    pub fn moved(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.address_hints().moved(BootClock.now()).collect()
    }

    /// Records a connection from an address that no member has.
    pub(super) fn note_caller(&self, ip: IpAddr) {
        if self.with_members(|known| known.state.node_at(ip.to_canonical()).is_none()) {
            self.address_hints().note_caller(ip.to_canonical(), BootClock.now());
        }
    }

    /// Addresses that recently connected without being known members, with the port of member `me`.
    /// They may include a director that this node does not know yet.
    pub fn unknown_callers(&self, me: NodeId) -> Vec<SocketAddr> {
        let Some(own) = self.address_of(me) else { return Vec::new() };
        self.address_hints()
            .callers(BootClock.now())
            .map(|ip| SocketAddr::new(ip, own.port()))
            .collect()
    }

    fn address_hints(&self) -> MutexGuard<'_, AddressHints> {
        self.address_hints.lock().expect("the lock is not poisoned")
    }

    /// True if a member has this address.
    pub fn is_member_address(&self, address: IpAddr) -> bool {
        let has_moved_there = self.moved().values().any(|addr| addr.ip() == address);
        self.with_members(|known| {
            has_moved_there
                || known.state.node_at(address).is_some()
                || known.bootstrap_peers.iter().any(|peer| peer.addr.ip() == address)
        })
    }

    fn with_members<T>(&self, f: impl FnOnce(&KnownMembers<'_>) -> T) -> T {
        let state = self.published.borrow().state.clone();
        let newer_authorities = self.newer_authorities.borrow().clone();
        f(&KnownMembers {
            me: self.me,
            newer_authorities: &newer_authorities,
            cluster_id: &self.cluster_id,
            state: &state,
            bootstrap_peers: &self.bootstrap_peers,
        })
    }
}
