//! openraft's log storage. Reads come from memory; writes go to the writer thread.

use super::{
    disk::{
        LogContents, LogDatabase, LogOwner, StoredSnapshot, migration, seal_entry, seal_snapshot,
    },
    store_error::StoreError,
    writer::{DurabilitySender, LogCommand, LogWriter, QUEUE},
};
use crate::raft::{
    effective_membership::StoredMemberships,
    membership_observer::MembershipObserver,
    message::APPEND_BYTES,
    types::{LogId, RaftLogEntry, StoredMembership, TypeConfig, Vote, level_of},
};
use lvs_model::{Level, packed};
use lvs_transport::files::RAFT_LOG;
use openraft::{
    OptionalSend,
    entry::RaftEntry,
    storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage},
};
use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::RangeBounds,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Timeout for the guard's acknowledgement, which normally takes well under a millisecond.
const GUARD_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct LogInMemory {
    level: Level,
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// Entries with their record sizes. Snapshots keep their number small.
    entries: BTreeMap<u64, (RaftLogEntry, usize)>,
}

impl LogInMemory {
    fn has(&self, id: &LogId) -> bool {
        match self.purged {
            Some(purged) if id.index == purged.index => *id == purged,
            Some(purged) if id.index < purged.index => *id < purged,
            _ => self.entries.get(&id.index).is_some_and(|(entry, _)| entry.log_id == *id),
        }
    }
}

/// The log. Clones share state.
#[derive(Clone)]
pub struct LogStore {
    memory: Arc<Mutex<LogInMemory>>,
    commands: mpsc::Sender<LogCommand>,
    failure: watch::Receiver<Option<Arc<StoreError>>>,
    slow_commits: watch::Receiver<Option<Duration>>,
    lacks_space: watch::Receiver<bool>,
    closing: CancellationToken,
    path: Arc<PathBuf>,
}

impl LogStore {
    /// Opens the log in `data_dir` and reports its effective membership to `membership_observer`.
    /// Also returns the stored snapshot.
    ///
    /// # Errors
    /// The file is damaged, or the guard did not acknowledge.
    pub async fn open(
        data_dir: &Path,
        stamp: &LogOwner,
        membership_observer: Arc<dyn MembershipObserver>,
    ) -> Result<(Self, Option<StoredSnapshot>), StoreError> {
        let path = data_dir.join(RAFT_LOG);
        let (disk, contents) = migration::open(&path, stamp)?;
        Self::start(disk, contents, path, membership_observer, GUARD_TIMEOUT).await
    }

    /// Starts the writer thread on an open file.
    pub(super) async fn start(
        disk: LogDatabase,
        contents: LogContents,
        path: PathBuf,
        membership_observer: Arc<dyn MembershipObserver>,
        guard_timeout: Duration,
    ) -> Result<(Self, Option<StoredSnapshot>), StoreError> {
        let (commands, receiver) = mpsc::channel(QUEUE);
        let (failure_sender, failure) = watch::channel(None);
        let (slow_sender, slow_commits) = watch::channel(None);
        let closing = CancellationToken::new();
        let (space_sender, lacks_space) = watch::channel(false);
        let writer = LogWriter {
            lacks_space: space_sender,
            closing: closing.clone(),
            disk,
            path: path.clone(),
            memberships: memberships(&contents),
            membership_observer,
            guard_timeout,
            snapshot_end: contents.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id),
            commands: receiver,
            failure: failure_sender,
            committed: contents.committed,
            committed_due: None,
            slow_disk: Default::default(),
            slow_commits: slow_sender,
            recheck_due: None,
        };
        let (ready, is_ready) = oneshot::channel();
        writer.spawn(ready).map_err(|source| StoreError::Io {
            path: path.clone(),
            doing: "write",
            source,
        })?;
        let stopped = || StoreError::Stopped { path: path.clone() };
        is_ready
            .await
            .map_err(|_| stopped())?
            .map_err(|error| Arc::try_unwrap(error).unwrap_or_else(|_| stopped()))?;
        let LogContents { level, vote, committed, purged, snapshot, entries } = contents;
        let memory = Arc::new(Mutex::new(LogInMemory { level, vote, committed, purged, entries }));
        Ok((
            Self {
                memory,
                commands,
                failure,
                slow_commits,
                lacks_space,
                closing,
                path: Arc::new(path),
            },
            snapshot,
        ))
    }

    /// The first write failure, after which nothing more is stored.
    pub fn failure(&self) -> watch::Receiver<Option<Arc<StoreError>>> {
        self.failure.clone()
    }

    /// The commit latency, if the disk is slow.
    pub fn slow_commits(&self) -> Option<Duration> {
        *self.slow_commits.borrow()
    }

    /// True while a write waits for a full or read-only disk. The node then takes no part in Raft.
    pub fn lacks_space(&self) -> bool {
        *self.lacks_space.borrow()
    }

    /// The level in the log's stamp. No record has a higher one.
    pub fn level(&self) -> Level {
        self.memory().level
    }

    /// The last vote that was saved.
    pub fn vote(&self) -> Option<Vote> {
        self.memory().vote
    }

    /// True if the log contains this entry, or a snapshot may cover it.
    pub fn has(&self, id: &LogId) -> bool {
        self.memory().has(id)
    }

    /// True if a log that contains `id` must lack an entry that this node knows to be committed.
    pub fn contradicts_committed(&self, id: &LogId) -> bool {
        let memory = self.memory();
        memory.committed.max(memory.purged).is_some_and(|committed| {
            if id.index <= committed.index { !memory.has(id) } else { *id < committed }
        })
    }

    /// Raises the stamp before the first record of a higher level is written.
    async fn raise_level(&self, level: Level) -> io::Result<()> {
        if level > self.memory().level {
            self.commands.send(LogCommand::Level(level)).await.map_err(|_| self.stopped())?;
            self.memory().level = level;
        }
        Ok(())
    }

    /// Total size of the entries in memory.
    pub fn bytes(&self) -> usize {
        self.memory().entries.values().map(|(_, bytes)| bytes).sum()
    }

    /// Stores a snapshot, unless the stored one is newer.
    pub async fn save_snapshot(&self, snapshot: &StoredSnapshot) -> io::Result<()> {
        let sealed =
            seal_snapshot(snapshot).map_err(|error| self.too_long("a snapshot", &error))?;
        let end = snapshot.meta.last_log_id;
        let membership = snapshot.meta.last_membership.clone();
        self.raise_level(packed::level_of(&snapshot.data)).await?;
        self.send_and_wait(|done| LogCommand::Snapshot { end, membership, sealed, done }).await
    }

    /// Waits until everything appended so far is on disk.
    pub async fn flush(&self) -> io::Result<()> {
        self.send_and_wait(LogCommand::Flush).await
    }

    /// Flushes and closes the file. All later calls fail.
    pub async fn close(&self) -> io::Result<()> {
        self.closing.cancel();
        self.send_and_wait(LogCommand::Close).await
    }

    async fn send_and_wait(
        &self,
        command: impl FnOnce(DurabilitySender) -> LogCommand,
    ) -> io::Result<()> {
        let (done, reply) = oneshot::channel();
        self.commands.send(command(done)).await.map_err(|_| self.stopped())?;
        reply.await.map_err(|_| self.stopped())?.map_err(io::Error::other)
    }

    fn stopped(&self) -> io::Error {
        io::Error::other(StoreError::Stopped { path: self.path.as_ref().clone() })
    }

    fn too_long(&self, what: &str, error: &lvs_model::codec::CodecError) -> io::Error {
        io::Error::other(StoreError::TooLong {
            path: self.path.as_ref().clone(),
            what: format!("{what}: {error}"),
        })
    }

    fn memory(&self) -> MutexGuard<'_, LogInMemory> {
        self.memory.lock().expect("the lock is not poisoned")
    }
}

