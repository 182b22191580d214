//! The channels between a member's tasks, with their initial values.

use crate::dispatch::{
    checks_task::CheckResults, director_task::VipReport, primaries_io, projections,
};
use lvs_anycast::{BgpControl, Mandates};
use lvs_cluster::{
    gossip::{ClusterView, GossipPeers, KeyInventory, LossCounters, NodeInfo, NodeState},
    raft::{MembershipObserver, MembershipObserverError, RaftNode},
};
use lvs_dataplane::reconcile::{ReconcileInputs, ReconcileReport};
use lvs_diagnostics::{ConditionBoard, HostFacts, Replica, VipProber};
use lvs_events::{ClaimTimes, EventLog, NotifyErrors, ProgressByReceiver, VrrpPriorities};
use lvs_handover::{Handovers, Mover, OwnVips};
use lvs_health::{HealthInputs, ProbeStats, SelfReports, TrackStates};
use lvs_model::{
    Condition, HoldBlockers, LeaseMembership, Ownership, Penalties, VipProbeReport,
    config::AgentConfig,
    primary::RoleRecords,
    state::Target,
    verdict::{Observation, TargetIndexes},
};
use lvs_queries::Machine;
use lvs_vip::guard::{GuardChannel, GuardHandle, protocol::AddressDrift};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

/// Both ends of a watch.
type Watch<T> = (watch::Sender<T>, watch::Receiver<T>);

pub struct Channels {
    pub view: Watch<Arc<ClusterView>>,
    pub observations: Watch<Arc<BTreeMap<Target, Observation>>>,
    pub self_reports: Watch<SelfReports>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    /// The penalties that the monitors find.
    pub host_penalties: Watch<Penalties>,
    pub probe_stats: ProbeStats,
    pub gossip_losses: Arc<LossCounters>,
    pub report: Watch<ReconcileReport>,
    pub tracks: Watch<Arc<TrackStates>>,
    /// The director task updates them, and so does an administrator's override.
    pub primaries: watch::Sender<Arc<RoleRecords>>,
    /// The sync restarts up to which other directors' connections have been copied.
    pub vip_report: Watch<Option<VipReport>>,
    pub check_results: Watch<CheckResults>,
    pub node_state: Watch<Arc<NodeState>>,
    /// Target indexes for decoding other nodes' bitmaps of healthy servers.
    pub target_indexes: Watch<TargetIndexes>,
    pub seeds: Watch<BTreeSet<SocketAddr>>,
    pub peer_keys: Watch<Arc<GossipPeers>>,
    pub key_inventory: Watch<KeyInventory>,
    pub replica: Watch<Replica>,
    pub renewal_errors: Watch<Vec<String>>,
    pub health: Watch<HealthInputs>,
    pub reconcile: Watch<ReconcileInputs>,
    pub ownership: watch::Receiver<Ownership>,
    /// See [`GuardChannel::tenures`].
    pub tenures: watch::Receiver<Ownership>,
    pub blockers: watch::Receiver<HoldBlockers>,
    pub silent_interfaces: watch::Receiver<BTreeSet<String>>,
    pub drifts: broadcast::Receiver<AddressDrift>,
    pub withdrawn: watch::Receiver<bool>,
    pub vips: OwnVips,
    pub handovers: Handovers,
    /// Cancelled when the guard is about to stop and release its VIPs.
    pub about_to_stop: CancellationToken,
    pub events: EventLog,
    pub vip_probes: Watch<VipProbeReport>,
    pub vip_prober: VipProber,
    pub bgp: BgpControl,
    pub bgp_mandates: Watch<Option<Mandates>>,
    pub priorities: Watch<Arc<VrrpPriorities>>,
    pub conditions: ConditionBoard,
    pub handed_over: Watch<ProgressByReceiver>,
    /// The conditions that may become alerts, once this node has caught up after its start.
    pub all_conditions: Watch<Option<Vec<Condition>>>,
    /// Failing notify scripts and FIFOs, with their errors.
    pub hook_errors: Watch<NotifyErrors>,
    pub claims: Watch<ClaimTimes>,
    /// Cancelled when the whole agent stops, or this node has left its cluster.
    pub ending: CancellationToken,
}

