//! The state that this node publishes, and its view of all nodes.

pub use super::node_info::{KeyInventory, NodeInfo};
use lvs_base::clock::BootInstant;
use lvs_model::{
    Condition, DegradedGroups, HoldBlockers, Holding, NeighbourReport, NodeName, NodeNetwork,
    TrackName, TrackReport, VipName, VipProbeReport,
    bgp::{Announcement, Route},
    primary::{RoleOf, RoleRecord, RoleRecords, merge_records},
    shared::Shared,
    state::Target,
    verdict::{Observation, ObserverReport, ObserverReports, TargetIndex, UpBitmap},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Everything that this node publishes. A missing entry means "unknown", so a removed VIP is
/// reported explicitly.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeState {
    pub info: NodeInfo,
    /// Health check results, including those for its own servers, except those in the bitmap.
    pub observations: BTreeMap<Target, Observation>,
    /// Servers that are up and need no further detail.
    pub up_bitmap: UpBitmap,
    /// On real servers, per VIP group: whether the VIP is on `lo` with ARP suppressed. `Err` gives
    /// the reason if not.
    pub in_place: BTreeMap<VipName, Result<(), String>>,
    /// On directors: ownership as reported by the guard.
    pub holding: BTreeMap<VipName, Holding>,
    /// On directors: why they cannot take groups that they do not hold.
    pub hold_blockers: HoldBlockers,
    /// On directors: the groups for which they are degraded, and why.
    pub degraded: DegradedGroups,
    /// On directors: groups that an administrator moved away, which they do not preempt for now.
    pub moved_off: BTreeSet<VipName>,
    /// On directors: when a script or hook last ran for `MASTER`, in Unix milliseconds.
    pub claims: BTreeMap<VipName, u64>,
    /// Its interfaces and addresses, once known, truncated to the publishable size.
    pub network: Option<NodeNetwork>,
    /// Its MAC addresses, and VIPs for which neighbours disagree, truncated likewise.
    pub neighbours: NeighbourReport,
    /// The results of probing services through their VIPs.
    pub vip_probes: VipProbeReport,
    /// On directors: their routes for the groups that are announced by BGP.
    pub announcements: BTreeMap<VipName, Announcement>,
    /// The tracks in its agent.toml.
    pub tracks: BTreeMap<TrackName, TrackReport>,
    /// On directors: the history of each role that a check or track selects.
    pub primaries: RoleRecords,
    /// Problems detected on its own machine.
    pub conditions: Vec<Condition>,
    /// The configuration revision applied to its kernel.
    pub revision: u64,
    /// On directors: the health of at least one server is known, so traffic can be forwarded.
    pub informed: bool,
}

/// The view of one node; most fields mirror [`NodeState`]. It is kept, with `live` false, when the
/// node becomes unreachable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeView {
    /// This node hears it, or hears a member that does.
    pub live: bool,
    /// Between directors: each hears the other itself, which no third member can forge.
    pub is_direct: bool,
    /// Number of returns after being unreachable for 3 s or more, counting from this agent's
    /// start.
    pub returns: usize,
    /// `None` until its first state has arrived.
    pub info: Option<NodeInfo>,
    /// Health check results. The same allocation is shared while they are unchanged.
    pub observations: Shared<BTreeMap<Target, Observation>>,
    /// Servers that are up and have no entry in `observations`.
    pub up_bitmap: Shared<UpBitmap>,
    /// The index for decoding that bitmap, or `None` if this node does not have it.
    pub target_index: Option<Arc<TargetIndex>>,
    pub in_place: BTreeMap<VipName, Result<(), String>>,
    pub holding: BTreeMap<VipName, Holding>,
    pub hold_blockers: HoldBlockers,
    pub degraded: DegradedGroups,
    pub moved_off: BTreeSet<VipName>,
    pub claims: BTreeMap<VipName, u64>,
    pub network: Option<NodeNetwork>,
    pub neighbours: NeighbourReport,
    pub vip_probes: VipProbeReport,
    pub announcements: BTreeMap<VipName, Announcement>,
    pub tracks: BTreeMap<TrackName, TrackReport>,
    pub primaries: RoleRecords,
    pub conditions: Vec<Condition>,
    pub revision: u64,
    pub informed: bool,
    /// Its agent is short of CPU time or memory.
    pub runs_late: bool,
    /// Its state exceeds the size limit, so the view is incomplete.
    pub is_oversized: bool,
}

