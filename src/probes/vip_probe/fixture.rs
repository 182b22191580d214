//! A healthy cluster for tests: d1 holds `front`, and r1 and r2 serve `http`.

use super::roster::{Bits, Rosters};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_model::{
    GroupProbes, Holding, Layer, Level, ProbeFailure, Protocol, Symptom, WorkingShare,
    state::{
        ClusterState, Verdict,
        fixture::{cluster, host, name, target, verdict_change},
    },
};
use std::time::Duration;
#[cfg(test)]
use {
    super::plan::{Endpoint, ProbeMode, endpoints},
    lvs_model::{Service, state::fixture::service},
};

pub const START: BootInstant = BootInstant::from_boot(Duration::from_secs(100));

pub fn healthy() -> (ClusterState, ClusterView) {
    let mut state = cluster();
    let mut view = ClusterView::default();
    for record in state.nodes.values() {
        let build = serde_json::json!({ "max_level": Level::MAX });
        let info = serde_json::json!({ "roles": record.roles, "addr": record.addr, "version": "0", "kernel": [], "build": build });
        let info = Some(serde_json::from_value(info).expect("the fixture has it"));
        view.nodes.insert(
            record.name.clone(),
            NodeView {
                live: true,
                informed: true,
                revision: state.revision,
                info,
                ..NodeView::default()
            },
        );
    }
    node(&mut view, "d1")
        .holding
        .insert(name("front"), Holding::Held { epoch: 1, since_unix_ms: 0 });
    for server in ["r1", "r2"] {
        node(&mut view, server).in_place.insert(name("front"), Ok(()));
        let change = verdict_change("http", server, Verdict::Up, "up");
        state.verdicts.insert(target("http", server), (Verdict::Up, change.why.into()));
    }
    (state, view)
}

/// The agent.toml of d1.
pub fn agent_config() -> lvs_config::AgentConfig {
    let text = "node = \"d1\"\nroles = [\"director\"]\naddress = \"10.0.0.11\"";
    lvs_config::AgentConfig::parse("agent.toml", text, "d1").expect("the fixture has it")
}

/// A node's view, to be edited.
pub fn node<'a>(view: &'a mut ClusterView, node: &str) -> &'a mut NodeView {
    view.nodes.get_mut(&name(node)).expect("the fixture has it")
}

/// The first endpoint of `http` after an edit.
#[cfg(test)]
pub(super) fn endpoint(edit: impl FnOnce(&mut Service)) -> Endpoint {
    let (mut state, view) = healthy();
    edit(service(&mut state.rules));
    endpoints(&state, &view, &state.rules.services[&name("http")], ProbeMode::Continuous)
        .expect("the fixture has it")
        .remove(0)
}

/// A confirmed failure of a probe that has passed before.
pub fn failure(layer: Layer) -> ProbeFailure {
    ProbeFailure {
        address: (host(100), 80).into(),
        protocol: Protocol::Tcp,
        source: host(12),
        symptom: Symptom::Silent,
        layer: Some(layer),
        caveat: None,
        passed_before: true,
        since_unix_ms: 7,
    }
}

/// A prober reports this failure of `http`, or a pass.
pub fn reports(
    state: &ClusterState,
    view: &mut ClusterView,
    prober: &str,
    failure: Option<ProbeFailure>,
) {
    let mut passing = Bits::default();
    if failure.is_none() {
        passing.set(0);
    }
    let roster =
        Rosters::from_rules(&state.rules).group(&name("front")).expect("the fixture has it").hash;
    let group = GroupProbes {
        holder: name("d1"),
        tenure: 1,
        roster,
        passing: passing.encode(),
        working: WorkingShare::Nothing,
    };
    let report = &mut node(view, prober).vip_probes;
    report.groups.insert(name("front"), group);
    report.failures = failure.into_iter().map(|failure| (name("http"), failure)).collect();
}
