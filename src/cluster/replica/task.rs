//! Reports on this node's replica of the cluster state, and repairs it after a disk was restored.
//!
//! Raft itself updates a replica that merely lags. Three cases need a new log instead: a follower
//! whose history differs from the leader's takes the leader's state, a sole voter that has lost
//! committed entries takes the state of a director that still has them, and a pair that disagrees
//! on its voter keeps the newer of its two states.

use super::divergence::{DivergenceTracker, ReplicaComparison};
use crate::{
    gossip::{ClusterView, ReplicaInfo},
    raft::{AppliedState, FetchedState, OtherReplica, RaftNode, RaftView, Replacement, Ruling},
    rpc::{CallError, HelloRefusal},
    settings_lacking_in,
};
use futures_util::future::join_all;
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::send_if_changed,
};
use lvs_model::{NodeId, state::ClusterState};
use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, watch},
    task::spawn_blocking,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

/// The interval between comparisons. A state that is unchanged for this long is hashed.
const TICK: Duration = Duration::from_secs(1);
/// While the state keeps changing, its index is gossiped once in this many ticks.
const BUSY_TICKS: u32 = 10;
/// The interval at which a sole voter polls the other directors.
const POLL: Duration = Duration::from_secs(3);
/// The timeout of such a poll. A starting director without a leader takes no VIP before it ends.
const POLL_DEADLINE: Duration = Duration::from_secs(1);
/// A starting sole voter takes the other directors for dead once they have been silent this long.
const DEAD_AFTER: Duration = Duration::from_secs(15);

/// The interval at which a starting director polls one that is ahead of it.
const CATCH_UP_POLL: Duration = Duration::from_millis(100);

/// The status of this node's replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Replica {
    /// The part that is published by gossip.
    pub info: ReplicaInfo,
    /// True once the node may act on its replica: it has reached a leader or polled the other
    /// directors.
    pub checked: bool,
    /// True once a quorum proves that the replica is current. A sole voter always has a quorum, so
    /// it must first have compared its replica with another director's, or have given up on that.
    pub compared: bool,
    /// Other members report that this node was removed, although its replica does not show that.
    pub removed: bool,
}

pub struct ReplicaWatch {
    pub raft: RaftNode,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub replica: watch::Sender<Replica>,
    /// Makes the worker stop Raft, install this log and exit.
    pub replace: mpsc::Sender<Replacement>,
}

impl ReplicaWatch {
    /// Runs until `shutdown`.
    pub async fn run(self, shutdown: CancellationToken) {
        self.update(|replica| replica.removed = self.raft.peers().is_removed());
        // All arms are cancel-safe: nothing is written here.
        let replacement = tokio::select! {
            () = shutdown.cancelled() => return,
            replacement = self.compare() => replacement,
            replacement = self.poll_directors() => replacement,
        };
        // Fails only if the worker is ending anyway.
        let _ = self.replace.try_send(replacement);
        shutdown.cancelled().await;
    }

    fn update(&self, change: impl FnOnce(&mut Replica)) {
        let mut replica = *self.replica.borrow();
        change(&mut replica);
        send_if_changed(&self.replica, replica);
    }

    async fn compare(&self) -> Replacement {
        let mut tracker = DivergenceTracker::default();
        let mut last_index = None;
        let mut busy = 0_u32;
        let mut hashed = None;
        let mut out_of_contact = Duration::ZERO;
        loop {
            sleep(TICK).await;
            let applied = self.raft.applied().borrow().clone();
            let index = applied.index();
            let is_stable = last_index.replace(applied.index()) == Some(applied.index());
            busy = if is_stable { 0 } else { busy.wrapping_add(1) };
            if is_stable && hashed.is_none_or(|(at, _)| at != index) {
                let state = applied.clone();
                hashed = spawn_blocking(move || state.hash())
                    .await
                    .ok()
                    .flatten()
                    .map(|hash| (index, hash));
            }
            let hash = hashed.filter(|(at, _)| *at == index).map(|(_, hash)| hash);
            let (seen, source) = self.comparison(&applied, hash);
            let judgement = tracker.step(&seen, BootClock.now());
            if self.lacks_contact(&applied.state) {
                out_of_contact += TICK;
            }
            self.update(|Replica { info, removed, .. }| {
                if busy.is_multiple_of(BUSY_TICKS) {
                    info.applied = index;
                    info.hash = hash;
                }
                info.behind = judgement.behind;
                info.differs = judgement.differs;
                info.lacks_space = self.raft.lacks_space();
                info.pulse = (applied.state.is_director(self.raft.name()))
                    .then(|| out_of_contact.as_secs() / ReplicaInfo::PULSE.as_secs());
                // Rounded, so that not every commit causes gossip.
                info.slow_disk_ms = self
                    .raft
                    .slow_disk()
                    .and_then(|took| u64::try_from(took.as_millis() / 100 * 100).ok());
                *removed |= self.raft.peers().is_removed();
            });
            if let Some(source) = source.filter(|_| judgement.resync) {
                match self.resync(source, seen.conflict).await {
                    Ok(Some(replacement)) => return replacement,
                    Ok(None) => tracker = DivergenceTracker::default(),
                    Err(why) => {
                        tracing::warn!(why, "cannot fetch the leader's state");
                        sleep(POLL).await;
                    }
                }
            }
        }
    }

