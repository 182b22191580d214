//! Metrics of the cluster as the scraped node sees it: conditions, Raft, gossip and VIP groups.

use super::{node::roles_label, writer::Writer};
use crate::source::Readings;
use lvs_api::status::{ClusterStatus, Health, NodeStatus, Status, Traffic, VipStatus};
use lvs_model::{NodeName, Role, Severity, bgp::Route};
use serde::Serialize;
use std::{collections::BTreeMap, fmt};

/// The fitness of a director that is not degraded.
const FULL_FITNESS: u16 = 1000;

/// The name of an enum variant in the status's JSON.
pub fn json_name(variant: impl Serialize) -> String {
    let json = serde_json::to_value(variant).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}

pub fn conditions(out: &mut Writer<'_>, status: &Status) -> fmt::Result {
    let states = [Health::Ok, Health::Warning, Health::Critical, Health::Unknown]
        .map(|state| (json_name(state), u64::from(state == status.health)));
    out.gauge(
        "lvs_health",
        "1 for the current result of lvs-agent health.",
        ["state"],
        states.iter().map(|(state, is)| ([state.as_str()], *is)),
    )?;
    let count = |severity| status.conditions.iter().filter(|of| of.severity == severity).count();
    let severities = [Severity::Info, Severity::Warning, Severity::Critical]
        .map(|severity| (severity.to_string(), count(severity)));
    out.gauge(
        "lvs_conditions",
        "Current conditions.",
        ["severity"],
        severities.iter().map(|(severity, count)| ([severity.as_str()], *count)),
    )?;
    // Conditions can differ in their message alone, and a repeated series is an error.
    let mut distinct: BTreeMap<[String; 6], u64> = BTreeMap::new();
    for of in &status.conditions {
        let node = of.node.as_ref().map(ToString::to_string).unwrap_or_default();
        let labels = [
            of.code.clone(),
            of.severity.to_string(),
            json_name(of.scope),
            of.subject.clone(),
            node,
            of.covered_by.clone().unwrap_or_default(),
        ];
        *distinct.entry(labels).or_default() += 1;
    }
    out.gauge(
        "lvs_condition",
        "Present while a condition holds.",
        ["code", "severity", "scope", "subject", "node", "covered_by"],
        distinct.iter().map(|(labels, count)| (labels.each_ref().map(String::as_str), *count)),
    )
}

pub fn raft(
    out: &mut Writer<'_>,
    status: &Status,
    cluster: &ClusterStatus,
    readings: &Readings,
) -> fmt::Result {
    let is_leader = cluster.leader.as_ref() == Some(&status.this);
    let gauges: [(&str, &str, u64); 7] = [
        ("lvs_raft_quorum", "1 if this node knows a leader with a quorum.", cluster.quorum.into()),
        ("lvs_raft_leader", "1 if this node is the Raft leader.", is_leader.into()),
        ("lvs_raft_term", "The Raft term, which rises with every election.", cluster.term),
        ("lvs_raft_voters", "Raft voters.", cluster.voters.len() as u64),
        ("lvs_raft_applied_index", "The last Raft log entry applied.", readings.applied_index),
        ("lvs_config_revision", "The configuration revision applied.", cluster.revision),
        ("lvs_cluster_level", "The compatibility level of the cluster.", cluster.level.0.into()),
    ];
    gauges.into_iter().try_for_each(|(name, help, value)| out.value(name, help, value))
}

pub fn gossip(
    out: &mut Writer<'_>,
    status: &Status,
    readings: &Readings,
    reports_all: bool,
) -> fmt::Result {
    let reachable = status.nodes.iter().filter(|node| node.reachable).count();
    out.gauge(
        "lvs_gossip_members",
        "Members, by whether this node receives their heartbeat.",
        ["state"],
        [(["reachable"], reachable), (["unreachable"], status.nodes.len() - reachable)],
    )?;
    out.counter(
        "lvs_gossip_lost_messages",
        "Gossip messages that this node could not send, or received and found invalid.",
        ["reason"],
        [(["unsent"], readings.gossip.unsent), (["invalid"], readings.gossip.invalid)],
    )?;
    let is_reported = |node: &&NodeStatus| {
        node.name != status.this && (reports_all || node.roles.has(Role::Director))
    };
    let peers: Vec<_> =
        status.nodes.iter().filter(is_reported).map(|of| (of, roles_label(&of.roles))).collect();
    out.gauge(
        "lvs_peer_reachable",
        "1 if this node receives the heartbeat of another member.",
        ["node", "roles"],
        peers
            .iter()
            .map(|(of, roles)| ([of.name.as_str(), roles.as_str()], u64::from(of.reachable))),
    )
}

