//! Ensures that only one agent uses a data directory.

use lvs_base::io::write_failures::refuses_writes;
use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{File, OpenOptions, Permissions},
    io::{self, Read, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error(
        "another lvs-agent (guard pid {pid}) is using the data directory {dir}: stop it, or set \
         a different data_dir"
    )]
    Taken {
        /// The other guard's pid, from the lock file.
        pid: String,
        dir: PathBuf,
    },
    #[error("cannot lock {path}: it must be a writable file")]
    File { path: PathBuf, source: io::Error },
}

/// Holds the lock until dropped. Children do not inherit it, and the kernel releases it when this
/// process exits.
#[derive(Debug)]
pub struct DataDirLock {
    _file: File,
}

impl DataDirLock {
    /// Creates `dir` if needed and locks it.
    pub fn take(dir: &Path) -> Result<Self, LockError> {
        let path = dir.join("guard.lock");
        let failed = |source| LockError::File { path: path.clone(), source };
        std::fs::create_dir_all(dir).map_err(failed)?;
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .or_else(|error| if refuses_writes(&error) { File::open(&path) } else { Err(error) })
            .map_err(failed)?;
        // Whoever can open the file can lock it, and so pass for a running agent.
        let _ = file.set_permissions(Permissions::from_mode(0o600));
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => (),
            Err(rustix::io::Errno::WOULDBLOCK) => {
                return Err(LockError::Taken { pid: written_pid(&mut file), dir: dir.to_owned() });
            }
            Err(errno) => return Err(failed(errno.into())),
        }
        // The pid is informational. A full disk must not keep the guard from starting.
        let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(Self { _file: file })
    }
}

/// The pid of the process that has locked `dir`, if there is one and it is known.
pub fn lock_holder(dir: &Path) -> Option<u32> {
    let mut file = File::open(dir.join("guard.lock")).ok()?;
    // This brief shared lock can only disturb a guard that starts right now, and that guard is
    // restarted.
    match flock(&file, FlockOperation::NonBlockingLockShared) {
        Err(rustix::io::Errno::WOULDBLOCK) => written_pid(&mut file).parse().ok(),
        Ok(()) | Err(_) => None,
    }
}

fn written_pid(file: &mut File) -> String {
    let mut text = String::new();
    let _ = file.take(20).read_to_string(&mut text);
    match text.trim() {
        "" => "unknown".to_owned(),
        pid => pid.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_lock_fails_with_first_pid() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-lock-{}", std::process::id()));
        let first = DataDirLock::take(&dir).unwrap();
        let refused = DataDirLock::take(&dir).unwrap_err().to_string();
        assert!(refused.contains(&format!("pid {}", std::process::id())), "{refused}");
        assert_eq!(lock_holder(&dir), Some(std::process::id()));
        let mode = std::fs::metadata(dir.join("guard.lock")).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0);
        drop(first);
        // A child that another test is starting shares the lock until it executes its program.
        let file = File::open(dir.join("guard.lock")).unwrap();
        flock(&file, FlockOperation::LockShared).unwrap();
        flock(&file, FlockOperation::Unlock).unwrap();
        let second = DataDirLock::take(&dir).unwrap();
        flock(&second._file, FlockOperation::Unlock).unwrap();
        assert_eq!(lock_holder(&dir), None);
        std::fs::remove_dir_all(dir).unwrap();
    }
}
