//! Combines a director's decisions: readiness, fitness, path grace and operating without a leader.

use super::{
    fitness::{FitnessEvidence, FitnessTracker},
    lost_networks::LostNetworks,
    path_grace::PathGrace,
    readiness::{Readiness, has_informed_director},
    repeated_moves::RepeatedMoves,
    sync_progress::{FirstSyncRound, SyncProgress},
    track_order::{GroupTracks, TrackOrder, TrackSituation},
};
use crate::resources::{UnitStates, is_given_up};
use lvs_base::clock::BootInstant;
use lvs_cluster::{directors::Directors, gossip::ClusterView, replica::Replica};
use lvs_config::AgentConfig;
use lvs_health::{TrackStates, fitness_by_group};
use lvs_kernel::io::Restriction;
use lvs_model::{
    DegradedGroups, Fault, Fitness, Holding, NodeName, Ownership, Penalties, Penalty, ServiceName,
    TimingProfile, VipName, VipProbeReport,
    primary::{RoleOf, RoleRecords},
    state::{ClusterState, Target},
    verdict::{DynamicWeights, Leaderless, Observation, ObserverReports},
};
use lvs_reconcile::{
    ReachInput, ReconcileReport, Unprogrammed, UnreachablePool, VipsReady, path_graces,
    pools_found_down, unreachable_pools,
};
use std::collections::{BTreeMap, BTreeSet};

/// Everything that a director's decisions depend on.
#[derive(Clone, Copy)]
pub struct PolicyInputs<'a> {
    pub config: &'a AgentConfig,
    pub state: &'a ClusterState,
    pub has_quorum: bool,
    pub replica: Replica,
    pub view: &'a ClusterView,
    /// All nodes' health check results, from `view`.
    pub checker_reports: &'a ObserverReports<'a>,
    /// All nodes' VIP readiness, from `view`.
    pub vips_ready: &'a BTreeMap<NodeName, VipsReady>,
    /// The servers' reported weights, from `view`.
    pub weights: &'a DynamicWeights,
    /// This node's health check results.
    pub observations: &'a BTreeMap<Target, Observation>,
    pub report: &'a ReconcileReport,
    pub ownership: &'a Ownership,
    pub tracks: &'a TrackStates,
    pub primaries: &'a RoleRecords,
    pub units: &'a UnitStates,
    pub sync: &'a SyncProgress,
    pub vip_probes: &'a VipProbeReport,
    /// The faults that keep this director from serving BGP groups.
    pub bgp_penalties: &'a [(VipName, Penalty)],
    /// The penalties that the monitors have found on this machine.
    pub host_penalties: &'a [(VipName, Penalty)],
    pub restrictions: &'a [Restriction],
    /// Until then, this director is handing a group over on request.
    pub planned_until: BootInstant,
}

/// The result of [`Policy::step`].
#[derive(Debug)]
pub struct PolicyDecisions {
    /// `None` until known.
    pub ready: Option<bool>,
    /// The groups for which this director has reduced fitness; `None` until known.
    pub degraded: Option<DegradedGroups>,
    /// Those of them that the guard gives up once it knows, so that their units must stop.
    pub yielding: BTreeSet<VipName>,
    /// Pools whose unreachable servers stay in rotation while a fitter director takes over.
    pub kept_whole: BTreeSet<ServiceName>,
    /// Unreachable servers that stay in rotation for `path_fault_grace`.
    pub in_grace: BTreeSet<Target>,
    /// True if verdicts computed from gossip replace the committed ones.
    pub use_local_verdicts: bool,
    pub tracks: GroupTracks,
    pub repeated_moves: Vec<Fault>,
}

/// A director's timed state machines. Other nodes step them too, since roles can change.
pub struct Policy {
    leaderless: Leaderless,
    first_sync_round: FirstSyncRound,
    path_grace: PathGrace,
    lost_networks: LostNetworks,
    fitness: FitnessTracker,
    readiness: Readiness,
    track_order: TrackOrder,
    repeated_moves: RepeatedMoves,
}

impl Policy {
    pub fn new(timing: TimingProfile, now: BootInstant) -> Self {
        Self {
            leaderless: Leaderless::default(),
            first_sync_round: FirstSyncRound::default(),
            path_grace: PathGrace::default(),
            lost_networks: LostNetworks::default(),
            fitness: FitnessTracker::new(timing, now),
            readiness: Readiness::default(),
            track_order: TrackOrder::default(),
            repeated_moves: RepeatedMoves::default(),
        }
    }

