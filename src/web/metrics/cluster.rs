//! Metrics of the cluster as the scraped node sees it: conditions, Raft, gossip and VIP groups.

use super::{
    catalogue::{self, Metric},
    node::roles_label,
    writer::MetricWriter,
};
use crate::source::NodeReadings;
use lvs_api::status::{ClusterStatus, Health, NodeStatus, Status, Traffic, VipStatus};
use lvs_model::{NodeName, Role, Severity, TrackHealth, bgp::Route};
use serde::Serialize;
use std::{collections::BTreeMap, fmt};

/// The fitness of a director that is not degraded.
const FULL_FITNESS: u16 = 1000;

/// The name of an enum variant in the status's JSON.
pub fn json_name(variant: impl Serialize) -> String {
    let json = serde_json::to_value(variant).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}

pub fn conditions(out: &mut MetricWriter<'_>, status: &Status) -> fmt::Result {
    let states = [Health::Ok, Health::Warning, Health::Critical, Health::Unknown]
        .map(|state| (json_name(state), u64::from(state == status.health)));
    out.gauge(catalogue::HEALTH, states.iter().map(|(state, is)| ([state.as_str()], *is)))?;
    let count = |severity| status.conditions.iter().filter(|of| of.severity == severity).count();
    let severities = [Severity::Info, Severity::Warning, Severity::Critical]
        .map(|severity| (severity.to_string(), count(severity)));
    out.gauge(
        catalogue::CONDITIONS,
        severities.iter().map(|(severity, count)| ([severity.as_str()], *count)),
    )?;
    // Conditions can differ in their message alone, and a repeated series is an error.
    let mut distinct: BTreeMap<[String; 6], u64> = BTreeMap::new();
    for of in &status.conditions {
        let node = of.node.as_ref().map_or_default(ToString::to_string);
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
        catalogue::CONDITION,
        distinct.iter().map(|(labels, count)| (labels.each_ref().map(String::as_str), *count)),
    )
}

pub fn raft(
    out: &mut MetricWriter<'_>,
    status: &Status,
    cluster: &ClusterStatus,
    readings: &NodeReadings,
) -> fmt::Result {
    let is_leader = cluster.leader.as_ref() == Some(&status.this);
    let gauges: [(Metric<0>, u64); 7] = [
        (catalogue::RAFT_QUORUM, cluster.quorum.into()),
        (catalogue::RAFT_LEADER, is_leader.into()),
        (catalogue::RAFT_TERM, cluster.term),
        (catalogue::RAFT_VOTERS, cluster.voters.len() as u64),
        (catalogue::RAFT_APPLIED_INDEX, readings.applied_index),
        (catalogue::CONFIG_REVISION, cluster.revision),
        (catalogue::CLUSTER_LEVEL, cluster.level.0.into()),
    ];
    gauges.into_iter().try_for_each(|(metric, value)| out.value(metric, value))
}

pub fn gossip(
    out: &mut MetricWriter<'_>,
    status: &Status,
    readings: &NodeReadings,
    reports_all: bool,
) -> fmt::Result {
    let reachable = status.nodes.iter().filter(|node| node.reachable).count();
    out.gauge(
        catalogue::GOSSIP_MEMBERS,
        [(["reachable"], reachable), (["unreachable"], status.nodes.len() - reachable)],
    )?;
    out.counter(
        catalogue::GOSSIP_LOST_MESSAGES,
        [(["unsent"], readings.gossip.unsent), (["invalid"], readings.gossip.invalid)],
    )?;
    let is_reported = |node: &&NodeStatus| {
        node.name != status.this && (reports_all || node.roles.has(Role::Director))
    };
    let peers: Vec<_> =
        status.nodes.iter().filter(is_reported).map(|of| (of, roles_label(&of.roles))).collect();
    out.gauge(
        catalogue::PEER_REACHABLE,
        peers
            .iter()
            .map(|(of, roles)| ([of.name.as_str(), roles.as_str()], u64::from(of.reachable))),
    )
}

