//! A lock that shows that a command is running, and keeps a second one out.

use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// A locked file that only root can open, since whoever can open a file can lock it. It is removed
/// on drop, so that a refused command leaves nothing behind.
pub struct CommandLock {
    path: PathBuf,
    _file: File,
}

impl CommandLock {
    /// Returns `None` if another process has it.
    ///
    /// # Errors
    /// The file cannot be created.
    pub fn take(path: PathBuf) -> io::Result<Option<Self>> {
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        // The last holder may have removed the file since it was opened.
        let is_ours = flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok()
            && file.metadata()?.nlink() > 0;
        Ok(if is_ours { Some(Self { path, _file: file }) } else { None })
    }

    /// True if a living process has it. Meanwhile, [`Self::take`] may find it taken.
    pub fn is_held(path: &Path) -> bool {
        File::open(path)
            .is_ok_and(|file| flock(&file, FlockOperation::NonBlockingLockShared).is_err())
    }
}

impl Drop for CommandLock {
    fn drop(&mut self) {
        fs::remove_file(&self.path).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::scratch::Scratch;

    #[test]
    fn file_of_a_killed_command_is_not_held() {
        let scratch = Scratch::new();
        let path = scratch.path().join("lock");
        fs::write(&path, "").unwrap();
        assert!(!CommandLock::is_held(&path));
        let other = scratch.path().join("other");
        let _lock = CommandLock::take(other.clone()).unwrap().unwrap();
        assert!(CommandLock::is_held(&other));
    }

    #[test]
    fn lock_is_private_and_leaves_no_file() {
        let scratch = Scratch::new();
        let path = scratch.path().join("lock");
        let first = CommandLock::take(path.clone()).unwrap().unwrap();
        assert!(CommandLock::take(path.clone()).unwrap().is_none());
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o077, 0);
        drop(first);
        assert!(!path.exists());
    }
}