impl NodeView {
    /// True if routers have an ordinary route for the group from this node.
    pub fn announces(&self, vip: &VipName) -> bool {
        self.announcements.get(vip).is_some_and(|own| own.offers(Route::Announced))
    }
}

/// The view of all nodes, including this one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterView {
    pub nodes: BTreeMap<NodeName, NodeView>,
}

impl ClusterView {
    /// All nodes' health check results, as input for verdicts.
    pub fn observer_reports(&self) -> ObserverReports<'_> {
        let reports = self.nodes.iter().map(|(name, view)| {
            let up_bitmap = Some((view.target_index.as_deref(), &*view.up_bitmap));
            (name, ObserverReport { live: view.live, observations: &view.observations, up_bitmap })
        });
        reports.collect()
    }

    /// The newest record of a role that any director has reported.
    pub fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord> {
        self.nodes.values().filter_map(|node| node.primaries.get(role)).max()
    }

    /// The newest record of every role.
    pub fn primaries(&self) -> RoleRecords {
        let mut newest = RoleRecords::new();
        self.nodes.values().for_each(|node| merge_records(&mut newest, &node.primaries));
        newest
    }

    /// True if the node last reported that it holds the VIP group.
    pub fn holds(&self, node: &NodeName, vip: &VipName) -> bool {
        self.nodes
            .get(node)
            .and_then(|peer_view| peer_view.holding.get(vip))
            .is_some_and(Holding::is_held)
    }

    pub fn is_live(&self, node: &NodeName) -> bool {
        self.nodes.get(node).is_some_and(|peer| peer.live)
    }

    /// True if clients of the VIP group are sent to the node: it holds or announces the group.
    pub fn is_active(&self, node: &NodeName, vip: &VipName) -> bool {
        self.holds(node, vip) || self.nodes.get(node).is_some_and(|peer| peer.announces(vip))
    }

    /// Live nodes other than `me`.
    pub fn others<'a>(
        &'a self,
        me: &'a NodeName,
    ) -> impl Iterator<Item = (&'a NodeName, &'a NodeView)> {
        self.nodes.iter().filter(move |(node, peer_view)| *node != me && peer_view.live)
    }

    /// Live nodes other than `me` that hold the VIP group.
    pub fn other_holders<'a>(
        &'a self,
        me: &'a NodeName,
        vip: &'a VipName,
    ) -> impl Iterator<Item = &'a NodeName> {
        self.others(me).map(|(node, _)| node).filter(move |node| self.holds(node, vip))
    }

    pub fn is_held_by_another(&self, me: &NodeName, vip: &VipName) -> bool {
        self.other_holders(me, vip).next().is_some()
    }

    /// Nodes that were once reachable and no longer are.
    pub fn unreachable(&self) -> BTreeSet<NodeName> {
        self.nodes
            .iter()
            .filter(|(_, view)| !view.live && view.info.is_some())
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Reachable nodes, including this one.
    pub fn live(&self) -> BTreeSet<NodeName> {
        self.nodes.iter().filter(|(_, view)| view.live).map(|(name, _)| name.clone()).collect()
    }
}

/// One start of a node's agent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incarnation {
    pub node: NodeName,
    /// Later starts have higher numbers.
    pub generation: u64,
    pub view: NodeView,
}

/// A busy node can be briefly unreachable too. IPVS syncs an active connection again after 4 s, so
/// a shorter gap loses few connections.
const LONG_GAP: Duration = Duration::from_secs(3);

/// Above the member limit, so nodes are evicted only when names churn.
const MAX_REMEMBERED: usize = 1000;

/// Builds the cluster view and keeps each node's last state for the life of the agent. chitchat
/// forgets dead nodes after minutes.
#[derive(Clone, Debug, Default)]
pub struct ViewBuilder {
    nodes: BTreeMap<NodeName, NodeView>,
    /// Each node's latest incarnation seen alive. An earlier one that appears later is a stale
    /// copy.
    started: BTreeMap<NodeName, u64>,
    /// When each unreachable node became so.
    unreachable_since: BTreeMap<NodeName, BootInstant>,
    /// Time of the first view. Nodes not yet seen count as unreachable since then.
    began: Option<BootInstant>,
}

