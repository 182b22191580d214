//! The handle to this node's Raft: its state, proposals, replica checks, leaving and shutdown.

use super::{
    dispute::{DisputeSide, Ruling},
    fault::{RaftFault, RaftStartError},
    io::removal,
    io::{
        discarded::Keeper,
        disk::LogOwner,
        log_store::LogStore,
        own_maintenance::OwnMaintenance,
        raft_client::RaftNetwork,
        state_machine::{self, AppliedState, OpenRaft, StateMachine},
        store_error::StoreError,
    },
    leader_contact::LeaderContact,
    leadership,
    membership_observer::MembershipObserver,
    message::FetchState,
    proposer::{Committed, OWN_CHANGE_BURST, ProposeError, Proposer},
    quorum_flag::QuorumFlag,
    recipients::Recipients,
    replacement::{RECOVERY_TERMS, Replacement},
    timing::RaftTiming,
    types::{LogId, Vote},
    view::RaftView,
    voters::{MemberLiveness, SuccessorWanted, current_reasons},
};
use crate::rpc::{
    BootstrapPeer, CallError, Directory, Peers, PublishedState, RpcHandler, RpcServer, VotingPeer,
    serve,
};
use crate::{allowances::Allowances, io::BootClock};
use lvs_base::{
    clock::{BootInstant, Clock},
    tasks::{Tasks, blocking},
};
use lvs_model::{
    Event, NodeId, NodeName, TimingProfile,
    state::{ClusterState, Command, CommandRefusal},
};
use lvs_transport::{certificate::Certificate, tls::Credentials};
use openraft::{Raft, ServerState, async_runtime::WatchReceiver, raft::VoteRequest};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{broadcast, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// Name of the task that serves other nodes' requests.
const PEER_SERVER: &str = "peer server";
/// Timeout for a successor to take over from a stopping leader.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for moving the vote of a pair, besides the spacing of voter changes.
const PASS_VOTE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Bounds the attempts, so that two nodes that stop together do not pass the vote to and fro.
const PASS_VOTE_ELECTIONS: u64 = 3;
/// Timeout for each stage of the shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for fetching a snapshot.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub struct RaftSettings {
    pub data_dir: PathBuf,
    pub cluster_id: String,
    pub me: NodeId,
    pub name: NodeName,
    pub timing: TimingProfile,
    /// The members at the time this node joined.
    pub bootstrap_peers: Vec<BootstrapPeer>,
    /// Updated in place by certificate renewal.
    pub credentials: Credentials,
}

/// The sending ends of the node's channels, which its tasks update.
pub(super) struct TaskOutputs {
    pub view: watch::Sender<RaftView>,
    pub state: watch::Sender<Arc<ClusterState>>,
    pub liveness: watch::Sender<Arc<MemberLiveness>>,
    pub fault: watch::Sender<Option<RaftFault>>,
    pub recipients: Recipients,
    pub quorum_flag: QuorumFlag,
}

/// Another director's replica, compared with this node's.
#[derive(Clone, Copy, Debug)]
pub struct OtherReplica {
    pub id: NodeId,
    pub addr: SocketAddr,
    /// The revision of its cluster configuration.
    pub revision: u64,
    /// The cluster was recovered after this node's last entry.
    pub is_recovered: bool,
    /// It has applied entries that this node's log lacks. False if it has missed a recovery or this
    /// node's last administrative change, which takes precedence over older ones.
    pub is_ahead: bool,
    /// It may not follow the same voter, which only its state can show.
    pub is_out_of_step: bool,
}

/// Another member's applied state.
#[derive(Debug)]
pub struct FetchedState {
    pub applied: AppliedState,
    /// The same state as a replacement for this node's log.
    pub replacement: Replacement,
}

