//! The handle to this node's Raft.

use super::{
    RaftView,
    fault::RaftFault,
    io::{
        log_store::LogStore,
        state_machine::{AppliedState, StateMachine},
    },
    sender_trust::ReportedVoters,
    timing::RaftTiming,
    types::{LogId, TypeConfig, Vote},
    voters::Liveness,
};
use crate::rpc::{Directory, Peers, PublishedState};
use lvs_base::{clock::BootInstant, tasks::Tasks};
use lvs_model::{Event, NodeId, NodeName, state::ClusterState};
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

mod bootstrap;
mod leader_contact;
pub(super) mod leadership;
mod leave;
mod replica;
mod start;
mod stop;

pub(crate) use bootstrap::{BootstrapError, Founder, bootstrap, create_log, discard_log};
pub use replica::{FetchedState, NewerReplica};
pub use start::RaftSettings;

pub(super) type OpenRaft = Raft<TypeConfig, StateMachine>;

/// Name of the task that serves other nodes' requests.
const PEER_SERVER: &str = "peer server";

/// A handle to this node's Raft. Clones share state.
#[derive(Clone)]
pub struct RaftNode {
    inner: Arc<Inner>,
}

struct Inner {
    me: NodeId,
    name: NodeName,
    directory: Directory,
    timing: RaftTiming,
    /// The duration of a VIP lease.
    ttl: Duration,
    raft: OpenRaft,
    log: LogStore,
    peers: Peers,
    leader_contact: LeaderContact,
    reported_voters: Mutex<ReportedVoters>,
    unknown_sender: Notify,
    leaving: AtomicBool,
    live: watch::Receiver<BTreeSet<NodeName>>,
    published: watch::Receiver<PublishedState>,
    /// Taken once, by the task that records events.
    events: Mutex<Option<broadcast::Receiver<Arc<Vec<Event>>>>>,
    state: watch::Receiver<Arc<ClusterState>>,
    priority_state: watch::Receiver<Arc<ClusterState>>,
    applied: watch::Receiver<Arc<AppliedState>>,
    conflict: Mutex<Option<(NodeId, BootInstant)>>,
    /// The last entry that this node acknowledged as stored, and to which leader.
    acknowledged: Mutex<Option<(Vote, LogId)>>,
    view: watch::Receiver<RaftView>,
    liveness: watch::Receiver<Arc<Liveness>>,
    fault: watch::Receiver<Option<RaftFault>>,
    /// Cancelled to request a stop. No new work starts afterwards.
    shutdown: CancellationToken,
    /// Cancelled once leadership has been handed over. No requests are served afterwards.
    stop_serving: CancellationToken,
    tasks: Tasks,
    stopped: CancellationToken,
}

impl RaftNode {
    /// The cluster state as applied on this node.
    pub fn state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.state.clone()
    }

    /// Like [`RaftNode::state`], but woken first. Reserved for the task that updates the kernel.
    pub fn priority_state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.priority_state.clone()
    }

    pub fn view(&self) -> watch::Receiver<RaftView> {
        self.inner.view.clone()
    }

    pub fn id(&self) -> NodeId {
        self.inner.me
    }

    pub fn cluster_id(&self) -> &str {
        self.inner.directory.cluster_id()
    }

    /// True if this node is the leader and a majority acknowledged it within the last election
    /// timeout, so that it may commit verdicts.
    pub fn is_leader_with_quorum(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        metrics.state == ServerState::Leader
            && leadership::has_quorum(&metrics, self.leader_contact(), self.timing())
    }

    /// True if this node neither follows a leader nor leads with a quorum.
    pub(super) fn is_leaderless(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        leadership::is_leaderless(&metrics, self.leader_contact(), self.timing())
    }

    /// Resolves if Raft or one of its tasks fails, for example on a full disk or a guard timeout.
    pub async fn failed(&self) -> RaftFault {
        let mut fault = self.inner.fault.clone();
        loop {
            if let Some(fault) = fault.borrow_and_update().clone() {
                return fault;
            }
            if fault.changed().await.is_err() {
                // The fault watcher itself has ended.
                return self.inner.tasks.failed().await.into();
            }
        }
    }

    /// Stops Raft and waits for it. Equivalent to cancelling the token given to [`RaftNode::start`]
    /// and awaiting [`RaftNode::stopped`].
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        self.stopped().await;
    }

    /// Resolves once Raft has stopped and its file is closed.
    pub async fn stopped(&self) {
        self.inner.stopped.cancelled().await;
    }

    pub fn tasks(&self) -> &Tasks {
        &self.inner.tasks
    }

    pub(super) fn fault(&self) -> Option<RaftFault> {
        self.inner.fault.borrow().clone()
    }

    pub fn name(&self) -> &NodeName {
        &self.inner.name
    }

    pub fn directory(&self) -> &Directory {
        &self.inner.directory
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.inner.leaving.load(Ordering::Relaxed)
    }

    /// Marks this node as leaving, so that its removal is not logged as an error.
    pub(crate) fn set_leaving(&self, leaving: bool) {
        self.inner.leaving.store(leaving, Ordering::Relaxed);
    }

    pub fn timing(&self) -> RaftTiming {
        self.inner.timing
    }

    /// The duration of a VIP lease.
    pub(super) fn ttl(&self) -> Duration {
        self.inner.ttl
    }

    pub(super) fn raft(&self) -> &OpenRaft {
        &self.inner.raft
    }

    /// The openraft handle, for cluster tests.
    #[cfg(test)]
    pub fn openraft(&self) -> &OpenRaft {
        self.raft()
    }

    /// True if `id` was recently reported to be a voter.
    #[cfg(test)]
    pub(crate) fn is_reported_voter(&self, id: NodeId) -> bool {
        use lvs_base::clock::{BootClock, Clock};
        self.reported_voters().contains(id, BootClock.now())
    }

    pub(super) fn log(&self) -> &LogStore {
        &self.inner.log
    }

    pub fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    /// Nodes that were recently reported to be voters.
    pub(super) fn reported_voters(&self) -> MutexGuard<'_, ReportedVoters> {
        self.inner.reported_voters.lock().expect("the lock is not poisoned")
    }

    /// Notified when a message is rejected whose sender may be a voter unknown to this node.
    pub(super) fn unknown_sender(&self) -> &Notify {
        &self.inner.unknown_sender
    }

    pub(super) fn acknowledged(&self) -> MutexGuard<'_, Option<(Vote, LogId)>> {
        self.inner.acknowledged.lock().expect("the lock is not poisoned")
    }

    pub(super) fn leader_contact(&self) -> &LeaderContact {
        &self.inner.leader_contact
    }

    pub fn live(&self) -> watch::Receiver<BTreeSet<NodeName>> {
        self.inner.live.clone()
    }

    pub(crate) fn liveness(&self) -> Arc<Liveness> {
        self.inner.liveness.borrow().clone()
    }

    /// Takes the events of all entries applied since startup, including replayed ones. Returns
    /// `None` after the first call.
    pub fn take_events(&self) -> Option<broadcast::Receiver<Arc<Vec<Event>>>> {
        self.inner.events.lock().expect("the lock is not poisoned").take()
    }

    pub fn published(&self) -> watch::Receiver<PublishedState> {
        self.inner.published.clone()
    }
}
