//! Assigns health checks to this node, and prepares its results for gossip.

use super::{
    assignment_cache::AssignmentCache,
    observers_io::SharedObservers,
    projections,
    wait::{debounced, earliest},
};
use lvs_base::{
    clock::{BootClock, BootInstant, BothClocks, Clock},
    tasks::{blocking, send_if_changed},
};
use lvs_cluster::{gossip::ClusterView, raft::RaftView, replica::Replica};
use lvs_health::{Abstention, AbstentionInputs, HealthInputs};
use lvs_model::{
    NodeName,
    state::{ClusterState, RuleSet, Target},
    verdict::{
        Observation, ObserverPool, ObserverReports, TargetIndex, TargetIndexes, UpBitmap, compact,
        others_suffice, second_opinion,
    },
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{
    sync::watch::{self, error::RecvError},
    task::yield_now,
};
use tokio_util::sync::CancellationToken;

/// Below this many targets, all results are gossiped in full. That is cheap, and shows operators
/// each server's uptime and response time.
const MIN_TARGETS_FOR_BITMAP: usize = 1000;

type Observations = Arc<BTreeMap<Target, Observation>>;

/// This node's health check results, as it gossips them.
#[derive(PartialEq, Eq, Debug, Default)]
pub struct CheckResults {
    /// The results that a bit cannot express.
    pub records: BTreeMap<Target, Observation>,
    pub up_bitmap: UpBitmap,
}

pub struct ChecksInputs {
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub raft: watch::Receiver<RaftView>,
    pub replica: watch::Receiver<Replica>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub observations: watch::Receiver<Observations>,
}

impl ChecksInputs {
    /// Waits for a change. Cancel-safe.
    async fn changed(&mut self) -> Result<(), RecvError> {
        let servers = self.observations.borrow().len();
        let per_server = debounced(servers, async {
            tokio::select! {
                changed = self.state.changed() => changed,
                changed = self.raft.changed() => changed,
                changed = self.view.changed() => changed,
                changed = self.observations.changed() => changed,
            }
        });
        tokio::select! {
            changed = per_server => changed,
            changed = self.replica.changed() => changed,
        }
    }
}

pub struct ChecksOutputs {
    pub health: watch::Sender<HealthInputs>,
    /// The indexes with which gossip decodes other nodes' bitmaps.
    pub target_indexes: watch::Sender<TargetIndexes>,
    pub results: watch::Sender<CheckResults>,
}

/// The inputs of the previous pass, for detecting changes.
#[derive(Default)]
struct Previous {
    state: Arc<ClusterState>,
    view: Arc<ClusterView>,
    observations: Observations,
}

pub struct ChecksTask {
    me: NodeName,
    inputs: ChecksInputs,
    outputs: ChecksOutputs,
    observers: SharedObservers,
    assignments: AssignmentCache,
    abstention: Abstention,
    target_indexes: TargetIndexes,
    previous: Previous,
}

impl ChecksTask {
    pub fn new(
        me: NodeName,
        inputs: ChecksInputs,
        outputs: ChecksOutputs,
        observers: SharedObservers,
    ) -> Self {
        let (assignments, abstention, target_indexes, previous) = Default::default();
        Self { me, inputs, outputs, observers, assignments, abstention, target_indexes, previous }
    }

    /// Runs until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, shutdown: CancellationToken) {
        loop {
            self.update().await;
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = self.inputs.changed() => if changed.is_err() { return },
                () = earliest([self.abstention.deadline(), self.target_indexes.deadline()]) => {}
            }
        }
    }

    async fn update(&mut self) {
        let state = self.inputs.state.borrow_and_update().clone();
        let is_loaded = self.inputs.raft.borrow_and_update().loaded;
        let is_checked = self.inputs.replica.borrow_and_update().checked;
        let view = self.inputs.view.borrow_and_update().clone();
        let observations = self.inputs.observations.borrow_and_update().clone();
        let reports = view.observer_reports();
        let state_changed = !Arc::ptr_eq(&state, &self.previous.state);
        if state_changed {
            // The rest is slow with many servers, so let the tasks that affect traffic run first.
            yield_now().await;
        }
        if state_changed || !Arc::ptr_eq(&view, &self.previous.view) {
            self.assign_checks(&state, &view, &reports).await;
        }
        let now = BothClocks { boot: BootClock.now(), unix: BootClock.unix_now() };
        let index_changed = self.reindex(is_loaded && is_checked, &state, now.boot).await;
        let abstention_changed = self.update_abstention(&state, &reports, &observations, now);
        let results_changed = !Arc::ptr_eq(&observations, &self.previous.observations);
        if state_changed || index_changed || abstention_changed || results_changed {
            let results = self.abstention.apply(&observations);
            let (records, up_bitmap) = compact(results, self.target_indexes.published());
            send_if_changed(&self.outputs.results, CheckResults { records, up_bitmap });
        }
        self.previous = Previous { state, view: view.clone(), observations };
    }

    async fn assign_checks(
        &mut self,
        state: &Arc<ClusterState>,
        view: &ClusterView,
        reports: &ObserverReports<'_>,
    ) {
        let pool = ObserverPool::from_reports(state, reports);
        let observers = self.observers.get(state, &pool).await;
        let second_opinions =
            second_opinion::targets(state, &observers, &self.me, |vip| view.holds(&self.me, vip));
        let assignments =
            self.assignments.update(&self.me, state, &pool, &observers, &second_opinions).clone();
        let inputs = HealthInputs {
            peer_alarms: lvs_health::peer_alarms(&self.me, reports, &assignments),
            assignments,
            second_opinions,
            unreachable: view.unreachable(),
            vips_ready: Arc::new(projections::vips_ready(view)),
            held: projections::held(view),
        };
        send_if_changed(&self.outputs.health, inputs);
    }

    /// Indexes the configuration once it is loaded. Returns true if the indexes changed.
    async fn reindex(&mut self, is_loaded: bool, state: &ClusterState, now: BootInstant) -> bool {
        let is_new = is_loaded && !self.target_indexes.is_for_version(state.rules_version());
        if is_new {
            let rules = state.rules.clone();
            // With thousands of servers this takes long enough to stall other tasks.
            let index = blocking(move || target_index(&rules)).await;
            self.target_indexes.record(state.rules_version(), index, now);
        }
        let has_switched = self.target_indexes.step(now);
        send_if_changed(&self.outputs.target_indexes, self.target_indexes.clone());
        is_new || has_switched
    }

    /// Decides whether this node abstains from voting servers down. Returns true if that changed.
    fn update_abstention(
        &mut self,
        state: &ClusterState,
        reports: &ObserverReports<'_>,
        own: &BTreeMap<Target, Observation>,
        now: BothClocks,
    ) -> bool {
        let me = &self.me;
        let max_observers = self.assignments.max_observers();
        let inputs = AbstentionInputs {
            me,
            own,
            reports,
            others_suffice: others_suffice(me, &state.nodes, reports, max_observers),
        };
        let before = self.abstention.reason();
        let has_changed = self.abstention.step(&inputs, now);
        match self.abstention.reason() {
            reason if reason == before => {}
            Some(why) => tracing::warn!(
                why,
                "this node abstains from voting servers down; other checkers replace it"
            ),
            None => tracing::info!("this node votes on server health again"),
        }
        has_changed
    }
}

/// The index of this configuration; empty if it has few targets.
fn target_index(rules: &RuleSet) -> TargetIndex {
    Some(TargetIndex::from_rules(rules))
        .filter(|all| all.len() >= MIN_TARGETS_FOR_BITMAP)
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        RealServer,
        state::fixture::{name, server, service, web},
    };

    #[test]
    fn small_configurations_use_no_bitmap() {
        let of = |count: usize| {
            let mut rules = web();
            let servers =
                (0..count).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
            service(&mut rules).servers =
                servers.map(|server| (server.name.clone(), server)).collect();
            target_index(&rules).len()
        };
        assert_eq!(
            [of(2), of(MIN_TARGETS_FOR_BITMAP - 1), of(MIN_TARGETS_FOR_BITMAP)],
            [0, 0, MIN_TARGETS_FOR_BITMAP]
        );
    }
}
