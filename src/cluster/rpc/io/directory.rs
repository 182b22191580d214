//! Looks up cluster members and their addresses.

use crate::rpc::{
    address_hints::AddressHints,
    hello::HelloRefusal,
    identify::{BootstrapPeer, KnownMembers, PeerStatus},
};
use lvs_base::clock::{BootClock, Clock};
use lvs_model::{Level, NodeId, NodeName, state::ClusterState};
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
    cluster_id: Arc<str>,
    published: watch::Receiver<PublishedState>,
    bootstrap_peers: Arc<[BootstrapPeer]>,
    address_hints: Arc<Mutex<AddressHints>>,
}

impl Directory {
    pub fn new(
        cluster_id: &str,
        published: watch::Receiver<PublishedState>,
        bootstrap_peers: &[BootstrapPeer],
    ) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            published,
            bootstrap_peers: bootstrap_peers.into(),
            address_hints: Arc::default(),
        }
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The cluster's level, as applied on this node.
    pub fn level(&self) -> Level {
        self.published.borrow().state.level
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

    /// Number of members other than `me`, which may itself have been removed.
    pub fn other_member_count(&self, me: NodeId) -> usize {
        self.with_members(|known| {
            let members = known.state.nodes.values().filter(|record| record.id != me).count();
            members.max(known.bootstrap_peers.iter().filter(|peer| peer.id != me).count())
        })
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
        f(&KnownMembers {
            cluster_id: &self.cluster_id,
            state: &state,
            bootstrap_peers: &self.bootstrap_peers,
        })
    }
}
