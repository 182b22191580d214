//! Lists and signals the processes of this network namespace.

use super::processes::process_ids;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs, io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(2);

/// /proc could not be listed.
#[derive(Debug, thiserror::Error)]
#[error("cannot list /proc: {0}")]
pub struct ProcessListError(io::Error);

/// A process that has not exited.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedProcess {
    pub pid: u32,
    pub parent: u32,
    /// As `ps -e` shows it.
    pub name: String,
    pub is_stopped: bool,
}

impl ListedProcess {
    /// Returns `None` if the process has exited.
    pub fn read(pid: u32) -> Option<Self> {
        Self::parse(pid, &String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
    }

    /// Parses /proc/PID/stat, whose second field may contain any character (proc_pid_stat(5)).
    fn parse(pid: u32, stat: &str) -> Option<Self> {
        let (name, rest) = stat.split_once('(')?.1.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        let state = fields.next().filter(|state| !["Z", "X"].contains(state))?;
        let parent = fields.next()?.parse().ok()?;
        Some(Self { pid, parent, name: name.to_owned(), is_stopped: state == "T" })
    }

    /// The target of a link in the process's /proc directory, such as `exe`.
    pub fn link(&self, name: &str) -> Option<PathBuf> {
        fs::read_link(format!("/proc/{}/{name}", self.pid)).ok()
    }

    /// The strings of `cmdline` or `environ`.
    pub fn strings(&self, name: &str) -> Vec<String> {
        let bytes = fs::read(format!("/proc/{}/{name}", self.pid)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect()
    }

    /// Returns true unless the process is known to be in another namespace of this kind.
    pub fn shares_namespace(&self, kind: &str) -> bool {
        let own = fs::read_link(format!("/proc/self/ns/{kind}")).ok();
        self.link(&format!("ns/{kind}")).is_none_or(|theirs| Some(theirs) == own)
    }

    /// Succeeds if the process has exited.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        match kill_process(pid.ok_or(io::ErrorKind::InvalidInput)?, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }
}

/// All processes in this network namespace.
pub fn list() -> Result<Vec<ListedProcess>, ProcessListError> {
    let mut processes = Vec::new();
    for pid in process_ids().map_err(ProcessListError)? {
        let process = ListedProcess::read(pid.map_err(ProcessListError)?.unsigned_abs());
        processes.extend(process.filter(|process| process.shares_namespace("net")));
    }
    Ok(processes)
}

/// Signals the processes in order, and waits until each has exited, or stopped after
/// `Signal::STOP`.
pub async fn signal_and_wait(
    processes: &[ListedProcess],
    signal: Signal,
    limit: Duration,
) -> io::Result<()> {
    processes.iter().try_for_each(|process| process.signal(signal))?;
    let is_pending = |process: &&ListedProcess| {
        ListedProcess::read(process.pid)
            .is_some_and(|now| !(signal == Signal::STOP && now.is_stopped))
    };
    let deadline = Instant::now() + limit;
    while let Some(ListedProcess { pid, .. }) = processes.iter().find(is_pending) {
        if Instant::now() >= deadline {
            return Err(io::Error::other(format!("process {pid} does not react to a signal")));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Starts a process that outlives this one and its terminal. Its output is appended to `log`.
pub fn spawn_detached(command: &mut Command, log: Option<&Path>) -> io::Result<Child> {
    let output = || match log {
        Some(log) => fs::OpenOptions::new().create(true).append(true).open(log).map(Stdio::from),
        None => Ok(Stdio::null()),
    };
    command.stdin(Stdio::null()).stdout(output()?).stderr(output()?);
    // SAFETY: setsid(2) is async-signal-safe.
    unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
    command.spawn()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_with_an_odd_name_is_parsed_and_zombies_are_skipped() {
        let expected =
            ListedProcess { pid: 7, parent: 3, name: "a) (b".to_owned(), is_stopped: true };
        assert_eq!(ListedProcess::parse(7, "7 (a) (b) T 3 7 7"), Some(expected));
        assert_eq!(ListedProcess::parse(7, "7 (keepalived) Z 3 7 7"), None);
        assert!(list().unwrap().iter().any(|process| process.pid == std::process::id()));
    }
}
