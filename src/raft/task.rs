//! The handle of this node's Raft. `start` makes it, `stop` ends it.

use super::{
    RaftView,
    fault::RaftFault,
    io::{
        log_store::LogStore,
        state_machine::{AppliedState, StateMachine},
    },
    timing::RaftTiming,
    types::{LogId, TypeConfig, Vote},
    voters::Liveness,
    vouching::Vouched,
};
use crate::{
    clock::BootInstant,
    model::{Event, NodeId, NodeName},
    peers::{Directory, Peers, Published},
    rules::ClusterState,
    tasks::Tasks,
};
use openraft::{Raft, ServerState, async_runtime::WatchReceiver};
use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::{Notify, broadcast, watch};
use tokio_util::sync::CancellationToken;

pub(super) use leader_contact::LeaderContact;

mod found;
mod leader_contact;
pub(super) mod leadership;
mod leave;
mod replica;
mod start;
mod stop;

pub(crate) use found::{FoundError, Founder, create_log, discard_log, found};
pub use replica::{FetchedState, NewerReplica};
pub use start::RaftSettings;

/// openraft with our state machine.
pub(super) type OurRaft = Raft<TypeConfig, StateMachine>;

/// The task that answers other nodes.
const PEER_SERVER: &str = "peer server";

/// This node's Raft. Clones are handles to the same.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
}

struct Inner {
    me: NodeId,
    name: NodeName,
    directory: Directory,
    timing: RaftTiming,
    /// How long a lease of a VIP lasts.
    ttl: Duration,
    raft: OurRaft,
    log: LogStore,
    peers: Peers,
    leader_contact: LeaderContact,
    vouched: Mutex<Vouched>,
    doubts: Notify,
    leaving: AtomicBool,
    live: watch::Receiver<BTreeSet<NodeName>>,
    published: watch::Receiver<Published>,
    /// For the one who writes them down.
    events: Mutex<Option<broadcast::Receiver<Arc<Vec<Event>>>>>,
    state: watch::Receiver<Arc<ClusterState>>,
    first_state: watch::Receiver<Arc<ClusterState>>,
    applied: watch::Receiver<Arc<AppliedState>>,
    /// See [`RaftNode::last_conflict`].
    conflict: Mutex<Option<(NodeId, BootInstant)>>,
    /// The last entry that this node has acknowledged as stored, and to which leader.
    acknowledged: Mutex<Option<(Vote, LogId)>>,
    view: watch::Receiver<RaftView>,
    liveness: watch::Receiver<Arc<Liveness>>,
    fault: watch::Receiver<Option<RaftFault>>,
    /// Cancelled when the agent wants Raft to stop: no new work is begun.
    shutdown: CancellationToken,
    /// Cancelled when leadership is handed over: no question is answered any more.
    halt: CancellationToken,
    tasks: Tasks,
    stopped: CancellationToken,
}

impl RaftNode {
    /// The cluster's state as far as this node has applied it.
    pub fn state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.state.clone()
    }

    /// The same, for the one task that runs before all others when it changes: that which carries it into the kernel.
    pub fn first_state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.first_state.clone()
    }

    /// The leader, voters and quorum, as far as this node knows.
    pub fn view(&self) -> watch::Receiver<RaftView> {
        self.inner.view.clone()
    }

    /// This node's number.
    pub fn id(&self) -> NodeId {
        self.inner.me
    }

    /// The cluster's identity.
    pub fn cluster_id(&self) -> &str {
        self.inner.directory.cluster_id()
    }

    /// Whether this node leads and a majority has acknowledged it within the last election timeout: it may commit verdicts.
    pub fn is_leader_with_quorum(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        metrics.state == ServerState::Leader && leadership::has_quorum(&metrics, self.leader_contact(), self.timing())
    }

    /// See [`leadership::is_leaderless`].
    pub(super) fn is_leaderless(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        leadership::is_leaderless(&metrics, self.leader_contact(), self.timing())
    }

    /// Returns when Raft, or a task of it, has stopped by itself: a full disk, a guard that does not answer, a bug. Never returns otherwise.
    pub async fn failed(&self) -> RaftFault {
        let mut fault = self.inner.fault.clone();
        loop {
            if let Some(fault) = fault.borrow_and_update().clone() {
                return fault;
            }
            if fault.changed().await.is_err() {
                // The end of the task that watches for faults is a fault, too.
                return self.inner.tasks.failed().await.into();
            }
        }
    }

    /// Stops it and returns when it has stopped. Cancelling the token given to [`RaftNode::start`] and waiting for [`RaftNode::stopped`] is the same.
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        self.stopped().await;
    }

    /// Returns when it has stopped and its file is closed.
    pub async fn stopped(&self) {
        self.inner.stopped.cancelled().await;
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.inner.tasks
    }

    pub(super) fn fault(&self) -> Option<RaftFault> {
        self.inner.fault.borrow().clone()
    }

    /// This node's name.
    pub fn name(&self) -> &NodeName {
        &self.inner.name
    }

    /// The members of the cluster, as this node knows them.
    pub fn directory(&self) -> &Directory {
        &self.inner.directory
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.inner.leaving.load(Ordering::Relaxed)
    }

    /// Notes that this node is leaving, so that its removal by others is no fault.
    pub(crate) fn set_leaving(&self, leaving: bool) {
        self.inner.leaving.store(leaving, Ordering::Relaxed);
    }

    pub(crate) fn timing(&self) -> RaftTiming {
        self.inner.timing
    }

    /// How long a lease of a VIP lasts.
    pub(super) fn ttl(&self) -> Duration {
        self.inner.ttl
    }

    pub(super) fn raft(&self) -> &OurRaft {
        &self.inner.raft
    }

    /// openraft itself, for tests of whole clusters.
    #[cfg(test)]
    pub(crate) fn openraft(&self) -> &OurRaft {
        self.raft()
    }

    /// Whether `id` was lately reported to be a voter.
    #[cfg(test)]
    pub(crate) fn is_vouched_for(&self, id: NodeId) -> bool {
        use crate::clock::{BootClock, Clock};
        self.vouched().has(id, BootClock.now())
    }

    pub(super) fn log(&self) -> &LogStore {
        &self.inner.log
    }

    /// The connections to other members.
    pub fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    /// The nodes that were reported to be voters.
    pub(super) fn vouched(&self) -> MutexGuard<'_, Vouched> {
        self.inner.vouched.lock().expect("no holder of this lock panics")
    }

    /// Notified whenever a message was refused whose sender others may know to be a voter.
    pub(super) fn doubts(&self) -> &Notify {
        &self.inner.doubts
    }

    pub(super) fn acknowledged(&self) -> MutexGuard<'_, Option<(Vote, LogId)>> {
        self.inner.acknowledged.lock().expect("no holder of this lock panics")
    }

    pub(super) fn leader_contact(&self) -> &LeaderContact {
        &self.inner.leader_contact
    }

    pub(crate) fn live(&self) -> watch::Receiver<BTreeSet<NodeName>> {
        self.inner.live.clone()
    }

    /// The liveness of the members: heard or silent, since when.
    pub(crate) fn liveness(&self) -> Arc<Liveness> {
        self.inner.liveness.borrow().clone()
    }

    /// What the entries of the log have changed since this node's Raft was started, those that it has applied again at its start among them. `None` if
    /// somebody has taken it.
    pub fn take_events(&self) -> Option<broadcast::Receiver<Arc<Vec<Event>>>> {
        self.inner.events.lock().expect("no holder of this lock panics").take()
    }

    pub(crate) fn published(&self) -> watch::Receiver<Published> {
        self.inner.published.clone()
    }
}