impl Channels {
    pub fn new(
        config: &AgentConfig,
        raft: &RaftNode,
        node_info: NodeInfo,
        host: watch::Receiver<Arc<HostFacts>>,
        guard: &GuardChannel,
        withdrawn: &watch::Sender<bool>,
        board: &ConditionBoard,
    ) -> Self {
        let state = raft.state().borrow().clone();
        let node_state = NodeState {
            info: node_info,
            observations: BTreeMap::new(),
            up_bitmap: Default::default(),
            in_place: BTreeMap::new(),
            holding: guard.ownership.borrow().clone(),
            hold_blockers: guard.blockers.borrow().clone(),
            degraded: BTreeMap::new(),
            moved_off: BTreeSet::new(),
            claims: ClaimTimes::new(),
            network: None,
            neighbours: Default::default(),
            vip_probes: Default::default(),
            announcements: Default::default(),
            conditions: Vec::new(),
            revision: 0,
            informed: false,
            tracks: Default::default(),
            primaries: RoleRecords::new(),
        };
        let peer_keys = Arc::new(projections::peer_keys(&state));
        let inputs = ReconcileInputs {
            loaded: false,
            roles: config.roles.clone(),
            address: config.address.ip(),
            state,
            vips_ready: Arc::default(),
            withdrawn: BTreeSet::new(),
            weights: Arc::default(),
            own: Arc::default(),
            local_verdicts: Arc::default(),
            is_leaderless: false,
            primaries: Arc::default(),
            ownership: Ownership::new(),
            in_transit: BTreeSet::new(),
            former_holders: BTreeSet::new(),
            kept_whole: BTreeSet::new(),
            in_grace: BTreeSet::new(),
            sync_interface: None,
            is_relaying: None,
            virtual_mac_parents: BTreeSet::new(),
            directors: BTreeMap::new(),
        };
        let view = watch::channel(Arc::default());
        let report = watch::channel(ReconcileReport::default());
        Self {
            handovers: Handovers::new(
                config.node.clone(),
                raft.clone(),
                view.1.clone(),
                report.1.clone(),
            ),
            about_to_stop: guard.about_to_stop.clone(),
            view,
            observations: watch::channel(Arc::default()),
            self_reports: watch::channel(SelfReports::default()),
            host,
            host_penalties: watch::channel(Vec::new()),
            report,
            tracks: watch::channel(Arc::default()),
            primaries: watch::Sender::new(
                primaries_io::read(&config.data_dir, raft.cluster_id()).into(),
            ),
            vip_report: watch::channel(None),
            check_results: watch::channel(CheckResults::default()),
            node_state: watch::channel(Arc::new(node_state)),
            target_indexes: watch::channel(TargetIndexes::default()),
            seeds: watch::channel(config.seeds.iter().copied().collect()),
            peer_keys: watch::channel(peer_keys),
            key_inventory: watch::channel(KeyInventory::default()),
            replica: watch::channel(Replica::default()),
            renewal_errors: watch::channel(Vec::new()),
            health: watch::channel(HealthInputs::default()),
            reconcile: watch::channel(inputs),
            ownership: guard.ownership.clone(),
            tenures: guard.tenures.clone(),
            blockers: guard.blockers.clone(),
            silent_interfaces: guard.silent.clone(),
            drifts: guard.drifts.resubscribe(),
            withdrawn: withdrawn.subscribe(),
            vips: OwnVips {
                guard: guard.handle.clone(),
                ownership: guard.ownership.clone(),
                switched_over: guard.switched_over.clone(),
                moved_off: watch::Sender::new(BTreeSet::new()),
                planned_until: watch::Sender::default(),
                resources: Default::default(),
            },
            probe_stats: ProbeStats::default(),
            gossip_losses: Arc::default(),
            events: EventLog::open(&config.data_dir, raft.cluster_id()),
            vip_probes: watch::channel(VipProbeReport::default()),
            vip_prober: VipProber::default(),
            bgp: BgpControl::default(),
            bgp_mandates: watch::channel(None),
            priorities: watch::channel(Arc::default()),
            conditions: board.clone(),
            handed_over: watch::channel(ProgressByReceiver::new()),
            all_conditions: watch::channel(None),
            claims: watch::channel(ClaimTimes::new()),
            hook_errors: watch::channel(NotifyErrors::new()),
            ending: guard.ending.child_token(),
        }
    }

    /// A handle to this machine's state, for RPCs and monitors.
    pub fn machine(&self, config: &AgentConfig, raft: &RaftNode) -> Machine {
        let view = self.view.1.clone();
        let report = self.report.1.clone();
        let me = config.node.clone();
        let state = raft.state();
        let withdrawn = self.withdrawn.clone();
        Machine {
            me,
            state,
            view,
            report,
            withdrawn,
            events: self.events.clone(),
            handed_over: self.handed_over.1.clone(),
            vip_prober: self.vip_prober.clone(),
            conditions: self.conditions.clone(),
            restart_lock: config.data_dir.join(lvs_api::RESTART_LOCK),
        }
    }

    pub fn mover(&self, machine: Machine) -> Mover {
        Mover { machine, vips: self.vips.clone(), handovers: self.handovers.clone() }
    }
}

/// Passes the Raft voters to the guard's lease voter.
pub struct GuardMembership(pub GuardHandle);

#[async_trait::async_trait]
impl MembershipObserver for GuardMembership {
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError> {
        self.0
            .membership_known(membership)
            .await
            .map_err(|gone| MembershipObserverError(gone.to_string()))
    }
}
