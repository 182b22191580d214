//! Runs the director policy, and passes its decisions to the reconciler, the guard and gossip.
//!
//! Every node runs this task, since real servers have a reconciler and a guard too.

use super::{
    guard_feed::GuardFeed,
    observers_io::SharedObservers,
    primaries_io, projections,
    wait::{debounced, earliest},
};
use lvs_anycast::{BgpReport, MandateTracker, Mandates};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    io::write_behind,
    tasks::{blocking, send_if_changed},
};
use lvs_cluster::{gossip::ClusterView, raft::RaftView, replica::Replica};
use lvs_config::AgentConfig;
use lvs_director::{
    NewAddresses, Policy, PolicyDecisions, PolicyInputs, Primaries, RoleInputs, SyncProgress,
    UnitStates, allow_for_omitted, group_specs, hold_blockers, in_maintenance, not_ready_reason,
    with_head_starts,
};
use lvs_events::VrrpPriorities;
use lvs_health::TrackStates;
use lvs_host::{ConditionBoard, HostFacts, local_names};
use lvs_kernel::io::Restriction;
use lvs_model::{
    DegradedGroups, HoldBlockers, Holding, NodeName, Ownership, Penalties, Role, Roles, Service,
    TimingProfile, VipName, VipProbeReport,
    primary::RoleRecords,
    state::{ClusterState, Target, join_abbreviated},
    verdict::{
        DynamicWeights, LocalVerdicts, Observation, ObserverPool, ObserverReports, local_verdicts,
    },
};
use lvs_reconcile::{ReconcileInputs, ReconcileReport, VipsReady};
use lvs_vip::guard::{GuardGone, GuardHandle, TakeoverStage, protocol::GroupSpec};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch::{self, error::RecvError},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// Poll interval for the end of a takeover. Once keepalived is stopped, no router advertises.
const TAKEOVER_POLL: Duration = Duration::from_millis(10);
/// The reason why a director holds nothing while it waits for that.
const TAKEOVER_UNFINISHED: &str = "keepalived still manages this machine: let `lvs-agent \
    takeover` finish, or run `lvs-agent takeover --undo`";

/// The part of this node's gossiped state that concerns VIPs. It changes as a whole, because other
/// nodes take a group in `holding` without a blocker as an offer to hold it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VipReport {
    pub roles: Roles,
    pub holding: Ownership,
    pub hold_blockers: HoldBlockers,
    pub degraded: DegradedGroups,
    pub vips_ready: VipsReady,
    pub primaries: RoleRecords,
    pub applied_revision: u64,
    pub has_server_state: bool,
}

pub struct DirectorInputs {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub raft: watch::Receiver<RaftView>,
    pub replica: watch::Receiver<Replica>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// This node's health check results.
    pub observations: watch::Receiver<Arc<BTreeMap<Target, Observation>>>,
    pub report: watch::Receiver<ReconcileReport>,
    pub ownership: watch::Receiver<Ownership>,
    /// The groups that the guard has failed to take.
    pub blockers: watch::Receiver<HoldBlockers>,
    pub tracks: watch::Receiver<Arc<TrackStates>>,
    pub units: watch::Receiver<UnitStates>,
    /// The sync restarts up to which other directors' connections have been copied.
    pub sync: watch::Receiver<SyncProgress>,
    pub vip_probes: watch::Receiver<VipProbeReport>,
    pub bgp: watch::Receiver<BgpReport>,
    pub host_penalties: watch::Receiver<Penalties>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    pub restrictions: Vec<Restriction>,
    /// See [`PolicyInputs::planned_until`].
    pub planned_until: watch::Receiver<BootInstant>,
}

impl DirectorInputs {
    /// The current values, which are marked as seen.
    fn snapshot(&mut self) -> PassInputs {
        let replica = *self.replica.borrow_and_update();
        let raft = self.raft.borrow_and_update();
        PassInputs {
            state: self.state.borrow_and_update().clone(),
            is_loaded: raft.loaded && replica.checked,
            has_quorum: raft.quorum,
            replica,
            view: self.view.borrow_and_update().clone(),
            observations: self.observations.borrow_and_update().clone(),
            report: self.report.borrow_and_update().clone(),
            ownership: self.ownership.borrow_and_update().clone(),
            blockers: self.blockers.borrow_and_update().clone(),
            tracks: self.tracks.borrow_and_update().clone(),
            units: self.units.borrow_and_update().clone(),
            host: self.host.borrow().clone(),
        }
    }

