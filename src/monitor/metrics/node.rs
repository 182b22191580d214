//! Metrics of the scraped agent and its machine.

use super::writer::Writer;
use crate::source::Readings;
use lvs_api::status::{ClusterStatus, NodeStatus, Status};
use lvs_base::build_info;
use lvs_model::{EventKind, Roles};
use std::fmt;

/// The metrics that exist even outside a cluster.
pub fn agent(out: &mut Writer<'_>, status: &Status, expiry_unix_s: Option<u64>) -> fmt::Result {
    out.gauge(
        "lvs_build_info",
        "The version of this agent.",
        ["version", "commit"],
        [([status.version.as_str(), build_info::commit().unwrap_or_default()], 1_u64)],
    )?;
    out.value(
        "lvs_member_running",
        "1 if this agent runs as a cluster member.",
        u64::from(status.cluster.is_some()),
    )?;
    out.value(
        "lvs_http_certificate_expiry_timestamp_seconds",
        "Expiry of the certificate of this listener.",
        expiry_unix_s,
    )
}

pub fn member(
    out: &mut Writer<'_>,
    cluster: &ClusterStatus,
    me: Option<&NodeStatus>,
    readings: &Readings,
) -> fmt::Result {
    if let Some(me) = me {
        let (roles, zone) = (roles_label(&me.roles), me.zone.as_ref().map(|zone| zone.as_str()));
        out.gauge(
            "lvs_node_info",
            "The identity of this node.",
            ["node", "cluster_id", "roles", "zone"],
            [([me.name.as_str(), cluster.id.as_str(), roles.as_str(), zone.unwrap_or("")], 1_u64)],
        )?;
        out.value(
            "lvs_certificate_expiry_timestamp_seconds",
            "Expiry of the cluster certificate of this node.",
            me.certificate_expires_unix_s,
        )?;
        out.value(
            "lvs_config_programmed_revision",
            "The configuration revision in the kernel of this node.",
            me.revision,
        )?;
    }
    out.value(
        "lvs_start_time_seconds",
        "Unix time at which this member started.",
        readings.started_unix_s,
    )?;
    let recorded = EventKind::ALL.iter().filter(|kind| **kind != EventKind::NotifyTest);
    let count = |kind| readings.events.by_kind.get(kind).copied().unwrap_or(0);
    out.counter(
        "lvs_events",
        "Events that this node has recorded.",
        ["kind"],
        recorded.map(|kind| ([kind.text()], count(kind))),
    )?;
    let (ipvs, conntrack) = (readings.ipvs, readings.conntrack);
    out.value(
        "lvs_ipvs_table_entries",
        "Connections in the IPVS connection table.",
        ipvs.map(|table| table.entries),
    )?;
    out.value(
        "lvs_ipvs_table_buckets",
        "Hash buckets of the IPVS connection table.",
        ipvs.map(|table| table.size),
    )?;
    out.value("lvs_conntrack_entries", "Entries in conntrack.", conntrack.map(|of| of.entries))?;
    out.value("lvs_conntrack_limit", "The limit of conntrack.", conntrack.map(|of| of.size))
}

/// Joins roles with commas, as `--roles` takes them.
pub fn roles_label(roles: &Roles) -> String {
    roles.iter().map(|role| role.to_string()).collect::<Vec<_>>().join(",")
}