    /// True if another director may depend on third members to learn that this node runs.
    fn lacks_contact(&self, state: &ClusterState) -> bool {
        let view = self.view.borrow();
        let mut others = state.directors().filter(|node| node.id != self.raft.id());
        others.any(|node| !view.nodes.get(&node.name).is_some_and(|peer| peer.is_direct))
    }

    /// Also returns the leader whose state this node would take.
    fn comparison(
        &self,
        applied: &AppliedState,
        hash: Option<u64>,
    ) -> (ReplicaComparison, Option<NodeId>) {
        let me = self.raft.id();
        let raft = self.raft.view().borrow().clone();
        let view = self.view.borrow().clone();
        let report = |id: NodeId| {
            let peer = view
                .nodes
                .get(&applied.state.node_by_id(id)?.name)
                .filter(|peer| peer.live && id != me)?;
            Some(peer.info.as_ref()?.replica).filter(|report| !report.differs)
        };
        let leader = raft.leader.filter(|_| raft.quorum);
        let trusted = applied.state.directors().map(|node| node.id).chain(leader);
        // A leader elected by a majority of several voters has every committed entry.
        let is_authority = leader == Some(me) && raft.voters.len() > 1;
        let furthest = trusted
            .filter(|_| !is_authority)
            .filter_map(report)
            .map(|report| report.applied)
            .max()
            .unwrap_or(0);
        let conflict = self
            .raft
            .last_conflict()
            .filter(|(_, at)| BootClock.now().saturating_since(*at) < POLL)
            .map(|(id, _)| id);
        let runs_late = |id: &NodeId| {
            let peer = applied.state.node_by_id(*id).and_then(|node| view.nodes.get(&node.name));
            peer.is_some_and(|peer| peer.live && peer.runs_late)
        };
        let seen = ReplicaComparison {
            applied: applied.index(),
            hash,
            furthest,
            leader: leader.and_then(report),
            conflict: conflict.is_some(),
            is_delayed: raft.voters.iter().chain([&me]).any(runs_late),
        };
        (seen, conflict.or(leader))
    }

    /// Fetches the leader's state. Returns `None` if the leader's report was merely late.
    async fn resync(&self, leader: NodeId, conflict: bool) -> Result<Option<Replacement>, String> {
        let addr = self.raft.directory().address_of(leader).ok_or("address unknown")?;
        let own = self.raft.applied().borrow().clone();
        let FetchedState { applied: theirs, mut replacement } =
            self.raft.fetch_state(leader, addr).await?;
        if !conflict
            && (theirs.index() > own.index()
                || (theirs.index() == own.index() && theirs.state == own.state))
        {
            return Ok(None);
        }
        let own_revision = own.state.revision;
        let revision = theirs.state.revision;
        tracing::warn!(
            leader = %self.raft.directory().label(leader),
            own_revision,
            revision,
            "this node's state differs from the leader's: replacing it"
        );
        replacement.has_diverged = true;
        Ok(Some(replacement))
    }