    /// Waits for a change. Cancel-safe.
    async fn changed(&mut self) -> Result<(), RecvError> {
        let servers = self.observations.borrow().len();
        // The reconciler receives new verdicts directly, without this delay.
        let per_server = debounced(servers, async {
            tokio::select! {
                changed = self.state.changed() => changed,
                changed = self.raft.changed() => changed,
                changed = self.view.changed() => changed,
                changed = self.observations.changed() => changed,
                changed = self.report.changed() => changed,
            }
        });
        tokio::select! {
            changed = per_server => changed,
            changed = self.config.changed() => changed,
            changed = self.replica.changed() => changed,
            changed = self.ownership.changed() => changed,
            changed = self.blockers.changed() => changed,
            changed = self.tracks.changed() => changed,
            changed = self.units.changed() => changed,
            changed = self.sync.changed() => changed,
            changed = self.vip_probes.changed() => changed,
            changed = self.bgp.changed() => changed,
            changed = self.host_penalties.changed() => changed,
        }
    }
}

/// The inputs of one pass.
struct PassInputs {
    state: Arc<ClusterState>,
    /// True once `state` is complete and may be acted on.
    is_loaded: bool,
    has_quorum: bool,
    replica: Replica,
    view: Arc<ClusterView>,
    observations: Arc<BTreeMap<Target, Observation>>,
    report: ReconcileReport,
    ownership: Ownership,
    blockers: HoldBlockers,
    tracks: Arc<TrackStates>,
    units: UnitStates,
    host: Arc<HostFacts>,
}

impl PassInputs {
    fn roles(&self, config: &AgentConfig) -> Roles {
        self.state.nodes.get(&config.node).map_or(&config.roles, |node| &node.roles).clone()
    }
}

pub struct DirectorOutputs {
    pub reconcile: watch::Sender<ReconcileInputs>,
    /// `None` before the first pass.
    pub vip_report: watch::Sender<Option<VipReport>>,
    /// `None` until the kernel has a configuration.
    pub bgp_mandates: watch::Sender<Option<Mandates>>,
    /// See [`PolicyDecisions::yielding`].
    pub yielding: watch::Sender<BTreeSet<VipName>>,
    pub priorities: watch::Sender<Arc<VrrpPriorities>>,
    pub primaries: watch::Sender<Arc<RoleRecords>>,
    pub conditions: ConditionBoard,
}

/// Cached projections, valid until the state or the view changes.
#[derive(Default)]
struct ProjectionCache {
    state: Arc<ClusterState>,
    view: Arc<ClusterView>,
    vips_ready: Arc<BTreeMap<NodeName, VipsReady>>,
    weights: Arc<DynamicWeights>,
    local_verdicts: Option<Arc<LocalVerdicts>>,
}

/// The VIP groups as this machine can serve them.
#[derive(Default)]
struct LocalGroups {
    /// The state from which `specs` was derived.
    state: Arc<ClusterState>,
    specs: Arc<Vec<GroupSpec>>,
    missing_interfaces: BTreeSet<String>,
}

impl LocalGroups {
    /// Derives the groups again, and logs interfaces that have disappeared or returned.
    fn refresh(&mut self, state: Arc<ClusterState>, config: &AgentConfig, host: &HostFacts) {
        let node = &config.node;
        let missing = host.missing_interfaces(&state, config);
        let names =
            if state.is_director(node) { local_names(&state, config) } else { BTreeMap::new() };
        for interface in missing.difference(&self.missing_interfaces) {
            tracing::info!(
                %node,
                interface,
                "interface is missing: other directors serve its VIP groups until it appears"
            );
        }
        for interface in self.missing_interfaces.difference(&missing) {
            tracing::info!(%node, interface, "interface is no longer missing");
        }
        let specs = Arc::new(group_specs(&state, node, &names, &missing));
        *self = Self { state, specs, missing_interfaces: missing };
    }

    /// Waits until an interface appears or disappears. Cancel-safe.
    async fn interfaces_changed(
        &self,
        config: &AgentConfig,
        host: &mut watch::Receiver<Arc<HostFacts>>,
    ) {
        let differs = |host: &Arc<HostFacts>| {
            host.missing_interfaces(&self.state, config) != self.missing_interfaces
        };
        if host.wait_for(differs).await.is_err() {
            pending().await
        }
    }
}

