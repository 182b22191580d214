//! Finds the single edits that a cluster file would undo.

use crate::diff;
use lvs_model::state::{ChangeSource, ClusterState, Difference, MAX_EXAMINED, Revision, Warning};
use std::collections::{BTreeMap, BTreeSet};

/// A warning for each item that was edited since the last `apply`, and that `planned` changes again.
pub fn undone_edits(state: &ClusterState, planned: &[Difference]) -> Vec<Warning> {
    let planned: BTreeMap<&str, &Difference> =
        planned.iter().map(|change| (subject(change), change)).collect();
    // Restoring and comparing a large configuration is slow, so rule out servers by name first.
    let is_candidate = |what: &str| {
        !planned.is_empty() && (!what.starts_with("server ") || planned.contains_key(what))
    };
    let mut earlier = state.rules_back().peekable();
    let mut reported = BTreeSet::new();
    let mut warnings = Vec::new();
    for (revision, what) in edits_in_force(state).filter(|(_, what)| is_candidate(what)) {
        if warnings.len() == MAX_EXAMINED || reported.contains(what) {
            continue;
        }
        let Some((_, after)) = earlier.find(|(number, _)| *number == revision.number) else {
            break;
        };
        let Some((_, before)) = earlier.peek() else { break };
        let is_undone =
            |made: &Difference| planned.get(subject(made)).is_some_and(|plan| overlap(made, plan));
        if diff(before, &after).iter().any(is_undone) {
            reported.insert(what);
            warnings.push(Warning::UndoesEdit {
                what: what.to_owned(),
                revision: revision.number,
                author: revision.note.author.clone(),
            });
        }
    }
    warnings
}

/// The edits since the last file, newest first, without those that were rolled back.
fn edits_in_force(state: &ClusterState) -> impl Iterator<Item = (&Revision, &str)> {
    let mut newest = state.revision;
    let revisions = state.revisions.iter().rev();
    revisions
        .map_while(move |revision| match &revision.note.source {
            _ if revision.number > newest => Some(None),
            ChangeSource::File | ChangeSource::Backup => None,
            // A file has no labels of nodes.
            ChangeSource::Labels { .. } => Some(None),
            ChangeSource::Rollback { to } | ChangeSource::Unconfirmed { to } => {
                newest = *to;
                Some(None)
            }
            ChangeSource::Recovery { .. } => Some(None),
            ChangeSource::Edit { what } => Some(Some((revision, what.as_str()))),
        })
        .flatten()
}

fn subject(change: &Difference) -> &str {
    let (Difference::Add { what, .. }
    | Difference::Remove { what }
    | Difference::Change { what, .. }) = change;
    what
}

/// False if two changes of one item concern different keys.
fn overlap(made: &Difference, planned: &Difference) -> bool {
    let (Difference::Change { keys: made, .. }, Difference::Change { keys: planned, .. }) =
        (made, planned)
    else {
        return true;
    };
    planned.is_empty() || made.iter().any(|made| planned.iter().any(|plan| plan.key == made.key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Weight,
        state::{
            ChangeNote, Command, HISTORY_LEVEL, Revise, RuleSet,
            fixture::{cluster, name, server, server_of, service, web},
        },
    };

    fn commit(state: &mut ClusterState, source: ChangeSource, change: impl FnOnce(&mut RuleSet)) {
        let mut rules = RuleSet::clone(&state.rules);
        change(&mut rules);
        let note = ChangeNote::automatic(&name("d1"), source);
        let revise = Revise::new(state.revision, (&state.rules, &rules), note, state.level);
        state.apply(&Command::Revise(revise.unwrap().into())).unwrap();
    }

    fn undone(state: &ClusterState, file: &RuleSet) -> Vec<u64> {
        let revision = |warning| match warning {
            Warning::UndoesEdit { revision, .. } => revision,
            other => panic!("{other}"),
        };
        undone_edits(state, &diff(&state.rules, file)).into_iter().map(revision).collect()
    }

    /// Revision 2 sets the weight of r1, and revision 3 adds r3.
    fn edited() -> ClusterState {
        let edit = |what: &str| ChangeSource::Edit { what: format!("server http/{what}") };
        let mut state = ClusterState { level: HISTORY_LEVEL, ..cluster() };
        commit(&mut state, edit("r1"), |rules| server_of(rules, "r1").weight = Weight(5));
        commit(&mut state, edit("r3"), |rules| {
            service(rules).servers.insert(name("r3"), server(3));
        });
        state
    }

    #[test]
    fn only_changes_of_the_edited_keys_warn() {
        let state = edited();
        assert_eq!(undone(&state, &web()), [3, 2]);
        let mut file = RuleSet::clone(&state.rules);
        server_of(&mut file, "r1").agentless = true;
        server_of(&mut file, "r2").weight = Weight(9);
        assert_eq!(undone(&state, &file), [0; 0]);
    }

    #[test]
    fn rollback_and_apply_retire_edits() {
        let mut state = edited();
        commit(&mut state, ChangeSource::Rollback { to: 2 }, |rules| {
            service(rules).servers.remove(&name("r3"));
        });
        let mut file = web();
        service(&mut file).servers.insert(name("r3"), server(3));
        assert_eq!(undone(&state, &file), [2]);
        commit(&mut state, ChangeSource::File, |rules| service(rules).one_packet = true);
        assert_eq!(undone(&state, &file), [0; 0]);
    }
}
