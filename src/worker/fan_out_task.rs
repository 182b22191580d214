//! Routes the output of each task to the tasks that need it.
//!
//! Each output is derived from the inputs, recomputed when one of its inputs changes, and sent only
//! if it differs.

mod director_links;
mod fit;
mod heard_task;
mod interfaces;
mod numbering_task;
mod orders;
mod readiness_task;
mod sources;
mod word;

pub use interfaces::interface_problems;
pub use sources::Sources;

use interfaces::{interfaces, virtual_mac_parents};

use super::projections;
use crate::{
    director::{fitness::FitnessTracker, path_grace::PathGrace, sync_restarts::FirstSyncRound},
    dispatch::{assignment_cache::AssignmentCache, observers_task::SharedObservers},
};
use lvs_base::{
    clock::{BootClock, BothClocks, Clock},
    debounce::debounce_interval,
    tasks::{send_if_changed, sleep_until_some},
};
use lvs_cluster::{
    gossip::{NodeInfo, NodeState},
    members::gossip_seeds,
};
use lvs_dataplane::reconcile::{ReconcileInputs, VipsReady};
use lvs_health::{Abstention, HealthInputs, TrackStates};
use lvs_model::{
    DegradedGroups, NodeName, Ownership,
    config::AgentConfig,
    state::security::PeerKeys,
    verdict::{DynamicWeights, Leaderless, LocalVerdicts, ObserverPool, TargetIndexes},
};
use lvs_vip::guard::{GuardGone, GuardHandle, protocol::GroupSpec};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch::{self, error::RecvError},
    task::yield_now,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// Time a director waits for its first health result before deferring to other directors. Results
/// normally arrive within a few gossip rounds.
const FIRST_RESULTS_TIMEOUT: Duration = Duration::from_secs(5);

/// The inputs of the other tasks.
pub struct Sinks {
    /// Reachable nodes, for Raft.
    pub live: watch::Sender<BTreeSet<NodeName>>,
    /// Seed addresses, for gossip.
    pub seeds: watch::Sender<BTreeSet<SocketAddr>>,
    /// Authorised peers and their keys, for gossip.
    pub peer_keys: watch::Sender<Arc<PeerKeys>>,
    /// This node's state, for gossip.
    pub node_state: watch::Sender<Arc<NodeState>>,
    /// Target indexes with which gossip decodes other nodes' bitmaps.
    pub target_indexes: watch::Sender<TargetIndexes>,
    /// Check assignments, for the health task.
    pub health: watch::Sender<HealthInputs>,
    pub reconcile: watch::Sender<ReconcileInputs>,
    pub guard: GuardHandle,
}

/// The routing task of one member.
pub struct FanOut {
    pub config: Arc<AgentConfig>,
    /// Static information that this node gossips about itself.
    pub node_info: NodeInfo,
    pub sources: Sources,
    pub sinks: Sinks,
    /// The values last sent to the guard.
    pub sent: SentToGuard,
    /// Since when the kernel has been programmed without any health result being known.
    pub uninformed_since: Option<Instant>,
    /// The observers of each target.
    pub observers: SharedObservers,
    pub assignments: AssignmentCache,
    /// Tracks whether a Raft leader can commit verdicts.
    pub leaderless: Leaderless,
    /// This director's fitness for each VIP group.
    pub fitness: FitnessTracker,
    /// Covers connections that can only be learnt from sync messages.
    pub first_sync_round: FirstSyncRound,
    /// Servers that stay in rotation although only this director cannot reach them.
    pub path_grace: PathGrace,
    /// Decides when this node abstains from voting servers down.
    pub abstention: Abstention,
    /// Target indexes for the bitmap of healthy servers.
    pub target_indexes: TargetIndexes,
    /// `None` before the first pass.
    pub cache: Option<Cache>,
    /// Per-server changes are debounced until this time.
    pub debounce_until: Instant,
}

/// Cached projections, valid until an input changes.
pub struct Cache {
    groups: Arc<Vec<GroupSpec>>,
    in_place: Arc<BTreeMap<NodeName, VipsReady>>,
    weights: Arc<DynamicWeights>,
    local_verdicts: Option<Arc<LocalVerdicts>>,
    ready: Option<bool>,
    degraded: Option<DegradedGroups>,
    /// Set when interfaces have appeared or disappeared.
    is_stale: bool,
}

