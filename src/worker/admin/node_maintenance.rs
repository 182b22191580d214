//! Puts a node into maintenance, evacuating it first, and takes it out again.

use super::{claims, safety, switchover::moves_off, switchover_io::carry_out};
use crate::lifecycle::member::Member;
use lvs_anycast::DRAIN_WAIT;
use lvs_api::{
    AdminError, MovedGroup, NodeMaintenanceRequest, NodeMaintenanceResponse, TrafficGuard,
};
use lvs_base::{
    clock::{BootClock, Clock},
    errors::with_sources,
};
use lvs_cluster::{directors::Directors, gossip::ClusterView, raft::Committed};
use lvs_director::traffic_remains;
use lvs_model::{
    Claim, Holding, NodeName, VipGroup, VipName,
    bgp::{Announcement, Route},
    state::{ClusterState, Command, Target},
};
use lvs_status::consequences;
use std::time::Duration;
use tokio::time::timeout;

/// A node in maintenance releases its remaining VIPs at once, and gossip reports that within a few
/// rounds. VRRP takes longer if no router follows quickly.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// A director waits this long for the end of its maintenance to be committed, and then goes ahead.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// Turns maintenance on or off. The VIPs move first, each to a director that offered to take it;
/// then the node stops being a candidate.
pub async fn change(
    member: &Member,
    request: NodeMaintenanceRequest,
    author: String,
    guard: TrafficGuard,
) -> Result<NodeMaintenanceResponse, AdminError> {
    let NodeMaintenanceRequest { node, on, force, reason } = request;
    let me = member.raft().name();
    let claim = Claim { author, node: me.clone(), reason };
    let node = node.unwrap_or_else(|| me.clone());
    // The earlier end would otherwise be committed after this request, and undo it.
    if on && node == *me && !member.raft().own_maintenance().settle().await {
        return Err(AdminError::NoQuorum(format!(
            "{me} stays in service, because there is no quorum: use `lvs-agent withdraw` instead"
        )));
    }
    let before = member.state();
    if !before.nodes.contains_key(&node) {
        return Err(AdminError::Invalid(format!(
            "no node is named {node}: see `lvs-agent node list`"
        )));
    }
    let at_unix_s = BootClock.unix_now().as_secs();
    let command = Command::NodeMaintenance { name: node.clone(), on, force, at_unix_s };
    let foreign = |state: &ClusterState| claims::on_node(state, &node, on, &claim);
    let is_free = |state: &ClusterState| guard.refuse_if_strict(&foreign(state));
    // A refusal should come before any VIP moves.
    is_free(&before)?;
    safety::judge(member, &before, std::slice::from_ref(&command), guard).await?;
    let held: Vec<&VipName> =
        before.rules.vips.keys().filter(|vip| member.view().holds(&node, vip)).collect();
    let moves = if on { evacuate(member, &node, force).await? } else { Vec::new() };
    if on {
        // VRRP groups are still held, and move when the change is committed.
        member.handovers().prepare_successors(&node).await;
    }
    let commit = safety::commit(member, command, (guard, Some(&claim)), is_free);
    let returns_director = !on
        && before.is_director(&node)
        && member.raft().applied().borrow().state.is_in_maintenance(&node);
    let outcome = if returns_director && node == *me {
        match timeout(END_TIMEOUT, commit).await {
            Ok(Err(AdminError::NoQuorum(_))) | Err(_) => Ok(end_without_quorum(member).await),
            Ok(result) => result.map(AppliedMaintenance::from),
        }
    } else {
        commit.await.map(AppliedMaintenance::from)
    };
    let outcome = outcome.map_err(|error| match error {
        AdminError::NoQuorum(why) if returns_director => {
            AdminError::NoQuorum(format!("{why}; on {node} itself, this command needs no quorum"))
        }
        AdminError::Warned(lines) if !moves.is_empty() => AdminError::Refused(format!(
            "refused because of --strict, after the VIP groups had left {node}: {}",
            lines.join("; ")
        )),
        AdminError::Unconfirmed(harm) if !moves.is_empty() => {
            AdminError::Unconfirmed(format!("{harm}; the VIP groups have already left {node}"))
        }
        error => error,
    })?;
    tracing::info!(%node, on, "administrator changed node maintenance");
    // The change is applied on this node by now.
    let state = member.state();
    let servers: Vec<Target> = if on {
        // Include servers that were already drained: their connections must end too.
        let is_halted = |target: &Target| {
            state.maintenance.get(target).is_some_and(|entry| entry.halt.is_some())
        };
        state.servers_of(&node).into_iter().filter(is_halted).collect()
    } else {
        before
            .nodes_in_maintenance
            .get(&node)
            .into_iter()
            .flat_map(|of| &of.drained)
            .cloned()
            .collect()
    };
    let changed =
        !moves.is_empty() || before.is_in_maintenance(&node) != state.is_in_maintenance(&node);
    let mut warnings = consequences(&state, &member.view(), &servers);
    warnings.extend(outcome.warning);
    warnings.extend(foreign(&before));
    if on {
        let mut unfinished = Vec::from_iter(still_holding(member, &node).await);
        let (untaken, still_voting) =
            tokio::join!(untaken(member, &node, &held), still_voting(member, &node));
        unfinished.extend(untaken.into_iter().chain(still_voting));
        let routed = still_routed_to(member, &node).await;
        let must_run = routed.is_some() && !force;
        unfinished.extend(routed);
        if must_run || guard.strict && !unfinished.is_empty() {
            let why = unfinished.join("; ");
            let why = format!("{node} is in maintenance, but must keep running: {why}");
            return Err(AdminError::Refused(why));
        }
        warnings.extend(unfinished);
    }
    let servers = servers.into_iter().map(Into::into).collect();
    Ok(NodeMaintenanceResponse {
        changed,
        node,
        on,
        moves,
        servers,
        warnings,
        log_index: outcome.log_index,
    })
}

