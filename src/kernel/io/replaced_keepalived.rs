//! Notices a keepalived that starts again after a takeover.
//!
//! A takeover leaves a file in the data directory. It has the command line of each keepalived that
//! kept running, and so serves other addresses.

use super::processes::process_names;
use lvs_base::io::{
    durable::{self, FileIoError},
    local_users::ProcessOwner,
};
use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

pub fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("replaced-keepalived")
}

/// Call this once the replaced keepalived has ended.
pub fn record(data_dir: &Path) -> Result<(), FileIoError> {
    let failed = |source| FileIoError { operation: "list", path: "/proc".into(), source };
    durable::write(&path(data_dir), command_lines().map_err(failed)?.join("\n").as_bytes())
}

pub fn forget(data_dir: &Path) -> Result<(), FileIoError> {
    durable::remove(&path(data_dir))
}

pub fn runs_again(data_dir: &Path) -> bool {
    let Ok(others) = fs::read_to_string(path(data_dir)) else { return false };
    let running = command_lines().unwrap_or_default();
    running.iter().any(|line| !others.lines().any(|other| other == line))
}

/// The command lines of the services named keepalived in this network namespace.
fn command_lines() -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    for (pid, name) in process_names()? {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let is_keepalived = name == "keepalived"
            && ProcessOwner::read(pid.unsigned_abs()) == Some(ProcessOwner::Service)
            && network_of(&process) == network_of(Path::new("/proc/self"));
        if is_keepalived
            && let Ok(words) = fs::read(process.join("cmdline"))
            && !words.is_empty()
        {
            lines.push(String::from_utf8_lossy(&words).replace(['\0', '\n'], " "));
        }
    }
    Ok(lines)
}

/// Identifies a network namespace by one of its files. `ns/net` would need `CAP_SYS_PTRACE`.
fn network_of(process: &Path) -> Option<u64> {
    Some(fs::metadata(process.join("net/dev")).ok()?.ino())
}