pub fn vips(out: &mut Writer<'_>, status: &Status, readings: &Readings) -> fmt::Result {
    let groups = || status.vips.iter();
    let modes: Vec<String> = groups().map(|group| json_name(group.mode)).collect();
    out.gauge(
        "lvs_vip_info",
        "How the active director of a VIP group is elected.",
        ["vip", "mode"],
        groups().zip(&modes).map(|(group, mode)| ([group.name.as_str(), mode.as_str()], 1_u64)),
    )?;
    let mut each = |name: &str, help: &str, value: fn(&VipStatus) -> Option<u64>| {
        let rows = groups().filter_map(|group| Some(([group.name.as_str()], value(group)?)));
        out.gauge(name, help, ["vip"], rows)
    };
    each("lvs_vip_up", "1 if a director or another VRRP router holds the group.", |group| {
        Some(group.why_unheld.is_none().into())
    })?;
    each("lvs_vip_standby_directors", "Directors that could take the group over.", |group| {
        let standbys = group.could_hold.as_ref()?.iter().filter(|of| !group.holders.contains(of));
        Some((standbys.count() + group.role_standbys.len()) as u64)
    })?;
    each("lvs_vip_held_seconds", "Time since the active director took over.", |group| {
        Some(group.held_ms? / 1000)
    })?;
    each("lvs_vip_epoch", "The lease epoch, which rises with every takeover.", |of| of.epoch)?;
    let directors: Vec<&NodeName> =
        status.nodes.iter().filter(|of| of.roles.has(Role::Director)).map(|of| &of.name).collect();
    let pairs = || groups().flat_map(|group| directors.iter().map(move |node| (group, *node)));
    out.gauge(
        "lvs_vip_active",
        "1 if the director holds the group.",
        ["vip", "director"],
        pairs().map(|(group, node)| {
            ([group.name.as_str(), node.as_str()], u64::from(group.holders.contains(node)))
        }),
    )?;
    out.gauge(
        "lvs_vip_fitness_ratio",
        "The fitness of the director.",
        ["vip", "director"],
        pairs().map(|(group, node)| ([group.name.as_str(), node.as_str()], fitness(group, node))),
    )?;
    let takeovers = |group: &VipStatus| readings.events.takeovers.get(group.name.as_str()).copied();
    out.counter(
        "lvs_vip_takeovers",
        "Times that this director has become active for the group.",
        ["vip"],
        groups()
            .filter(|_| directors.contains(&&status.this))
            .map(|group| ([group.name.as_str()], takeovers(group).unwrap_or(0))),
    )
}

fn fitness(group: &VipStatus, node: &NodeName) -> f64 {
    let degraded = group.less_fit.iter().find(|degraded| degraded.node == *node);
    let undegraded = if group.cannot_hold.contains_key(node) { 0 } else { FULL_FITNESS };
    f64::from(degraded.map_or(undegraded, |of| of.fitness)) / f64::from(FULL_FITNESS)
}

/// Each director's share of the traffic, and its routes for anycast and routed groups.
pub fn directors(out: &mut Writer<'_>, status: &Status) -> fmt::Result {
    let mut share = |name: &str, help: &str, value: fn(&Traffic) -> u64| {
        let rows = status.vips.iter().flat_map(|group| {
            let shares = group.traffic.iter();
            shares.map(move |(node, share)| ([group.name.as_str(), node.as_str()], value(share)))
        });
        out.gauge(name, help, ["vip", "director"], rows)
    };
    share("lvs_vip_connections_open", "Open connections on an active director.", |of| of.open)?;
    share("lvs_vip_connections_per_second", "New connections on an active director.", |of| {
        of.connections_per_s
    })?;
    let reachable = status.vips.iter().flat_map(|group| {
        let directors = group.bgp.iter().filter(|director| director.route.is_some());
        directors.map(move |director| (group.name.as_str(), director))
    });
    let routes =
        [Route::Announced, Route::LastResort, Route::Withdrawn].map(|of| (of, json_name(of)));
    out.gauge(
        "lvs_vip_bgp_route",
        "1 for the route that the director hands to its routing daemon.",
        ["vip", "director", "route"],
        reachable.clone().flat_map(|(vip, director)| {
            routes.iter().map(move |(route, name)| {
                let is_current = director.route == Some(*route);
                ([vip, director.node.as_str(), name.as_str()], u64::from(is_current))
            })
        }),
    )?;
    out.gauge(
        "lvs_vip_bgp_excluded",
        "1 if the cluster file keeps the director from announcing the group.",
        ["vip", "director"],
        reachable.clone().map(|(vip, of)| ([vip, of.node.as_str()], u64::from(of.excluded))),
    )?;
    out.gauge(
        "lvs_vip_bgp_session_up",
        "1 if the routing daemon of the director has the sessions that the group needs.",
        ["vip", "director"],
        reachable.map(|(vip, of)| ([vip, of.node.as_str()], u64::from(of.session_up))),
    )
}