/// A change that is in force on this node.
struct AppliedMaintenance {
    log_index: u64,
    warning: Option<String>,
}

impl From<Committed> for AppliedMaintenance {
    fn from(committed: Committed) -> Self {
        Self { log_index: committed.index, warning: None }
    }
}

async fn end_without_quorum(member: &Member) -> AppliedMaintenance {
    let raft = member.raft();
    let me = raft.name();
    let committed = raft.applied().borrow().state.clone();
    let warning = match raft.own_maintenance().end(me, &committed).await {
        Ok(()) => {
            format!("there is no quorum: the other nodes learn later that {me} is back in service")
        }
        Err(error) => format!(
            "{me} returns to maintenance if its agent restarts before there is a quorum: {}",
            with_sources(&error)
        ),
    };
    let _ = timeout(END_TIMEOUT, raft.state().wait_for(|state| !state.is_in_maintenance(me))).await;
    AppliedMaintenance { log_index: member.applied(), warning: Some(warning) }
}

/// Moves all groups off the node. With `force`, groups that cannot be moved fail over once the node
/// releases them.
async fn evacuate(
    member: &Member,
    node: &NodeName,
    force: bool,
) -> Result<Vec<MovedGroup>, AdminError> {
    let moved = match member.with_status_input(None, |sources| moves_off(sources, node, force)) {
        Ok(moves) => carry_out(member, moves).await,
        Err(why) => Err(why),
    };
    match moved.and_then(|moved| check_taken(moved, &member.view())) {
        Err(AdminError::Refused(_) | AdminError::NoQuorum(_)) if force => Ok(Vec::new()),
        Err(AdminError::Refused(why)) => Err(AdminError::Refused(format!(
            "{why}; {node} was not put into maintenance: use --force to release its VIPs anyway"
        ))),
        moved => moved,
    }
}

/// Checks that each move took effect. A director may offer to take a group and then fail, for
/// example because its kernel rejects the address. The group then returns to the node, which must
/// not be made to release it, unless a third director has taken it.
fn check_taken(moved: Vec<MovedGroup>, view: &ClusterView) -> Result<Vec<MovedGroup>, AdminError> {
    let missing = moved.iter().find_map(|MovedGroup { group, from, to, confirmed_by, .. }| {
        let to = to
            .as_ref()
            .filter(|to| !confirmed_by.contains(to) && !view.is_held_by_another(from, group))?;
        Some((to, group))
    });
    let why = missing
        .map(|(to, group)| format!("{to} has not confirmed that it took over VIP group {group}"));
    match why {
        Some(why) => Err(AdminError::Refused(why)),
        None => Ok(moved),
    }
}

