//! The effects of withdrawing a node from service.

use lvs_cluster::{
    directors::Unable,
    gossip::{ClusterView, NodeInfo, NodeState, NodeView},
};
use lvs_config::AgentConfig;
use lvs_model::{NodeName, Role, state::ClusterState};

/// Adjusts a withdrawn node's state: no VIP is ready, it takes none, and it has no health results.
pub fn withdrawn(node_state: NodeState, state: &ClusterState, config: &AgentConfig) -> NodeState {
    let own = config.address.ip();
    let services = state.rules.services.values();
    let served = services
        .filter(|service| service.servers.values().any(|server| state.is_server_at(server, own)));
    let served =
        served.map(|service| service.vip.clone()).chain(node_state.in_place.keys().cloned());
    let directs = node_state.info.roles.has(Role::Director);
    let groups = state.rules.vips.keys().filter(|_| directs);
    NodeState {
        in_place: served.map(|vip| (vip, Err(Unable::Withdrawn.to_string()))).collect(),
        hold_blockers: groups.map(|vip| (vip.clone(), Unable::Withdrawn.to_string())).collect(),
        vip_probes: Default::default(),
        conditions: Vec::new(),
        informed: false,
        info: NodeInfo { withdrawn: true, ..node_state.info.clone() },
        ..node_state
    }
}

/// Returns a warning if this is the last reachable director in service.
pub fn last_director_warning(
    state: &ClusterState,
    view: &ClusterView,
    me: &NodeName,
) -> Option<String> {
    let serves =
        |node: &NodeView| node.live && !node.info.as_ref().is_some_and(|info| info.withdrawn);
    let mut others =
        view.nodes.iter().filter(|(name, _)| *name != me && !state.is_in_maintenance(name));
    let others = others.any(|(name, node)| state.is_director(name) && serves(node));
    (state.is_director(me) && !others && !state.rules.vips.is_empty()).then(|| {
        format!(
            "{me} was the last reachable director in service: the VIPs are down until another \
             director returns or {me} is restarted"
        )
    })
}

/// The warning for a director that still gets packets after withdrawing its routes.
pub fn traffic_remains(node: &NodeName) -> String {
    format!(
        "packets for the VIPs still reach {node}, although it no longer announces them: look for a \
         static route, or for a routing daemon that still exports the route"
    )
}
