//! The Raft log file: a redb database with a checksum on every record and durable commits.
//!
//! Commits are two-phase, which takes 1.8 times as long. With redb's one-phase commit, a corrupt
//! last commit looks like one torn by a power cut and is silently rolled back. The node would
//! forget an acknowledged entry, or vote twice in a term.

mod log_file;
pub(crate) mod migration;
mod read_only_file;

use self::{log_file::LogFile, read_only_file::ReadOnlyFile};
use super::store_error::StoreError;
pub use crate::raft::message::StoredSnapshot;
use crate::raft::{
    message::{MAX_ENTRY_BYTES, MAX_SNAPSHOT_BYTES},
    record::{self, BadRecord},
    types::{LogId, RaftLogEntry, Vote},
    wire::{Wire, Wired},
};
use lvs_base::io::{
    durable::{ignore_not_found, sync_parent},
    write_failures::{self, refuses_writes},
};
use lvs_model::{Level, codec::CodecError};
use openraft::entry::RaftEntry;
use redb::{
    Database, DatabaseError, ReadableDatabase, ReadableTable, TableDefinition,
    backends::FileBackend,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

/// The format at level 1. The stamp is raised with the first record of a higher level, so that an
/// older build rejects the file.
pub const FORMAT: u32 = 15;
/// Size limit of a log ID, vote or stamp.
const MAX_SMALL_BYTES: usize = 1 << 10;
const OWNER_ONLY_MODE: u32 = 0o600;
/// The log is kept in memory, so redb's cache only needs to hold one commit.
const CACHE_BYTES: usize = 4 << 20;

const SMALL: TableDefinition<&str, &[u8]> = TableDefinition::new("small");
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");

/// The stamp: the log's format and the node that it belongs to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogOwner {
    format: u32,
    pub cluster_id: String,
    pub node_id: u64,
}

impl LogOwner {
    /// The stamp for a new log. Only older releases have written logs below this level.
    pub fn new(cluster_id: &str, node_id: u64) -> Self {
        Self { format: format_at(Level::MIN), cluster_id: cluster_id.to_owned(), node_id }
    }

    fn level(&self) -> Option<Level> {
        Level::from_format(u16::try_from(self.format).ok()?, u16::try_from(FORMAT).ok()?)
    }

    fn at(&self, level: Level) -> Self {
        Self { format: format_at(level), ..self.clone() }
    }

    fn describe(&self) -> String {
        format!("node n{} of cluster {}", self.node_id, self.cluster_id)
    }
}

/// The log's format at `level`.
pub fn format_at(level: Level) -> u32 {
    FORMAT + u32::from(level.0) - 1
}

/// The whole content of the file.
#[derive(Debug, Default)]
pub struct LogContents {
    /// The highest level of its records.
    pub level: Level,
    pub vote: Option<Vote>,
    /// The commit index, which may lag.
    pub committed: Option<LogId>,
    /// The last entry removed in favour of a snapshot.
    pub purged: Option<LogId>,
    pub snapshot: Option<StoredSnapshot>,
    /// The entries, each with its record size.
    pub entries: BTreeMap<u64, (RaftLogEntry, usize)>,
}

/// One change to the file. A sealed record already includes its checksum.
pub enum DiskChange {
    Append {
        index: u64,
        sealed: Vec<u8>,
    },
    /// Removes entries from this index on.
    TruncateFrom(u64),
    /// Removes entries up to this one.
    Purge(LogId),
    Vote(Vote),
    Committed(Option<LogId>),
    /// A sealed snapshot.
    Snapshot(Vec<u8>),
    /// Raises the stamp to this level.
    Level(Level),
}

/// The open log file.
#[derive(Debug)]
pub struct LogDatabase {
    database: Database,
    file: LogFile,
    path: PathBuf,
    owner: LogOwner,
}

impl LogDatabase {
    /// Creates an empty log atomically.
    ///
    /// # Errors
    /// [`StoreError::Exists`], or an I/O error.
    pub fn create(path: &Path, stamp: &LogOwner) -> Result<(), StoreError> {
        let io = |doing| move |source| StoreError::Io { path: path.to_owned(), doing, source };
        if path.try_exists().map_err(io("create"))? {
            return Err(StoreError::Exists { path: path.to_owned() });
        }
        Self::build(path, stamp, &[])
    }

