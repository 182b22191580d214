//! The log file on a read-only file system, to which every write fails.

use redb::{BackendError, StorageBackend};
use std::{fs::File, io, os::unix::fs::FileExt, path::PathBuf};

/// It takes no lock, since it changes nothing.
#[derive(Debug)]
pub(super) struct ReadOnlyFile {
    pub file: File,
    pub path: PathBuf,
}

impl ReadOnlyFile {
    /// Once the file can be written, the error is one that restarts the worker.
    fn refuse(&self) -> Result<(), BackendError> {
        File::options().write(true).open(&self.path)?;
        Err(io::Error::other("its file system is writable again, so it must be reopened").into())
    }
}

impl StorageBackend for ReadOnlyFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, _: u64) -> Result<(), BackendError> {
        self.refuse()
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> Result<(), BackendError> {
        self.refuse()
    }
}
