//! Named cases of the rule, and the record of a released version.

use super::{FileState::*, *};
use crate::reload::io::records::StoredRecord;
use lvs_model::{
    Weight,
    state::{
        ChangeNote, Command, HISTORY_LEVEL, Revise,
        fixture::{self, name, server, server_of, service, web},
    },
};

pub(super) fn blank() -> ClusterState {
    let cluster = fixture::cluster().with_rules(RuleSet::default(), 0);
    ClusterState { level: HISTORY_LEVEL, revision: 0, ..cluster }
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

pub(super) fn commit(state: &mut ClusterState, number: u16, source: ChangeSource, is_loaded: bool) {
    let message = is_loaded.then(|| LOADED.to_owned());
    let note = ChangeNote { message, ..ChangeNote::automatic(&name("d1"), source) };
    let revise = Revise::new(state.revision, (&state.rules, &version(number)), note, state.level);
    state.apply(&Command::Revise(revise.unwrap().into())).unwrap();
}

/// In `history`, `own:1` is a reload of version 1 here, `other:1` one on another director, and
/// `command:1` any command.
fn after(history: &str, file: u16) -> FileState {
    let mut state = blank();
    let mut record = None;
    for step in history.split_whitespace() {
        let (by, number) = step.split_once(':').unwrap();
        let number = number.parse().unwrap();
        commit(&mut state, number, ChangeSource::File, by != "command");
        if by == "own" {
            let loaded = CandidateFile::new(&state, version(number), step.to_owned());
            record = Some(loaded.record(&state, record.as_ref(), state.revision));
        }
    }
    CandidateFile::new(&state, version(file), "new text".to_owned())
        .compare(&state, record.as_ref())
}

#[test]
fn named_cases() {
    for (case, history, file, expected) in [
        ("a new cluster", "", 1, Edited),
        ("another director came first", "own:1 other:2", 2, InForce),
        ("a new comment", "own:1 command:2", 1, Unedited),
        ("an edit", "own:1", 2, Edited),
        ("an edit beside a command", "own:1 command:2", 3, Diverged),
        ("a revert", "own:1 own:2", 1, Edited),
        ("a revert after a rollback", "own:1 own:2 command:1 command:3", 1, Diverged),
        ("a late delivery", "own:1 other:2 other:3", 2, Outdated(Some(2))),
        ("a late delivery after a rollback", "own:1 other:2 command:1", 2, Outdated(Some(2))),
        ("a second attempt", "own:1 other:2 own:1", 2, Edited),
        ("a restored disk", "own:1 other:2 other:1", 2, Outdated(Some(2))),
        ("a late revert", "own:1 own:2 other:1 command:3", 1, Outdated(Some(3))),
        ("an edit after a trial", "own:1 command:2 command:1", 2, Diverged),
        ("a new container", "other:1", 2, Edited),
        ("an old container", "other:1 other:2", 1, Outdated(Some(1))),
        ("a new container after a command", "other:1 command:3", 2, Diverged),
        ("an image without an added server", "other:1 command:1001 other:1003", 2, Diverged),
        ("an image with it", "other:1 command:1001 other:1003", 1002, Edited),
    ] {
        assert_eq!(after(history, file), expected, "{case}");
    }
}

#[test]
fn unedited_file_outlasts_the_history() {
    let commands = " command:2 command:3".repeat(60);
    assert_eq!(after(&format!("own:1{commands}"), 1), Unedited);
    assert_eq!(after(&format!("own:1{commands}"), 4), Diverged);
    assert_eq!(after(&format!("other:1{commands}"), 1), Outdated(None));
}

#[test]
fn released_record_still_names_its_file() {
    let releases = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cluster-tests/releases");
    for commit in ["613b6ae4", "d68edf08"] {
        let release = format!("{releases}/{commit}");
        let read = |file| std::fs::read_to_string(format!("{release}/{file}")).unwrap();
        let json = read("states/log-d1/data/cluster-file.json");
        let record = serde_json::from_str::<StoredRecord<FileRecord>>(&json).unwrap().record;
        let text = read("config/cluster.toml");
        let state = fixture::cluster();
        let file =
            CandidateFile::new(&state, cluster::parse("a", &text).unwrap(), short_digest(&text));
        assert_eq!(file.compare(&state, Some(&record)), Unedited);
        assert_eq!(file.record(&state, Some(&record), 999).revision, record.revision);
    }
}