    /// Atomically replaces the log at `path`. The old one remains as `kept`.
    pub fn replace(
        path: &Path,
        kept: &Path,
        stamp: &LogOwner,
        content: &[DiskChange],
    ) -> Result<(), StoreError> {
        let linked = ignore_not_found(fs::remove_file(kept))
            .and_then(|()| ignore_not_found(fs::hard_link(path, kept)));
        linked.map_err(|source| StoreError::Io {
            path: path.to_owned(),
            doing: "replace",
            source,
        })?;
        Self::build(path, stamp, content)
    }

    fn build(path: &Path, stamp: &LogOwner, content: &[DiskChange]) -> Result<(), StoreError> {
        let io = |doing| move |source| StoreError::Io { path: path.to_owned(), doing, source };
        let unfinished = path.with_extension("new");
        ignore_not_found(fs::remove_file(&unfinished)).map_err(io("create"))?;
        let failed = |error: redb::Error| store_error(path, "create", error);
        let file = create_private(&unfinished).map_err(io("create"))?;
        let disk = Self::with_file(log_file(file).map_err(failed)?, path, stamp)?;
        disk.initialise(stamp).map_err(failed)?;
        disk.write(content)?;
        drop(disk);
        fs::rename(&unfinished, path).map_err(io("create"))?;
        sync_parent(path).map_err(io("create"))
    }

    /// Removes a log that belongs to no member.
    pub fn discard(path: &Path) -> Result<(), StoreError> {
        let io = |source| StoreError::Io { path: path.to_owned(), doing: "remove", source };
        ignore_not_found(fs::remove_file(path)).and_then(|()| sync_parent(path)).map_err(io)
    }

