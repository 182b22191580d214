//! The members of the cluster, as this node knows them at this moment.

use crate::{
    clock::{BootClock, Clock},
    link::certificate::Certificate,
    model::{Level, NodeId, NodeName},
    peers::{
        hello::HelloRefusal,
        identify::{BootstrapPeer, KnownMembers, PeerStatus},
        sightings::Sightings,
    },
    rules::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard},
};
use tokio::sync::watch;

/// The cluster's state as this node has applied it.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// The state.
    pub state: Arc<ClusterState>,
    /// Index of the last log entry in it.
    pub applied: u64,
    /// The voters of the last membership in it, of all its voter sets.
    pub voters: BTreeSet<NodeId>,
}

/// Looks members up in the state, and before there is any, among the bootstrap peers. Clones share it.
#[derive(Clone)]
pub struct Directory {
    cluster_id: Arc<str>,
    published: watch::Receiver<Published>,
    bootstrap_peers: Arc<[BootstrapPeer]>,
    sightings: Arc<Mutex<Sightings>>,
}

impl Directory {
    /// The directory of this cluster.
    pub fn new(cluster_id: &str, published: watch::Receiver<Published>, bootstrap_peers: &[BootstrapPeer]) -> Self {
        Self { cluster_id: cluster_id.into(), published, bootstrap_peers: bootstrap_peers.into(), sightings: Arc::default() }
    }

    /// The cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The cluster's level, as far as this node has applied the log.
    pub fn level(&self) -> Level {
        self.published.borrow().state.level
    }

    /// The members when this node joined.
    pub fn bootstrap_peers(&self) -> &[BootstrapPeer] {
        &self.bootstrap_peers
    }

    /// The status of the holder of `certificate`, if it is the node that it `says`.
    ///
    /// # Errors
    /// The reason for which its messages are refused.
    pub fn status(&self, certificate: &Certificate, says: NodeId) -> Result<PeerStatus, HelloRefusal> {
        self.look(|known| known.status(certificate, says))
    }

    /// The name of the node with this number.
    pub fn name_of(&self, id: NodeId) -> Option<NodeName> {
        self.look(|known| known.name_of(id))
    }

    /// Whether `id` votes by the committed membership.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.published.borrow().voters.contains(&id)
    }

    /// The address of the member with this number: the one it has announced, else the recorded one.
    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        let moved = self.moved().get(&id).copied();
        self.look(|known| known.state.node_by_id(id).map(|record| moved.unwrap_or(record.addr)))
    }

    /// Reaches a member at `addr` for a while, although the state has another address for it.
    pub fn note_move(&self, id: NodeId, addr: SocketAddr) {
        self.sightings().note_move(id, addr, BootClock.now());
    }

    /// The addresses of [`Directory::note_move`].
    pub fn moved(&self) -> BTreeMap<NodeId, SocketAddr> {
        self.sightings().moved(BootClock.now()).collect()
    }

    /// Notes a connection, if the state has no member at its address.
    pub(super) fn note_caller(&self, ip: IpAddr) {
        if self.look(|known| known.state.node_at(ip.to_canonical()).is_none()) {
            self.sightings().note_caller(ip.to_canonical(), BootClock.now());
        }
    }

    /// The machines that have connected lately without being known as members, assuming that they
    /// listen at the port of the member `me`. A director that this node has not heard of is one.
    pub fn unknown_callers(&self, me: NodeId) -> Vec<SocketAddr> {
        let Some(own) = self.address_of(me) else { return Vec::new() };
        self.sightings().callers(BootClock.now()).map(|ip| SocketAddr::new(ip, own.port())).collect()
    }

    fn sightings(&self) -> MutexGuard<'_, Sightings> {
        self.sightings.lock().expect("no holder of this lock panics")
    }

    /// How many members there are besides this one, which may be none any more.
    pub fn others(&self, me: NodeId) -> usize {
        self.look(|known| {
            let members = known.state.nodes.values().filter(|record| record.id != me).count();
            members.max(known.bootstrap_peers.iter().filter(|met| met.id != me).count())
        })
    }

    /// Whether a member has this address.
    pub fn is_members(&self, address: IpAddr) -> bool {
        let has_moved_there = self.moved().values().any(|addr| addr.ip() == address);
        self.look(|known| {
            has_moved_there
                || known.state.node_at(address).is_some()
                || known.bootstrap_peers.iter().any(|met| met.addr.ip() == address)
        })
    }

    fn look<T>(&self, how: impl FnOnce(&KnownMembers<'_>) -> T) -> T {
        let state = self.published.borrow().state.clone();
        how(&KnownMembers { cluster_id: &self.cluster_id, state: &state, bootstrap_peers: &self.bootstrap_peers })
    }
}