pub struct DirectorTask {
    config: Arc<AgentConfig>,
    inputs: DirectorInputs,
    outputs: DirectorOutputs,
    guard: GuardFeed,
    observers: SharedObservers,
    policy: Policy,
    primaries: Primaries,
    /// The records as of the last pass, which a director also has on disk.
    records: Arc<RoleRecords>,
    bgp_mandates: MandateTracker,
    groups: LocalGroups,
    new_addresses: NewAddresses,
    cache: ProjectionCache,
    /// keepalived still manages the kernel, so the reconciler and the guard get no configuration.
    is_beside_keepalived: bool,
}

impl DirectorTask {
    pub fn new(
        config: Arc<AgentConfig>,
        timing: TimingProfile,
        inputs: DirectorInputs,
        outputs: DirectorOutputs,
        guard: GuardHandle,
        observers: SharedObservers,
    ) -> Self {
        let guard = GuardFeed::new(guard);
        let policy = Policy::new(timing, BootClock.now());
        let (groups, cache) = Default::default();
        let records = outputs.primaries.borrow().clone();
        let is_beside_keepalived = TakeoverStage::read(&config.data_dir).is_some();
        Self {
            primaries: Primaries::new(BootClock.now()),
            records,
            config,
            inputs,
            outputs,
            guard,
            observers,
            policy,
            bgp_mandates: MandateTracker::default(),
            groups,
            new_addresses: NewAddresses::default(),
            cache,
            is_beside_keepalived,
        }
    }

