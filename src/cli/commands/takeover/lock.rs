//! Keeps a second `takeover` out.

use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::PathBuf,
};

/// A locked file that only root can open, since whoever can open a file can lock it. It is removed
/// on drop, so that a refused takeover leaves nothing behind.
pub(super) struct Lock {
    path: PathBuf,
    _file: File,
}

impl Lock {
    /// Returns `None` if another process has it.
    pub(super) fn take(path: PathBuf) -> io::Result<Option<Self>> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        // The last holder may have removed the file since it was opened.
        let is_ours = flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok()
            && file.metadata()?.nlink() > 0;
        Ok(if is_ours { Some(Self { path, _file: file }) } else { None })
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        fs::remove_file(&self.path).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;

    #[test]
    fn takeover_lock_is_private_and_leaves_no_file() {
        let scratch = Scratch::new();
        let path = scratch.path().join("lock");
        let first = Lock::take(path.clone()).unwrap().unwrap();
        assert!(Lock::take(path.clone()).unwrap().is_none());
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o077, 0);
        drop(first);
        assert!(!path.exists());
    }
}
