//! What this node says, and what it has heard of the others.

pub use super::facts::{Facts, KeyInventory};
use crate::{
    base::shared::Shared,
    clock::BootInstant,
    model::{Condition, Holding, LessFitGroups, NeighbourReport, NodeName, NodeNetwork, Obstacles, VipName, VipProbeReport},
    rules::Target,
    verdict::{FoundUp, Numbering, Observation, ObserverReport, ObserverReports},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// All that this node publishes. What is not in it is no word at all: a VIP that was taken away is said to be away, not left out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeState {
    /// Of itself.
    pub facts: Facts,
    /// What its probes say, and what it knows of its own servers, but for `found_up`.
    pub observations: BTreeMap<Target, Observation>,
    /// The servers that its probes find up, where there is no more to say.
    pub found_up: FoundUp,
    /// Real servers: for each VIP group they serve, whether the VIP is on `lo` and ARP is silenced. `Err` says what is in the way.
    pub in_place: BTreeMap<VipName, Result<(), String>>,
    /// Directors: what their guard says.
    pub holding: BTreeMap<VipName, Holding>,
    /// Directors: what keeps them from taking groups that they do not hold.
    pub obstacles: Obstacles,
    /// Directors: the groups for which they are less fit than [`Fitness::WELL`](crate::model::Fitness::WELL), and why.
    pub less_fit: LessFitGroups,
    /// Directors: the groups that an administrator has moved away from them, and that they do not take back by themselves for now.
    pub moved_off: BTreeSet<VipName>,
    /// Its interfaces and addresses, once they have been looked at; as much of them as is told.
    pub network: Option<NodeNetwork>,
    /// Its Ethernet addresses, and VIPs whose holder neighbours do not agree on; as much of them as is told.
    pub neighbours: NeighbourReport,
    /// The results of probing services through their VIPs.
    pub vip_probes: VipProbeReport,
    /// The problems that it has found on its own machine.
    pub conditions: Vec<Condition>,
    /// The rules' revision that its kernel has.
    pub revision: u64,
    /// Directors: they know of some server whether it takes traffic, so that their kernel can send it some.
    pub informed: bool,
}

/// What is known of one node. It stays known, with `live` false, when the node falls silent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeView {
    /// Its heartbeat is heard.
    pub live: bool,
    /// How often it was heard after a silence of 3 s or more, which may have lasted since this node's agent started.
    pub returns: usize,
    /// Its own facts, once they have been heard.
    pub facts: Option<Facts>,
    /// What its probes say. As long as that has not changed it is the same value.
    pub observations: Shared<BTreeMap<Target, Observation>>,
    /// See [`NodeState::found_up`].
    pub found_up: Shared<FoundUp>,
    /// The numbering of `found_up`. `None`: this node does not know it, and reads nothing there.
    pub numbering: Option<Arc<Numbering>>,
    /// See [`NodeState::in_place`].
    pub in_place: BTreeMap<VipName, Result<(), String>>,
    /// See [`NodeState::holding`].
    pub holding: BTreeMap<VipName, Holding>,
    /// See [`NodeState::obstacles`].
    pub obstacles: Obstacles,
    /// See [`NodeState::less_fit`].
    pub less_fit: LessFitGroups,
    /// See [`NodeState::moved_off`].
    pub moved_off: BTreeSet<VipName>,
    /// See [`NodeState::network`].
    pub network: Option<NodeNetwork>,
    /// See [`NodeState::neighbours`].
    pub neighbours: NeighbourReport,
    /// See [`NodeState::vip_probes`].
    pub vip_probes: VipProbeReport,
    /// See [`NodeState::conditions`].
    pub conditions: Vec<Condition>,
    /// See [`NodeState::revision`].
    pub revision: u64,
    /// See [`NodeState::informed`].
    pub informed: bool,
    /// More is said of it than this node has room for, so that not all of it is heard.
    pub is_overgrown: bool,
}

