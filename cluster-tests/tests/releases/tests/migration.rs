//! Logs of old releases: the copy that is kept, and the conversion of 2ff94a5's, with crashes and
//! bad input.

use super::state::{data_dir, open};
use crate::fixtures::{list, releases};
use lvs_base::io::scratch::Scratch;
use lvs_cluster::{members::NodeIdentity, raft::StoreError};
use lvs_model::{Level, NodeId};
use redb::{ReadableDatabase, ReadableTable, TableDefinition};
use std::{assert_matches, collections::BTreeMap, fs, os::unix::fs::PermissionsExt, path::Path};

const LOG: &str = "raft.redb";
const KEPT: &str = "raft.redb.format-3";
const COPY: &str = "raft.redb.before-upgrade";
const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("log");

fn old_data_dir(state: &str) -> Scratch {
    data_dir(
        &releases()
            .into_iter()
            .find(|release| release.ends_with("2ff94a5c"))
            .unwrap()
            .join("states")
            .join(state),
    )
}

/// The records of a log file: the small ones by name, and the entries by index.
fn records(path: &Path) -> (BTreeMap<String, Vec<u8>>, BTreeMap<u64, Vec<u8>>) {
    let database = redb::Database::open(path).unwrap();
    let transaction = database.begin_read().unwrap();
    let small = transaction.open_table(TableDefinition::<&str, &[u8]>::new("small")).unwrap();
    let entries = transaction.open_table(ENTRIES).unwrap();
    (
        small
            .iter()
            .unwrap()
            .map(Result::unwrap)
            .map(|(key, value)| (key.value().to_owned(), value.value().to_vec()))
            .collect(),
        entries
            .iter()
            .unwrap()
            .map(Result::unwrap)
            .map(|(key, value)| (key.value(), value.value().to_vec()))
            .collect(),
    )
}

fn log_files(dir: &Path) -> Vec<String> {
    let names =
        list(dir).into_iter().map(|path| path.file_name().unwrap().to_str().unwrap().to_owned());
    names.filter(|name| name.starts_with("raft")).collect()
}

#[tokio::test]
async fn conversion_keeps_vote_log_ids_and_the_old_file() {
    let dir = old_data_dir("snapshot-d1");
    let old = records(&dir.path().join(LOG));
    let opened = open(dir.path()).await.unwrap();
    assert_eq!(log_files(dir.path()), [LOG, KEPT]);
    assert!(records(&dir.path().join(KEPT)) == old);
    for file in [LOG, KEPT] {
        assert_eq!(
            fs::metadata(dir.path().join(file)).unwrap().permissions().mode() & 0o777,
            0o600
        );
    }

    let new = records(&dir.path().join(LOG));
    for key in ["vote", "committed", "purged"] {
        assert_eq!(new.0[key], old.0[key], "{key}");
    }
    // A record is 16 bytes of checksum, then the log id: term, leader, and an index of up to three
    // bytes.
    let log_ids = |entries: &BTreeMap<u64, Vec<u8>>| {
        entries.iter().map(|(index, record)| (*index, record[16..21].to_vec())).collect::<Vec<_>>()
    };
    assert_eq!(log_ids(&new.1), log_ids(&old.1));

    assert!(open(dir.path()).await.unwrap() == opened, "the second start finds another state");
    assert!(records(&dir.path().join(KEPT)) == old);
}

#[tokio::test]
async fn nodes_convert_the_same_entry_to_the_same_bytes() {
    let mut logs = Vec::new();
    for state in ["snapshot-d1", "snapshot-r1"] {
        let dir = old_data_dir(state);
        open(dir.path()).await.unwrap();
        logs.push(records(&dir.path().join(LOG)).1);
    }
    let common: Vec<_> = logs[0].keys().filter(|index| logs[1].contains_key(index)).collect();
    assert!(common.len() > 50);
    assert!(common.into_iter().all(|index| logs[0][index] == logs[1][index]));
}

