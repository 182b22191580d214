//! Fatal errors of the guard.

use super::io::{lock::LockError, runner::RunnerStartError};
use lvs_base::io::privilege::PrivilegeError;
use lvs_kernel::io::address::AddressError;
use lvs_transport::{files::FileError, node_key::BadKey};
use std::{net::SocketAddr, path::PathBuf};

/// An error that keeps the guard from starting or continuing.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// The data directory could not be locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// Scripts are configured but cannot be run.
    #[error(transparent)]
    Runner(#[from] RunnerStartError),
    /// Dropping privileges failed.
    #[error(transparent)]
    Privilege(#[from] PrivilegeError),
    /// Setting up the runtime, timer or signal handlers failed.
    #[error("cannot set up the guard's event loop")]
    Runtime(#[source] std::io::Error),
    /// A helper thread exited, which never happens normally.
    #[error("guard thread `{0}` exited unexpectedly")]
    Thread(&'static str),
    /// A helper thread is stuck in the kernel.
    #[error(
        "guard thread `{0}` timed out waiting for the kernel: check for another program that \
         keeps changing interfaces"
    )]
    ThreadBlocked(&'static str),
    #[error("cannot listen on {listen} (udp): is another lvs-agent running?")]
    Listen { listen: SocketAddr, source: std::io::Error },
    /// Leftover addresses could not be listed or removed. The guard does not start if a VIP might
    /// remain.
    #[error("cannot remove VIPs left by a previous run")]
    Sweep(#[source] AddressError),
    /// The record of installed addresses is unreadable.
    #[error(
        "cannot read {path}: if it is corrupt, remove the addresses it lists by hand and then \
         delete it"
    )]
    VipFile { path: PathBuf, source: std::io::Error },
}

/// An error that keeps the guard from signing datagrams as this node.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error("the worker sent an invalid signing key")]
    Key(#[from] BadKey),
    #[error("cannot allocate a session number")]
    Session(#[from] FileError),
}
