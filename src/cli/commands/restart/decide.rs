//! Pure decisions for `restart`: whether it is safe, and when the node is ready again.

use lvs_api::{
    Status, Version,
    status::{ClusterStatus, NodeStatus, VipStatus},
};
use lvs_base::build_info;
use lvs_model::{NodeName, Role};
use std::time::Duration;

/// Another node that is unhealthy may be restarting, so wait this long for it even if it is not
/// needed for quorum. A longer outage is assumed to be lasting.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(15);

/// Whether the cluster can do without this node for a moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum RestartSafety {
    Safe,
    /// The conditions being waited for.
    NotYet(Vec<String>),
    /// The reason why the cluster's layout never allows it.
    Never(String),
}

/// Decides whether a restart is safe. `watched` is the time spent waiting so far.
pub(super) fn restart_safety(status: &Status, watched: Duration) -> RestartSafety {
    let Some(cluster) = &status.cluster else { return RestartSafety::Safe };
    let me = &status.this;
    let others: Vec<&NodeStatus> = status.nodes.iter().filter(|node| node.name != *me).collect();
    let is_active = |vip: &&VipStatus| {
        vip.holder.as_ref() == Some(me) || !vip.bgp.is_empty() && vip.holders.contains(me)
    };
    let held: Vec<&VipStatus> = status.vips.iter().filter(is_active).collect();
    if let Some(vip) = held.first()
        && !others.iter().any(|node| node.roles.has(Role::Director))
    {
        return RestartSafety::Never(format!(
            "{me} holds VIP group {}, and there is no other director to take over",
            vip.name
        ));
    }
    let needed = cluster.voters.len() / 2 + 1;
    let voters: Vec<&NodeName> = cluster.voters.iter().filter(|voter| *voter != me).collect();
    let partner = match others[..] {
        [other] if other.roles.has(Role::Director) => Some(other),
        _ => None,
    };
    // The voter of a pair passes its vote on when it stops.
    let passes_vote = partner.is_some() && cluster.voters.contains(me);
    if !others.is_empty() && voters.len() < needed && !passes_vote {
        // Voters are added one at a time, over several seconds after the third member joins.
        return if others.iter().filter(|node| node.reachable).count() >= 2 {
            RestartSafety::NotYet(vec![format!(
                "a third voter: the cluster has no quorum without {me} yet"
            )])
        } else {
            let role = if voters.is_empty() { "the only voter" } else { "one of two voters" };
            RestartSafety::Never(format!("{me} is {role}, so the cluster has no quorum without it"))
        };
    }
    let mut waits = Vec::new();
    let (reachable, unreachable): (Vec<&NodeName>, Vec<&NodeName>) = voters
        .into_iter()
        .partition(|voter| others.iter().any(|node| node.name == **voter && node.reachable));
    if let Some(partner) = partner.filter(|_| passes_vote) {
        let is_ready = partner.reachable && cluster.quorum && cluster.voters.len() == 1;
        waits.extend((!is_ready).then(|| format!("{}, which must take the vote", partner.name)));
    } else if !others.is_empty() && reachable.len() < needed {
        let names: Vec<String> = unreachable.iter().map(ToString::to_string).collect();
        waits.push(format!("quorum without {me} (unreachable: {})", names.join(", ")));
    }
    waits.extend(held.iter().filter_map(|vip| missing_successor(vip, me, &others)));
    if waits.is_empty() && watched < SETTLE_TIME {
        waits.extend(restarting_nodes(cluster, status, &others));
    }
    if waits.is_empty() { RestartSafety::Safe } else { RestartSafety::NotYet(waits) }
}

/// If no other director can take over `vip`, describes what is missing.
fn missing_successor(vip: &VipStatus, me: &NodeName, others: &[&NodeStatus]) -> Option<String> {
    let found = vip.could_hold.iter().flatten().any(|director| director != me);
    let directors = others.iter().filter(|node| node.roles.has(Role::Director));
    let describe = |node: &&NodeStatus| match (node.reachable, node.withdrawn) {
        (false, _) => format!("{} is unreachable", node.name),
        (true, false) if node.maintenance_since_unix_s.is_some() => {
            format!("{} is in maintenance", node.name)
        }
        (true, true) => format!("{} is withdrawn", node.name),
        (true, false) => format!("{} is not ready", node.name),
    };
    let states: Vec<String> = directors.map(describe).collect();
    (!found).then(|| {
        format!("another director that can take VIP group {}: {}", vip.name, states.join(", "))
    })
}