    fn initialise(&self, stamp: &LogOwner) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_two_phase_commit(true);
        transaction.open_table(LOG)?;
        transaction.open_table(SMALL)?.insert("stamp", seal_stamp(stamp)?.as_slice())?;
        transaction.commit()?;
        Ok(())
    }

    /// Opens the log, verifies every page and record, and reads all of it.
    ///
    /// # Errors
    /// The first fault found. Nothing is repaired by dropping data, which could break a promise
    /// made to other nodes.
    pub fn open(path: &Path, expected: &LogOwner) -> Result<(Self, LogContents), StoreError> {
        let length = match fs::metadata(path) {
            Ok(metadata) => metadata.len(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(StoreError::Missing { path: path.to_owned() });
            }
            Err(source) => {
                return Err(StoreError::Io { path: path.to_owned(), doing: "open", source });
            }
        };
        if length == 0 {
            return Err(damaged(path, "it is empty"));
        }
        // The log contains the gossip keys.
        fs::set_permissions(path, fs::Permissions::from_mode(OWNER_ONLY_MODE))
            .or_else(|error| if refuses_writes(&error) { Ok(()) } else { Err(error) })
            .map_err(|source| StoreError::Io { path: path.to_owned(), doing: "open", source })?;
        let disk = Self::open_unread(path, expected)?;
        let read = catch_unwind(AssertUnwindSafe(|| disk.read(expected)));
        let contents =
            read.unwrap_or_else(|_| Err(damaged(path, "redb panicked while reading it")))?;
        contents.verify().map_err(|what| damaged(path, what))?;
        Ok((disk, contents))
    }

    fn open_unread(path: &Path, owner: &LogOwner) -> Result<Self, StoreError> {
        let file = match fs::OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if refuses_writes(&error) => read_only_log_file(path),
            file => file.map_err(redb::Error::from).and_then(log_file),
        };
        Self::with_file(file.map_err(|error| store_error(path, "open", error))?, path, owner)
    }

    /// An empty file becomes an empty database.
    fn with_file(file: LogFile, path: &Path, owner: &LogOwner) -> Result<Self, StoreError> {
        let database = open_database(file.clone(), path)?;
        file.reserve();
        Ok(Self { database, file, path: path.to_owned(), owner: owner.clone() })
    }

    fn read(&self, expected: &LogOwner) -> Result<LogContents, StoreError> {
        let failed = |error: redb::Error| store_error(&self.path, "read", error);
        let transaction = self.database.begin_read().map_err(|e| failed(e.into()))?;
        let small = transaction.open_table(SMALL).map_err(|e| failed(e.into()))?;
        let stamp: LogOwner = self
            .value(&small, "stamp", MAX_SMALL_BYTES)?
            .ok_or_else(|| damaged(&self.path, "it has no owner stamp"))?;
        let mut contents = LogContents {
            level: self.check_stamp(&stamp, expected)?,
            vote: self.small(&small, "vote")?,
            committed: self.small(&small, "committed")?,
            purged: self.small(&small, "purged")?,
            snapshot: self.value(&small, "snapshot", MAX_SNAPSHOT_BYTES)?,
            entries: BTreeMap::new(),
        };
        let log = transaction.open_table(LOG).map_err(|e| failed(e.into()))?;
        for row in log.iter().map_err(|e| failed(e.into()))? {
            let (index, sealed) = row.map_err(|e| failed(e.into()))?;
            let index = index.value();
            let sealed = sealed.value();
            let Wired(entry) = record::open(&entry_key(index), sealed, MAX_ENTRY_BYTES)
                .map_err(|e| self.corrupt_record(e))?;
            contents.entries.insert(index, (entry, sealed.len()));
        }
        Ok(contents)
    }

    fn check_stamp(&self, found: &LogOwner, expected: &LogOwner) -> Result<Level, StoreError> {
        let Some(level) = found.level() else {
            return Err(StoreError::Format {
                path: self.path.clone(),
                found: found.format,
                known: format_at(Level::MAX),
            });
        };
        if *found != expected.at(level) {
            let found = found.describe();
            let expected = expected.describe();
            return Err(StoreError::Foreign { path: self.path.clone(), found, expected });
        }
        Ok(level)
    }

    fn small<T: Wire>(
        &self,
        table: &impl ReadableTable<&'static str, &'static [u8]>,
        key: &str,
    ) -> Result<Option<T>, StoreError> {
        Ok(self.value(table, key, MAX_SMALL_BYTES)?.map(|Wired(value)| value))
    }

    fn value<T: DeserializeOwned>(
        &self,
        table: &impl ReadableTable<&'static str, &'static [u8]>,
        key: &str,
        limit: usize,
    ) -> Result<Option<T>, StoreError> {
        let sealed = table.get(key).map_err(|e| store_error(&self.path, "read", e.into()))?;
        sealed
            .map(|sealed| record::open(key, sealed.value(), limit))
            .transpose()
            .map_err(|e| self.corrupt_record(e))
    }

    fn corrupt_record(&self, error: BadRecord) -> StoreError {
        damaged(&self.path, error.to_string())
    }

    /// Writes `changes` atomically and durably, in order.
    ///
    /// # Errors
    /// After [`StoreError::Full`], [`Self::resume`] completes the write. After any other error the
    /// file's content is unknown, so the caller must stop writing.
    pub fn write(&self, changes: &[DiskChange]) -> Result<(), StoreError> {
        let written = catch_unwind(AssertUnwindSafe(|| self.try_write(changes)));
        let written = written.unwrap_or_else(|_| {
            Err(redb::Error::Corrupted("redb panicked while writing".to_owned()))
        });
        written.map_err(|error| store_error(&self.path, "write", error))?;
        self.resume()
    }

    /// Continues a write that found the disk full.
    pub fn resume(&self) -> Result<(), StoreError> {
        match self.file.flush() {
            Ok(None) => Ok(()),
            Ok(Some(source)) => {
                write_failures::record(&self.path, &source);
                Err(StoreError::Full { path: self.path.clone(), source })
            }
            Err(error) => Err(store_error(&self.path, "write", error.into())),
        }
    }

    fn try_write(&self, changes: &[DiskChange]) -> Result<(), redb::Error> {
        let mut transaction = self.database.begin_write()?;
        transaction.set_two_phase_commit(true);
        {
            let mut small = transaction.open_table(SMALL)?;
            let mut log = transaction.open_table(LOG)?;
            for change in changes {
                match change {
                    DiskChange::Append { index, sealed } => {
                        drop(log.insert(index, sealed.as_slice())?)
                    }
                    DiskChange::TruncateFrom(first) => log.retain_in(*first.., |_, _| false)?,
                    DiskChange::Purge(last) => {
                        log.retain_in(..=last.index, |_, _| false)?;
                        small.insert("purged", seal_small("purged", last)?.as_slice())?;
                    }
                    DiskChange::Vote(vote) => {
                        drop(small.insert("vote", seal_small("vote", vote)?.as_slice())?)
                    }
                    DiskChange::Committed(Some(id)) => {
                        drop(small.insert("committed", seal_small("committed", id)?.as_slice())?)
                    }
                    DiskChange::Committed(None) => drop(small.remove("committed")?),
                    DiskChange::Snapshot(sealed) => {
                        drop(small.insert("snapshot", sealed.as_slice())?)
                    }
                    DiskChange::Level(level) => drop(
                        small.insert("stamp", seal_stamp(&self.owner.at(*level))?.as_slice())?,
                    ),
                }
            }
        }
        transaction.commit()?;
        Ok(())
    }
}