fn memberships(contents: &LogContents) -> StoredMemberships {
    let mut memberships = StoredMemberships::default();
    if let Some(snapshot) = &contents.snapshot {
        memberships.snapshot(snapshot.meta.last_log_id, snapshot.meta.last_membership.clone());
    }
    for (entry, _) in contents.entries.values() {
        if let Some(stored) = stored_membership(entry) {
            memberships.append(entry.log_id().index, stored);
        }
    }
    memberships
}

fn stored_membership(entry: &RaftLogEntry) -> Option<StoredMembership> {
    entry.get_membership().map(|membership| StoredMembership::new(Some(entry.log_id()), membership))
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> Result<Vec<RaftLogEntry>, io::Error>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        Ok(self.memory().entries.range(range).map(|(_, (entry, _))| entry.clone()).collect())
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftLogEntry>, io::Error> {
        let memory = self.memory();
        let mut total = 0;
        let fits = |bytes: usize| {
            let first = total == 0;
            total += bytes;
            first || total <= APPEND_BYTES
        };
        Ok(memory
            .entries
            .range(start..end)
            .map(|(_, held)| held)
            .scan(fits, |fits, (entry, bytes)| fits(*bytes).then(|| entry.clone()))
            .collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.memory().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let memory = self.memory();
        let last = memory.entries.values().next_back().map(|(entry, _)| entry.log_id());
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id: last.or(memory.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.send_and_wait(|done| LogCommand::Vote(*vote, done)).await?;
        self.memory().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.memory().committed = committed;
        self.commands.send(LogCommand::Committed(committed)).await.map_err(|_| self.stopped())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.memory().committed)
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftLogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut sealed = Vec::new();
        let mut memberships = Vec::new();
        let mut held = Vec::new();
        for entry in entries {
            let index = entry.log_id().index;
            let record = seal_entry(&entry).map_err(|error| self.too_long("an entry", &error))?;
            memberships.extend(stored_membership(&entry).map(|stored| (index, stored)));
            held.push((index, (entry, record.len())));
            sealed.push((index, record));
        }
        self.raise_level(
            held.iter().map(|(_, (entry, _))| level_of(entry)).max().unwrap_or_default(),
        )
        .await?;
        self.memory().entries.extend(held);
        self.commands
            .send(LogCommand::Append { sealed, memberships, done })
            .await
            .map_err(|_| self.stopped())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let first = last.map_or(0, |id| id.index + 1);
        self.memory().entries.split_off(&first);
        self.send_and_wait(|done| LogCommand::TruncateFrom(first, done)).await
    }

    async fn purge(&mut self, last: LogId) -> Result<(), io::Error> {
        {
            let mut memory = self.memory();
            memory.entries = memory.entries.split_off(&(last.index + 1));
            memory.purged = Some(last);
        }
        self.send_and_wait(|done| LogCommand::Purge(last, done)).await
    }
}

#[cfg(test)]
mod tests;
