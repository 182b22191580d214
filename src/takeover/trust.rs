//! Decides which processes and files a takeover believes. Their content becomes commands of root.

use super::failure::refusal;
use lvs_api::CommandFailure;
use lvs_base::io::root_only::{Exposure, Writers};
use lvs_import::{FileAccess, LocalFiles};
use lvs_kernel::io::process_control::ListedProcess;
use std::{
    cell::OnceCell,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

const SET_USER_ID: u32 = 0o4000;

/// Returns true if root started the process. A user can become root in a user namespace, or run a
/// set-user-ID program under any name and with any arguments.
pub(super) fn is_roots(process: &ListedProcess) -> bool {
    let pid = process.pid;
    let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
    has_only_uid_0(&String::from_utf8_lossy(&status))
        && process.shares_namespace("user")
        && fs::metadata(format!("/proc/{pid}/exe")).is_ok_and(|exe| exe.mode() & SET_USER_ID == 0)
}

/// Checks the real, effective, saved and file system IDs in /proc/PID/status.
fn has_only_uid_0(status: &str) -> bool {
    let ids = status.split('\n').find_map(|line| line.strip_prefix("Uid:"));
    ids.is_some_and(|ids| ids.split_whitespace().eq(["0"; 4]))
}

/// Returns false if the process has another file at this path, as in a container or a chroot.
pub(super) fn sees_same_file(process: &ListedProcess, path: &Path) -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let theirs = format!("/proc/{}/root{}", process.pid, path.display());
    identity(path) == identity(Path::new(&theirs))
}

/// The refusal for an exposed file. `--force` does not override it.
pub(super) fn untrusted(what: &str, exposure: &Exposure) -> CommandFailure {
    refusal(&format!("only root may be able to change {what}, but:"), vec![exposure.to_string()])
}

/// The director's own files, as far as only root can change them.
#[derive(Default)]
pub(super) struct RootFiles {
    disk: LocalFiles,
    first_exposure: OnceCell<Exposure>,
}

impl RootFiles {
    /// Fails if an import has asked for an exposed file.
    pub(super) fn finish(self) -> Result<(), CommandFailure> {
        let exposure = self.first_exposure.into_inner();
        exposure.map_or(Ok(()), |exposure| Err(untrusted("keepalived's configuration", &exposure)))
    }

    fn passes(&self, checked: Result<(), Exposure>) -> bool {
        checked.map_err(|exposure| self.first_exposure.get_or_init(|| exposure)).is_ok()
    }
}

impl FileAccess for RootFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if !self.passes(Writers::Root.check_file(path)) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.disk.read(path)
    }

    fn script(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.disk.script(path)
    }

    fn glob(&self, pattern: &str) -> Vec<PathBuf> {
        let is_safe = self.passes(Writers::Root.check_pattern(Path::new(pattern)));
        if is_safe { self.disk.glob(pattern) } else { Vec::new() }
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.disk.is_directory(path)
    }

    fn is_executable(&self, path: &Path) -> bool {
        self.disk.is_executable(path)
    }

    fn may_run(&self, path: &Path, uid: u32, gid: u32) -> bool {
        self.disk.may_run(path, uid, gid)
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.disk.absolute(path)
    }

    fn port(&self, protocol: &str, name: &str) -> Option<u16> {
        self.disk.port(protocol, name)
    }

    fn exposure(&self, line: &str, writers: Writers) -> Option<Exposure> {
        writers.check_command(line).err()
    }

    fn is_director(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_other_uid_is_not_root() {
        let is_root = |ids| has_only_uid_0(&format!("Name:\tUid: 0 0 0 0\nUid:\t{ids}\nGid:\t0\n"));
        let ids = ["0\t0\t0\t0", "1000\t0\t0\t0", "0\t1000\t0\t1000", ""];
        assert_eq!(ids.map(is_root), [true, false, false, false]);
    }
}
