//! Startup options of the guard.

use super::io::{runner::RunnerCommand, worker::WorkerCommand};
use std::{net::SocketAddr, path::PathBuf};

/// Startup options of the guard. The node's identity comes later, from the worker.
#[derive(Clone, Debug)]
pub struct GuardOptions {
    /// UDP address for lease messages.
    pub listen: SocketAddr,
    pub data_dir: PathBuf,
    pub worker: WorkerCommand,
    /// `None` if this node runs no scripts.
    pub runner: Option<RunnerCommand>,
}
