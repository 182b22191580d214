//! Tests of round trips and corruption detection on real files.

use super::*;
use crate::raft::{
    packed_command::PackedCommand,
    types::{SnapshotMeta, TypeConfig},
};
use lvs_base::io::scratch::Scratch;
use lvs_model::state::Command;
use openraft::{
    EntryPayload,
    testing::{blank_ent, log_id},
};
use redb::BackendError;
use std::{
    assert_matches,
    io::{Read, Seek, SeekFrom, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

fn id(index: u64) -> LogId {
    log_id::<TypeConfig>(1, 1, index)
}

fn stamp() -> LogOwner {
    LogOwner::new("0123456789abcdef", 1)
}

fn append(entry: RaftLogEntry) -> DiskChange {
    DiskChange::Append { index: entry.log_id().index, sealed: seal_entry(&entry).unwrap() }
}

fn entry(index: u64) -> RaftLogEntry {
    let change = Command::NodeLeft(format!("node-{index}").parse().unwrap());
    RaftLogEntry {
        payload: EntryPayload::Normal(PackedCommand::pack(&change).unwrap()),
        ..blank_ent::<TypeConfig>(1, 1, index)
    }
}

/// A log of 40 entries, written in several commits.
fn written(scratch: &Scratch) -> PathBuf {
    let path = scratch.path().join("raft.redb");
    LogDatabase::create(&path, &stamp()).unwrap();
    let (disk, _) = LogDatabase::open(&path, &stamp()).unwrap();
    for first in (0..40).step_by(8) {
        let changes: Vec<DiskChange> =
            (first..first + 8).map(|index| append(entry(index))).collect();
        disk.write(&changes).unwrap();
    }
    disk.write(&[DiskChange::Vote(Vote::new(3, 1)), DiskChange::Committed(Some(id(30)))]).unwrap();
    path
}

#[test]
fn written_data_round_trips() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let (disk, contents) = LogDatabase::open(&path, &stamp()).unwrap();
    assert_eq!(contents.entries.keys().copied().collect::<Vec<_>>(), (0..40).collect::<Vec<_>>());
    assert!(contents.entries.iter().all(|(index, (found, _))| *found == entry(*index)));
    assert_eq!(
        (contents.vote, contents.committed, contents.purged),
        (Some(Vote::new(3, 1)), Some(id(30)), None)
    );

    let snapshot = StoredSnapshot {
        meta: SnapshotMeta { last_log_id: Some(id(9)), ..Default::default() },
        data: vec![7; 1000],
    };
    let changes = [
        DiskChange::TruncateFrom(35),
        DiskChange::Snapshot(seal_snapshot(&snapshot).unwrap()),
        DiskChange::Purge(id(9)),
    ];
    disk.write(&changes).unwrap();
    drop(disk);
    let (_, contents) = LogDatabase::open(&path, &stamp()).unwrap();
    assert_eq!(contents.entries.keys().copied().collect::<Vec<_>>(), (10..35).collect::<Vec<_>>());
    assert_eq!((contents.purged, contents.snapshot), (Some(id(9)), Some(snapshot)));
}

#[test]
fn missing_foreign_or_locked_log_is_reported() {
    let scratch = Scratch::new();
    let path = scratch.path().join("raft.redb");
    let error = LogDatabase::open(&path, &stamp()).unwrap_err();
    assert_matches!(error, StoreError::Missing { .. });
    let text = error.to_string();
    assert!(
        text.contains("raft.redb is missing") && text.contains("lvs-agent join SEED"),
        "{text}"
    );

    LogDatabase::create(&path, &stamp()).unwrap();
    assert_matches!(LogDatabase::create(&path, &stamp()), Err(StoreError::Exists { .. }));
    let foreign = LogDatabase::open(&path, &LogOwner::new("0123456789abcdef", 2)).unwrap_err();
    assert!(foreign.to_string().contains("belongs to node n1 of cluster"), "{foreign}");
    let (_open, _) = LogDatabase::open(&path, &stamp()).unwrap();
    assert_matches!(LogDatabase::open(&path, &stamp()), Err(StoreError::InUse { .. }));
}

#[test]
fn truncated_file_is_rejected() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let whole = fs::read(&path).unwrap();
    for part in 0..16 {
        fs::write(&path, &whole[..whole.len() * part / 16]).unwrap();
        let error = LogDatabase::open(&path, &stamp()).unwrap_err();
        assert!(matches!(error, StoreError::Damaged { .. }), "{part}/16: {error}");
        assert!(error.to_string().contains("move"), "{error}");
    }
    fs::write(&path, vec![0; whole.len()]).unwrap();
    assert_matches!(LogDatabase::open(&path, &stamp()), Err(StoreError::Damaged { .. }));
}

