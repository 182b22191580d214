//! Explains why a VIP group has no holder, and why directors cannot take it over.

use super::StatusInput;
use lvs_model::{Holding, NodeName, VipGroup};
use std::collections::BTreeMap;

/// Maximum directors named in one line.
const NAMED: usize = 8;

/// One line that explains, per director, why no node holds the group.
pub(super) fn why(input: &StatusInput<'_>, group: &VipGroup) -> String {
    let StatusInput { state, raft, .. } = input;
    let directors: Vec<&NodeName> = state.directors().map(|node| &node.name).collect();
    if directors.is_empty() {
        return "no node has the director role".to_owned();
    }
    let unreachable = raft
        .voters
        .iter()
        .filter_map(|id| state.node_by_id(*id))
        .filter(|node| !is_reachable(input, &node.name));
    let unreachable: Vec<String> = unreachable.map(|node| node.name.to_string()).collect();
    let no_majority = group.vrrp.is_none()
        && !raft.voters.is_empty()
        && unreachable.len() * 2 >= raft.voters.len();
    let voters = no_majority
        .then(|| format!("no quorum ({} unreachable)", join_limited(&unreachable, ", ")));
    let each: Vec<String> = directors
        .iter()
        .map(|director| format!("{director}: {}", director_state(input, director, group)))
        .collect();
    voters
        .or_else(|| needed_votes(input, group))
        .into_iter()
        .chain([join_limited(&each, "; ")])
        .collect::<Vec<_>>()
        .join("; ")
}

/// Names the voters that must all grant a requested lease, if the reachable ones are a bare majority.
fn needed_votes(input: &StatusInput<'_>, group: &VipGroup) -> Option<String> {
    let voters = input.raft.voters.iter().filter_map(|id| input.state.node_by_id(*id));
    let reachable: Vec<&NodeName> =
        voters.map(|node| &node.name).filter(|name| is_reachable(input, name)).collect();
    let requesting: Vec<&NodeName> = input.directors().able(group).collect();
    let others = reachable.iter().filter(|name| !requesting.contains(name));
    let others: Vec<String> = others.map(ToString::to_string).collect();
    let is_bare = reachable.len() == input.raft.voters.len() / 2 + 1;
    (group.vrrp.is_none() && is_bare && !requesting.is_empty() && !others.is_empty())
        .then(|| format!("the lease needs the vote of {}", join_limited(&others, " and ")))
}

/// The directors that neither hold the group nor could take it, each with the reason.
pub(super) fn cannot_hold(
    input: &StatusInput<'_>,
    group: &VipGroup,
    could_hold: &[NodeName],
) -> BTreeMap<NodeName, String> {
    let holds = |name: &NodeName| is_reachable(input, name) && input.view.holds(name, &group.name);
    let directors = input.state.directors().map(|node| &node.name);
    // `could_hold` is sorted by name.
    let others = directors.filter(|name| could_hold.binary_search(name).is_err() && !holds(name));
    others.map(|name| (name.clone(), director_state(input, name, group))).collect()
}

fn is_reachable(input: &StatusInput<'_>, name: &NodeName) -> bool {
    input.view.nodes.get(name).is_some_and(|node| node.live)
}

pub(super) fn director_state(
    input: &StatusInput<'_>,
    director: &NodeName,
    group: &VipGroup,
) -> String {
    if let Some(unable) = input.directors().unable(director, group) {
        return unable.to_string();
    }
    let peer = input.view.nodes.get(director);
    match peer.and_then(|peer| peer.holding.get(&group.name)) {
        Some(Holding::Held { .. } | Holding::Fallback { .. } | Holding::Master { .. }) | None => {
            "has just taken over"
        }
        Some(Holding::Backup { .. }) => "BACKUP, no MASTER seen yet",
        Some(Holding::NotHeld) if group.vrrp.is_some() => "VRRP not started yet",
        Some(Holding::NotHeld) => "requesting the lease",
    }
    .to_owned()
}

pub(super) fn join_limited(items: &[String], separator: &str) -> String {
    let more = items.len().saturating_sub(NAMED);
    let shown = items[..items.len() - more].join(separator);
    if more == 0 { shown } else { format!("{shown}{separator}and {more} more") }
}