#[tokio::test]
async fn a_crash_at_any_step_loses_nothing() {
    let done = old_data_dir("log-d1");
    let expected = open(done.path()).await.unwrap();
    let old = records(&done.path().join(KEPT));
    let new = fs::read(done.path().join(LOG)).unwrap();
    // The file that was being written, its length by then, and whether the old log had its second
    // name.
    for (file, length, is_linked) in [
        ("raft.new", 0, false),
        ("raft.new", 5000, false),
        ("raft.converting", new.len() / 2, false),
        ("raft.converting", new.len(), false),
        ("raft.converting", new.len(), true),
    ] {
        let dir = old_data_dir("log-d1");
        fs::write(dir.path().join(file), &new[..length]).unwrap();
        if is_linked {
            fs::hard_link(dir.path().join(LOG), dir.path().join(KEPT)).unwrap();
        }
        assert!(open(dir.path()).await.unwrap() == expected, "after {length} bytes of {file}");
        assert_eq!(log_files(dir.path()), [LOG, KEPT]);
        assert!(records(&dir.path().join(KEPT)) == old);
    }
}

#[tokio::test]
async fn a_failed_conversion_leaves_the_old_log_in_place() {
    for obstacle in ["raft.new", "raft.converting", KEPT] {
        let dir = old_data_dir("log-d1");
        let old = records(&dir.path().join(LOG));
        fs::create_dir(dir.path().join(obstacle)).unwrap();
        assert!(matches!(open(dir.path()).await, Err(StoreError::Io { .. })), "{obstacle}");
        assert!(records(&dir.path().join(LOG)) == old);
        fs::remove_dir(dir.path().join(obstacle)).unwrap();
        open(dir.path()).await.unwrap();
    }
}

#[tokio::test]
async fn a_damaged_log_is_not_converted() {
    for garbage in [Some(&b"a record without a valid checksum"[..]), None] {
        let dir = old_data_dir("log-d1");
        let log = dir.path().join(LOG);
        let database = redb::Database::open(&log).unwrap();
        let transaction = database.begin_write().unwrap();
        let mut entries = transaction.open_table(ENTRIES).unwrap();
        match garbage {
            Some(garbage) => drop(entries.insert(7, garbage).unwrap()),
            None => drop(entries.remove(7).unwrap()),
        }
        drop(entries);
        transaction.commit().unwrap();
        drop(database);

        let old = records(&log);
        let error = open(dir.path()).await.unwrap_err();
        assert!(
            matches!(&error, StoreError::Damaged { path, what } if *path == log && what.contains("entry 7")),
            "{error}"
        );
        assert!(records(&log) == old);
    }
}

#[tokio::test]
async fn the_log_of_another_node_is_not_converted() {
    let dir = old_data_dir("log-d1");
    let identity = NodeIdentity::load(dir.path()).unwrap().unwrap();
    NodeIdentity { node_id: NodeId(99), ..identity }.save(dir.path()).unwrap();
    assert_matches!(open(dir.path()).await, Err(StoreError::Foreign { .. }));
    assert_eq!(log_files(dir.path()), [LOG]);
}

#[tokio::test]
async fn leaving_removes_the_kept_log() {
    let dir = old_data_dir("log-d1");
    open(dir.path()).await.unwrap();
    NodeIdentity::remove_all(dir.path()).unwrap();
    assert_eq!(log_files(dir.path()), Vec::<String>::new());
}

#[tokio::test]
async fn log_whose_level_will_be_raised_is_copied_first() {
    for release in releases().into_iter().filter(|release| !release.ends_with("2ff94a5c")) {
        let dir = data_dir(&release.join("states/snapshot-r1"));
        let old = records(&dir.path().join(LOG));
        if open(dir.path()).await.unwrap().state.level >= Level::MIN {
            assert_eq!(log_files(dir.path()), [LOG]);
            continue;
        }
        let copy = dir.path().join(COPY);
        assert!(records(&copy) == old, "{}", release.display());
        assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o600);
        NodeIdentity::remove_all(dir.path()).unwrap();
        assert!(!copy.exists());
    }
}

#[tokio::test]
async fn old_log_is_not_opened_without_its_copy() {
    let release = releases().into_iter().find(|release| release.ends_with("939d5086")).unwrap();
    let dir = data_dir(&release.join("states/log-d1"));
    let old = records(&dir.path().join(LOG));
    fs::create_dir(dir.path().join(COPY)).unwrap();
    assert_matches!(open(dir.path()).await, Err(StoreError::Io { doing: "copy", .. }));
    assert!(records(&dir.path().join(LOG)) == old);
}