    /// Runs until `shutdown`, or until the sender of an input is dropped.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), GuardGone> {
        let mut hosts = self.inputs.host.clone();
        let mut overrides = self.outputs.primaries.subscribe();
        loop {
            self.update().await?;
            let deadlines =
                [self.policy.deadline(), self.primaries.deadline(), self.bgp_mandates.deadline()];
            tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                changed = self.inputs.changed() => if changed.is_err() { return Ok(()) },
                () = earliest(deadlines) => {}
                Ok(()) = overrides.changed() => {}
                groups = adopted_groups(&self.config), if self.is_beside_keepalived => {
                    self.adopt(groups)?;
                }
                () = self.groups.interfaces_changed(&self.config, &mut hosts) => {
                    let state = self.inputs.state.borrow().clone();
                    let host = self.inputs.host.borrow().clone();
                    self.groups.refresh(state, &self.config, &host);
                }
            }
        }
    }

    fn adopt(&mut self, groups: BTreeSet<VipName>) -> Result<(), GuardGone> {
        let master_of = join_abbreviated(&Vec::from_iter(&groups));
        tracing::info!(master_of, "taking over from keepalived");
        self.guard.adopt(groups)?;
        self.is_beside_keepalived = false;
        let config = self.config.clone();
        write_behind::submit(move || {
            if let Err(error) = TakeoverStage::remove(&config.data_dir) {
                tracing::error!(%error, "cannot delete the file `takeover` in the data directory");
            }
        });
        Ok(())
    }

    /// Updates all outputs.
    async fn update(&mut self) -> Result<(), GuardGone> {
        let mut current = self.inputs.snapshot();
        // Read last, so that a removed track is never taken for one without a result.
        let config = self.inputs.config.borrow_and_update().clone();
        if !Arc::ptr_eq(&config, &self.config) {
            self.config = config;
            self.groups.refresh(current.state.clone(), &self.config, &current.host);
            self.guard.forget_inputs();
        }
        current.is_loaded &= !self.is_beside_keepalived;
        let view = current.view.clone();
        let reports = view.observer_reports();
        current.is_loaded &= self.follow_primaries(&current, &reports).await;
        self.refresh_cache(&current, &reports).await;
        let decisions = self.decide(&current, &reports);
        let for_reconciler = self.reconcile_inputs(&current, &reports, &decisions).await;
        if !Arc::ptr_eq(&current.state, &self.groups.state) {
            self.groups.refresh(current.state.clone(), &self.config, &current.host);
        }
        let report = self.vip_report(&current, &decisions);
        send_if_changed(&self.outputs.vip_report, Some(report));
        // An incomplete configuration would make the guard release its VIPs.
        if current.is_loaded {
            let wanted = &self.groups.specs;
            let tracks = &self.config.tracks;
            let groups = &self.new_addresses.step(wanted, &current.state, &current.report);
            let groups =
                &allow_for_omitted(groups, &self.config.node, &current.state, &current.view);
            let groups =
                &with_head_starts(groups, &self.config.node, &current.state, &current.view);
            self.guard.send_groups(groups, tracks, &decisions.tracks, &current.ownership)?;
            let degraded = decisions.degraded.as_ref();
            let degraded = degraded.map(|all| current.units.for_guard(all, &current.state.rules));
            self.guard.send_fitness_and_readiness(degraded.as_ref(), decisions.ready)?;
            send_if_changed(
                &self.outputs.priorities,
                self.guard.priorities(tracks, &current.tracks),
            );
            send_if_changed(&self.outputs.yielding, decisions.yielding.clone());
        }
        // After the guard, since a VIP must be removed before its services.
        send_if_changed(&self.outputs.reconcile, for_reconciler);
        self.outputs.conditions.set("repeated moves", decisions.repeated_moves);
        Ok(())
    }

    /// Updates the records of roles. Returns false while another director may have newer ones.
    async fn follow_primaries(
        &mut self,
        current: &PassInputs,
        reports: &ObserverReports<'_>,
    ) -> bool {
        let PassInputs { state, view, .. } = current;
        let AgentConfig { node: me, tracks, data_dir, .. } = &*self.config;
        let now = BootClock.now();
        // Its keys arrive before it counts as live, and until then its votes are ignored.
        let is_heard =
            |node: &NodeName| view.nodes.get(node).is_some_and(|of| of.live && of.info.is_some());
        let has_heard_all = current.is_loaded
            && state.directors().all(|node| node.name == *me || is_heard(&node.name));
        let has_listened = self.primaries.has_listened(has_heard_all, now);
        let services = state.rules.services.values().map(|service| -> &Service { service });
        let services: Vec<&Service> = services
            .filter(|service| service.all_checks().any(|check| check.selects_role))
            .collect();
        let has_roles = !services.is_empty() || tracks.iter().any(|track| track.selects_role);
        if !has_roles && self.records.is_empty() {
            return true;
        }
        if !(current.is_loaded && has_listened) {
            return false;
        }
        let observers =
            self.observers.get(state, &ObserverPool::from_reports(state, reports)).await;
        let inputs = RoleInputs { me, tracks, state, view, reports, observers: &observers };
        let contests = inputs.contests(&services);
        self.outputs.primaries.send_if_modified(|shared| {
            let mut records = RoleRecords::clone(shared);
            self.primaries.step(&mut records, &view.primaries(), &contests, now);
            let has_changed = **shared != records;
            *shared = Arc::new(records);
            has_changed
        });
        let records = self.outputs.primaries.borrow().clone();
        if records != self.records && state.is_director(me) {
            // Before any client goes to a new primary.
            primaries_io::write(data_dir, state.cluster_id.clone(), RoleRecords::clone(&records))
                .await;
        }
        self.records = records;
        true
    }

    async fn refresh_cache(&mut self, current: &PassInputs, reports: &ObserverReports<'_>) {
        let PassInputs { state, view, .. } = current;
        if !Arc::ptr_eq(state, &self.cache.state) || !Arc::ptr_eq(view, &self.cache.view) {
            let weights = self.observers.weights(state, reports).await;
            self.cache = ProjectionCache {
                state: state.clone(),
                view: view.clone(),
                vips_ready: Arc::new(projections::vips_ready(view)),
                weights,
                local_verdicts: None,
            };
        }
    }

    fn decide(&mut self, current: &PassInputs, reports: &ObserverReports<'_>) -> PolicyDecisions {
        let inputs = PolicyInputs {
            config: &self.config,
            state: &current.state,
            has_quorum: current.has_quorum,
            replica: current.replica,
            view: &current.view,
            checker_reports: reports,
            vips_ready: &self.cache.vips_ready,
            weights: &self.cache.weights,
            observations: &current.observations,
            report: &current.report,
            ownership: &current.ownership,
            tracks: &current.tracks,
            primaries: &self.records,
            units: &current.units,
            sync: &self.inputs.sync.borrow_and_update(),
            vip_probes: &self.inputs.vip_probes.borrow_and_update(),
            bgp_penalties: &self.inputs.bgp.borrow_and_update().faults,
            host_penalties: &self.inputs.host_penalties.borrow_and_update(),
            restrictions: &self.inputs.restrictions,
            planned_until: *self.inputs.planned_until.borrow(),
        };
        let now = BootClock.now();
        let decisions = self.policy.step(&inputs, now);
        if current.is_loaded {
            let verdict = (decisions.ready, decisions.degraded.as_ref());
            let mandates = self.bgp_mandates.step(&inputs, &current.state, verdict, now);
            send_if_changed(&self.outputs.bgp_mandates, mandates);
        }
        decisions
    }

    async fn reconcile_inputs(
        &mut self,
        current: &PassInputs,
        reports: &ObserverReports<'_>,
        decisions: &PolicyDecisions,
    ) -> ReconcileInputs {
        let state = &current.state;
        let config = &self.config;
        if !decisions.use_local_verdicts {
            self.cache.local_verdicts = None;
        } else if self.cache.local_verdicts.is_none() {
            let pool = ObserverPool::from_reports(state, reports);
            let observers = self.observers.get(state, &pool).await;
            let verdicts = local_verdicts(&config.node, state, reports, &observers);
            self.cache.local_verdicts = Some(Arc::new(verdicts));
        }
        let roles = current.roles(config);
        let mut former_holders = projections::held(&current.view);
        former_holders.retain(|(group, node)| {
            *node != config.node && current.ownership.get(group).is_some_and(Holding::is_held)
        });
        ReconcileInputs {
            loaded: current.is_loaded,
            address: config.address.ip(),
            state: state.clone(),
            vips_ready: self.cache.vips_ready.clone(),
            withdrawn: projections::withdrawn(&current.view),
            weights: self.cache.weights.clone(),
            own: current.observations.clone(),
            local_verdicts: self.cache.local_verdicts.clone().unwrap_or_default(),
            is_leaderless: decisions.use_local_verdicts,
            primaries: self.records.clone(),
            ownership: current.ownership.clone(),
            in_transit: BTreeSet::new(),
            former_holders,
            kept_whole: decisions.kept_whole.clone(),
            in_grace: decisions.in_grace.clone(),
            sync_interface: lvs_director::sync_interface(state, config),
            is_relaying: self.inputs.sync.borrow().is_relaying,
            virtual_mac_parents: lvs_director::virtual_mac_parents(state, config, &current.host),
            directors: projections::director_links(&roles, state, &current.view),
            roles,
        }
    }

    fn vip_report(&self, current: &PassInputs, decisions: &PolicyDecisions) -> VipReport {
        let me = &self.config.node;
        let roles = current.roles(&self.config);
        let groups = if roles.has(Role::Director) { self.groups.specs.as_slice() } else { &[] };
        let not_ready = in_maintenance(&current.state, me)
            .or_else(|| self.is_beside_keepalived.then(|| TAKEOVER_UNFINISHED.to_owned()))
            .or_else(|| not_ready_reason(decisions.ready, &current.report));
        let missing = &self.groups.missing_interfaces;
        let mut holding = current.ownership.clone();
        if self.is_beside_keepalived {
            // The guard knows no groups yet, and gossip has a blocker only for a listed group.
            for spec in groups {
                holding.entry(spec.group.name.clone()).or_insert(Holding::NotHeld);
            }
        }
        let mut degraded = decisions.degraded.clone().unwrap_or_default();
        degraded.retain(|_, degraded| !degraded.is_only_standby());
        VipReport {
            primaries: if roles.has(Role::Director) {
                RoleRecords::clone(&self.records)
            } else {
                RoleRecords::new()
            },
            roles,
            holding,
            hold_blockers: hold_blockers(groups, me, missing, current.blockers.clone(), not_ready),
            degraded,
            vips_ready: current.report.vips_ready.clone(),
            applied_revision: current.report.applied_revision,
            has_server_state: current.report.has_server_state,
        }
    }
}

/// Waits until `lvs-agent takeover` has stopped keepalived. Cancel-safe.
async fn adopted_groups(config: &AgentConfig) -> BTreeSet<VipName> {
    loop {
        let data_dir = config.data_dir.clone();
        match blocking(move || TakeoverStage::read(&data_dir)).await {
            Some(TakeoverStage::Wait) => sleep(TAKEOVER_POLL).await,
            Some(TakeoverStage::Adopt(groups)) => return groups,
            None => return BTreeSet::new(),
        }
    }
}