impl ViewBuilder {
    /// Merges chitchat's current incarnations and returns the view of all nodes.
    ///
    /// Among a node's incarnations a live one wins, even if the clock was set back before it
    /// started; then the latest. One that has published nothing ranks last, because a restart does
    /// not retract the previous state.
    pub fn view(
        &mut self,
        incarnations: impl Iterator<Item = Incarnation>,
        now: BootInstant,
    ) -> ClusterView {
        let mut best: BTreeMap<NodeName, Incarnation> = BTreeMap::new();
        for incarnation in incarnations {
            if self
                .started
                .get(&incarnation.node)
                .is_some_and(|latest| incarnation.generation < *latest)
            {
                continue;
            }
            let rank = |Incarnation { generation, view, .. }: &Incarnation| {
                let has_state = view.info.is_some();
                (has_state && view.live, has_state, *generation)
            };
            match best.get(&incarnation.node) {
                Some(other) if rank(other) >= rank(&incarnation) => {}
                Some(_) | None => {
                    best.insert(incarnation.node.clone(), incarnation);
                }
            }
        }
        for view in self.nodes.values_mut() {
            view.live = false;
            view.is_direct = false;
        }
        let began = *self.began.get_or_insert(now);
        for (node, Incarnation { mut view, generation, .. }) in best {
            match self.nodes.get(&node) {
                Some(known) => view.returns = known.returns,
                None => {
                    self.unreachable_since.insert(node.clone(), began);
                }
            }
            if view.live && view.info.is_some() {
                self.started.insert(node.clone(), generation);
            }
            if view.info.is_some() || !self.nodes.contains_key(&node) {
                self.nodes.insert(node, view);
            }
        }
        self.count_returns(now);
        self.evict();
        ClusterView { nodes: self.nodes.clone() }
    }

    fn count_returns(&mut self, now: BootInstant) {
        for (node, view) in &mut self.nodes {
            if !view.live {
                self.unreachable_since.entry(node.clone()).or_insert(now);
            } else if self
                .unreachable_since
                .remove(node)
                .is_some_and(|since| now - since >= LONG_GAP)
            {
                view.returns += 1;
            }
        }
    }

    fn evict(&mut self) {
        let excess = self.nodes.len().saturating_sub(MAX_REMEMBERED);
        let silent: Vec<NodeName> = self
            .nodes
            .iter()
            .filter(|(_, view)| !view.live)
            .map(|(n, _)| n.clone())
            .take(excess)
            .collect();
        for node in silent {
            self.nodes.remove(&node);
            self.started.remove(&node);
            self.unreachable_since.remove(&node);
        }
    }

