//! The socket pair between the worker and the script runner, which the guard creates.

use rustix::net::{
    AddressFamily, SocketFlags, SocketType, getpeername, socketpair,
    sockopt::{socket_domain, socket_type},
};
use std::{
    io,
    os::fd::{AsFd, OwnedFd},
};

/// The environment variable with the worker's descriptor of the runner socket. If it is unset, this
/// node runs no scripts.
pub const RUNNER_FD: &str = "LVS_AGENT_RUNNER_FD";
/// The same for the root runner.
pub const ROOT_RUNNER_FD: &str = "LVS_AGENT_ROOT_RUNNER_FD";

pub const MAX_REPORT_BYTES: usize = 4 << 10;

/// The runner's first message: success, or its startup error.
pub type RunnerReady = Result<(), String>;

/// Creates a socket pair with close-on-exec set.
///
/// # Errors
/// `socketpair` failed.
pub fn pair() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?)
}

/// Returns true if `fd` is a Unix `SOCK_SEQPACKET` socket.
pub fn is_packet_socket(fd: impl AsFd) -> bool {
    socket_domain(&fd).ok() == Some(AddressFamily::UNIX)
        && socket_type(&fd).ok() == Some(SocketType::SEQPACKET)
}

/// Returns false for the socket to a root runner that systemd has not been asked to start yet.
pub fn is_connected(fd: impl AsFd) -> bool {
    getpeername(fd).is_ok()
}
