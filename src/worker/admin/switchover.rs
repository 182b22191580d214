//! Checks an administrator's request to move VIP groups against the status, and names the targets.

use lvs_api::{
    AdminError,
    status::{VipMode, VipStatus, VrrpRouterStatus},
};
use lvs_cluster::directors::Unable;
use lvs_model::{Fitness, NodeName, Role, VipName};
use lvs_status::{StatusInput, hindrance, vip_statuses};
use std::{cmp::Reverse, collections::BTreeMap};

/// A move that an administrator has requested.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManualMove {
    pub group: VipName,
    pub from: NodeName,
    /// The target; equal to `from` if the group is already there. `None` means a non-member VRRP
    /// router.
    pub to: Option<NodeName>,
}

/// Plans the switchover of `group`, or of all groups on this node, optionally to the director `to`.
/// With `force`, a VRRP MASTER yields even if no other director would take over. Fails if any group
/// cannot move.
pub fn moves(
    input: &StatusInput<'_>,
    group: Option<&VipName>,
    to: Option<&NodeName>,
    force: bool,
) -> Result<Vec<ManualMove>, AdminError> {
    let StatusInput { me, state, .. } = input;
    if let Some(to) = to {
        let record = state.nodes.get(to);
        let record = record
            .ok_or_else(|| invalid(format!("no node is named {to}: see `lvs-agent node list`")))?;
        if !record.roles.has(Role::Director) {
            return Err(invalid(format!(
                "{to} is not a director, so it cannot hold VIPs: it is a {}",
                record.roles
            )));
        }
    }
    let vips = vip_statuses(input);
    let selected: Vec<&VipStatus> = match group {
        Some(group) => vec![
            vips.iter().find(|vip| vip.name.matches(group)).ok_or_else(|| unknown(group, &vips))?,
        ],
        None => vips.iter().filter(|vip| vip.holder.as_ref() == Some(*me)).collect(),
    };
    if selected.is_empty() {
        let held = vips
            .iter()
            .filter_map(|vip| Some(format!("{} is on {}", vip.name, vip.holder.as_ref()?)));
        let held = held.collect::<Vec<_>>().join(", ");
        return Err(invalid(format!(
            "no VIP group is active on {me}: name the group to move ({held})"
        )));
    }
    destinations(
        input,
        &vips,
        &selected,
        to,
        if force { AcceptableHolders::WithNonMembers } else { AcceptableHolders::Members },
    )
}

/// Plans the evacuation of a director: its groups by lease and, with `force`, VRRP groups that only
/// a non-member could take. Fails if any group cannot move.
pub fn moves_off(
    input: &StatusInput<'_>,
    director: &NodeName,
    force: bool,
) -> Result<Vec<ManualMove>, AdminError> {
    let vips = vip_statuses(input);
    let is_last =
        |vip: &&VipStatus| vip.mode == VipMode::Anycast && vip.holders == [director.clone()];
    if let Some(vip) = vips.iter().find(is_last).filter(|_| !force) {
        let why = format!("{director} is the only director that announces VIP group {}", vip.name);
        return Err(AdminError::Refused(why));
    }
    let (by_vrrp, by_lease): (Vec<&VipStatus>, Vec<&VipStatus>) = vips
        .iter()
        .filter(|vip| vip.holder.as_ref() == Some(director))
        .partition(|vip| vip.mode == VipMode::Vrrp);
    // A MASTER in maintenance resigns by itself, and the other directors take over.
    let unfollowed: Vec<&VipStatus> = by_vrrp
        .into_iter()
        .filter(|vip| vip.could_hold.as_ref().is_none_or(Vec::is_empty))
        .collect();
    if let Some(vip) = unfollowed.first().filter(|_| !force) {
        return Err(AdminError::Refused(no_successor(input, vip, director)));
    }
    let mut moves = destinations(input, &vips, &by_lease, None, AcceptableHolders::Others)?;
    let to_non_members = unfollowed.into_iter().map(|vip| ManualMove {
        group: vip.name.clone(),
        from: director.clone(),
        to: None,
    });
    moves.extend(to_non_members);
    Ok(moves)
}

/// The move that a group would make if it had to leave its holder now, if any is possible.
pub fn successor(input: &StatusInput<'_>, group: &VipName) -> Option<ManualMove> {
    let vips = vip_statuses(input);
    let vip = vips.iter().find(|vip| vip.name == *group)?;
    destinations(input, &vips, &[vip], None, AcceptableHolders::Others).ok()?.pop()
}

