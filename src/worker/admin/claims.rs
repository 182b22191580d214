//! Finds the drains and maintenance of other people that a request would share or end. Pure.

use lvs_model::{
    Claim, MaintenanceChange, NodeName, ServerSelector,
    state::{ClusterState, Target},
};

/// Maximum servers named.
const NAMED: usize = 8;

/// One line for each selected server that someone else has taken out.
pub(super) fn on_servers(
    state: &ClusterState,
    selectors: &[ServerSelector],
    change: MaintenanceChange,
    own: &Claim,
) -> Vec<String> {
    let ends = match change {
        MaintenanceChange::Drain | MaintenanceChange::Disable => false,
        MaintenanceChange::Enable => true,
        MaintenanceChange::Weight(_) | MaintenanceChange::ResetWeight => return Vec::new(),
    };
    let line = |target: Target| {
        let halt = state.maintenance.get(&target)?.halt?.value;
        // `enable` does not end a node's maintenance.
        if ends && state.drained_by_node(&target).is_some() {
            return None;
        }
        let by = others(state.claims_on(&target), own)?;
        Some(format!("{target} was {}{halt}{by}", if ends { "" } else { "already " }))
    };
    selectors.iter().flat_map(|of| state.rules.select(of)).filter_map(line).take(NAMED).collect()
}

/// One line if someone else has put the node into maintenance.
pub(super) fn on_node(state: &ClusterState, node: &NodeName, on: bool, own: &Claim) -> Vec<String> {
    let by = state.nodes_in_maintenance.get(node).and_then(|of| others(&of.claims, own));
    let already = if on { "already " } else { "" };
    Vec::from_iter(by.map(|by| format!("{node} was {already}put into maintenance{by}")))
}

/// Names the others, or returns `None` if only `own` has a claim. An override without claims is
/// someone else's.
fn others(claims: &[Claim], own: &Claim) -> Option<String> {
    let others: Vec<Claim> =
        claims.iter().filter(|claim| !claim.is_same_work(own)).cloned().collect();
    (claims.is_empty() || !others.is_empty()).then(|| Claim::suffix(&others))
}

#[cfg(test)]
mod tests {
    use super::*;
    use MaintenanceChange::{Drain, Enable};
    use lvs_model::{
        Level,
        state::{
            Command,
            fixture::{cluster, name},
        },
    };

    fn root(node: &str, reason: Option<&str>) -> Claim {
        Claim { author: "root".to_owned(), node: name(node), reason: reason.map(str::to_owned) }
    }

    #[test]
    fn reason_or_node_tells_two_roots_apart() {
        let deploy = Some("deploy");
        for (first, second, expected) in [
            (root("d1", deploy), root("d2", deploy), [0, 0]),
            (root("d1", None), root("d1", deploy), [1, 1]),
            (root("d1", None), root("d2", None), [1, 1]),
        ] {
            let mut state = ClusterState { level: Level::MAX, ..cluster() };
            let drain = Command::Maintenance { of: name("r1"), change: Drain, at_unix_s: 1 };
            state.apply(&drain.guarded(None, Some(first))).unwrap();
            let found = [Drain, Enable]
                .map(|change| on_servers(&state, &[name("r1")], change, &second).len());
            assert_eq!(found, expected, "{second:?}");
        }
    }
}