impl LogContents {
    /// Checks that entries, snapshot and commit index are consistent.
    fn verify(&self) -> Result<(), String> {
        let mut next = self.purged.as_ref().map_or(0, |id| id.index + 1);
        let mut last = self.purged;
        for (index, (entry, _)) in &self.entries {
            let id = entry.log_id();
            if *index != next || id.index != *index {
                return Err(format!("entry {next} is missing"));
            }
            if last.is_some_and(|last| id <= last) {
                return Err(format!("entry {index} is older than the one before it"));
            }
            last = Some(id);
            next += 1;
        }
        let snapshot_end = self.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        if self.purged > snapshot_end {
            return Err(format!("entries before {next} were purged but no snapshot covers them"));
        }
        if self.committed > last.max(snapshot_end) {
            return Err("it ends before its commit index".to_owned());
        }
        Ok(())
    }
}

/// Encodes an entry with its checksum.
pub fn seal_entry(entry: &RaftLogEntry) -> Result<Vec<u8>, CodecError> {
    record::seal(&entry_key(entry.log_id().index), &entry.to_wire(), MAX_ENTRY_BYTES)
}

/// Encodes a snapshot with its checksum.
pub fn seal_snapshot(snapshot: &StoredSnapshot) -> Result<Vec<u8>, CodecError> {
    record::seal("snapshot", snapshot, MAX_SNAPSHOT_BYTES)
}

fn seal_small<T: Wire>(key: &str, value: &T) -> Result<Vec<u8>, redb::Error> {
    record::seal(key, &value.to_wire(), MAX_SMALL_BYTES)
        .map_err(|error| redb::Error::Corrupted(error.to_string()))
}

fn seal_stamp(stamp: &LogOwner) -> Result<Vec<u8>, redb::Error> {
    record::seal("stamp", stamp, MAX_SMALL_BYTES)
        .map_err(|error| redb::Error::Corrupted(error.to_string()))
}

fn entry_key(index: u64) -> String {
    format!("entry {index}")
}

fn log_file(file: fs::File) -> Result<LogFile, redb::Error> {
    Ok(LogFile::new(FileBackend::new(file.try_clone()?), file))
}

fn read_only_log_file(path: &Path) -> Result<LogFile, redb::Error> {
    let file = fs::File::open(path)?;
    Ok(LogFile::new(ReadOnlyFile { file: file.try_clone()?, path: path.to_owned() }, file))
}

fn open_database(file: LogFile, path: &Path) -> Result<Database, StoreError> {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    match catch_unwind(AssertUnwindSafe(|| builder.create_with_backend(file))) {
        Ok(Ok(database)) => Ok(database),
        Ok(Err(DatabaseError::DatabaseAlreadyOpen)) => {
            Err(StoreError::InUse { path: path.to_owned() })
        }
        Ok(Err(error)) => Err(store_error(path, "open", error.into())),
        Err(_) => Err(damaged(path, "redb panicked while opening it")),
    }
}

/// Distinguishes corruption from I/O errors.
fn store_error(path: &Path, doing: &'static str, error: redb::Error) -> StoreError {
    use io::ErrorKind::{InvalidData, UnexpectedEof};
    match error {
        redb::Error::Io(source) if !matches!(source.kind(), InvalidData | UnexpectedEof) => {
            StoreError::Io { path: path.to_owned(), doing, source }
        }
        redb::Error::PreviousIo => StoreError::Stopped { path: path.to_owned() },
        error => damaged(path, error.to_string()),
    }
}

fn damaged(path: &Path, what: impl Into<String>) -> StoreError {
    StoreError::Damaged { path: path.to_owned(), what: what.into() }
}

/// Creates a file that only its owner can read from the start.
fn create_private(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().read(true).write(true).create_new(true).mode(OWNER_ONLY_MODE).open(path)
}

#[cfg(test)]
mod tests;
