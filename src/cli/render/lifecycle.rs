//! The output of `upgrade status` and `recover`.

use super::{
    grid::{Cell, Grid, Row},
    text::{Palette, Tone, clean, date},
};
use lvs_api::{NodeVersion, RecoverResponse, UpgradeStatus};
use lvs_cluster::members::Backup;
use lvs_model::NodeName;
use std::collections::BTreeMap;

const WIDTH: usize = 100;

/// The level, a table of the nodes, and the next step.
pub(crate) fn upgrade(status: &UpgradeStatus, palette: Palette) -> String {
    let UpgradeStatus { level, max_level, nodes } = status;
    let grid = Grid {
        headers: vec!["NODE", "STATE", "VERSION", "COMMIT", "MAX LEVEL"],
        rows: nodes.iter().map(row).collect(),
    };
    let mut lines =
        vec![format!("cluster level {level}; this node supports up to {max_level}"), String::new()];
    lines.extend(grid.lines(0, WIDTH, palette));
    lines.push(String::new());
    let blockers: Vec<String> =
        status.blockers().map(|line| format!("  {}", clean(line))).collect();
    lines.push(match (level < max_level, blockers.is_empty()) {
        (false, _) => "no upgrade is waiting to be finished".to_owned(),
        (true, true) => {
            "ready for `lvs-agent upgrade finish`; until then, any node can be downgraded"
                .to_owned()
        }
        (true, false) => "`lvs-agent upgrade finish` is blocked:".to_owned(),
    });
    lines.into_iter().chain(blockers).map(|line| line + "\n").collect()
}

fn row(node: &NodeVersion) -> Row {
    let known = |text: Option<String>| Cell::from(text.map_or("-".to_owned(), |text| clean(&text)));
    let state = if node.reachable {
        Cell::new(Tone::Good, "reachable")
    } else {
        Cell::new(Tone::Bad, "unreachable")
    };
    let version = known(node.version.clone());
    let commit = known(node.commit.clone());
    let level = known(node.max_level.map(|level| level.to_string()));
    Row {
        cells: vec![node.name.to_string().into(), state, version, commit, level],
        notes: Vec::new(),
    }
}

/// Describes a backup in one line.
pub(crate) fn backup_summary(backup: &Backup) -> String {
    let Backup { made_by, made_unix_s, state, .. } = backup;
    let cluster = clean(&state.cluster_id);
    let made = date(*made_unix_s);
    format!(
        "the backup of cluster {cluster} at revision {}, created on {made_by} at {made}",
        state.revision
    )
}

/// Renders the members' answers, and what a recovery discards and restores.
pub(crate) fn recovery_effects(response: &RecoverResponse) -> String {
    let RecoverResponse { members, discards, restores, warnings, .. } = response;
    let mut by_revision = BTreeMap::<Option<u64>, Vec<&str>>::new();
    for (node, revision) in members {
        by_revision.entry(*revision).or_default().push(node.as_str());
    }
    let answers = by_revision.iter().rev().map(|(revision, nodes)| match revision {
        Some(revision) => format!("{}: at revision {revision}", nodes.join(" ")),
        None => format!("{}: no answer, so any later changes there are discarded", nodes.join(" ")),
    });
    let section = |title: &str, lines: &[String], otherwise: &str| {
        let lines: String = lines.iter().map(|line| format!("  {}\n", clean(line))).collect();
        if lines.is_empty() {
            format!("{title}: {otherwise}\n")
        } else {
            format!("{title}:\n{lines}")
        }
    };
    let mut text = section("other members", &answers.collect::<Vec<_>>(), "none");
    text += &section("discards", discards, "nothing that is known here");
    text += &section("restores", restores, "nothing");
    text.extend(warnings.iter().map(|warning| format!("warning: {}\n", clean(warning))));
    text
}

/// Renders the result of a recovery and the remaining steps.
pub(crate) fn recovered(response: &RecoverResponse, missing: &[NodeName]) -> String {
    let RecoverResponse { cluster_id, node, revision, .. } = response;
    let done =
        format!("recovered cluster {} on {node}, at revision {revision}\n", clean(cluster_id));
    if missing.is_empty() {
        return done;
    }
    let names = missing.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ");
    format!(
        "{done}still unreachable: {names}\nRunning nodes rejoin automatically. If the backup \
         predates a CA rotation or a director's\ndeparture, each needs `lvs-agent join SEED \
         --token T`.\nRemove the others with `lvs-agent node remove NAME...`\n"
    )
}
