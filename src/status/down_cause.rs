//! Finds what the cluster knows about a down server's node that explains its failed checks.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    NodeRecord,
    state::{ClusterState, FailureKind, Target, Verdict},
};
use lvs_reconcile::OutReason;

/// The cause, or `None` if the server is not down or only the checks' results are known.
pub(crate) fn down_cause(
    state: &ClusterState,
    view: &ClusterView,
    target: &Target,
) -> Option<String> {
    let (Verdict::Down, why) = state.verdicts.get(target)? else { return None };
    let (service, server) = state.rules.server(target)?;
    // A server that answers gives a better reason itself.
    if why.is_standby() || why.failure.is_some_and(FailureKind::may_serve) || server.agentless {
        return None;
    }
    let address = server.address;
    let moved = |node: &NodeRecord| {
        format!(
            "no node has the address {address}, and {} is at {}: correct the server's `address`",
            node.name,
            node.addr.ip()
        )
    };
    // `None` if the node's list of addresses is unknown or incomplete.
    let has_address = |node: &NodeRecord| {
        let network = view.nodes.get(&node.name)?.network.as_ref()?;
        let has_it = node.addr.ip() == address || network.addresses.contains(&address);
        (has_it || !(network.more || network.more_addresses)).then_some(has_it)
    };
    let Some(node) = state.node_of(server) else {
        let namesake = state.nodes.values().find(|node| {
            node.name.as_str().eq_ignore_ascii_case(server.name.as_str())
                && has_address(node) != Some(true)
        });
        return Some(namesake.map_or_else(|| OutReason::NoAgent.to_string(), moved));
    };
    let peer = view.nodes.get(&node.name).filter(|peer| peer.live)?;
    // An address that answers may be that of a container on the node.
    if has_address(node) == Some(false) && why.failure == Some(FailureKind::Silent) {
        return Some(moved(node));
    }
    let not_ready = peer.in_place.get(&service.vip)?.clone().err()?;
    Some(OutReason::VipNotReady(not_ready).to_string())
}

/// Puts a cause before the checks' results.
pub(crate) fn cause_first(cause: Option<&str>, votes: String) -> String {
    match cause {
        Some(cause) => format!("{cause}; {votes}"),
        None => votes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::state::{
        Command,
        fixture::{cluster, host, name, target, verdict_change},
    };

    #[test]
    fn withdrawn_moved_and_departed_nodes_explain_a_timeout() {
        let mut state = cluster();
        let mut view = ClusterView::default();
        let r2 = target("http", "r2");
        let down = verdict_change("http", "r2", Verdict::Down, "timeout");
        state.apply(&Command::Verdicts(vec![down])).unwrap();
        assert_eq!(down_cause(&state, &view, &r2), None);
        let in_place = [(name("front"), Err("withdrawn".to_owned()))].into();
        view.nodes.insert(name("r2"), NodeView { live: true, in_place, ..NodeView::default() });
        assert!(down_cause(&state, &view, &r2).unwrap().ends_with("withdrawn"));
        state.nodes.get_mut(&name("r2")).unwrap().addr.set_ip(host(52));
        assert!(down_cause(&state, &view, &r2).unwrap().contains("r2 is at 192.0.2.52"));
        state.nodes.remove(&name("r2"));
        assert_eq!(down_cause(&state, &view, &r2), Some(OutReason::NoAgent.to_string()));
    }
}
