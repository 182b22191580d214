//! The file below redb, which outlasts a full disk.
//!
//! Space is reserved ahead, so the log goes on for a while. Once a write finds no space, it and all
//! later ones wait in memory, in order and with their syncs. The file is therefore always as a crash
//! could have left it, and redb, which writes even to open a database, needs no space to start.
//! **A commit is durable only once [`LogFile::flush`] has succeeded.**

use lvs_base::io::write_failures::refuses_writes;
use redb::{BackendError, StorageBackend};
use rustix::fs::{FallocateFlags, fallocate};
use std::{
    collections::VecDeque,
    fs::File,
    io,
    ops::Bound,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Reserved beyond the end of the file. Votes, verdicts and drains take a few hundred bytes each.
const RESERVE_BYTES: u64 = 1 << 20;

/// Clones share state.
#[derive(Clone, Debug)]
pub(super) struct LogFile(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    backend: Box<dyn StorageBackend>,
    /// The same file, to reserve space.
    file: File,
    /// Bounded, because the writer starts no commit while one waits.
    waiting: Mutex<VecDeque<FileOperation>>,
}

#[derive(Debug)]
enum FileOperation {
    Write(u64, Vec<u8>),
    SetLength(u64),
    Sync,
}

impl LogFile {
    pub fn new(backend: impl StorageBackend, file: File) -> Self {
        Self(Arc::new(Inner { backend: Box::new(backend), file, waiting: Mutex::default() }))
    }

    /// Best effort: the disk may be full already, and some file systems cannot reserve.
    pub fn reserve(&self) {
        if let Ok(length) = self.0.backend.len() {
            let _ = fallocate(&self.0.file, FallocateFlags::KEEP_SIZE, 0, length + RESERVE_BYTES);
        }
    }

    /// Performs the operations that wait. Returns the error of a full disk as a value, since the
    /// call can then be repeated.
    pub fn flush(&self) -> io::Result<Option<io::Error>> {
        let mut waiting = self.waiting();
        let backend = &self.0.backend;
        while let Some(operation) = waiting.front() {
            let result = match operation {
                FileOperation::Write(offset, data) => backend.write(*offset, data),
                FileOperation::SetLength(length) => {
                    backend.set_len(*length).map(|()| self.reserve())
                }
                // A failed sync is final: the kernel may have dropped the pages.
                FileOperation::Sync => Ok(backend.sync_data()?),
            };
            match result.map_err(io::Error::from) {
                Err(error) if refuses_writes(&error) => return Ok(Some(error)),
                result => result?,
            }
            waiting.pop_front();
        }
        Ok(None)
    }

    fn perform(&self, operation: FileOperation) -> Result<(), BackendError> {
        self.waiting().push_back(operation);
        self.flush()?;
        Ok(())
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<FileOperation>> {
        self.0.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for LogFile {
    fn len(&self) -> Result<u64, BackendError> {
        let stored = self.0.backend.len()?;
        Ok(self.waiting().iter().fold(stored, |length, operation| match operation {
            FileOperation::Write(offset, data) => length.max(offset + data.len() as u64),
            FileOperation::SetLength(length) => *length,
            FileOperation::Sync => length,
        }))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        if self.waiting().is_empty() {
            return self.0.backend.read(offset, out);
        }
        let end = offset + out.len() as u64;
        if end > self.len()? {
            return Err(BackendError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
        let index = |position: u64| (position.clamp(offset, end) - offset) as usize;
        let (stored, beyond) = out.split_at_mut(index(self.0.backend.len()?));
        self.0.backend.read(offset, stored)?;
        beyond.fill(0);
        for operation in self.waiting().iter() {
            match operation {
                FileOperation::Write(at, data) => {
                    let overlap = &mut out[index(*at)..index(at + data.len() as u64)];
                    let skipped = offset.saturating_sub(*at).min(data.len() as u64) as usize;
                    overlap.copy_from_slice(&data[skipped..][..overlap.len()]);
                }
                FileOperation::SetLength(length) => out[index(*length)..].fill(0),
                FileOperation::Sync => {}
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.perform(FileOperation::SetLength(length))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.perform(FileOperation::Sync)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.perform(FileOperation::Write(offset, data.to_vec()))
    }

    fn close(&self) -> Result<(), BackendError> {
        self.0.backend.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.backend.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.0.backend.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.backend.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.backend.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.backend.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.backend.query_lock_range(start, end)
    }
}