/// A handle to this node's Raft. Clones share state.
///
/// ```text
///  start ──▶ running ──shutdown──▶ handing over ──▶ closing the log ──▶ stopped
///               │                  (still serves RPCs)
///               ├─ log, openraft or a task fails ──▶ failed (the worker exits)
///               └─ leave ──▶ handing over ──▶ removal committed ──▶ no longer a voter
/// ```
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
    live: watch::Receiver<BTreeSet<NodeName>>,
    published: watch::Receiver<PublishedState>,
    /// Taken once, by the task that records events.
    events: Mutex<Option<broadcast::Receiver<Arc<Vec<Event>>>>>,
    state: watch::Receiver<Arc<ClusterState>>,
    priority_state: watch::Receiver<Arc<ClusterState>>,
    applied: watch::Receiver<Arc<AppliedState>>,
    own_maintenance: OwnMaintenance,
    conflict: Mutex<Option<(NodeId, BootInstant)>>,
    proposer: Proposer,
    view: watch::Receiver<RaftView>,
    liveness: watch::Receiver<Arc<MemberLiveness>>,
    fault: watch::Receiver<Option<RaftFault>>,
    /// Cancelled to request a stop. No new work starts afterwards.
    shutdown: CancellationToken,
    /// Cancelled once leadership has been handed over. No requests are served afterwards.
    stop_serving: CancellationToken,
    tasks: Tasks,
    stopped: CancellationToken,
}

impl RaftNode {
    /// Opens the log and starts openraft. The caller spawns the tasks that drive the outputs.
    pub(super) async fn open(
        settings: RaftSettings,
        membership_observer: Arc<dyn MembershipObserver>,
        live: watch::Receiver<BTreeSet<NodeName>>,
        shutdown: CancellationToken,
    ) -> Result<(Self, TaskOutputs), RaftStartError> {
        let RaftSettings { data_dir, cluster_id, me, name, timing, bootstrap_peers, credentials } =
            settings;
        let stamp = LogOwner::new(&cluster_id, me.0);
        let (log, snapshot) = LogStore::open(&data_dir, &stamp, membership_observer).await?;
        let ttl = timing.ttl();
        let timing = RaftTiming::for_profile(timing);
        let (machine, published) = StateMachine::new(log.clone(), snapshot);
        let keeper = Keeper { data_dir: data_dir.clone(), me };
        let machine = machine.on_replacement(move |old, new| keeper.keep(old, new, false));
        let events = machine.events();
        let applied = machine.positioned_state();
        let own_maintenance = OwnMaintenance::load(&data_dir, machine.acting_state()).await;
        let priority_state = own_maintenance.acting.subscribe();
        let directory = Directory::new(me, &cluster_id, published.clone(), &bootstrap_peers)
            .with_log_at(log.level());
        let peers = Peers::for_member(me, directory.clone(), credentials);
        let term = log.vote().map_or(0, |vote| vote.leader_id.term);
        let path = data_dir.clone();
        if let Some(refusal) = blocking(move || removal::load(&path, me, term)).await {
            peers.set_removed(refusal);
        }
        let recipients = Recipients::default();
        let network = RaftNetwork::new(
            peers.clone(),
            Some(directory.clone()),
            timing,
            recipients.clone(),
            log.clone(),
        );
        let quorum_flag = network.quorum_flag();
        let raft = open_raft(&cluster_id, me, timing, network, log.clone(), machine);
        let raft =
            raft.await.map_err(|why| RaftStartError::Raft { data_dir: data_dir.clone(), why })?;
        let (view_sender, view) = watch::channel(RaftView::default());
        let (state_sender, state) = watch::channel(priority_state.borrow().clone());
        let (liveness_sender, liveness) = watch::channel(Arc::default());
        let (fault_sender, fault) = watch::channel(None);
        let proposer = Proposer {
            me,
            name: name.clone(),
            timing,
            raft: raft.clone(),
            log: log.clone(),
            directory: directory.clone(),
            peers: peers.clone(),
            state: state.clone(),
            view: view.clone(),
            fault: fault.clone(),
            live: live.clone(),
            own_changes: Allowances::new(OWN_CHANGE_BURST),
            successor_wanted: watch::Sender::default(),
        };
        let node = Self {
            inner: Arc::new(Inner {
                me,
                name,
                directory,
                timing,
                ttl,
                raft,
                log,
                peers,
                leader_contact: Default::default(),
                live,
                published,
                events: Mutex::new(Some(events)),
                state,
                priority_state,
                applied,
                own_maintenance,
                conflict: Default::default(),
                proposer,
                view,
                liveness,
                fault,
                shutdown,
                stop_serving: CancellationToken::new(),
                tasks: Tasks::default(),
                stopped: CancellationToken::new(),
            }),
        };
        let outputs = TaskOutputs {
            view: view_sender,
            state: state_sender,
            liveness: liveness_sender,
            fault: fault_sender,
            recipients,
            quorum_flag,
        };
        Ok((node, outputs))
    }

