//! Named cases of the rules, and the record of a released version.

use super::{FileState::*, *};
use crate::reload::io::{file_record::LocalRecord, records::StoredRecord};
use lvs_model::{
    Level, NodeRecord, Weight,
    state::{
        ChangeNote, Command, Revise,
        fixture::{self, name, server, server_of, service, web},
    },
};
use std::time::Duration;

pub(super) fn director(index: usize) -> NodeName {
    name(&format!("d{}", index + 1))
}

/// A cluster with this many directors and no configuration.
pub(super) fn blank(directors: usize) -> ClusterState {
    let mut cluster = fixture::cluster().with_rules(RuleSet::default(), 0);
    let model = cluster.directors().next().unwrap().clone();
    cluster.nodes.retain(|_, node| node.roles != model.roles);
    for name in (0..directors).map(director) {
        cluster.nodes.insert(name.clone(), NodeRecord { name, ..model.clone() });
    }
    ClusterState { level: Level::MAX, revision: 0, ..cluster }
}

/// Versions from 1,000 on have a third server.
pub(super) fn version(number: u16) -> RuleSet {
    let mut rules = web();
    server_of(&mut rules, "r1").weight = Weight(number % 1000);
    if number >= 1000 {
        service(&mut rules).servers.insert(name("r3"), server(3));
    }
    rules
}

/// The way in which a version comes into force.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum By {
    Load(usize),
    Command,
    /// A command that awaits `confirm`.
    Trial,
    Rollback,
}

pub(super) fn commit(state: &mut ClusterState, number: u16, by: By) {
    let mut note = ChangeNote::automatic(&director(0), ChangeSource::File);
    if by == By::Rollback || state.revisions.unconfirmed.is_some() {
        note.source = ChangeSource::Rollback { to: state.revision - 1 };
    }
    if let By::Load(index) = by {
        note = ChangeNote {
            node: director(index),
            message: Some(ChangeNote::LOAD_MARK.to_owned()),
            ..note
        };
    }
    let rules = (&*state.rules, &version(number));
    let mut revise = Revise::new(state.revision, rules, note, state.level).unwrap();
    revise.confirm_within = (by == By::Trial).then_some(Duration::from_secs(60));
    state.apply(&Command::Revise(revise.into())).unwrap();
}

pub(super) fn store(state: &mut ClusterState, index: usize, record: FileRecord) {
    state.apply(&Command::FileRecorded { name: director(index), record: record.into() }).unwrap();
}

/// Compares a director's file, and stores its record.
pub(super) fn compare(state: &mut ClusterState, index: usize, file: u16, text: &str) -> Comparison {
    let me = director(index);
    let stored = state.files.get(&me).cloned().unwrap_or_default();
    let file = (version(file), format!("{file} {text}"));
    let compared = Comparison::new(Arc::new(state.clone()), me, stored, file);
    store(state, index, compared.record.clone());
    compared
}

/// Plays `history` on a pair that was formed with version 1, and then compares the file of d1.
/// `d1:2` writes version 2 there, `all:2` on both, and `load1:2` also reloads it there.
fn after(history: &str) -> Comparison {
    let mut state = blank(2);
    let mut files = [1, 1];
    for step in format!("load1:1 {history}").split_whitespace() {
        let (how, number) = step.split_once(':').unwrap();
        let number = number.parse().unwrap();
        let (writes, by): (&[usize], _) = match how {
            "d1" => (&[0], None),
            "d2" => (&[1], None),
            "all" => (&[0, 1], None),
            "load1" => (&[0], Some(By::Load(0))),
            "load2" => (&[1], Some(By::Load(1))),
            "command" => (&[], Some(By::Command)),
            "trial" => (&[], Some(By::Trial)),
            _ => (&[], Some(By::Rollback)),
        };
        for index in writes {
            files[*index] = number;
        }
        if let Some(by) = by {
            commit(&mut state, number, by);
        }
        for index in [0, 1] {
            compare(&mut state, index, files[index], "");
        }
    }
    compare(&mut state, 0, files[0], "a new comment")
}