    /// Drops all other nodes: they have left, or their names now belong to different nodes.
    pub fn retain(&mut self, kept: impl Fn(&NodeName) -> bool) {
        self.nodes.retain(|node, _| kept(node));
        self.started.retain(|node, _| kept(node));
        self.unreachable_since.retain(|node, _| kept(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Roles;

    const START: BootInstant = BootInstant::from_boot(Duration::from_secs(100));

    fn started(node: &str, generation: u64, live: bool, revision: u64) -> Incarnation {
        let roles = Roles::new([lvs_model::Role::Director]).unwrap();
        let info = NodeInfo {
            roles,
            addr: "10.0.0.1:7400".parse().unwrap(),
            version: String::new(),
            kernel: Vec::new(),
            key_inventory: KeyInventory::default(),
            withdrawn: false,
            lacks_scripts: false,
            unstarted_units: Default::default(),
            timing: None,
            build: Default::default(),
            replica: Default::default(),
        };
        let view = NodeView { live, revision, info: Some(info), ..NodeView::default() };
        Incarnation { node: node.parse().unwrap(), generation, view }
    }

    fn summary(view: &ClusterView) -> Vec<String> {
        view.nodes
            .iter()
            .map(|(name, view)| {
                format!("{name} {} {}", if view.live { "live" } else { "down" }, view.revision)
            })
            .collect()
    }

    #[test]
    fn latest_live_incarnation_wins() {
        for (incarnations, expected) in [
            (vec![started("a", 1, true, 10)], "a live 10"),
            (vec![started("a", 1, false, 10), started("a", 2, true, 20)], "a live 20"),
            (vec![started("a", 2, true, 20), started("a", 1, true, 10)], "a live 20"),
            (vec![started("a", 1, false, 10), started("a", 2, false, 20)], "a down 20"),
            // The clock was set back before the second start.
            (vec![started("a", 9, false, 10), started("a", 2, true, 20)], "a live 20"),
        ] {
            assert_eq!(
                summary(&ViewBuilder::default().view(incarnations.into_iter(), START)),
                [expected]
            );
        }
    }

    #[test]
    fn stale_incarnation_is_ignored() {
        let mut builder = ViewBuilder::default();
        assert_eq!(
            summary(&builder.view([started("a", 2, true, 20)].into_iter(), START)),
            ["a live 20"]
        );
        assert_eq!(
            summary(
                &builder.view(
                    [started("a", 2, false, 20), started("a", 1, true, 10)].into_iter(),
                    START
                )
            ),
            ["a down 20"]
        );
        // A different node with the same name may start at any number.
        builder.retain(|_| false);
        assert_eq!(
            summary(&builder.view([started("a", 1, true, 10)].into_iter(), START)),
            ["a live 10"]
        );
    }

    #[test]
    fn last_state_outlives_chitchat() {
        let mut builder = ViewBuilder::default();
        builder.view([started("a", 1, true, 10), started("b", 1, true, 5)].into_iter(), START);
        assert_eq!(
            summary(&builder.view([started("b", 1, true, 6)].into_iter(), START)),
            ["a down 10", "b live 6"]
        );
    }

    #[test]
    fn restarted_node_keeps_state_until_it_publishes() {
        let unpublished = |generation| {
            let mut incarnation = started("a", generation, true, 0);
            incarnation.view.info = None;
            incarnation
        };
        let mut builder = ViewBuilder::default();
        assert_eq!(summary(&builder.view([unpublished(1)].into_iter(), START)), ["a live 0"]);
        assert_eq!(
            summary(&builder.view([started("a", 1, true, 10)].into_iter(), START)),
            ["a live 10"]
        );
        assert_eq!(
            summary(&builder.view([started("a", 1, false, 10), unpublished(2)].into_iter(), START)),
            ["a down 10"]
        );
        // chitchat has forgotten the old one by now.
        assert_eq!(summary(&builder.view([unpublished(2)].into_iter(), START)), ["a down 10"]);
        assert_eq!(
            summary(&builder.view([started("a", 2, true, 20)].into_iter(), START)),
            ["a live 20"]
        );
    }

    #[test]
    fn unreachable_nodes_are_evicted_first() {
        let mut builder = ViewBuilder::default();
        builder.view((0..MAX_REMEMBERED).map(|i| started(&format!("n{i:05}"), 1, true, 0)), START);
        let view = builder.view((0..10).map(|i| started(&format!("a{i}"), 1, true, 0)), START);
        assert_eq!((view.nodes.len(), view.live().len()), (MAX_REMEMBERED, 10));
    }

    #[test]
    fn only_a_long_gap_counts_as_a_return() {
        let mut builder = ViewBuilder::default();
        let a = "a".parse::<NodeName>().unwrap();
        let mut returns = |live, generation, after_ms| {
            let view = builder.view(
                [started("a", generation, live, 1)].into_iter(),
                START + Duration::from_millis(after_ms),
            );
            view.nodes[&a].returns
        };
        assert_eq!([returns(true, 1, 0), returns(true, 1, 9000)], [0, 0], "never unreachable");
        assert_eq!(
            [returns(false, 1, 10_000), returns(false, 1, 12_900), returns(true, 1, 12_999)],
            [0, 0, 0]
        );
        assert_eq!(
            [returns(false, 1, 20_000), returns(true, 1, 23_000), returns(true, 1, 30_000)],
            [0, 1, 1]
        );
        assert_eq!(
            [returns(false, 1, 40_000), returns(true, 2, 50_000)],
            [1, 2],
            "the count survives a restart"
        );
    }

    #[test]
    fn late_first_contact_counts_as_a_return() {
        let mut builder = ViewBuilder::default();
        let mut returns = |nodes: &[&str], after_ms| -> Vec<usize> {
            let incarnations = nodes.iter().map(|node| started(node, 1, true, 1));
            builder
                .view(incarnations, START + Duration::from_millis(after_ms))
                .nodes
                .values()
                .map(|node| node.returns)
                .collect()
        };
        assert_eq!(returns(&["a"], 0), [0]);
        assert_eq!(returns(&["a", "b"], 2999), [0, 0]);
        assert_eq!(returns(&["a", "b", "c"], 3000), [0, 0, 1], "the network came late");
    }
}