/// What is known of all nodes, this one among them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterView {
    /// By name.
    pub nodes: BTreeMap<NodeName, NodeView>,
}

impl ClusterView {
    /// What the nodes say of targets, as verdicts are made from it.
    pub fn observer_reports(&self) -> ObserverReports<'_> {
        let reports = self.nodes.iter().map(|(name, view)| {
            let found_up = Some((view.numbering.as_deref(), &*view.found_up));
            (name, ObserverReport { live: view.live, observations: &view.observations, found_up })
        });
        reports.collect()
    }

    /// Whether a node says that it holds a VIP group, or has said so last.
    pub fn holds(&self, node: &NodeName, vip: &VipName) -> bool {
        self.nodes.get(node).and_then(|heard| heard.holding.get(vip)).is_some_and(Holding::is_held)
    }

    /// The nodes that are heard, apart from `me`.
    pub fn others<'a>(&'a self, me: &'a NodeName) -> impl Iterator<Item = (&'a NodeName, &'a NodeView)> {
        self.nodes.iter().filter(move |(node, heard)| *node != me && heard.live)
    }

    /// Those of [`others`](Self::others) that hold a VIP group.
    pub fn other_holders<'a>(&'a self, me: &'a NodeName, vip: &'a VipName) -> impl Iterator<Item = &'a NodeName> {
        self.others(me).map(|(node, _)| node).filter(move |node| self.holds(node, vip))
    }

    /// Whether there are [`other_holders`](Self::other_holders).
    pub fn is_held_by_another(&self, me: &NodeName, vip: &VipName) -> bool {
        self.other_holders(me, vip).next().is_some()
    }

    /// The nodes that were heard and are not heard any more.
    pub fn silent(&self) -> BTreeSet<NodeName> {
        self.nodes.iter().filter(|(_, view)| !view.live && view.facts.is_some()).map(|(name, _)| name.clone()).collect()
    }

    /// The nodes whose heartbeat is heard, this one among them.
    pub fn live(&self) -> BTreeSet<NodeName> {
        self.nodes.iter().filter(|(_, view)| view.live).map(|(name, _)| name.clone()).collect()
    }
}

/// One start of a node's agent, as gossip knows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Incarnation {
    /// The node.
    pub node: NodeName,
    /// Which start: later ones have higher numbers.
    pub generation: u64,
    /// What it says, and whether it is alive.
    pub view: NodeView,
}

/// A node that is busy is silent for a moment, too. IPVS tells of a connection that carries packets once more after 4 s, so that a shorter silence loses few.
const LONG_SILENCE: Duration = Duration::from_secs(3);

/// Most silent nodes that are remembered: more than a cluster has, so that only names that come and go are ever forgotten.
const MAX_REMEMBERED: usize = 1000;

/// The last word of every node. chitchat forgets the dead after minutes; a node's last word is to be seen for as long as this agent runs.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    nodes: BTreeMap<NodeName, NodeView>,
    /// The latest start of a node that was seen alive. Starts only grow, so an earlier one that shows up after it is no news but somebody's record of it.
    started: BTreeMap<NodeName, u64>,
    /// Since when those that are not heard have been silent.
    silent_since: BTreeMap<NodeName, BootInstant>,
    /// When this node began to listen: whoever it has not heard yet has been silent since then.
    began: Option<BootInstant>,
}

