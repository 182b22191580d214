//! Renders the output of `plan` and `apply`.

use super::text::{Palette, Tone, clean};
use lvs_api::{ApplyResponse, PlanResponse};
use lvs_config::{Files, cluster::SourceMap};
use lvs_model::{
    DurationText,
    state::{Difference, Warning},
};
use std::time::Duration;

/// Maximum number of changes printed as text.
const SHOWN_CHANGES: usize = 1000;

/// Renders a plan, one line per change.
pub(crate) fn plan(plan: &PlanResponse, palette: Palette) -> String {
    let deadline = deadline(plan.revision, plan.confirm_within_s);
    if plan.changes.is_empty() {
        return format!("no changes: the cluster is at revision {}\n{deadline}", plan.revision);
    }
    let count = plan.changes.len();
    let plural = if count == 1 { "" } else { "s" };
    format!(
        "{}{count} change{plural} (the cluster is at revision {})\n{deadline}",
        lines(&plan.changes, palette),
        plan.revision
    )
}

/// Renders the changes that an apply made.
pub(crate) fn applied(response: &ApplyResponse, palette: Palette) -> String {
    let deadline = deadline(response.revision, response.confirm_within_s);
    if !response.changed {
        return format!("no changes: the cluster is at revision {}\n{deadline}", response.revision);
    }
    format!(
        "{}applied: the cluster is at revision {}\n{deadline}",
        lines(&response.changes, palette),
        response.revision
    )
}

/// Renders the deadline of a revision, if it is pending.
pub(crate) fn deadline(revision: u64, confirm_within_s: Option<u64>) -> String {
    confirm_within_s.map_or_else(String::new, |seconds| {
        let within = DurationText(Duration::from_secs(seconds));
        format!(
            "run `lvs-agent confirm {revision}` within {within}, or revision {revision} is rolled \
             back\n"
        )
    })
}

/// Renders warnings, one per line, each with its position in the file if known.
pub(crate) fn warnings(warnings: &[Warning], files: impl FnOnce() -> Files) -> String {
    // Parsing a large file again is slow, so skip it if there are no warnings.
    let positions =
        if warnings.is_empty() { SourceMap::default() } else { SourceMap::new(&files()) };
    let line = |warning: &Warning| {
        let position = positions
            .position_of(warning)
            .map_or_default(|position| format!("{}: ", clean(position)));
        format!("{position}warning: {}\n", clean(&warning.to_string()))
    };
    warnings.iter().map(line).collect()
}

/// Renders notes only if there are changes, so that reapplying a file stays quiet.
pub(crate) fn notes(notes: &[String], changes: &[Difference]) -> String {
    let shown = if changes.is_empty() { &[] } else { notes };
    shown.iter().map(|note| format!("note: {}\n", clean(note))).collect()
}

/// Renders changes, one per line.
pub(super) fn lines(changes: &[Difference], palette: Palette) -> String {
    let line = |change: &Difference| {
        let tone = match change {
            Difference::Add { .. } => Tone::Good,
            Difference::Remove { .. } => Tone::Bad,
            Difference::Change { .. } => Tone::Warn,
        };
        format!("{}\n", palette.paint(tone, &change.to_string()))
    };
    let mut text: String = changes.iter().take(SHOWN_CHANGES).map(line).collect();
    if changes.len() > SHOWN_CHANGES {
        text += &format!(
            "... and {} more changes: use `--json` to see all\n",
            changes.len() - SHOWN_CHANGES
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::MissingInterface;

    #[test]
    fn notes_are_shown_only_with_changes() {
        let shown = ["real servers decide".to_owned()];
        assert_eq!(notes(&shown, &[]), "");
        let changes = [Difference::Remove { what: "vip web".to_owned() }];
        assert_eq!(notes(&shown, &changes), "note: real servers decide\n");
    }

    #[test]
    fn plan_names_the_current_revision_as_such() {
        let changes = [Difference::Remove { what: "vip web".to_owned() }];
        let json = serde_json::json!({ "revision": 0, "changes": changes });
        let text = plan(&serde_json::from_value(json).unwrap(), Palette { colours: false });
        assert_eq!(text, "- vip web\n1 change (the cluster is at revision 0)\n");
    }

    #[test]
    fn long_plan_is_truncated() {
        let changes =
            vec![Difference::Remove { what: "server http/r1".to_owned() }; SHOWN_CHANGES + 7];
        let text = lines(&changes, Palette { colours: false });
        assert_eq!(text.lines().count(), SHOWN_CHANGES + 1);
        assert_eq!(text.lines().last(), Some("... and 7 more changes: use `--json` to see all"));
    }

    #[test]
    fn warnings_have_position_nodes_and_fix() {
        let lacks = |node: &str| MissingInterface {
            node: node.parse().unwrap(),
            interface: "eth9".to_owned(),
            configured: false,
            has: vec!["eth0\u{1b}[2J".to_owned()],
        };
        let shown = [
            Warning::NoDirectorHasInterface {
                vip: "web".parse().unwrap(),
                holder: Some("d2".parse().unwrap()),
                directors: vec![lacks("d1"), lacks("d2")],
                unknown: Vec::new(),
            },
            Warning::VipIsAHostsAddress {
                vip: "web".parse().unwrap(),
                address: "10.0.0.21".parse().unwrap(),
                node: "r1".parse().unwrap(),
            },
        ];
        let file = "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.21\"]\ninterface = \"eth9\"\n";
        let text = warnings(&shown, || Files::new(("c.toml".to_owned(), file.to_owned()), []));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "c.toml:2:8: warning: vip web: no reachable director has its interface: d1 has no \
                 eth9, only eth0?[2J; d2 has no eth9, only eth0?[2J; d2 will release it, leaving \
                 no active director; correct `interface`, or create that interface",
                "c.toml:3:14: warning: vip web: 10.0.0.21 is the address of r1, which would lose \
                 its traffic to the active director; use an unused address; to take it over from a \
                 script on a director, name that director in `only` at first",
            ]
        );
    }
}
