//! Changes of labels in the history, for pools that select by them.

use crate::cluster::parse;
use lvs_model::{
    Level,
    state::{
        ChangeNote, ChangeSource, ClusterState, Command, EventBaseline, Origin, Revise, RuleSet,
        fixture::{cluster, name},
    },
};
use std::time::Duration;

fn command(state: &ClusterState, source: ChangeSource, rules: &RuleSet) -> Command {
    let note = ChangeNote::automatic(&name("d1"), source);
    let revise = Revise::new(state.revision, (&state.rules, rules), note, state.level);
    Command::Revise(revise.unwrap().into())
}

fn label(state: &ClusterState, nodes: &[&str], role: &str) -> Command {
    let names = nodes.iter().map(|node| name(node)).collect();
    let set = [(name("role"), name(role))].into();
    command(state, ChangeSource::Labels { names, set, remove: [].into() }, &state.rules)
}

fn roll_back(state: &mut ClusterState, to: u64) {
    let rules = state.with_members(state.rules_at(to).unwrap());
    state.apply(&command(state, ChangeSource::Rollback { to }, &rules)).unwrap();
}

/// Revision 2 labels r1 and r2, and revision 3 selects them.
fn selecting() -> ClusterState {
    let text = "vip = [{ name = 'front', interface = 'eth0', addresses = ['192.0.2.100'] }]
            pool = [{ name = 'web', select = { role = 'web' } }]
            service = [{ name = 'http', vip = 'front', port = 80, pool = 'web' }]";
    let mut state = ClusterState { level: Level::MAX, ..cluster() };
    state.apply(&label(&state, &["r1", "r2"], "web")).unwrap();
    let rules = state.with_members(parse("c.toml", text).unwrap());
    state.apply(&command(&state, ChangeSource::File, &rules)).unwrap();
    state
}

#[test]
fn rollback_undoes_a_mistyped_label_and_nothing_else() {
    let good = selecting();
    let mut state = good.clone();
    state.apply(&label(&state, &["r1", "r2"], "wbe")).unwrap();
    assert_eq!((state.revision, state.rules.targets().count()), (4, 0));
    let newest = state.revisions.iter().next_back().unwrap();
    assert_eq!(newest.summary, "labels of r1, r2");
    let first = newest.labels.differences().next().unwrap();
    assert_eq!(first.to_string(), r#"~ node r1: label.role "web" -> "wbe""#);
    assert_eq!(state.rules_at(3).unwrap(), *good.rules);
    roll_back(&mut state, 3);
    assert_eq!((state.revision, &state.rules, &state.labels), (5, &good.rules, &good.labels));
    roll_back(&mut state, 4);
    assert_eq!(state.rules.targets().count(), 0, "a rollback can be undone too");
}

#[test]
fn rollback_ends_the_drain_of_a_member_that_only_undone_labels_selected() {
    let mut state = selecting();
    for role in ["db", "web", "db"] {
        state.apply(&label(&state, &["r2"], role)).unwrap();
    }
    state.apply(&label(&state, &["r1"], "db")).unwrap();
    assert!(state.draining.next_end_unix_s().is_some());
    // From the next level on, a rollback by command lets connections finish.
    state.level = Level(6);
    roll_back(&mut state, 4);
    assert_eq!(state.draining.next_end_unix_s(), None);
}

#[test]
fn repeated_stale_or_refused_label_changes_nothing() {
    let mut state = selecting();
    let stale = label(&state, &["r1"], "db");
    state.apply(&label(&state, &["r2"], "db")).unwrap();
    let before = state.clone();
    state.apply(&label(&state, &["r2"], "db")).unwrap();
    state.apply(&stale).unwrap_err();
    state.apply(&label(&state, &["r1", "r9"], "db")).unwrap_err();
    assert_eq!(state, before);
}

#[test]
fn rollback_leaves_departed_and_replaced_nodes_alone() {
    let mut state = selecting();
    state.apply(&label(&state, &["r1", "r2"], "wbe")).unwrap();
    state.apply(&Command::NodeLeft(name("r1"))).unwrap();
    state.labels.insert(name("r2"), [(name("role"), name("db"))].into());
    assert_eq!(state.labels_at(3), state.labels);
}

#[test]
fn revision_reports_each_relabelled_node() {
    let mut state = selecting();
    let command = label(&state, &["r1"], "db");
    let baseline = EventBaseline::capture(&state, &command);
    state.apply(&command).unwrap();
    let events = baseline.events(&state, 9, &Origin::new(&name("d1"), Duration::ZERO));
    let subjects: Vec<&str> = events.iter().map(|event| event.subject.as_str()).collect();
    assert_eq!(subjects, ["revision 4", "r1"]);
}