/// The acceptable holders after a move.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AcceptableHolders {
    /// Any director that is at least as fit as the holder.
    Members,
    /// The same, or a non-member VRRP router.
    WithNonMembers,
    /// Any other director, even a degraded one.
    Others,
}

/// Chooses a target for each group, spreading the groups over the directors.
fn destinations(
    input: &StatusInput<'_>,
    vips: &[VipStatus],
    selected: &[&VipStatus],
    to: Option<&NodeName>,
    choice: AcceptableHolders,
) -> Result<Vec<ManualMove>, AdminError> {
    let mut holds = BTreeMap::<NodeName, usize>::new();
    vips.iter()
        .filter_map(|vip| vip.holder.clone())
        .for_each(|holder| *holds.entry(holder).or_default() += 1);
    let mut moves = Vec::new();
    for vip in selected {
        let from = movable(vip)?;
        let to = match to {
            Some(to) if to == from => Some(to.clone()),
            to if vip.mode == VipMode::Vrrp => next_master(input, vip, from, to, choice)?,
            Some(to) => Some(wanted(input, vip, from, to)?),
            None => Some(best(input, vip, from, choice, &holds)?),
        };
        to.iter().for_each(|to| *holds.entry(to.clone()).or_default() += 1);
        moves.push(ManualMove { group: vip.name.clone(), from: from.clone(), to });
    }
    Ok(moves)
}

/// Returns the holder, if the group can be moved.
fn movable(vip: &VipStatus) -> Result<&NodeName, AdminError> {
    let name = &vip.name;
    match (&vip.holder, vip.mode) {
        (_, VipMode::External) => Err(invalid(format!(
            "VIP group {} is external: move its addresses with the program that manages them",
            vip.name
        ))),
        (_, VipMode::Anycast) => Err(invalid(format!(
            "VIP group {name} is anycast, so it has no single director to move from: `lvs-agent \
             maintenance on NODE` takes one out"
        ))),
        (None, VipMode::Lease | VipMode::Fallback | VipMode::Vrrp | VipMode::Routed) => {
            Err(AdminError::Refused(format!(
                "VIP group {name} has no active director: {}",
                vip.why_unheld.as_deref().unwrap_or("a VRRP router outside the cluster is MASTER")
            )))
        }
        (Some(holder), VipMode::Fallback) => Err(AdminError::NoQuorum(format!(
            "VIP group {name} is active on {holder} in fallback mode (without quorum): restore a \
             majority of the voters first"
        ))),
        (Some(holder), VipMode::Lease | VipMode::Vrrp | VipMode::Routed) => Ok(holder),
    }
}

/// The director that takes over under VRRP, where a switchover can only make the MASTER yield.
/// `None` means a non-member router; BACKUPs are silent, so there may be none.
fn next_master(
    input: &StatusInput<'_>,
    vip: &VipStatus,
    from: &NodeName,
    wanted: Option<&NodeName>,
    choice: AcceptableHolders,
) -> Result<Option<NodeName>, AdminError> {
    let routers = vip.vrrp.iter().flat_map(|vrrp| &vrrp.routers);
    let routers = routers
        .filter(|router| router.node != *from && !is_cut_off(input, &router.node, &vip.name));
    // Addresses break ties, so the requested director may win one.
    let next = routers.max_by_key(|router| (router.priority, Some(&router.node) == wanted));
    let Some(VrrpRouterStatus { node, priority, .. }) = next else {
        return if choice == AcceptableHolders::WithNonMembers && wanted.is_none() {
            Ok(None)
        } else {
            let why = no_successor(input, vip, from);
            Err(AdminError::Refused(format!(
                "{why}; if there is one, `lvs-agent switchover {} --force`",
                vip.name
            )))
        };
    };
    match wanted.filter(|wanted| *wanted != node) {
        Some(wanted) => Err(AdminError::Refused(format!(
            "{wanted} would not take over VRRP group {} from {from}: {node} would, with priority \
             {priority}; see `priorities` in the cluster file",
            vip.name
        ))),
        None => Ok(Some(node.clone())),
    }
}

