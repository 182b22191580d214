//! Empties a node as an administrator wants it, keeps it empty, and has it back.

use super::{member::Member, switchover_task::carry_out};
use crate::{
    api::{AdminError, MovedGroup, NodeMaintenanceAnswer, NodeMaintenanceRequest},
    clock::{BootClock, Clock},
    gossip::ClusterView,
    model::NodeName,
    rules::{Command, Target},
    status::{maintenance::consequences, switchover::moves_off},
};
use std::time::Duration;
use tokio::time::timeout;

/// What a node still holds when it is kept empty goes at once, and the news take a few rounds of gossip. By VRRP it takes longer, where nobody is quick to follow.
const EMPTY_WITHIN: Duration = Duration::from_secs(5);

/// Makes the change. The VIPs go first, each to a director that has offered to take it; then the node is told to take none.
pub async fn change(
    member: &Member,
    me: &NodeName,
    request: NodeMaintenanceRequest,
) -> Result<NodeMaintenanceAnswer, AdminError> {
    let NodeMaintenanceRequest { node, on, force } = request;
    let node = node.unwrap_or_else(|| me.clone());
    let before = member.state();
    if !before.nodes.contains_key(&node) {
        return Err(AdminError::Invalid(format!("no node is called {node}: `lvs-agent node list` has their names")));
    }
    let moves = if on { empty(member, &node, force).await? } else { Vec::new() };
    if on {
        // Groups under VRRP are still there, and go with the change.
        member.handovers().prepare_successors(&node).await;
    }
    let at_unix_s = BootClock.unix_now().as_secs();
    let made = member.change(Command::NodeMaintenance { name: node.clone(), on, force, at_unix_s }).await?;
    tracing::info!(%node, on, "maintenance of a node changed by an administrator");
    // This node shows the change by now.
    let state = member.state();
    let servers: Vec<Target> = if on {
        // Those too that were drained by hand before: their connections have to end as well before the node is empty.
        let is_halted = |target: &Target| state.maintenance.get(target).is_some_and(|said| said.halt.is_some());
        state.servers_of(&node).into_iter().filter(is_halted).collect()
    } else {
        before.nodes_in_maintenance.get(&node).into_iter().flat_map(|of| &of.drained).cloned().collect()
    };
    let mut warnings = consequences(&state, &member.report().decisions, &servers);
    if on {
        warnings.extend(still_holding(member, &node).await);
    }
    let servers = servers.into_iter().map(Into::into).collect();
    Ok(NodeMaintenanceAnswer { node, on, moves, servers, warnings, log_index: made.index })
}

/// By force, what cannot be moved is left to whoever takes it, once the node has let go.
async fn empty(member: &Member, node: &NodeName, force: bool) -> Result<Vec<MovedGroup>, AdminError> {
    let moved = match member.look(None, |sources| moves_off(sources, node, force)) {
        Ok(moves) => carry_out(member, moves).await,
        Err(why) => Err(why),
    };
    match moved.and_then(|moved| all_taken(moved, &member.view())) {
        Err(AdminError::Refused(_) | AdminError::NoQuorum(_)) if force => Ok(Vec::new()),
        Err(AdminError::Refused(why)) => {
            Err(AdminError::Refused(format!("{why}; so {node} is not in maintenance: with --force it lets go all the same")))
        }
        moved => moved,
    }
}

/// A director may offer to take a group and fail, because its kernel refuses the address for example. Then the node has the group again, and must not be told
/// to let go, unless a third one has it.
fn all_taken(moved: Vec<MovedGroup>, view: &ClusterView) -> Result<Vec<MovedGroup>, AdminError> {
    let missing = moved.iter().find_map(|MovedGroup { group, from, to, confirmed_by, .. }| {
        let to = to.as_ref().filter(|to| !confirmed_by.contains(to) && !view.is_held_by_another(from, group))?;
        Some((to, group))
    });
    let why = missing.map(|(to, group)| format!("{to} does not say that it has taken VIP group {group}"));
    match why {
        Some(why) => Err(AdminError::Refused(why)),
        None => Ok(moved),
    }
}

/// The groups that the node has not let go of, in words.
async fn still_holding(member: &Member, node: &NodeName) -> Option<String> {
    let held = |view: &ClusterView| -> Vec<String> {
        let holding = view.nodes.get(node).filter(|node| node.live).map(|node| &node.holding);
        let held = holding.into_iter().flatten().filter(|(_, holding)| holding.is_held());
        held.map(|(vip, _)| vip.to_string()).collect()
    };
    let mut view = member.views();
    let is_empty = timeout(EMPTY_WITHIN, view.wait_for(|view| held(view).is_empty())).await.is_ok();
    let names = held(&member.view()).join(", ");
    (!is_empty && !names.is_empty()).then(|| format!("{node} still holds {names}: see `lvs-agent status`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{gossip::NodeView, model::Holding};

    #[test]
    fn a_group_counts_as_moved_once_its_new_holder_says_so() {
        let name = |text: &str| -> NodeName { text.parse().unwrap() };
        let moved = |confirmed_by: &[&str]| MovedGroup {
            group: "web".parse().unwrap(),
            from: name("d1"),
            to: Some(name("d2")),
            router: None,
            outage_us: None,
            confirmed_by: confirmed_by.iter().map(|node| name(node)).collect(),
            connections: None,
        };
        assert!(all_taken(vec![moved(&["d1", "d2"])], &ClusterView::default()).is_ok());
        let refused = all_taken(vec![moved(&["d2"]), moved(&["d1"])], &ClusterView::default());
        assert!(matches!(&refused, Err(AdminError::Refused(why)) if why.contains("d2")), "{refused:?}");
        let holding = [("web".parse().unwrap(), Holding::Held { epoch: 2, since_unix_ms: 0 })].into();
        let third = NodeView { live: true, holding, ..NodeView::default() };
        assert!(all_taken(vec![moved(&["d1"])], &ClusterView { nodes: [(name("d3"), third)].into() }).is_ok(), "d3 has it");
    }
}
