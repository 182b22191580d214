//! The sections NODES, TRACKS and CLUSTER of `status`.

use super::StatusView;
use crate::render::{
    grid::{Cell, Grid, Row},
    health::rating_tone,
    text::{Tone, clean},
};
use lvs_api::{
    describe::{joined, voter_reason},
    status::{ClusterStatus, NodeStatus, Rating, Ratings, SecurityStatus, Status},
};
use lvs_model::TrackHealth;

/// Position of the ZONE column, shown only if some node has a zone.
const ZONE_COLUMN: usize = 3;

pub(super) fn sections(status: &Status, ratings: &Ratings<'_>, view: StatusView) -> Vec<String> {
    let Some(cluster) = &status.cluster else { return Vec::new() };
    let quorum = if cluster.quorum { "" } else { ", NO QUORUM" };
    let title = format!("NODES as seen by {}, revision {}{quorum}", status.this, cluster.revision);
    let details = details(status, cluster).into_iter().filter(|_| view.verbose);
    [
        view.section(&title, view.table(&nodes(status, cluster, ratings))),
        view.section("TRACKS", view.table(&tracks(status))),
        view.section("CLUSTER", details.flat_map(|line| view.text(Tone::Plain, &line)).collect()),
    ]
    .concat()
}

pub(super) fn viewpoint(status: &Status) -> String {
    format!("as seen by {}, lvs-agent {}", status.this, clean(&status.version))
}

fn details(status: &Status, cluster: &ClusterStatus) -> Vec<String> {
    let ClusterStatus { id, revision, leader, term, security, .. } = cluster;
    let leader = leader.as_ref().map_or_else(|| "none".to_owned(), ToString::to_string);
    let mut lines = vec![format!("{id}, revision {revision}, leader {leader}, term {term}")];
    lines.extend(reasons("voters", status.nodes.iter().filter(|node| node.voter)));
    lines.extend(reasons("non-voters", status.nodes.iter().filter(|node| !node.voter)));
    lines.extend(keys(security));
    lines.push(viewpoint(status));
    lines
}

/// Lists nodes with the reason why they vote or do not. Neighbours with one reason share it.
fn reasons<'a>(label: &str, nodes: impl Iterator<Item = &'a NodeStatus>) -> Option<String> {
    let nodes: Vec<&NodeStatus> = nodes.collect();
    let describe = |alike: &[&NodeStatus]| {
        let names = joined(&alike.iter().map(|node| &node.name).collect::<Vec<_>>());
        match voter_reason(alike[0]) {
            "" => names,
            reason => format!("{names} ({reason})"),
        }
    };
    let groups = nodes.chunk_by(|one, next| one.voter_why == next.voter_why).map(describe);
    (!nodes.is_empty()).then(|| format!("{label}: {}", groups.collect::<Vec<_>>().join("; ")))
}

/// Describes the gossip key and CA in use, if any.
fn keys(security: &SecurityStatus) -> Option<String> {
    let SecurityStatus { authority, other_authorities, key, other_keys, .. } = security;
    let key = key.as_ref()?;
    let others =
        |others: String| if others.is_empty() { others } else { format!(" (also {others})") };
    let authority = match authority {
        Some(ca) => format!("CA {ca}{}", others(joined(other_authorities))),
        None => "external CA".to_owned(),
    };
    Some(format!("gossip key {key}{}, {authority}", others(joined(other_keys))))
}

fn nodes(status: &Status, cluster: &ClusterStatus, ratings: &Ratings<'_>) -> Grid {
    let zones = status.nodes.iter().any(|node| node.zone.is_some());
    let rows = status
        .nodes
        .iter()
        .map(|node| Row {
            cells: node_cells(node, ratings.of_node(node).0, cluster, zones),
            notes: Vec::new(),
        })
        .collect();
    let mut headers = vec!["NODE", "ROLES", "ADDRESS", "STATE", "RAFT", "CONFIG", "VERSION"];
    if zones {
        headers.insert(ZONE_COLUMN, "ZONE");
    }
    Grid { headers, rows }
}

fn node_cells(
    node: &NodeStatus,
    rating: Rating,
    cluster: &ClusterStatus,
    zones: bool,
) -> Vec<Cell> {
    let state = match (node.reachable, node.withdrawn) {
        (true, false) if node.maintenance_since_unix_s.is_some() => "maintenance",
        (true, false) => "reachable",
        (true, true) => "withdrawn",
        (false, _) => "unreachable",
    };
    let raft = match (cluster.leader.as_ref() == Some(&node.name), node.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "non-voter",
    };
    let rules = if node.revision < cluster.revision { Tone::Warn } else { Tone::Plain };
    let mut cells = vec![
        node.name.to_string().into(),
        node.roles.to_string().into(),
        node.address.to_string().into(),
        Cell::new(rating_tone(rating), state),
        raft.into(),
        Cell::new(rules, node.revision.to_string()),
        node.version.as_deref().map_or_else(|| "?".to_owned(), clean).into(),
    ];
    if zones {
        cells.insert(
            ZONE_COLUMN,
            node.zone.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string).into(),
        );
    }
    cells
}

fn tracks(Status { nodes, .. }: &Status) -> Grid {
    let all = nodes.iter().flat_map(|node| node.tracks.iter().map(move |track| (node, track)));
    let rows = all.map(|(node, (name, track))| {
        let state = match track.state {
            TrackHealth::Pending => Cell::new(Tone::Plain, "pending"),
            TrackHealth::Passing => Cell::new(Tone::Good, "passing"),
            TrackHealth::Failing if track.selects_role && !track.no_answer => {
                Cell::new(Tone::Plain, "standby")
            }
            TrackHealth::Failing => Cell::new(Tone::Bad, "failing"),
            TrackHealth::Refused => Cell::new(Tone::Bad, "refused"),
        };
        let weight = track.weight.map_or_else(|| "-".to_owned(), |weight| format!("{weight:+}"));
        let cells =
            vec![name.to_string().into(), node.name.to_string().into(), state, weight.into()];
        Row { cells, notes: Vec::new() }
    });
    Grid { headers: vec!["TRACK", "NODE", "STATE", "WEIGHT"], rows: rows.collect() }
}
