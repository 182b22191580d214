//! Starts the script runner and the root runner, once, before the guard drops the privileges that
//! they need. Only systemd can start a root runner later.

use crate::guard::io::child;
use lvs_base::{
    errors::with_sources,
    io::runner_channel::{self, MAX_REPORT_BYTES, RunnerReady},
};
use lvs_model::{codec, config::load_agent};
use rustix::{
    net::{
        AddressFamily, RecvFlags, SocketAddrUnix, SocketFlags, SocketType, connect, recv,
        socket_with,
        sockopt::{Timeout, set_socket_timeout},
    },
    process::Signal,
};
use std::{
    ffi::OsString,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// The variable in which the systemd unit names the socket of lvs-agent-root.socket.
pub const ROOT_SOCKET: &str = "LVS_AGENT_ROOT_SOCKET";
/// The runner reads two files before it reports readiness.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct RunnerCommand {
    pub program: PathBuf,
    /// Its end of the socket pair is passed as standard input.
    pub args: Vec<OsString>,
}

#[derive(Debug, thiserror::Error)]
pub enum RunnerStartError {
    #[error("cannot start the script runner")]
    Spawn(#[source] io::Error),
    /// The runner reported that it cannot work.
    #[error("cannot run scripts or commands: {0}")]
    Refused(String),
    /// The runner exited or hung before reporting readiness.
    #[error(
        "the script runner did not start: see its log, or remove [scripts] from agent.toml to \
         run without it"
    )]
    Silent,
    #[error(
        "cannot connect to {0} to run commands as root: see `systemctl status lvs-agent-root.socket`"
    )]
    Connect(PathBuf, #[source] io::Error),
}

/// Starts the runner and waits until it is ready. Returns the worker's end of its socket.
///
/// The runner kills its scripts and exits when the guard's main thread does. It is never restarted,
/// because the guard no longer has the privileges. A dead runner is reaped when the guard exits.
///
/// # Errors
/// Fails if the runner cannot be spawned or does not become ready.
pub fn start(command: &RunnerCommand) -> Result<OwnedFd, RunnerStartError> {
    let (ours, theirs) = runner_channel::pair().map_err(RunnerStartError::Spawn)?;
    let mut runner = Command::new(&command.program);
    runner.args(&command.args).stdin(theirs);
    // SAFETY: no descriptors are kept open apart from standard input.
    //
    // SIGTERM rather than SIGKILL lets the runner stop its scripts.
    unsafe { child::tie_to_guard(&mut runner, Signal::TERM, Vec::new()) };
    runner.spawn().map_err(RunnerStartError::Spawn)?;
    // The command holds the runner's end, which would hide its closing.
    drop(runner);
    wait_until_ready(&ours)?;
    Ok(ours)
}

/// Like [`start`], for the root runner. A child would inherit the unit's sandbox, so under the unit
/// systemd starts the runner, which then exits when the connection closes.
///
/// # Errors
/// Fails if the runner cannot be reached or does not become ready.
pub fn start_root(command: &RunnerCommand) -> Result<OwnedFd, RunnerStartError> {
    std::env::var_os(ROOT_SOCKET).map_or_else(|| start(command), |path| activate(path.into()))
}

/// Has systemd start the root runner if `config_file` now has commands for it.
pub(super) fn start_root_after_edit(config_file: &Path) -> Option<OwnedFd> {
    let path = std::env::var_os(ROOT_SOCKET)?;
    // The worker reports an invalid file.
    if !load_agent(config_file).is_ok_and(|config| config.needs_root_runner()) {
        return None;
    }
    let log = |error: &RunnerStartError| {
        tracing::error!(error = %with_sources(error), "commands for root will not run");
    };
    activate(path.into()).inspect_err(log).ok()
}

/// Connects to systemd's socket at `path`, which starts a runner.
fn activate(path: PathBuf) -> Result<OwnedFd, RunnerStartError> {
    let connected = || -> io::Result<OwnedFd> {
        let ours =
            socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        connect(&ours, &SocketAddrUnix::new(&path)?)?;
        Ok(ours)
    };
    let ours = connected().map_err(|error| RunnerStartError::Connect(path.clone(), error))?;
    wait_until_ready(&ours)?;
    Ok(ours)
}

fn wait_until_ready(ours: &OwnedFd) -> Result<(), RunnerStartError> {
    set_socket_timeout(ours, Timeout::Recv, Some(READY_TIMEOUT))
        .map_err(|errno| RunnerStartError::Spawn(errno.into()))?;
    let mut buffer = vec![0; MAX_REPORT_BYTES];
    let length = rustix::io::retry_on_intr(|| recv(ours, &mut buffer[..], RecvFlags::empty()));
    let (length, _) = length.map_err(|_| RunnerStartError::Silent)?;
    let greeting: RunnerReady =
        codec::decode(&buffer[..length], MAX_REPORT_BYTES).map_err(|_| RunnerStartError::Silent)?;
    greeting.map_err(RunnerStartError::Refused)
}