pub fn vips(out: &mut MetricWriter<'_>, status: &Status, readings: &NodeReadings) -> fmt::Result {
    let groups = || status.vips.iter();
    let modes: Vec<String> = groups().map(|group| json_name(group.mode)).collect();
    out.gauge(
        catalogue::VIP_INFO,
        groups().zip(&modes).map(|(group, mode)| ([group.name.as_str(), mode.as_str()], 1_u64)),
    )?;
    let mut each = |metric: Metric<1>, value: fn(&VipStatus) -> Option<u64>| {
        let rows = groups().filter_map(|group| Some(([group.name.as_str()], value(group)?)));
        out.gauge(metric, rows)
    };
    each(catalogue::VIP_UP, |group| Some(group.why_unheld.is_none().into()))?;
    each(catalogue::VIP_STANDBY_DIRECTORS, |group| {
        let standbys = group.could_hold.as_ref()?.iter().filter(|of| !group.holders.contains(of));
        Some((standbys.count() + group.role_standbys.len()) as u64)
    })?;
    each(catalogue::VIP_HELD_SECONDS, |group| Some(group.held_ms? / 1000))?;
    each(catalogue::VIP_EPOCH, |of| of.epoch)?;
    let directors: Vec<&NodeName> =
        status.nodes.iter().filter(|of| of.roles.has(Role::Director)).map(|of| &of.name).collect();
    let pairs = || groups().flat_map(|group| directors.iter().map(move |node| (group, *node)));
    out.gauge(
        catalogue::VIP_ACTIVE,
        pairs().map(|(group, node)| {
            ([group.name.as_str(), node.as_str()], u64::from(group.holders.contains(node)))
        }),
    )?;
    out.gauge(
        catalogue::VIP_FITNESS_RATIO,
        pairs().map(|(group, node)| ([group.name.as_str(), node.as_str()], fitness(group, node))),
    )?;
    let takeovers = |group: &VipStatus| readings.events.takeovers.get(group.name.as_str()).copied();
    out.counter(
        catalogue::VIP_TAKEOVERS,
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
pub fn directors(out: &mut MetricWriter<'_>, status: &Status) -> fmt::Result {
    let mut share = |metric: Metric<2>, value: fn(&Traffic) -> u64| {
        let rows = status.vips.iter().flat_map(|group| {
            let shares = group.traffic.iter();
            shares.map(move |(node, share)| ([group.name.as_str(), node.as_str()], value(share)))
        });
        out.gauge(metric, rows)
    };
    share(catalogue::VIP_CONNECTIONS_OPEN, |of| of.open)?;
    share(catalogue::VIP_CONNECTIONS_PER_SECOND, |of| of.connections_per_s)?;
    let reachable = status.vips.iter().flat_map(|group| {
        let directors = group.bgp.iter().filter(|director| director.route.is_some());
        directors.map(move |director| (group.name.as_str(), director))
    });
    let routes =
        [Route::Announced, Route::LastResort, Route::Withdrawn].map(|of| (of, json_name(of)));
    out.gauge(
        catalogue::VIP_BGP_ROUTE,
        reachable.clone().flat_map(|(vip, director)| {
            routes.iter().map(move |(route, name)| {
                let is_current = director.route == Some(*route);
                ([vip, director.node.as_str(), name.as_str()], u64::from(is_current))
            })
        }),
    )?;
    out.gauge(
        catalogue::VIP_BGP_EXCLUDED,
        reachable.clone().map(|(vip, of)| ([vip, of.node.as_str()], u64::from(of.excluded))),
    )?;
    out.gauge(
        catalogue::VIP_BGP_SESSION_UP,
        reachable.map(|(vip, of)| ([vip, of.node.as_str()], u64::from(of.session_up))),
    )
}

pub fn tracks(out: &mut MetricWriter<'_>, status: &Status) -> fmt::Result {
    let mut rows = Vec::new();
    for node in &status.nodes {
        for (name, track) in &node.tracks {
            let value: u64 = match track.state {
                TrackHealth::Pending => continue,
                TrackHealth::Passing => 1,
                TrackHealth::Failing | TrackHealth::Refused => 0,
            };
            rows.push(([node.name.as_str(), name.as_str()], value));
        }
    }
    out.gauge(catalogue::TRACK_UP, rows)
}