    /// Polls the other directors while no majority can reveal lost entries: as the sole voter, or
    /// in a pair without a leader.
    async fn poll_directors(&self) -> Replacement {
        let mut view = self.raft.view();
        let votes_alone = |view: &RaftView| view.voters.iter().eq([&self.raft.id()]);
        // The state at which this node began to accept changes that no other director has.
        let mut baseline: Option<Arc<ClusterState>> = None;
        // Here and below, a Raft failure is reported elsewhere.
        let _ = view.wait_for(|view| view.loaded).await;
        if !votes_alone(&view.borrow()) {
            let knows_of_recovery = AtomicBool::new(false);
            let has_current_leader = async {
                let _ = view.wait_for(|view| view.quorum).await;
                // Lost voters can elect a leader of their own before the recovered one reaches
                // them.
                if knows_of_recovery.load(Relaxed) {
                    pending::<()>().await;
                }
            };
            // All arms are cancel-safe: they only read.
            tokio::select! {
                () = self.wait_while_outdated(&knows_of_recovery) => {}
                () = has_current_leader => {}
                Some(replacement) = self.newer_state(None) => return replacement,
            }
        }
        let started = Instant::now();
        loop {
            if !votes_alone(&view.borrow()) {
                self.update(|replica| (replica.checked, replica.compared) = (true, true));
                baseline = None;
                let _ = view.wait_for(|view| votes_alone(view) || !view.quorum).await;
            }
            let applied = self.raft.applied().borrow().clone();
            // A partner that falls silent while it sends its state must not keep the VIPs unheld.
            let stop_waiting = async {
                sleep(POLL).await;
                self.update(|replica| replica.checked = true);
                pending().await
            };
            // Both arms are cancel-safe.
            let newer = tokio::select! {
                newer = self.newer_state(baseline.as_deref()) => newer,
                never = stop_waiting => never,
            };
            if let Some(replacement) = newer {
                return replacement;
            }
            let has_quorum = view.borrow().quorum;
            if has_quorum && (baseline.is_none() || self.is_on_another_director(&applied)) {
                baseline = Some(applied.state.clone());
            }
            drop(applied);
            self.update(|replica| {
                replica.checked = true;
                replica.compared |= started.elapsed() >= DEAD_AFTER;
            });
            sleep(POLL).await;
        }
    }

    fn committed(&self) -> Arc<ClusterState> {
        self.raft.applied().borrow().state.clone()
    }

    fn is_on_another_director(&self, applied: &AppliedState) -> bool {
        let own = self.replica.borrow().info;
        let view = self.view.borrow().clone();
        let has_it = |report: ReplicaInfo| {
            report.applied == applied.index() && report.hash.is_some() && report.hash == own.hash
        };
        view.others(self.raft.name()).any(|(name, node)| {
            applied.state.is_director(name)
                && node.info.as_ref().is_some_and(|info| has_it(info.replica))
        })
    }

    /// A restored voter may give new entries the IDs of those that it has lost. Only the hashes
    /// then show the loss.
    fn differs_at_same_entry(&self, director: NodeId) -> bool {
        let own = self.replica.borrow().info;
        let state = self.committed();
        let view = self.view.borrow().clone();
        let peer = state.node_by_id(director).and_then(|node| view.nodes.get(&node.name));
        let Some(info) = peer.and_then(|peer| peer.info.as_ref()) else { return false };
        info.replica.applied == own.applied
            && info.replica.hash.zip(own.hash).is_some_and(|(theirs, ours)| theirs != ours)
    }

