//! Explains what a node does in the cluster.

use super::{Explanation, server};
use crate::{
    describe::{date, traffic, traffic_caveat, voter_reason},
    status::{NodeStatus, ObservationStatus, Ratings, Rotation, Status, VipStatus},
};

/// Explains a node's roles, its vote, its VIP groups, its servers and its health checks.
pub fn node(status: &Status, node: &NodeStatus) -> Explanation {
    let subject = format!("node {} at {}", node.name, node.address);
    let (rating, _) = Ratings::new(status).of_node(node);
    let mut out = Explanation::new(subject, rating, state(status, node));
    let zone = node.zone.as_ref().map_or_default(|zone| format!(", in zone {zone}"));
    out.add("roles", [format!("{}{zone}", node.roles)]);
    out.add("Raft", [raft(status, node)]);
    let latest = status.cluster.as_ref().map_or(node.revision, |cluster| cluster.revision);
    let behind = if node.revision < latest { format!(" of {latest}") } else { String::new() };
    out.add("config", [format!("revision {}{behind}", node.revision)]);
    out.add("version", node.version.clone());
    out.add("cert", node.certificate_expires_unix_s.map(|end| format!("expires {}", date(end))));
    if let Some(director) = status.traffic.iter().find(|director| director.node == node.name) {
        out.add("traffic", director.traffic.iter().map(traffic).chain(traffic_caveat(director)));
    }
    let groups = status.vips.iter();
    out.add_first(
        "VIPs",
        groups.filter_map(|vip| Some(format!("{}: {}", vip.name, part(vip, node)?))),
    );
    let mut servers: Vec<_> = status.servers().filter(|(_, one)| one.runs_on(node)).collect();
    servers.sort_by_key(|(_, one)| one.state == Rotation::In);
    let lines = servers
        .iter()
        .map(|(service, one)| format!("{}/{}: {}", service.name, one.name, server::summary(one)));
    out.add_first("servers", lines);
    // The last votes of an unreachable node no longer count.
    out.add("checks", checks(status, node).filter(|_| node.reachable));
    out.add_conditions(status, |condition| node.is_subject_of(condition));
    out
}

fn state(status: &Status, node: &NodeStatus) -> String {
    match node.maintenance_since_unix_s {
        _ if !node.reachable => format!("unreachable from {}", status.this),
        _ if node.withdrawn => "withdrawn until its agent restarts".to_owned(),
        Some(since) => format!(
            "in maintenance since {}{}",
            date(since),
            lvs_model::Claim::suffix(&node.maintenance_claims)
        ),
        None => "reachable".to_owned(),
    }
}

fn raft(status: &Status, node: &NodeStatus) -> String {
    let leader = status.cluster.as_ref().and_then(|cluster| cluster.leader.as_ref());
    let part = if leader == Some(&node.name) {
        "leader"
    } else if node.voter {
        "voter"
    } else {
        "non-voter"
    };
    match voter_reason(node) {
        "" => part.to_owned(),
        reason => format!("{part} ({reason})"),
    }
}

/// Describes the node's part in a VIP group, if it has one.
fn part(vip: &VipStatus, node: &NodeStatus) -> Option<String> {
    let name = &node.name;
    let degraded = vip.less_fit.iter().find(|degraded| degraded.node == *name);
    let degraded = degraded.map_or_default(|one| format!(", but degraded: {}", one.why));
    if vip.holders.contains(name) {
        Some(format!("active{degraded}"))
    } else if vip.could_hold.iter().flatten().any(|standby| standby == name) {
        Some(format!("standby{degraded}"))
    } else if let Some(why) = vip.cannot_hold.get(name) {
        Some(format!("cannot take over: {why}"))
    } else if let Some(missing) = vip.missing.iter().find(|missing| missing.node == *name) {
        Some(format!("not configured: {}", missing.why))
    } else {
        vip.in_place.contains(name).then(|| "configured".to_owned())
    }
}

/// Counts the node's votes. Many more failures than the other checkers report point to its network.
fn checks(status: &Status, node: &NodeStatus) -> Option<String> {
    let votes = status.servers().flat_map(|(_, server)| &server.votes);
    let states: Vec<ObservationStatus> =
        votes.filter(|vote| vote.observer == node.name).map(|vote| vote.state).collect();
    let counts = [
        (ObservationStatus::Up, "up"),
        (ObservationStatus::Suspect, "suspect"),
        (ObservationStatus::Down, "down"),
        (ObservationStatus::Unknown, "without a result"),
        (ObservationStatus::Unable, "that it cannot check"),
    ];
    let counts = counts.into_iter().filter_map(|(wanted, label)| {
        let count = states.iter().filter(|state| **state == wanted).count();
        (count > 0).then(|| format!("{count} {label}"))
    });
    (!states.is_empty()).then(|| format!("reports {}", counts.collect::<Vec<_>>().join(", ")))
}
