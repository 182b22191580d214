//! Starts gossip, with the tasks that tell it whom to contact and what to say.

use super::{
    context::{Context, MemberParts},
    health::Health,
    membership::Membership,
};
use crate::dispatch::{
    bulk_message_task, director_task::VipReport, node_state_task::NodeStateTask,
    peers_task::PeersTask, projections,
};
use lvs_anycast::BgpControl;
use lvs_cluster::gossip::{
    self, ClusterView, GossipInputs, GossipSettings, LossCounters, NodeInfo, NodeState,
};
use lvs_events::ClaimTimes;
use lvs_handover::OwnVips;
use lvs_model::{NodeName, primary::RoleRecords};
use lvs_probes::{NeighbourInputs, start_neighbours};
use lvs_transport::{bulk_message::BulkQueues, node_key::NodeKey};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

pub struct GossipParts {
    pub node_info: NodeInfo,
    pub node_key: Arc<NodeKey>,
    pub generation: u64,
    /// The reachable nodes, for Raft.
    pub live: watch::Sender<BTreeSet<NodeName>>,
}

/// The origins of what this node says about itself.
pub(super) struct GossipSources<'a> {
    pub membership: &'a Membership,
    pub health: &'a Health,
    pub vip_report: watch::Receiver<Option<VipReport>>,
    pub claims: watch::Receiver<ClaimTimes>,
    pub vips: &'a OwnVips,
    pub bgp: &'a BgpControl,
}

/// Gossip before its start. The view is empty until then.
pub(super) struct Gossip {
    parts: GossipParts,
    view: watch::Sender<Arc<ClusterView>>,
}

impl Gossip {
    pub fn new(parts: GossipParts) -> (Self, watch::Receiver<Arc<ClusterView>>) {
        let (out, view) = watch::channel(Arc::default());
        (Self { parts, view: out }, view)
    }

    pub fn start(self, context: &Context<'_>, sources: GossipSources<'_>) -> Arc<LossCounters> {
        let MemberParts { config, identity, cluster, guard, threads, .. } = &context.parts;
        let GossipParts { node_info, node_key, generation, live } = self.parts;
        let known = projections::peer_keys(&context.state().borrow());
        let (keys_out, peer_keys) = watch::channel(Arc::new(known));
        let (seeds_out, seeds) = watch::channel(config.seeds.iter().copied().collect());
        let peers = PeersTask {
            config: context.loaded(),
            state: context.state(),
            view: context.view.clone(),
            raft_view: context.raft().view(),
            guard: guard.handle.clone(),
            peer_keys: keys_out,
            seeds: seeds_out,
            live,
        };
        context.run_on(&threads.decisions, "peers", |stop| peers.run(stop));

        let losses = Arc::<LossCounters>::default();
        let settings = GossipSettings {
            node: context.me(),
            id: identity.node_id,
            key: node_key,
            cluster_id: identity.cluster_id.clone(),
            listen: config.address,
            interval: identity.timing.gossip_interval(),
            generation,
            losses: losses.clone(),
        };
        let target_indexes = sources.health.target_indexes.clone();
        let node_state = start_node_state(context, node_info, sources);
        let inputs = GossipInputs { seeds, peer_keys, node_state, target_indexes };
        let (bulk_queues, sent) = BulkQueues::new(cluster.bulk_inbox());
        context.run_on(&threads.decisions, "gossip", |stop| {
            gossip::run(settings, inputs, self.view, bulk_queues, stop)
        });
        context.run_on(&threads.decisions, "bulk messages", |stop| {
            bulk_message_task::run(context.raft().clone(), sent, stop)
        });
        losses
    }
}

/// Starts the task that assembles this node's gossip, and the probes of its neighbours.
fn start_node_state(
    context: &Context<'_>,
    node_info: NodeInfo,
    GossipSources { membership, health, vip_report, claims, vips, bgp }: GossipSources<'_>,
) -> watch::Receiver<Arc<NodeState>> {
    let MemberParts { guard, withdrawn, conditions, threads, tasks, shutdown, .. } = &context.parts;
    let (out, node_state) = watch::channel(Arc::new(before_first_pass(context, node_info.clone())));
    let neighbours = NeighbourInputs {
        me: context.me(),
        state: context.state(),
        view: context.view.clone(),
        guard: guard.handle.clone(),
    };
    let task = NodeStateTask {
        config: context.loaded(),
        node_info,
        state: context.state(),
        units: vips.resources.states.subscribe(),
        vip_report,
        check_results: health.results.clone(),
        self_reports: health.self_reports.subscribe(),
        host: context.host.clone(),
        silent_interfaces: guard.silent.clone(),
        neighbours: start_neighbours(tasks, neighbours, shutdown),
        moved_off: vips.moved_off.subscribe(),
        claims,
        key_inventory: membership.key_inventory.clone(),
        replica: membership.replica.clone(),
        vip_probes: health.vip_probes.clone(),
        bgp: bgp.reports(),
        tracks: health.tracks.clone(),
        conditions: conditions.subscribe(),
        withdrawn: withdrawn.subscribe(),
    };
    context.run_on(&threads.decisions, "node state", |stop| task.run(out, stop));
    node_state
}

fn before_first_pass(context: &Context<'_>, info: NodeInfo) -> NodeState {
    NodeState {
        info,
        observations: BTreeMap::new(),
        up_bitmap: Default::default(),
        in_place: BTreeMap::new(),
        holding: context.parts.guard.ownership.borrow().clone(),
        hold_blockers: context.parts.guard.blockers.borrow().clone(),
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
    }
}