    /// Returns another director's state, if it must replace this node's.
    async fn newer_state(&self, baseline: Option<&ClusterState>) -> Option<Replacement> {
        let state = self.committed();
        let partner = state.partner_of(self.raft.name()).map(|partner| partner.id);
        let was_sole_voter = self.raft.is_sole_voter();
        if !was_sole_voter && partner.is_none() {
            return None;
        }
        // Commands given since the baseline take precedence, even if a lost entry had the same id.
        // One may also arrive while the other director is being called.
        let gives_way = |other: &OtherReplica| {
            let loses_nothing = other.revision >= state.commanded_revision()
                && baseline.is_none_or(|then| has_same_settings(then, &self.committed()));
            let has_more = other.is_ahead || self.differs_at_same_entry(other.id);
            was_sole_voter && has_more && (other.is_recovered || loses_nothing)
        };
        let is_partner = |other: &OtherReplica| partner == Some(other.id);
        let mut others = self.other_replicas(&state).await;
        let is_heard =
            !others.is_empty() || state.directors().all(|node| node.id == self.raft.id());
        others.retain(|other| gives_way(other) || (is_partner(other) && other.is_out_of_step));
        self.update(|replica| replica.compared |= is_heard && others.is_empty());
        let other = others.into_iter().max_by_key(|other| (other.is_recovered, other.revision))?;
        let director = self.raft.directory().label(other.id);
        let mut theirs = match self.raft.fetch_state(other.id, other.addr).await {
            Ok(theirs) => theirs,
            Err(why) => {
                tracing::warn!(%director, why, "cannot fetch a newer state");
                return None;
            }
        };
        let ruling = if is_partner(&other) {
            self.raft.ruling_on(&theirs.applied)
        } else {
            Ruling::NoDispute
        };
        match ruling {
            Ruling::Adopt => {}
            Ruling::NoDispute
                if gives_way(&other)
                    && (other.is_ahead || extends(&theirs.applied.state, &self.committed())) => {}
            Ruling::NoDispute | Ruling::Keep => {
                self.update(|replica| replica.compared = true);
                return None;
            }
        }
        tracing::warn!(
            %director,
            own_revision = state.revision,
            revision = theirs.applied.state.revision,
            "this voter has lost committed entries: restoring another director's state"
        );
        theirs.replacement.has_diverged |=
            baseline.is_some_and(|then| !settings_lacking_in(&self.committed(), then).is_empty());
        Some(theirs.replacement)
    }

    /// Keeps a starting director from taking a VIP while another one is ahead. Lost voters that
    /// come back together after a recovery would otherwise grant each other a lease at once.
    async fn wait_while_outdated(&self, knows_of_recovery: &AtomicBool) {
        let until = Instant::now() + POLL;
        loop {
            let state = self.raft.state().borrow().clone();
            let newer = if state.is_director(self.raft.name()) {
                let others = self.other_replicas(&state).await.into_iter();
                others.filter(|other| other.is_ahead).max_by_key(|other| other.is_recovered)
            } else {
                None
            };
            knows_of_recovery
                .fetch_or(newer.as_ref().is_some_and(|newer| newer.is_recovered), Relaxed);
            // Without a leader the lag may persist; the periodic comparison then takes over.
            if newer.is_none_or(|newer| !newer.is_recovered && Instant::now() >= until) {
                return;
            }
            sleep(CATCH_UP_POLL).await;
        }
    }

    /// Only directors are trusted: they have the CA key and could take over the cluster anyway.
    async fn other_replicas(&self, state: &ClusterState) -> Vec<OtherReplica> {
        let me = self.raft.id();
        let directory = self.raft.directory();
        let known = state.directors().filter(|node| node.id != me);
        let known =
            known.map(|node| (Some(node.id), directory.address_of(node.id).unwrap_or(node.addr)));
        // A director that joined after the restored image was taken is known only by its calls.
        let unknown = directory.unknown_callers(me).into_iter().map(|addr| (None, addr));
        let calls = known.chain(unknown).map(|(id, addr)| async move {
            let answer = self.raft.replica_at(id, addr, POLL_DEADLINE).await;
            if id.is_some()
                && matches!(
                    answer,
                    Err(CallError::Refused { refusal: HelloRefusal::Removed { .. }, .. })
                )
            {
                self.update(|replica| replica.removed = true);
            }
            answer.ok().flatten()
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}

/// True if `theirs` has changes of its own, and every revision that a command has made in `ours`.
fn extends(theirs: &ClusterState, ours: &ClusterState) -> bool {
    let has_changes = !theirs.revisions_lacking_in(ours).is_empty()
        || !settings_lacking_in(theirs, ours).is_empty();
    has_changes && !ours.has_commands_lacking_in(theirs)
}

/// Ignores a file that the agent has loaded by itself, and the overrides of servers that it removed.
fn has_same_settings(then: &ClusterState, now: &ClusterState) -> bool {
    let remaining =
        then.maintenance.iter().filter(|(target, _)| now.rules.server(target).is_some());
    now.commanded_revision() <= then.revision
        && remaining.eq(now.maintenance.iter())
        && then.nodes_in_maintenance.keys().eq(now.nodes_in_maintenance.keys())
}