#[test]
fn bit_flip_is_detected_or_harmless() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let whole = fs::read(&path).unwrap();
    let used: Vec<usize> = (0..whole.len()).filter(|at| *at < 320 || whole[*at] != 0).collect();
    let mut found = 0;
    for at in used.iter().step_by(used.len() / 80) {
        let mut damaged = whole.clone();
        damaged[*at] ^= 1 << (at % 8);
        fs::write(&path, &damaged).unwrap();
        let Ok((_, contents)) = LogDatabase::open(&path, &stamp()) else {
            found += 1;
            continue;
        };
        // The byte was in a free page, where redb leaves old page versions.
        assert_eq!(contents.entries.len(), 40, "byte {at}: entries were lost undetected");
        assert!(
            contents.entries.iter().all(|(index, (found, _))| *found == entry(*index)),
            "byte {at}"
        );
        assert_eq!(
            (contents.vote, contents.committed),
            (Some(Vote::new(3, 1)), Some(id(30))),
            "byte {at}"
        );
    }
    assert!(found > 5, "only {found} detected: the test corrupts the wrong bytes");
}

/// redb's pages are intact here, so only the record checksum can detect the change.
#[test]
fn record_checksum_detects_corruption() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let (disk, _) = LogDatabase::open(&path, &stamp()).unwrap();
    let mut sealed = seal_entry(&entry(17)).unwrap();
    *sealed.last_mut().unwrap() ^= 1;
    disk.write(&[DiskChange::Append { index: 17, sealed }]).unwrap();
    drop(disk);
    let error = LogDatabase::open(&path, &stamp()).unwrap_err();
    assert!(error.to_string().contains("entry 17 has a bad checksum"), "{error}");
}

/// redb's crash recovery must not mistake a corrupt last commit for a torn one.
#[test]
fn corrupt_last_commit_is_not_rolled_back() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let (disk, _) = LogDatabase::open(&path, &stamp()).unwrap();
    disk.write(&[append(entry(40)), DiskChange::Vote(Vote::new(9, 1))]).unwrap();
    // Simulate a power cut by copying the file while it is open.
    let mut crashed = Vec::new();
    fs::File::open(&path).unwrap().read_to_end(&mut crashed).unwrap();
    drop(disk);
    fs::write(&path, &crashed).unwrap();
    let (disk, contents) = LogDatabase::open(&path, &stamp()).unwrap();
    assert_eq!((contents.entries.len(), contents.vote), (41, Some(Vote::new(9, 1))));
    drop(disk);

    let sealed = seal_entry(&entry(40)).unwrap();
    let at = crashed.windows(sealed.len()).rposition(|window| window == sealed).unwrap();
    fs::write(&path, &crashed).unwrap();
    let mut file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    file.seek(SeekFrom::Start(at as u64 + 20)).unwrap();
    file.write_all(&[crashed[at + 20] ^ 1]).unwrap();
    drop(file);
    assert_matches!(LogDatabase::open(&path, &stamp()), Err(StoreError::Damaged { .. }));
}