    pub fn step(&mut self, inputs: &PolicyInputs<'_>, now: BootInstant) -> PolicyDecisions {
        let PolicyInputs { config, state, view, report, .. } = *inputs;
        let use_local_verdicts = self.step_leaderless(inputs, now);
        self.first_sync_round.step(report.sync_starts, now);
        let situation = TrackSituation {
            me: &config.node,
            tracks: &config.tracks,
            states: inputs.tracks,
            state,
            view,
            ownership: inputs.ownership,
        };
        let tracks = self.track_order.step(situation, now);
        let (degraded, kept_whole) = self.step_fitness(inputs, &tracks, now);
        let repeated_moves = self.repeated_moves.step(situation, inputs.planned_until, now);
        let yielding = degraded.iter().flatten().filter(|(vip, entry)| {
            let has_fitter =
                || Directors::new(state, view).has_fitter(&config.node, vip, entry.fitness);
            !config.resources.is_empty()
                && is_given_up(&state.rules, vip, entry.fitness, has_fitter)
        });
        let yielding = yielding.map(|(vip, _)| vip.clone()).collect();
        let others_have_results = has_informed_director(state, view, &config.node);
        // A standby must not take a VIP while its role is unknown.
        let mut role_tracks = config.tracks.iter().filter(|track| track.selects_role);
        let knows_role = role_tracks.all(|track| inputs.tracks.contains_key(&track.name));
        let ready = self.readiness.step(report, others_have_results, now);
        PolicyDecisions {
            ready: ready.filter(|ready| knows_role || !ready),
            degraded,
            yielding,
            kept_whole,
            in_grace: self.path_grace.servers(),
            use_local_verdicts,
            tracks,
            repeated_moves,
        }
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        let deadlines = [
            self.leaderless.deadline(),
            self.first_sync_round.deadline(),
            self.path_grace.deadline(),
            self.lost_networks.deadline(),
            self.fitness.deadline(),
            self.readiness.deadline(),
            self.track_order.deadline(),
            self.repeated_moves.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn step_leaderless(&mut self, inputs: &PolicyInputs<'_>, now: BootInstant) -> bool {
        let was_local = self.leaderless.use_local_verdicts();
        self.leaderless.step(inputs.has_quorum, now);
        if !inputs.state.is_director(&inputs.config.node) {
            return false;
        }
        let is_local = self.leaderless.use_local_verdicts();
        match (was_local, is_local) {
            (false, true) => tracing::warn!(
                "no Raft leader: this director now decides server health from the checkers it can \
                 reach"
            ),
            (true, false) => tracing::info!(
                "Raft leader is back: this director uses the cluster's health state again"
            ),
            (true, true) | (false, false) => {}
        }
        is_local
    }

    /// Steps the fitness and the path grace. Returns the degraded groups and the pools kept whole.
    fn step_fitness(
        &mut self,
        inputs: &PolicyInputs<'_>,
        tracks: &GroupTracks,
        now: BootInstant,
    ) -> (Option<DegradedGroups>, BTreeSet<ServiceName>) {
        let PolicyInputs { config, state, view, checker_reports, vips_ready, observations, .. } =
            *inputs;
        let me = &config.node;
        let ownership = inputs.ownership;
        let has_peers = view.others(me).next().is_some();
        let lost_networks = self.lost_networks.step(me, state, view, now);
        if !state.is_director(me) {
            let lost = &BTreeMap::new();
            let down = &BTreeSet::new();
            let evidence =
                FitnessEvidence { state, lost, down, penalties: &[], has_peers, ownership };
            self.fitness.step(&evidence, now);
            self.path_grace.step(BTreeMap::new(), &BTreeMap::new(), now);
            return Default::default();
        }
        let reach = ReachInput {
            me,
            state,
            vips_ready,
            weights: inputs.weights,
            own: observations,
            checker_reports,
        };
        self.path_grace.step(path_graces(&reach), observations, now);
        let mut penalties = penalties(inputs, tracks, self.first_sync_round.deadline().is_some());
        penalties.extend(lost_networks);
        let evidence = FitnessEvidence {
            state,
            lost: &unreachable_pools(&reach),
            down: &pools_found_down(&reach),
            penalties: &penalties,
            has_peers,
            ownership,
        };
        self.fitness.step(&evidence, now);
        // Unless another director can do better, unreachable servers are taken out of rotation.
        let others_do_better = |service: &ServiceName, pool: UnreachablePool| {
            let fitness = Fitness::share(pool.reached, pool.servers);
            let vip = state.rules.services.get(service).map(|service| &service.vip);
            vip.is_some_and(|vip| Directors::new(state, view).has_fitter(me, vip, fitness))
        };
        let kept = self.fitness.lost().filter(|(service, pool)| others_do_better(service, *pool));
        (self.fitness.degraded(), kept.map(|(service, _)| service.clone()).collect())
    }
}

/// The reasons for reduced fitness other than unreachable servers.
fn penalties(
    inputs: &PolicyInputs<'_>,
    tracks: &GroupTracks,
    is_first_sync_round: bool,
) -> Penalties {
    let groups = &inputs.state.rules.vips;
    let mut penalties = Vec::new();
    for (vip, Unprogrammed { failed, services, why }) in inputs.report.unprogrammed.iter() {
        let failed = *failed;
        let services = *services;
        let why = why.clone();
        penalties.push((vip.clone(), Penalty::Unprogrammed { failed, services, why }));
    }
    let suspicions = inputs.vip_probes.suspicions.iter();
    for (vip, suspicion) in suspicions.filter(|(_, suspicion)| suspicion.yields) {
        let service = suspicion.service.clone();
        let fitness = suspicion.fitness();
        penalties.push((vip.clone(), Penalty::ProbeFails { service, fitness }));
    }
    penalties.extend(inputs.bgp_penalties.iter().chain(inputs.host_penalties).cloned());
    for restriction in inputs.restrictions {
        let ruled_out = groups.values().filter(|group| restriction.rules_out(group));
        let penalty = Penalty::Restricted(restriction.to_string());
        penalties.extend(ruled_out.map(|group| (group.name.clone(), penalty.clone())));
    }
    for (vip, states) in tracks {
        penalties.extend(fitness_by_group(
            &inputs.config.tracks,
            states,
            groups.get(vip).into_iter(),
        ));
    }
    for vip in groups.keys().filter(|vip| is_not_primary(inputs, vip)) {
        penalties.push((vip.clone(), Penalty::NotPrimary));
    }
    penalties.extend(inputs.units.penalties(&inputs.state.rules));
    let unsynced = unsynced_groups(inputs, is_first_sync_round);
    penalties.extend(unsynced.into_iter().map(|vip| (vip, Penalty::Unsynced)));
    if let Some(penalty) = outdated(inputs.replica) {
        penalties.extend(groups.keys().map(|vip| (vip.clone(), penalty.clone())));
    }
    penalties
}

/// True if a track selects the group's holder, and this director has not taken that role.
fn is_not_primary(inputs: &PolicyInputs<'_>, vip: &VipName) -> bool {
    let AgentConfig { node, tracks, .. } = inputs.config;
    let record = || inputs.primaries.get(&RoleOf::Group(vip.clone()));
    tracks.iter().any(|track| track.selects_role && track.applies_to(vip))
        && record().and_then(|record| record.primary()).is_some_and(|name| name != node.as_str())
}

/// The groups whose holder has connections that this director lacks. Without a holder there is
/// nothing to copy.
fn unsynced_groups(inputs: &PolicyInputs<'_>, is_first_sync_round: bool) -> Vec<VipName> {
    let PolicyInputs { config, state, view, report, ownership, sync, .. } = *inputs;
    // A non-member VRRP router shares its connections only through IPVS sync messages.
    let is_held_by_non_member = |vip: &VipName| {
        matches!(ownership.get(vip), Some(Holding::Backup { master: Some(_), .. }))
            && !view.is_held_by_another(&config.node, vip)
    };
    let is_announced_by = |node: &NodeName, vip: &VipName| {
        view.nodes.get(node).is_some_and(|node| node.announces(vip))
    };
    let is_unsynced = |vip: &VipName| {
        let is_active_elsewhere =
            || view.others(&config.node).any(|(node, peer)| peer.live && view.is_active(node, vip));
        (sync.awaits(vip, state.rules.mode_of(vip), report) && is_active_elsewhere())
            || (is_first_sync_round && is_held_by_non_member(vip))
    };
    let is_held_here = |vip: &VipName| {
        ownership.get(vip).is_some_and(Holding::is_held) || is_announced_by(&config.node, vip)
    };
    // A group without an address has no connections.
    let groups = state.rules.vips.iter().filter(|(_, group)| !group.addresses.is_empty());
    groups
        .map(|(vip, _)| vip)
        .filter(|vip| !is_held_here(vip) && is_unsynced(vip))
        .cloned()
        .collect()
}

fn outdated(replica: Replica) -> Option<Penalty> {
    if replica.removed {
        Some(Penalty::Removed)
    } else {
        (replica.info.behind || replica.info.differs).then_some(Penalty::Outdated)
    }
}