impl Memory {
    /// Takes in what gossip knows `now`, and returns the view of all nodes.
    ///
    /// Of several incarnations of a node a living one counts, even if its clock was set back before it started; then the latest. One that
    /// has not spoken yet counts least: a node that was restarted has not taken back what it said.
    pub fn view(&mut self, heard: impl Iterator<Item = Incarnation>, now: BootInstant) -> ClusterView {
        let mut best: BTreeMap<NodeName, Incarnation> = BTreeMap::new();
        for incarnation in heard {
            if self.started.get(&incarnation.node).is_some_and(|latest| incarnation.generation < *latest) {
                continue;
            }
            let rank = |Incarnation { generation, view, .. }: &Incarnation| {
                let spoke = view.facts.is_some();
                (spoke && view.live, spoke, *generation)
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
        }
        let began = *self.began.get_or_insert(now);
        for (node, Incarnation { mut view, generation, .. }) in best {
            match self.nodes.get(&node) {
                Some(known) => view.returns = known.returns,
                None => {
                    self.silent_since.insert(node.clone(), began);
                }
            }
            if view.live && view.facts.is_some() {
                self.started.insert(node.clone(), generation);
            }
            if view.facts.is_some() || !self.nodes.contains_key(&node) {
                self.nodes.insert(node, view);
            }
        }
        self.count_returns(now);
        self.forget();
        ClusterView { nodes: self.nodes.clone() }
    }

    fn count_returns(&mut self, now: BootInstant) {
        for (node, view) in &mut self.nodes {
            if !view.live {
                self.silent_since.entry(node.clone()).or_insert(now);
            } else if self.silent_since.remove(node).is_some_and(|since| now - since >= LONG_SILENCE) {
                view.returns += 1;
            }
        }
    }

    fn forget(&mut self) {
        let excess = self.nodes.len().saturating_sub(MAX_REMEMBERED);
        let silent: Vec<NodeName> =
            self.nodes.iter().filter(|(_, view)| !view.live).map(|(n, _)| n.clone()).take(excess).collect();
        for node in silent {
            self.nodes.remove(&node);
            self.started.remove(&node);
            self.silent_since.remove(&node);
        }
    }

    /// Forgets all nodes but these: the others are members no more, or are other nodes by the same name now.
    pub fn keep(&mut self, kept: impl Fn(&NodeName) -> bool) {
        self.nodes.retain(|node, _| kept(node));
        self.started.retain(|node, _| kept(node));
        self.silent_since.retain(|node, _| kept(node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Roles;

    const START: BootInstant = BootInstant::from_boot(Duration::from_secs(100));

    fn heard(node: &str, generation: u64, live: bool, revision: u64) -> Incarnation {
        let roles = Roles::new([crate::model::Role::Director]).unwrap();
        let facts = Facts {
            roles,
            addr: "10.0.0.1:7400".parse().unwrap(),
            version: String::new(),
            kernel: Vec::new(),
            holds: KeyInventory::default(),
            withdrawn: false,
            lacks_scripts: false,
            build: Default::default(),
            replica: Default::default(),
        };
        let view = NodeView { live, revision, facts: Some(facts), ..NodeView::default() };
        Incarnation { node: node.parse().unwrap(), generation, view }
    }

    fn seen(view: &ClusterView) -> Vec<String> {
        view.nodes
            .iter()
            .map(|(name, view)| format!("{name} {} {}", if view.live { "live" } else { "silent" }, view.revision))
            .collect()
    }

    #[test]
    fn the_latest_living_incarnation_speaks_for_its_node() {
        for (incarnations, expected) in [
            (vec![heard("a", 1, true, 10)], "a live 10"),
            (vec![heard("a", 1, false, 10), heard("a", 2, true, 20)], "a live 20"),
            (vec![heard("a", 2, true, 20), heard("a", 1, true, 10)], "a live 20"),
            (vec![heard("a", 1, false, 10), heard("a", 2, false, 20)], "a silent 20"),
            // The clock was set back before the second start.
            (vec![heard("a", 9, false, 10), heard("a", 2, true, 20)], "a live 20"),
        ] {
            assert_eq!(seen(&Memory::default().view(incarnations.into_iter(), START)), [expected]);
        }
    }

    #[test]
    fn a_record_of_an_earlier_start_is_not_taken_for_the_present_one() {
        let mut memory = Memory::default();
        assert_eq!(seen(&memory.view([heard("a", 2, true, 20)].into_iter(), START)), ["a live 20"]);
        assert_eq!(seen(&memory.view([heard("a", 2, false, 20), heard("a", 1, true, 10)].into_iter(), START)), ["a silent 20"]);
        // Another node by that name starts to count from anywhere.
        memory.keep(|_| false);
        assert_eq!(seen(&memory.view([heard("a", 1, true, 10)].into_iter(), START)), ["a live 10"]);
    }

    #[test]
    fn the_last_word_stays_when_gossip_has_forgotten_the_node() {
        let mut memory = Memory::default();
        memory.view([heard("a", 1, true, 10), heard("b", 1, true, 5)].into_iter(), START);
        assert_eq!(seen(&memory.view([heard("b", 1, true, 6)].into_iter(), START)), ["a silent 10", "b live 6"]);
    }

    #[test]
    fn a_restarted_node_keeps_its_word_until_it_speaks_again() {
        let mute = |generation| {
            let mut incarnation = heard("a", generation, true, 0);
            incarnation.view.facts = None;
            incarnation
        };
        let mut memory = Memory::default();
        assert_eq!(seen(&memory.view([mute(1)].into_iter(), START)), ["a live 0"]);
        assert_eq!(seen(&memory.view([heard("a", 1, true, 10)].into_iter(), START)), ["a live 10"]);
        assert_eq!(seen(&memory.view([heard("a", 1, false, 10), mute(2)].into_iter(), START)), ["a silent 10"]);
        // chitchat has forgotten the old one by now.
        assert_eq!(seen(&memory.view([mute(2)].into_iter(), START)), ["a silent 10"]);
        assert_eq!(seen(&memory.view([heard("a", 2, true, 20)].into_iter(), START)), ["a live 20"]);
    }

    #[test]
    fn the_memory_of_silent_nodes_is_bounded_and_the_living_are_kept() {
        let mut memory = Memory::default();
        memory.view((0..MAX_REMEMBERED).map(|i| heard(&format!("n{i:05}"), 1, true, 0)), START);
        let view = memory.view((0..10).map(|i| heard(&format!("a{i}"), 1, true, 0)), START);
        assert_eq!((view.nodes.len(), view.live().len()), (MAX_REMEMBERED, 10));
    }

    #[test]
    fn only_a_long_silence_counts_as_an_absence() {
        let (mut memory, a) = (Memory::default(), "a".parse::<NodeName>().unwrap());
        let mut returns = |live, generation, after_ms| {
            let view = memory.view([heard("a", generation, live, 1)].into_iter(), START + Duration::from_millis(after_ms));
            view.nodes[&a].returns
        };
        assert_eq!([returns(true, 1, 0), returns(true, 1, 9000)], [0, 0], "it was heard all the time");
        assert_eq!([returns(false, 1, 10_000), returns(false, 1, 12_900), returns(true, 1, 12_999)], [0, 0, 0]);
        assert_eq!([returns(false, 1, 20_000), returns(true, 1, 23_000), returns(true, 1, 30_000)], [0, 1, 1]);
        assert_eq!([returns(false, 1, 40_000), returns(true, 2, 50_000)], [1, 2], "another start of it counts on");
    }

    #[test]
    fn who_is_first_heard_late_was_absent_until_then() {
        let mut memory = Memory::default();
        let mut returns = |nodes: &[&str], after_ms| -> Vec<usize> {
            let heard = nodes.iter().map(|node| heard(node, 1, true, 1));
            memory.view(heard, START + Duration::from_millis(after_ms)).nodes.values().map(|node| node.returns).collect()
        };
        assert_eq!(returns(&["a"], 0), [0]);
        assert_eq!(returns(&["a", "b"], 2999), [0, 0]);
        assert_eq!(returns(&["a", "b", "c"], 3000), [0, 0, 1], "the network came late");
    }
}