/// Returns a warning that lists the groups that the node has not released.
async fn still_holding(member: &Member, node: &NodeName) -> Option<String> {
    let held = |view: &ClusterView| -> Vec<String> {
        let holding = view.nodes.get(node).filter(|node| node.live).map(|node| &node.holding);
        let held = holding.into_iter().flatten().filter(|(_, holding)| holding.is_held());
        held.map(|(vip, _)| vip.to_string()).collect()
    };
    let mut view = member.views();
    let is_empty =
        timeout(RELEASE_TIMEOUT, view.wait_for(|view| held(view).is_empty())).await.is_ok();
    let names = held(&member.view()).join(", ");
    (!is_empty && !names.is_empty())
        .then(|| format!("{node} is still active for {names}: see `lvs-agent status`"))
}

/// Waits until other directors serve the VRRP groups that the node has just resigned from. Returns a
/// warning that lists those that one could have taken, but has not.
async fn untaken(member: &Member, node: &NodeName, held: &[&VipName]) -> Option<String> {
    let state = member.state();
    let groups = held.iter().filter_map(|vip| state.rules.vips.get(*vip));
    let awaited = |view: &ClusterView| -> Vec<&str> {
        let is_awaited = |group: &&VipGroup| {
            group.vrrp.is_some()
                && !view.is_held_by_another(node, &group.name)
                && Directors::new(&state, view).standbys(group).any(|standby| {
                    // A router outside the cluster may have won.
                    let holding = view.nodes.get(standby).and_then(|of| of.holding.get(&group.name));
                    let own = state.nodes.get(node).map(|record| record.addr.ip());
                    matches!(holding, Some(Holding::Backup { master, .. }) if master.is_none() || *master == own)
                })
        };
        groups.clone().filter(is_awaited).map(|group| group.name.as_str()).collect()
    };
    let _ =
        timeout(RELEASE_TIMEOUT, member.views().wait_for(|view| awaited(view).is_empty())).await;
    let names = awaited(&member.view()).join(", ");
    (!names.is_empty())
        .then(|| format!("no director has taken {names} yet: see `lvs-agent status`"))
}

/// Waits until the other node of a pair has the vote. Returns a warning if it does not get it.
async fn still_voting(member: &Member, node: &NodeName) -> Option<String> {
    let state = member.state();
    let partner = state.partner_of(node).map(|partner| &partner.name)?;
    let can_vote = member.view().others(node).any(|(name, _)| name == partner);
    if !can_vote || state.is_in_maintenance(partner) {
        return None;
    }
    let has_moved = member.raft().wait_until_vote_is_off(state.nodes.get(node)?.id).await;
    (!has_moved).then(|| format!("{node} still votes, so {partner} can change nothing without it"))
}

/// Waits until the node has withdrawn its routes and their traffic has left. Returns the reason if
/// that takes too long.
async fn still_routed_to(member: &Member, node: &NodeName) -> Option<String> {
    let is_done = |own: &Announcement| own.route == Route::Withdrawn && !own.is_draining;
    let has_left = |view: &ClusterView| {
        let peer = view.nodes.get(node).filter(|peer| peer.live);
        peer.is_none_or(|peer| peer.announcements.values().all(is_done))
    };
    let mut view = member.views();
    let is_late = timeout(DRAIN_WAIT, view.wait_for(|view| has_left(view))).await.is_err();
    let view = member.view();
    let mut own = view.nodes.get(node).into_iter().flat_map(|peer| &peer.announcements);
    is_late.then(|| match own.find(|(_, own)| own.route != Route::Withdrawn) {
        Some((group, _)) => format!(
            "clients of VIP group {group} reach only {node}, so it keeps a last-resort route; see \
             `lvs-agent health`"
        ),
        None => traffic_remains(node),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;

    #[test]
    fn move_counts_once_new_holder_confirms() {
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
        assert!(check_taken(vec![moved(&["d1", "d2"])], &ClusterView::default()).is_ok());
        let refused = check_taken(vec![moved(&["d2"]), moved(&["d1"])], &ClusterView::default());
        assert!(
            matches!(&refused, Err(AdminError::Refused(why)) if why.contains("d2")),
            "{refused:?}"
        );
        let holding =
            [("web".parse().unwrap(), Holding::Held { epoch: 2, since_unix_ms: 0 })].into();
        let third = NodeView { live: true, holding, ..NodeView::default() };
        assert!(
            check_taken(vec![moved(&["d1"])], &ClusterView { nodes: [(name("d3"), third)].into() })
                .is_ok(),
            "d3 has it"
        );
    }
}