#[test]
fn inconsistent_contents_are_rejected() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let (disk, _) = LogDatabase::open(&path, &stamp()).unwrap();
    disk.write(&[append(entry(41))]).unwrap();
    drop(disk);
    let error = LogDatabase::open(&path, &stamp()).unwrap_err();
    assert!(error.to_string().contains("entry 40 is missing"), "{error}");

    let contents = |committed, purged| LogContents { committed, purged, ..LogContents::default() };
    assert!(
        contents(Some(id(3)), None)
            .verify()
            .unwrap_err()
            .contains("it ends before its commit index")
    );
    assert!(contents(None, Some(id(3))).verify().unwrap_err().contains("no snapshot covers them"));
}

/// A real file whose writes fail with `ENOSPC` while `full` is set.
#[derive(Debug)]
struct FullDisk {
    file: FileBackend,
    full: Arc<AtomicBool>,
}

impl FullDisk {
    fn check_space(&self) -> io::Result<()> {
        if self.full.load(Ordering::Relaxed) {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl redb::StorageBackend for FullDisk {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.check_space()?;
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.check_space()?;
        self.file.write(offset, data)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}

fn open_on(full: &Arc<AtomicBool>, path: &Path) -> LogDatabase {
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let backend = FileBackend::new(file.try_clone().unwrap());
    let file = LogFile::new(FullDisk { file: backend, full: full.clone() }, file);
    LogDatabase::with_file(file, path, &stamp()).unwrap()
}

#[test]
fn log_opens_on_a_full_disk_and_acknowledges_only_what_is_stored() {
    let scratch = Scratch::new();
    let path = written(&scratch);
    let full = Arc::new(AtomicBool::new(false));
    let last =
        |disk: &LogDatabase| *disk.read(&stamp()).unwrap().entries.keys().next_back().unwrap();
    // Enough to make the file grow.
    let many: Vec<_> = (41..3000).map(|index| append(entry(index))).collect();
    let disk = open_on(&full, &path);
    disk.write(&[append(entry(40))]).unwrap();
    full.store(true, Ordering::Relaxed);
    assert_matches!(disk.write(&many), Err(StoreError::Full { .. }));
    drop(disk);

    let disk = open_on(&full, &path);
    assert_eq!(last(&disk), 40);
    assert_matches!(disk.write(&many), Err(StoreError::Full { .. }));
    assert_matches!(disk.resume(), Err(StoreError::Full { .. }));
    full.store(false, Ordering::Relaxed);
    disk.resume().unwrap();
    // As in a crash, nothing more reaches the file.
    full.store(true, Ordering::Relaxed);
    drop(disk);
    assert_eq!(last(&LogDatabase::open(&path, &stamp()).unwrap().0), 2999);
}

#[test]
fn reads_see_the_writes_that_wait() {
    use redb::StorageBackend;
    let scratch = Scratch::new();
    let path = scratch.path().join("file");
    fs::write(&path, b"abcdef").unwrap();
    let open = || fs::File::open(&path).unwrap();
    let full = FullDisk { file: FileBackend::new(open()), full: Arc::new(true.into()) };
    let file = LogFile::new(full, open());
    file.write(0, b"AB").unwrap();
    file.set_len(4).unwrap();
    file.set_len(9).unwrap();
    file.write(5, b"XYZ").unwrap();
    for (start, end) in (0..9).flat_map(|start| (start..=9).map(move |end| (start, end))) {
        let mut read = vec![1; end - start];
        file.read(start as u64, &mut read).unwrap();
        assert_eq!(read, b"ABcd\0XYZ\0"[start..end]);
    }
    file.read(8, &mut [0; 2]).unwrap_err();
}

#[test]
fn log_is_private_and_debug_hides_content() {
    use std::os::unix::fs::PermissionsExt;
    let scratch = Scratch::new();
    let path = scratch.path().join("raft.redb");
    LogDatabase::create(&path, &stamp()).unwrap();
    let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(), 0o600);
    // A file created by an older version.
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
    drop(LogDatabase::open(&path, &stamp()).unwrap());
    assert_eq!(mode(), 0o600);
    let snapshot = StoredSnapshot { meta: SnapshotMeta::default(), data: vec![0x5e; 32] };
    assert!(!format!("{snapshot:?}").contains(&0x5e.to_string()));
}
