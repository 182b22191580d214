//! A healthy cluster's replicated state and gossip, for the tests of other crates.

use crate::gossip::{ClusterView, KeyInventory, NodeInfo, NodeView};
use lvs_model::{
    Holding,
    state::{
        ClusterState, Command, Verdict,
        fixture::{self, name, verdict_change},
    },
};

pub struct Cluster {
    pub state: ClusterState,
    pub view: ClusterView,
}

impl Cluster {
    /// d1 holds `front`, and r1 and r2 are up.
    pub fn healthy() -> Self {
        let mut state = fixture::cluster();
        let up =
            ["r1", "r2"].map(|server| verdict_change("http", server, Verdict::Up, "all say up"));
        state.apply(&Command::Verdicts(up.into())).expect("the fixture has it");
        let nodes = state.nodes.values().map(|node| {
            let info = NodeInfo {
                roles: node.roles.clone(),
                addr: node.addr,
                version: "1.2.3".to_owned(),
                kernel: Vec::new(),
                key_inventory: KeyInventory::default(),
                withdrawn: false,
                lacks_scripts: false,
                unstarted_units: Default::default(),
                timing: None,
                build: Default::default(),
                replica: Default::default(),
            };
            (
                node.name.clone(),
                NodeView { live: true, info: Some(info), revision: 1, ..NodeView::default() },
            )
        });
        let view = ClusterView { nodes: nodes.collect() };
        let mut cluster = Self { state, view };
        cluster
            .node("d1")
            .holding
            .insert(name("front"), Holding::Held { epoch: 1, since_unix_ms: 4_000 });
        for server in ["r1", "r2"] {
            cluster.node(server).in_place.insert(name("front"), Ok(()));
        }
        cluster
    }

    pub fn node(&mut self, node: &str) -> &mut NodeView {
        self.view.nodes.entry(name(node)).or_default()
    }
}