/// Checks the requested target. One that is less fit than another director would hand the group
/// over again.
fn wanted(
    input: &StatusInput<'_>,
    vip: &VipStatus,
    from: &NodeName,
    to: &NodeName,
) -> Result<NodeName, AdminError> {
    let name = &vip.name;
    let could = vip.could_hold.as_deref().unwrap_or_default();
    if !could.contains(to) {
        let why = hindrance(input, vip, to);
        return Err(AdminError::Refused(format!("{to} cannot take VIP group {name} now: {why}")));
    }
    let fitter = could
        .iter()
        .chain([from])
        .find(|other| fitness(input, vip, other) > fitness(input, vip, to));
    // Only holding the VIP can clear a director that lost it to a failed probe.
    let suspicion = input.view.nodes.get(to).and_then(|node| node.vip_probes.suspicions.get(name));
    match fitter
        .filter(|_| suspicion.is_none_or(|suspicion| fitness(input, vip, to) < suspicion.fitness()))
    {
        Some(fitter) => Err(AdminError::Refused(format!(
            "{to} has a lower fitness for VIP group {name} than {fitter}, and would hand it over \
             again: {}",
            hindrance(input, vip, to)
        ))),
        None => Ok(to.clone()),
    }
}

/// The fittest other director. Ties go to the preferred one, then to the one with the fewest
/// groups.
fn best(
    input: &StatusInput<'_>,
    vip: &VipStatus,
    from: &NodeName,
    choice: AcceptableHolders,
    holds: &BTreeMap<NodeName, usize>,
) -> Result<NodeName, AdminError> {
    let others = vip.could_hold.iter().flatten().filter(|other| *other != from);
    let fit = others.filter(|other| {
        choice == AcceptableHolders::Others
            || fitness(input, vip, other) >= fitness(input, vip, from)
    });
    let rank = |other: &NodeName| {
        input.state.rules.vips.get(&vip.name).map(|group| group.preference.rank(other))
    };
    fit.min_by_key(|other| {
        (
            Reverse(fitness(input, vip, other)),
            rank(other),
            holds.get(*other).copied().unwrap_or_default(),
        )
    })
    .cloned()
    .ok_or_else(|| AdminError::Refused(no_successor(input, vip, from)))
}

fn fitness(input: &StatusInput<'_>, vip: &VipStatus, director: &NodeName) -> Fitness {
    input.directors().fitness(director, &vip.name)
}

/// True if `director` lacks a network of this VRRP group, or of one that moves with it.
fn is_cut_off(input: &StatusInput<'_>, director: &NodeName, vip: &VipName) -> bool {
    let groups = &input.state.rules.vips;
    let sync_of = |name: &VipName| groups.get(name)?.vrrp.as_ref()?.sync.as_ref();
    let moves_too =
        |name: &VipName| name == vip || sync_of(vip).is_some() && sync_of(name) == sync_of(vip);
    let mut moving = groups.values().filter(|group| moves_too(&group.name));
    moving.any(|group| input.directors().unable(director, group) == Some(Unable::CutOff))
}

fn no_successor(input: &StatusInput<'_>, vip: &VipStatus, holder: &NodeName) -> String {
    let directors = input.state.directors().filter(|node| node.name != *holder);
    let each: Vec<String> = directors
        .map(|node| format!("{}: {}", node.name, hindrance(input, vip, &node.name)))
        .collect();
    let each =
        if each.is_empty() { format!("{holder} is the only director") } else { each.join("; ") };
    let non_members = match vip.mode {
        VipMode::Vrrp => {
            "; it is unknown whether a VRRP router outside the cluster would take over"
        }
        VipMode::Lease
        | VipMode::Fallback
        | VipMode::Anycast
        | VipMode::Routed
        | VipMode::External => "",
    };
    format!(
        "no other director can take VIP group {} from {holder} now: {each}{non_members}",
        vip.name
    )
}

fn unknown(group: &VipName, vips: &[VipStatus]) -> AdminError {
    let mut directors =
        vips.iter().flat_map(|vip| vip.could_hold.iter().flatten().chain(&vip.holder));
    if directors.any(|director| director.as_str() == group.as_str()) {
        return invalid(format!(
            "{group} is a director, not a VIP group: to move a group there, use `--to {group}`"
        ));
    }
    let names: Vec<&str> = vips.iter().map(|vip| vip.name.as_str()).collect();
    let names = if names.is_empty() {
        "none are configured".to_owned()
    } else {
        format!("known groups: {}", names.join(", "))
    };
    invalid(format!("no VIP group is named {group}: {names}"))
}

fn invalid(why: String) -> AdminError {
    AdminError::Invalid(why)
}

#[cfg(test)]
mod tests;
