//! Starts the script runner and the root runner, once, before the guard drops the privileges that
//! they need. Only systemd can start a root runner later.

use crate::guard::io::child;
use lvs_base::{
    errors::with_sources,
    io::{
        privilege::{SCRIPT_RUNNER, missing},
        runner_channel::{self, MAX_REPORT_BYTES, RunnerReady},
    },
};
use lvs_config::load_agent;
use lvs_model::codec;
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
const ROOT_SOCKET: &str = "LVS_AGENT_ROOT_SOCKET";
/// The runner reads two files before it reports readiness.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct RunnerCommand {
    pub program: PathBuf,
    /// Its end of the socket pair is passed as standard input.
    pub args: Vec<OsString>,
    pub need: RunnerNeed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RunnerNeed {
    /// agent.toml has work for the runner.
    Required,
    /// A reload may bring work, and restarting the guard for it would move VIPs.
    Spare,
    None,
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

/// A spare runner never keeps the agent from starting.
fn start_as_needed(
    command: &RunnerCommand,
    has_privileges: bool,
) -> Result<Option<OwnedFd>, RunnerStartError> {
    match command.need {
        RunnerNeed::Required => start(command).map(Some),
        RunnerNeed::Spare if has_privileges => Ok(start(command).ok()),
        RunnerNeed::Spare | RunnerNeed::None => Ok(None),
    }
}

pub(crate) fn start_unprivileged(
    command: &RunnerCommand,
) -> Result<Option<OwnedFd>, RunnerStartError> {
    start_as_needed(command, matches!(missing(&SCRIPT_RUNNER), Ok(None)))
}

/// A child would inherit the unit's sandbox, so under the unit systemd starts the root runner,
/// which exits when the connection closes. The socket stays unconnected until there is work.
pub(crate) fn start_root(command: &RunnerCommand) -> Result<Option<OwnedFd>, RunnerStartError> {
    if std::env::var_os(ROOT_SOCKET).is_none() {
        return start_as_needed(command, rustix::process::geteuid().is_root());
    }
    let socket =
        socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)
            .map_err(|errno| RunnerStartError::Spawn(errno.into()))?;
    if command.need == RunnerNeed::Required {
        activate_root(&socket)?;
    }
    Ok(Some(socket))
}

/// Has systemd start the root runner if `config_file` now has commands for it.
pub(super) fn activate_root_after_edit(socket: &OwnedFd, config_file: &Path) {
    // The worker reports an invalid file.
    if !runner_channel::is_connected(socket)
        && load_agent(config_file).is_ok_and(|config| config.needs_root_runner())
        && let Err(error) = activate_root(socket)
    {
        tracing::error!(error = %with_sources(&error), "commands for root will not run");
    }
}

/// Connects `socket` to systemd, which starts the root runner. A worker shares the socket with its
/// guard, so a runner that it activates outlives it.
///
/// # Errors
/// Fails if the runner cannot be reached or does not become ready.
pub fn activate_root(socket: &OwnedFd) -> Result<(), RunnerStartError> {
    let path = PathBuf::from(std::env::var_os(ROOT_SOCKET).unwrap_or_default());
    SocketAddrUnix::new(&path)
        .and_then(|address| connect(socket, &address))
        .map_err(|errno| RunnerStartError::Connect(path, errno.into()))?;
    wait_until_ready(socket)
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
