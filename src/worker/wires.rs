//! The channels between a member's tasks, with their initial values.

use super::{
    handover::Handovers, hearings::Hearings, machine_task::Machine, own_vips_task::OwnVips, projections, replica_task::Replica,
};
use lvs_model::{config::AgentConfig, Condition, Obstacles, Ownership, VipProbeReport, state::{Target, security::PeerKeys}, verdict::{Numberings, Observation}, LeaseMembership};
use lvs_events::{EventLog, HandedOver, Troubles};
use lvs_cluster::{gossip::{ClusterView, Facts, KeyInventory, NodeState}, raft::{MembershipObserver, MembershipObserverError, RaftNode}};
use lvs_vip::guard::{GuardChannel, GuardHandle, protocol::AddressDrift};
use lvs_health::{HealthInputs, own_services::OwnWords, track::TrackFindings};
use lvs_dataplane::reconcile::{ReconcileInputs, ReconcileReport};
use crate::{condition_board::ConditionBoard, vip_probe::VipProber};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

/// Both ends of a watch.
type Wire<T> = (watch::Sender<T>, watch::Receiver<T>);

pub struct Wires {
    pub view: Wire<Arc<ClusterView>>,
    pub own: Wire<Arc<BTreeMap<Target, Observation>>>,
    pub own_services: Wire<OwnWords>,
    pub runs_late: Wire<bool>,
    pub report: Wire<ReconcileReport>,
    pub tracks: Wire<Arc<TrackFindings>>,
    /// The sync restarts up to which other directors' connections have been copied.
    pub refilled: Wire<Hearings>,
    pub word: Wire<Arc<NodeState>>,
    /// Target indexes for decoding other nodes' bitmaps of healthy servers.
    pub numberings: Wire<Numberings>,
    pub seeds: Wire<BTreeSet<SocketAddr>>,
    pub speakers: Wire<Arc<PeerKeys>>,
    pub holds: Wire<KeyInventory>,
    pub replica: Wire<Replica>,
    pub troubles: Wire<Vec<String>>,
    pub health: Wire<HealthInputs>,
    pub reconcile: Wire<ReconcileInputs>,
    pub ownership: watch::Receiver<Ownership>,
    pub refused: watch::Receiver<Obstacles>,
    pub drifts: broadcast::Receiver<AddressDrift>,
    pub withdrawn: watch::Receiver<bool>,
    pub vips: OwnVips,
    pub handovers: Handovers,
    /// Cancelled when the guard is about to stop and release its VIPs.
    pub about_to_stop: CancellationToken,
    pub events: EventLog,
    pub vip_probes: Wire<VipProbeReport>,
    pub vip_prober: VipProber,
    pub conditions: ConditionBoard,
    pub handed_over: Wire<HandedOver>,
    /// The conditions of `status`, once the rules are loaded.
    pub all_conditions: Wire<Option<Vec<Condition>>>,
    /// Failing notify scripts and FIFOs, with their errors.
    pub unmoved: Wire<Troubles>,
    /// Cancelled when the whole agent stops, or this node has left its cluster.
    pub ending: CancellationToken,
}

impl Wires {
    pub fn new(
        config: &AgentConfig,
        raft: &RaftNode,
        facts: Facts,
        guard: &GuardChannel,
        withdrawn: &watch::Sender<bool>,
    ) -> Self {
        let state = raft.state().borrow().clone();
        let word = NodeState {
            facts,
            observations: BTreeMap::new(),
            found_up: Default::default(),
            in_place: BTreeMap::new(),
            holding: guard.ownership.borrow().clone(),
            obstacles: guard.obstacles.borrow().clone(),
            less_fit: BTreeMap::new(),
            moved_off: BTreeSet::new(),
            network: None,
            neighbours: Default::default(),
            vip_probes: Default::default(),
            conditions: Vec::new(),
            revision: 0,
            informed: false,
        };
        let speakers = Arc::new(projections::speakers(&state));
        let inputs = ReconcileInputs {
            loaded: false,
            roles: config.roles.clone(),
            address: config.address.ip(),
            state,
            in_place: Arc::default(),
            weights: Arc::default(),
            own: Arc::default(),
            heard_verdicts: Arc::default(),
            is_leaderless: false,
            ownership: Ownership::new(),
            in_transit: BTreeSet::new(),
            kept_whole: BTreeSet::new(),
            in_grace: BTreeSet::new(),
            sync_interface: None,
            below_virtual_macs: BTreeSet::new(),
            directors: BTreeMap::new(),
        };
        let (view, report) = (watch::channel(Arc::default()), watch::channel(ReconcileReport::default()));
        Self {
            handovers: Handovers::new(config.node.clone(), raft.clone(), view.1.clone(), report.1.clone()),
            about_to_stop: guard.about_to_stop.clone(),
            view,
            own: watch::channel(Arc::default()),
            own_services: watch::channel(OwnWords::default()),
            runs_late: watch::channel(false),
            report,
            tracks: watch::channel(Arc::default()),
            refilled: watch::channel(Hearings::default()),
            word: watch::channel(Arc::new(word)),
            numberings: watch::channel(Numberings::default()),
            seeds: watch::channel(config.seeds.iter().copied().collect()),
            speakers: watch::channel(speakers),
            holds: watch::channel(KeyInventory::default()),
            replica: watch::channel(Replica::default()),
            troubles: watch::channel(Vec::new()),
            health: watch::channel(HealthInputs::default()),
            reconcile: watch::channel(inputs),
            ownership: guard.ownership.clone(),
            refused: guard.obstacles.clone(),
            drifts: guard.drifts.resubscribe(),
            withdrawn: withdrawn.subscribe(),
            vips: OwnVips {
                guard: guard.handle.clone(),
                ownership: guard.ownership.clone(),
                switched_over: guard.switched_over.clone(),
                moved_off: watch::Sender::new(BTreeSet::new()),
            },
            events: EventLog::open(&config.data_dir, raft.cluster_id()),
            vip_probes: watch::channel(VipProbeReport::default()),
            vip_prober: VipProber::default(),
            conditions: ConditionBoard::new(config.node.clone()),
            handed_over: watch::channel(HandedOver::new()),
            all_conditions: watch::channel(None),
            unmoved: watch::channel(Troubles::new()),
            ending: guard.ending.child_token(),
        }
    }

    /// A handle to this machine's state, for RPCs and monitors.
    pub fn machine(&self, config: &AgentConfig, raft: &RaftNode) -> Machine {
        let (view, report) = (self.view.1.clone(), self.report.1.clone());
        let (me, state, withdrawn) = (config.node.clone(), raft.state(), self.withdrawn.clone());
        let (events, handed_over, vips) = (self.events.clone(), self.handed_over.1.clone(), self.vips.clone());
        Machine {
            me,
            state,
            view,
            report,
            withdrawn,
            events,
            handed_over,
            vips,
            vip_prober: self.vip_prober.clone(),
            handovers: self.handovers.clone(),
            conditions: self.conditions.clone(),
        }
    }
}

/// Passes the Raft voters to the guard's lease voter.
pub struct Sink(pub GuardHandle);

#[async_trait::async_trait]
impl MembershipObserver for Sink {
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError> {
        self.0.membership_known(membership).await.map_err(|gone| MembershipObserverError(gone.to_string()))
    }
}