#[test]
fn reload_applies_an_edit_or_fails() {
    for (case, history, expected, is_applied) in [
        ("another director came first", "all:2 load2:2", InForce, false),
        ("a command", "command:2", Unedited, false),
        ("an edit on the other director", "load2:2", Unedited, false),
        ("an edit", "d1:2", Edited, true),
        ("an edit beside a command", "command:2 d1:3", Edited, true),
        ("a revert", "all:2 load2:2 d1:1", Reverted, true),
        ("a revert after a rollback", "load1:2 rollback:1 command:3 d1:1", Reverted, true),
        ("a revert of a trial", "all:2 trial:2 d1:1", Reverted, true),
        ("a revert of two edits", "load1:2 load1:3 d2:3 all:1", Older(1), true),
        ("a revert of two edits on one", "load1:2 load1:3 d2:3 d1:1", Older(1), true),
        ("a failed verification", "all:2 trial:2 rollback:1", Outdated(2), false),
        ("a late delivery", "load2:2 load2:3 d1:2", Outdated(2), false),
        ("a late delivery after a rollback", "load2:2 rollback:1 d1:2", Outdated(2), false),
        ("a late revert", "all:2 load1:2 load2:1 command:3 d1:1", Outdated(3), false),
    ] {
        let compared = after(history);
        assert_eq!(compared.result, expected, "{case}");
        if !matches!(expected, InForce | Unedited) {
            assert_eq!(compared.obstacle(Occasion::Reload).is_none(), is_applied, "{case}");
        }
    }
}

#[test]
fn reload_leaves_the_old_file_with_which_one_director_has_started() {
    for history in ["load1:2 load1:3 d2:3 d1:1", "all:2 load2:2 d1:1"] {
        let obstacle = after(history).obstacle(Occasion::ReloadAfterStart);
        assert_eq!(obstacle, Some(Obstacle::Outdated(1)), "{history}");
    }
}

#[test]
fn start_needs_every_director_and_undoes_no_command() {
    let undoes = || Some(Obstacle::MayUndoChanges);
    for (case, history, expected) in [
        ("an edit on both", "all:2", None),
        ("a revert on both", "load1:2 d1:1", None),
        ("an edit on one", "d1:2", Some(Obstacle::Unheard(vec![director(1)]))),
        ("a command", "command:2 all:3", undoes()),
        ("a command that the files have adopted", "command:2 all:2 all:3", None),
        ("a return to before that", "command:2 all:2 all:1", undoes()),
        ("a command that was taken back", "command:2 command:1 all:3", None),
        ("a rollback", "load1:2 rollback:1 all:3", undoes()),
        ("a reverted trial", "all:2 trial:2 rollback:1 all:1 all:3", None),
    ] {
        let compared = after(history);
        assert_eq!(compared.obstacle(Occasion::Start(compared.state.revision)), expected, "{case}");
    }
}

#[test]
fn retry_reverts_only_its_own_cancelled_edit() {
    let mut state = ClusterState::clone(&after("").state);
    commit(&mut state, 2, By::Load(0));
    let compared = compare(&mut state, 0, 1, "");
    assert_eq!((compared.result, compared.obstacle(Occasion::Retry(1))), (Reverted, None));
    assert_eq!(after("load2:2 d1:3").obstacle(Occasion::Retry(1)), Some(Obstacle::MayUndoChanges));
}

#[test]
fn unedited_file_outlasts_the_history() {
    let commands = " command:2 command:3".repeat(60);
    let mut state = ClusterState::clone(&after(&commands).state);
    assert_eq!(compare(&mut state, 0, 1, "").result, Unedited);
    state.files.remove(&director(0));
    assert_eq!(compare(&mut state, 0, 1, "").result, Unedited, "a new director");
}

#[test]
fn released_record_still_names_its_file() {
    let releases = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster-tests/releases");
    for commit in ["613b6ae4", "d68edf08"] {
        let release = format!("{releases}/{commit}");
        let read = |file| std::fs::read_to_string(format!("{release}/{file}")).unwrap();
        let json = read("states/log-d1/data/cluster-file.json");
        let stored = serde_json::from_str::<StoredRecord<LocalRecord>>(&json).unwrap().record;
        let record = FileRecord::from(stored);
        let text = read("config/cluster.toml");
        let file = (cluster::parse("a", &text).unwrap(), short_digest(&text));
        let compared =
            Comparison::new(fixture::cluster().into(), director(0), record.clone(), file);
        assert_eq!((compared.result, compared.record.loaded_at()), (Unedited, record.loaded_at()));
    }
}