    /// Serves RPCs on `listener` until leadership has been handed over during shutdown.
    pub fn serve(
        &self,
        listener: TcpListener,
        credentials: Credentials,
        handler: Arc<dyn RpcHandler>,
    ) {
        let Inner { tasks, shutdown, stop_serving, directory, me, .. } = self.inner.as_ref();
        let server = RpcServer { me: *me, directory: directory.clone(), credentials, handler };
        tasks.spawn(PEER_SERVER, shutdown, serve(listener, server, stop_serving.clone()));
    }

    /// The cluster state as applied on this node, with an uncommitted end of its own maintenance.
    pub fn state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.state.clone()
    }

    /// The applied state, if it has caught up with a leader that has a quorum.
    ///
    /// After a crash the state may be older than one that this node has already acted on, because
    /// the commit index is stored lazily. Anything that cannot be undone must wait for this.
    pub fn current_state(&self) -> Option<Arc<ClusterState>> {
        let applied = self.inner.applied.borrow().clone();
        let metrics = self.raft().metrics().borrow_watched().clone();
        let is_current = leadership::has_quorum(&metrics, self.leader_contact(), self.timing())
            && leadership::has_applied_all(
                &metrics,
                self.leader_contact(),
                applied.meta.last_log_id?,
            );
        is_current.then(|| applied.state.clone())
    }

    /// Like [`RaftNode::state`], but woken first. Reserved for the task that updates the kernel.
    pub fn priority_state(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.priority_state.clone()
    }

    pub fn own_maintenance(&self) -> &OwnMaintenance {
        &self.inner.own_maintenance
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
            && !self.lacks_space()
            && !self.peers().is_removed()
            && leadership::has_quorum(&metrics, self.leader_contact(), self.timing())
    }

    /// True while the log waits for a full disk.
    pub fn lacks_space(&self) -> bool {
        self.log().lacks_space()
    }

    /// True if this node neither follows a leader nor leads with a quorum.
    pub(super) fn is_leaderless(&self) -> bool {
        let metrics = self.raft().metrics().borrow_watched().clone();
        leadership::is_leaderless(&metrics, self.leader_contact(), self.timing())
    }

    /// Resolves if Raft or one of its tasks fails, for example on an I/O error or a guard timeout.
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

    /// Stops Raft and waits for it. Equivalent to cancelling the token given at startup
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

    pub fn name(&self) -> &NodeName {
        &self.inner.name
    }

    pub fn directory(&self) -> &Directory {
        &self.inner.directory
    }

    /// True from the start of [`Self::leave`], unless that fails. The removal is then no fault.
    pub fn is_leaving(&self) -> bool {
        self.peers().is_leaving()
    }

    pub fn timing(&self) -> RaftTiming {
        self.inner.timing
    }

    /// The longest VIP lease that may be in use: that of this node's timing profile, or of the one
    /// that the cluster is changing to.
    pub(super) fn ttl(&self) -> Duration {
        self.inner.ttl.max(self.inner.state.borrow().timing.ttl())
    }

    pub(super) fn raft(&self) -> &OpenRaft {
        &self.inner.raft
    }

    /// The openraft handle, for cluster tests.
    #[cfg(test)]
    pub fn openraft(&self) -> &OpenRaft {
        self.raft()
    }

    pub(super) fn log(&self) -> &LogStore {
        &self.inner.log
    }

    pub fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    pub(super) fn leader_contact(&self) -> &LeaderContact {
        &self.inner.leader_contact
    }

    pub fn live(&self) -> watch::Receiver<BTreeSet<NodeName>> {
        self.inner.live.clone()
    }

    pub(crate) fn liveness(&self) -> Arc<MemberLiveness> {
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

    /// Cancelled during shutdown, once leadership has been handed over.
    pub(super) fn stop_serving(&self) -> CancellationToken {
        self.inner.stop_serving.clone()
    }

    pub(crate) fn proposer(&self) -> &Proposer {
        &self.inner.proposer
    }

    /// Commits `change` through the current leader, retrying until `within` has passed. This node
    /// may not have applied it on return.
    pub async fn propose(
        &self,
        change: Command,
        within: Duration,
    ) -> Result<Committed, ProposeError> {
        self.proposer().propose(change, within).await
    }

    /// Like [`RaftNode::propose`], but also waits until this node has applied the change.
    pub async fn propose_and_apply(
        &self,
        change: Command,
        within: Duration,
    ) -> Result<Committed, ProposeError> {
        self.proposer().propose_and_apply(change, within).await
    }

    /// The current address of a node in the newest membership.
    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.proposer().address_of(id)
    }

    /// The voters in the newest membership of this node's log, committed or not.
    pub fn voters(&self) -> Vec<VotingPeer> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voter = |id| {
            membership.get_node(&id).map(|node| VotingPeer {
                id: NodeId(id),
                name: node.name.clone(),
                addr: node.addr,
            })
        };
        membership.voter_ids().filter_map(voter).collect()
    }

    /// True if `id` is a known voter and the certificate has its name.
    pub(super) fn votes(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.voters().iter().any(|voter| voter.matches(id, certificate))
    }

    /// Explains why each member is or is not a voter. Most accurate on the leader.
    pub fn voter_reasons(&self) -> BTreeMap<NodeName, String> {
        let metrics = self.raft().metrics().borrow_watched().clone();
        let state = self.state().borrow().clone();
        let live = self.live().borrow().clone();
        let nodes = state.nodes_with_confirmed_zones();
        let mut reasons =
            current_reasons(&metrics, &nodes, &live, &self.liveness(), BootClock.now());
        for (name, reason) in &mut reasons {
            if state.admitted_zones.contains_key(name) {
                *reason += "; its new zone counts after `lvs-agent node set-roles`";
            }
        }
        reasons
    }

    /// The unreachable members and for how long. A leader counts from its election.
    pub fn unreachable_for(&self) -> BTreeMap<NodeName, Duration> {
        self.liveness().unreachable_for(BootClock.now())
    }

    /// The state with its log position.
    pub fn applied(&self) -> watch::Receiver<Arc<AppliedState>> {
        self.inner.applied.clone()
    }

    /// The log's commit latency, if the disk is slow.
    pub fn slow_disk(&self) -> Option<Duration> {
        self.log().slow_commits()
    }

    /// The last leader whose log contradicted what this node has committed, and when.
    pub fn last_conflict(&self) -> Option<(NodeId, BootInstant)> {
        *self.inner.conflict.lock().expect("the lock is not poisoned")
    }

    /// Queries the replica at `addr`. Returns `None` if it is not a director.
    ///
    /// # Errors
    /// The call failed.
    pub async fn replica_at(
        &self,
        id: Option<NodeId>,
        addr: SocketAddr,
        within: Duration,
    ) -> Result<Option<OtherReplica>, CallError> {
        let request =
            FetchState { snapshot: false, entry: self.inner.applied.borrow().last_change };
        let (response, certificate) = self.peers().call_at(id, addr, &request, within).await?;
        let is_director = self.directory().is_director(&certificate, response.node);
        let has_unknown_entries = response.applied.is_some_and(|applied| !self.log().has(&applied));
        let own_term = self.log().vote().map_or(0, |vote| vote.leader_id.term);
        let is_recovered = response.term >= own_term.saturating_add(RECOVERY_TERMS);
        let is_superseded = own_term >= response.term.saturating_add(RECOVERY_TERMS);
        Ok(is_director.then_some(OtherReplica {
            id: response.node,
            addr,
            revision: response.revision,
            is_recovered,
            is_ahead: has_unknown_entries && !response.lacks_entry && !is_superseded,
            is_out_of_step: has_unknown_entries
                || (self.is_sole_voter() && response.term != own_term),
        }))
    }

    /// True if this node is the only voter in the newest membership of its log.
    pub fn is_sole_voter(&self) -> bool {
        leadership::is_sole_voter(&self.raft().metrics().borrow_watched())
    }

    /// Compares this node's state with that of the other node of its pair.
    pub fn ruling_on(&self, theirs: &AppliedState) -> Ruling {
        let applied = self.inner.applied.borrow().clone();
        let side = DisputeSide {
            me: self.id(),
            applied: &applied,
            is_sole_voter: self.is_sole_voter(),
            has_their_entries: theirs.meta.last_log_id.is_none_or(|last| self.log().has(&last)),
        };
        side.ruling(theirs)
    }

    /// Fetches a member's applied state. The error is a one-line message.
    pub async fn fetch_state(&self, id: NodeId, addr: SocketAddr) -> Result<FetchedState, String> {
        let own = self.inner.applied.borrow().clone();
        let last_change = own.last_change.max(own.last_administration);
        let entry = last_change.or(self.raft().metrics().borrow_watched().snapshot);
        let called = self
            .peers()
            .call_at(Some(id), addr, &FetchState { snapshot: true, entry }, FETCH_TIMEOUT)
            .await;
        let (response, _) = called.map_err(|error| error.to_string())?;
        let snapshot = response.snapshot.ok_or("it sent no state")?;
        snapshot.meta.last_log_id.ok_or("it has no state yet")?;
        let state = state_machine::decode(&snapshot.data)
            .map_err(|error| error.to_string())?
            .deduplicated();
        if state.cluster_id != self.cluster_id() {
            return Err("its state belongs to another cluster".to_owned());
        }
        let own_membership = *self.inner.applied.borrow().meta.last_membership.log_id();
        let has_diverged =
            response.lacks_entry || own_membership > *snapshot.meta.last_membership.log_id();
        Ok(FetchedState {
            applied: AppliedState {
                meta: snapshot.meta.clone(),
                state: state.into(),
                ..AppliedState::default()
            },
            replacement: Replacement { snapshot, term: response.term, has_diverged },
        })
    }

    /// Replaces the log once this Raft has [stopped](RaftNode::stopped). The node keeps its vote.
    ///
    /// # Errors
    /// As [`Replacement::install`].
    pub fn replace_log(
        &self,
        data_dir: &Path,
        replacement: &Replacement,
    ) -> Result<(), StoreError> {
        if let Ok(new) = state_machine::decode(&replacement.snapshot.data) {
            let old = self.inner.applied.borrow().clone();
            let keeper = Keeper { data_dir: data_dir.to_owned(), me: self.id() };
            keeper.keep(&old, &new, replacement.has_diverged);
        }
        replacement.install_keeping(
            self.log().vote(),
            data_dir,
            &LogOwner::new(self.cluster_id(), self.id().0),
        )
    }

    pub(super) fn record_conflict(&self, leader: NodeId) {
        *self.inner.conflict.lock().expect("the lock is not poisoned") =
            Some((leader, BootClock.now()));
    }

    /// Leaves the cluster permanently and waits until the others no longer need this node's vote.
    /// Succeeds if it was already removed.
    ///
    /// # Errors
    /// As [`RaftNode::propose`]. [`ProposeError::Unknown`] if it is still a voter after `within`;
    /// it should then keep running until it is not.
    pub async fn leave(&self, within: Duration) -> Result<(), ProposeError> {
        let until = Instant::now() + within;
        // Members reject a leader that is no longer a member, so another leader must revoke this
        // node's vote.
        self.hand_over().await;
        self.peers().set_leaving(true);
        self.remove_self(within, until).await.inspect_err(|_| self.peers().set_leaving(false))
    }

    async fn remove_self(&self, within: Duration, until: Instant) -> Result<(), ProposeError> {
        let mut removed = self.peers().removed();
        let mut state = self.state();
        let name = self.name();
        let is_out =
            |state: &Arc<ClusterState>| !state.nodes.is_empty() && !state.nodes.contains_key(name);
        let gone = tokio::select! {
            // All arms are cancel-safe: a committed proposal shows up in the state.
            gone = self.propose(Command::NodeLeft(name.clone()), within) => gone.map(drop),
            // A removed node may get no response to its proposal.
            Ok(_) = state.wait_for(is_out) => Ok(()),
            Ok(_) = removed.wait_for(Option::is_some) => return Ok(()),
        };
        match gone {
            Ok(()) | Err(ProposeError::Refused(CommandRefusal::NoSuchNode(_))) => {}
            Err(_) if self.peers().is_removed() => return Ok(()),
            Err(error) => return Err(error),
        }
        self.wait_until_non_voter(until).await
    }

    /// After this node's removal, waits until a majority has committed its demotion, or a member
    /// reports the removal.
    ///
    /// # Errors
    /// [`ProposeError::Unknown`] if it still appears to be a voter at `until`.
    pub async fn wait_until_non_voter(&self, until: Instant) -> Result<(), ProposeError> {
        let mut view = self.view();
        let mut removed = self.peers().removed();
        let me = self.id();
        let settled = async {
            // Both arms are cancel-safe.
            tokio::select! {
                _ = view.wait_for(|view| !view.voters.contains(&me)) => false,
                Ok(_) = removed.wait_for(Option::is_some) => true,
            }
        };
        match timeout_at(until, settled).await {
            Ok(true) => Ok(()),
            Ok(false) => self.wait_removal_committed(until).await,
            Err(_) => Err(ProposeError::Unknown {
                why: "it is no longer a member, but is still a voter".to_owned(),
            }),
        }
    }

    /// A leader sees its own demotion as soon as it is written, but must stay until it is
    /// committed.
    async fn wait_removal_committed(&self, until: Instant) -> Result<(), ProposeError> {
        let mut metrics = self.raft().metrics();
        let me = self.id().0;
        // A follower that is no longer a voter learned that from a leader, and need not wait.
        while {
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader
                && metrics.committed_membership_config.membership().voter_ids().any(|id| id == me)
        } {
            if !matches!(timeout_at(until, metrics.changed()).await, Ok(Ok(()))) {
                return Err(ProposeError::Unknown {
                    why: "its removal is not committed yet".to_owned(),
                });
            }
        }
        Ok(())
    }

    pub(super) async fn stop_on_shutdown(self) {
        // Release waiters even if this task panics or is cancelled.
        let _stopped = self.inner.stopped.clone().drop_guard();
        self.inner.shutdown.cancelled().await;
        self.try_transfer(HANDOVER_TIMEOUT).await;
        if timeout(STOP_TIMEOUT, self.inner.raft.shutdown()).await.is_err() {
            tracing::warn!("raft did not stop in time");
        }
        self.inner.stop_serving.cancel();
        let closed = timeout(STOP_TIMEOUT, self.inner.log.close()).await;
        if let Err(error) = closed.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::warn!(%error, "raft log was not closed cleanly");
        }
        if timeout(STOP_TIMEOUT, self.inner.tasks.all_ended()).await.is_err() {
            tracing::warn!(tasks = self.inner.tasks.running(), "raft tasks did not stop in time");
        }
    }

    /// Before a planned stop of a pair's voter: moves the vote to the other node, so that it can
    /// still make changes. Does nothing in other clusters, or if that node is unreachable.
    pub async fn pass_vote(&self) {
        let Some(partner) = self.state().borrow().partner_of(self.name()).cloned() else { return };
        let ask = async {
            let mut view = self.view();
            let pause = self.timing().pause;
            let last_term = view.borrow().term + PASS_VOTE_ELECTIONS;
            while self.live().borrow().contains(&partner.name) && view.borrow().quorum {
                let wanted = (view.borrow().term < last_term).then(|| BootClock.now());
                self.proposer().successor_wanted.send_replace(SuccessorWanted(wanted));
                sleep(pause).await;
                // The quorum lapses for a moment while the leadership moves.
                let _ = timeout(self.timing().election_max, view.wait_for(|of| of.quorum)).await;
            }
        };
        // Both arms are cancel-safe, and a request lapses by itself.
        tokio::select! {
            biased;
            has_passed = self.wait_until_vote_is_off(self.id()) => if !has_passed {
                tracing::warn!(node = %partner.name, "the vote has not moved to the other node");
            },
            () = ask => {}
        }
    }

    /// Waits for as long as a pair needs to move the vote off `node`. Returns false on a timeout.
    pub async fn wait_until_vote_is_off(&self, node: NodeId) -> bool {
        let mut view = self.view();
        let moved = view.wait_for(|view| !view.voters.contains(&node));
        timeout(PASS_VOTE_TIMEOUT + self.ttl() * 3, moved).await.is_ok_and(|seen| seen.is_ok())
    }

    /// Hands over leadership, if this node has it and another voter can take it.
    pub(super) async fn hand_over(&self) {
        if !self.try_transfer(HANDOVER_TIMEOUT.max(self.timing().election_max)).await {
            // openraft never cancels a transfer, and no other voter may be able to stand.
            self.step_down().await;
        }
    }

    /// Ends this node's leadership, if it has it, by voting for nobody in the next term.
    pub(super) async fn step_down(&self) {
        let metrics = self.raft().metrics().borrow_watched().clone();
        if metrics.state != ServerState::Leader {
            return;
        }
        let nobody = Vote::new(metrics.current_term + 1, 0);
        let mut request = VoteRequest::new(nobody, Some(LogId::new(nobody.leader_id, 0)));
        // Otherwise the leader's own lease would refuse it.
        request.leadership_transfer_from = Some(metrics.vote);
        // The fault watcher reports a stopped Raft.
        let _ = self.raft().vote(request).await;
    }

    /// Returns false if a transfer has begun and not ended in time.
    async fn try_transfer(&self, within: Duration) -> bool {
        let has_ended = timeout(within, self.transfer()).await.is_ok();
        if !has_ended {
            tracing::warn!("leadership transfer timed out");
        }
        has_ended
    }

    /// Transfers leadership to the best successor and waits for it.
    async fn transfer(&self) {
        let metrics = self.inner.raft.metrics();
        let (leads, successor) = {
            let metrics = metrics.borrow_watched();
            (
                metrics.state == ServerState::Leader,
                leadership::successor(&metrics, &self.state().borrow(), self.timing()),
            )
        };
        let Some(successor) = successor.filter(|_| leads) else { return };
        let node = self.directory().label(NodeId(successor));
        tracing::info!(%node, "transferring raft leadership");
        if !self.transfer_to(successor).await {
            return;
        }
        // Keep serving for the successor's first entry, which a cluster of two or three needs to
        // commit.
        sleep(self.inner.timing.pause).await;
    }

    /// Transfers leadership and waits until this node has stepped down. Returns false if openraft
    /// has stopped.
    async fn transfer_to(&self, successor: u64) -> bool {
        let mut metrics = self.raft().metrics();
        if self.raft().trigger().transfer_leader(successor).await.is_err() {
            return false;
        }
        while metrics.borrow_watched().state == ServerState::Leader {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Stops like a killed process, without a handover.
    #[cfg(test)]
    pub async fn crash(&self) {
        self.inner.stop_serving.cancel();
        let _ = self.inner.raft.shutdown().await;
        let _ = self.inner.log.close().await;
        // A restart needs the port.
        let port_is_free = async {
            while self.inner.tasks.running().contains(PEER_SERVER) {
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(STOP_TIMEOUT, port_is_free).await.expect("the port is free in time");
    }

    /// Waits until there are `count` voters and no change is in progress.
    #[cfg(test)]
    pub(crate) async fn voters_settled(&self, count: usize, within: Duration) {
        let settled = |metrics: &openraft::RaftMetrics<super::types::TypeConfig>| {
            let sets = metrics.membership_config.membership().get_joint_config();
            sets.len() == 1 && sets[0].len() == count
        };
        self.raft()
            .wait(Some(within))
            .metrics(settled, "the expected number of voters")
            .await
            .unwrap();
    }
}

/// Starts openraft on an open log. On return it has applied everything up to the stored commit
/// index.
pub(super) async fn open_raft(
    cluster_id: &str,
    me: NodeId,
    timing: RaftTiming,
    network: RaftNetwork,
    log: LogStore,
    machine: StateMachine,
) -> Result<OpenRaft, String> {
    let config = timing.config(cluster_id).validate().map_err(|error| error.to_string())?;
    Raft::new(me.0, Arc::new(config), network, log, machine)
        .await
        .map_err(|error| error.to_string())
}