/// Poll interval for the presence of the VIP groups' interfaces.
const INTERFACE_POLL: Duration = Duration::from_millis(500);

/// The values last sent to the guard, so that only changes are sent.
#[derive(Default)]
pub struct SentToGuard {
    peer_keys: Option<Arc<PeerKeys>>,
    groups: Option<Vec<GroupSpec>>,
    /// The inputs from which `groups` was derived.
    groups_inputs: Option<(Arc<Vec<GroupSpec>>, Arc<TrackStates>, Ownership)>,
    ready: Option<bool>,
    degraded: Option<DegradedGroups>,
    absent: BTreeSet<String>,
}

impl FanOut {
    /// Runs until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), GuardGone> {
        let mut poll = interval(INTERFACE_POLL);
        poll.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.propagate().await?;
            self.debounce_until =
                Instant::now() + debounce_interval(self.sources.observations.borrow().len());
            let (config, seen, debounce_until) =
                (&self.config, &self.sent.absent, &self.debounce_until);
            let timeout_at = self
                .uninformed_since
                .map(|since| since + FIRST_RESULTS_TIMEOUT)
                .filter(|end| *end > Instant::now());
            let deadlines = [
                self.fitness.deadline(),
                self.path_grace.deadline(),
                self.abstention.deadline(),
                self.leaderless.deadline(),
            ];
            let deadlines = deadlines
                .into_iter()
                .chain([self.target_indexes.deadline(), self.first_sync_round.deadline()]);
            let deadlines = deadlines.flatten().map(|at| Instant::now() + (at - BootClock.now()));
            let due = timeout_at.into_iter().chain(deadlines).min();
            let Sources {
                state,
                raft,
                view,
                observations: own,
                self_reports: own_services,
                runs_late,
                ownership,
                blockers: refused,
                network,
                neighbours,
                report,
                tracks,
                resynced: refilled,
                moved_off,
                key_inventory: holds,
                replica,
                vip_probes,
                conditions,
                withdrawn,
            } = &mut self.sources;
            let now = state.borrow().clone();
            // Interfaces are polled; all other inputs are event-driven.
            let interfaces_change = async {
                if !now.is_director(&config.node) {
                    return pending().await;
                }
                loop {
                    poll.tick().await;
                    if interfaces(&now, config).1 != *seen {
                        return;
                    }
                }
            };
            // Debounced, because these change constantly when many of thousands of servers fail.
            // The reconciler receives new verdicts directly.
            let of_servers = async {
                if *debounce_until > Instant::now() {
                    sleep_until(*debounce_until).await;
                }
                tokio::select! {
                    changed = peek_changed(state) => changed,
                    changed = raft.changed() => changed,
                    changed = peek_changed(view) => changed,
                    changed = peek_changed(own) => changed,
                    changed = peek_changed(report) => changed,
                }
            };
            // All arms are cancel-safe: a watch stays marked as changed until the next pass reads
            // it, and a missed tick comes again.
            let changed = tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                () = interfaces_change => {
                    self.cache.iter_mut().for_each(|kept| kept.is_stale = true);
                    Ok(())
                }
                changed = of_servers => changed,
                changed = peek_changed(own_services) => changed,
                changed = runs_late.changed() => changed,
                changed = peek_changed(ownership) => changed,
                changed = peek_changed(refused) => changed,
                changed = peek_changed(network) => changed,
                changed = peek_changed(neighbours) => changed,
                changed = tracks.changed() => changed,
                changed = refilled.changed() => changed,
                changed = peek_changed(moved_off) => changed,
                changed = peek_changed(holds) => changed,
                changed = peek_changed(replica) => changed,
                changed = peek_changed(vip_probes) => changed,
                changed = peek_changed(conditions) => changed,
                changed = peek_changed(withdrawn) => changed,
                () = sleep_until_some(due) => Ok(()),
            };
            if changed.is_err() {
                return Ok(());
            }
        }
    }

    /// Updates the outputs affected by changed inputs. The reconciler comes first, since it affects
    /// traffic.
    async fn propagate(&mut self) -> Result<(), GuardGone> {
        let me = &self.config.node.clone();
        let changed = self.sources.changes(self.cache.is_none());
        let state = self.sources.state.borrow_and_update().clone();
        let loaded =
            self.sources.raft.borrow_and_update().loaded && self.sources.replica.borrow().checked;
        let view = self.sources.view.borrow_and_update().clone();
        let own = self.sources.observations.borrow_and_update().clone();
        let ownership = self.sources.ownership.borrow_and_update().clone();
        let report = self.sources.report.borrow_and_update().clone();
        let reports = view.observer_reports();
        let previous = self.cache.take();
        let (in_place, weights) = match &previous {
            Some(kept) if !changed.state && !changed.view => {
                (kept.in_place.clone(), kept.weights.clone())
            }
            _ => (
                Arc::new(projections::in_place(&view)),
                self.observers.weights(&state, &reports).await,
            ),
        };
        let known = previous
            .as_ref()
            .filter(|_| !changed.state && !changed.view)
            .and_then(|kept| kept.local_verdicts.as_ref());
        let local_verdicts = self.local_verdicts(&state, &reports, known, BootClock.now()).await;
        let (degraded, kept_whole) = self.update_fitness(
            (&state, &view, &own, &in_place),
            &reports,
            &report,
            BootClock.now(),
        );
        let roles = state
            .nodes
            .get(me)
            .map_or_else(|| self.config.roles.clone(), |node| node.roles.clone());
        let inputs = ReconcileInputs {
            loaded,
            roles: roles.clone(),
            address: self.config.address.ip(),
            state: state.clone(),
            vips_ready: in_place.clone(),
            weights: weights.clone(),
            own: own.clone(),
            local_verdicts: local_verdicts.clone().unwrap_or_default(),
            is_leaderless: local_verdicts.is_some(),
            ownership: ownership.clone(),
            in_transit: BTreeSet::new(),
            kept_whole,
            in_grace: self.path_grace.servers(),
            sync_interface: projections::sync_interface(&state, &self.config),
            virtual_mac_parents: virtual_mac_parents(&state, &self.config),
            directors: director_links::director_links(&roles, &state, &view),
        };
        send_if_changed(&self.sinks.reconcile, inputs);
        let groups = match &previous {
            Some(kept) if !changed.state && !kept.is_stale => kept.groups.clone(),
            _ => Arc::new(self.groups(&state)),
        };
        // A VIP must be removed before its services.
        self.send_groups(loaded, &groups)?;
        if changed.state {
            // The rest is slow with many servers, so let other tasks run first.
            yield_now().await;
            let speakers = Arc::new(projections::peer_keys(&state));
            self.send_peer_keys(&speakers)?;
            send_if_changed(&self.sinks.peer_keys, speakers);
            send_if_changed(&self.sinks.seeds, gossip_seeds(&state, me, &self.config.seeds));
        }
        if changed.state || changed.view {
            let witnesses = ObserverPool::from_reports(&state, &reports);
            let observers = self.observers.get(&state, &witnesses).await;
            let assignments = self.assignments.update(me, &state, &witnesses, &observers).clone();
            let peer_alarms = lvs_health::peer_alarms(me, &reports, &assignments);
            let (silent, held) = (view.unreachable(), projections::held(&view));
            let inputs = HealthInputs {
                assignments,
                peer_alarms,
                unreachable: silent,
                vips_ready: in_place.clone(),
                held,
            };
            send_if_changed(&self.sinks.health, inputs);
            send_if_changed(&self.sinks.live, witnesses.live);
        }
        let ready = self.readiness(&state, &view, &report);
        let now = BothClocks { boot: BootClock.now(), unix: BootClock.unix_now() };
        let is_renumbered = self.reindex(loaded, &state, now.boot).await;
        let node_state_changed = self.update_abstention(&reports, &own, now)
            || is_renumbered
            || changed.state
            || changed.node_state
            || previous.as_ref().is_none_or(|kept| {
                kept.is_stale || kept.ready != ready || kept.degraded != degraded
            });
        if node_state_changed {
            let word =
                self.node_state(&roles, &groups, (ready, &degraded), (&own, &ownership, &report));
            send_if_changed(&self.sinks.node_state, Arc::new(word));
        }
        if loaded {
            self.sent.send_fitness_and_readiness(&self.sinks.guard, ready, degraded.as_ref())?;
        }
        self.cache = Some(Cache {
            groups,
            in_place,
            weights,
            local_verdicts,
            ready,
            degraded,
            is_stale: false,
        });
        Ok(())
    }
}

/// Waits for a change but leaves it marked as unseen, for the next pass to detect.
async fn peek_changed<T>(source: &mut watch::Receiver<T>) -> Result<(), RecvError> {
    let changed = source.changed().await;
    source.mark_changed();
    changed
}