/// Lists other nodes that may be restarting right now.
fn restarting_nodes(
    cluster: &ClusterStatus,
    status: &Status,
    others: &[&NodeStatus],
) -> Vec<String> {
    let in_service =
        others.iter().filter(|node| !node.withdrawn && node.maintenance_since_unix_s.is_none());
    let nodes = in_service.clone().filter_map(|node| {
        if !node.reachable {
            Some(format!("{}, which is unreachable", node.name))
        } else if node.revision < cluster.revision {
            Some(format!("{}, which does not have the current configuration yet", node.name))
        } else {
            None
        }
    });
    let directors = in_service.filter(|node| node.roles.has(Role::Director) && node.reachable);
    let unready = directors.filter_map(|node| {
        let elsewhere = || status.vips.iter().filter(|vip| vip.holder.as_ref() != Some(&node.name));
        let lacks = |vip: &&VipStatus| {
            vip.could_hold.as_ref().is_some_and(|could| !could.contains(&node.name))
                && !vip.role_standbys.contains(&node.name)
        };
        if let Some(vip) = elsewhere().find(lacks) {
            return Some(format!("{}, which cannot take VIP group {} now", node.name, vip.name));
        }
        // A director that has just restarted has not synced the open connections yet.
        let less = |vip: &VipStatus| {
            Some((
                vip.name.clone(),
                vip.less_fit.iter().find(|less| less.node == node.name)?.why.clone(),
            ))
        };
        let (vip, reason) = elsewhere().find_map(less)?;
        Some(format!("{}, which is degraded for VIP group {vip}: {reason}", node.name))
    });
    nodes.chain(unready).collect()
}

/// Checks that the running guard can supervise a worker of this build.
///
/// # Errors
/// The reason why it cannot.
pub(super) fn check_guard_channel(this: &Version, agent: &Version) -> Result<(), String> {
    let channel = |version: &Version| version.formats.as_ref().map(|formats| formats.guard_channel);
    if channel(this) == channel(agent) {
        return Ok(());
    }
    Err("the running guard uses a different guard channel version".to_owned())
}

/// Returns what the node still lacks compared with before the restart, or `None` once it is ready.
pub(super) fn not_ready(before: &Status, now: &Status, waited: Duration) -> Option<String> {
    let cluster_before = before.cluster.as_ref()?;
    let Some(cluster) = &now.cluster else {
        let reason =
            now.not_started.clone().unwrap_or_else(|| "its member has not started".to_owned());
        return Some(reason);
    };
    let me = &now.this;
    let own = |status: &Status| status.nodes.iter().find(|node| node.name == *me).cloned();
    let Some(node) = own(now) else {
        return Some("it has not received the member list yet".to_owned());
    };
    if cluster_before.quorum && !cluster.quorum {
        return Some("it has no quorum yet".to_owned());
    }
    let wanted = own(before).map_or(0, |node| node.revision).min(cluster.revision);
    if node.revision < wanted {
        return Some(format!(
            "its kernel has configuration revision {}, not yet {wanted}",
            node.revision
        ));
    }
    // Another node may have failed in the meantime, so wait only briefly for it.
    let reachable = |status: &Status, name: &NodeName| {
        status.nodes.iter().any(|node| node.name == *name && node.reachable)
    };
    let lost = now.nodes.iter().find(|node| !node.reachable && reachable(before, &node.name));
    if let Some(node) = lost.filter(|_| waited < SETTLE_TIME) {
        return Some(format!("it cannot reach {} yet", node.name));
    }
    let lacks = |vip: &VipStatus| vip.missing.iter().find(|missing| missing.node == *me).cloned();
    let serves = |vip: &VipStatus| {
        vip.could_hold.as_ref().is_none_or(|could| could.contains(me))
            || vip.holder.as_ref() == Some(me)
            || vip.role_standbys.contains(me)
    };
    now.vips.iter().find_map(|vip| {
        let previous = before.vips.iter().find(|previous| previous.name == vip.name)?;
        match lacks(vip).filter(|_| lacks(previous).is_none()) {
            Some(missing) => {
                Some(format!("VIP group {} is not configured on it yet: {}", vip.name, missing.why))
            }
            None => (serves(previous) && !serves(vip) && node.roles.has(Role::Director))
                .then(|| format!("it is not ready to take VIP group {}", vip.name)),
        }
    })
}

/// Explains how to roll back when the new worker does not become ready.
pub(super) fn rollback_advice(agent: &Version, last: &str, seconds: u32) -> String {
    let this = build_info::version();
    let previous = &agent.version;
    format!(
        "the new worker (lvs-agent {this}) was not ready within {seconds} s: {last}. The guard \
         still runs {previous}. It keeps its VIPs for 10 s without a working worker, then other \
         directors take over. See `journalctl -u lvs-agent`. To roll back, reinstall {previous}; \
         the guard starts that version's worker automatically"
    )
}

#[cfg(test)]
mod tests;
