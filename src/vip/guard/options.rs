//! Startup options of the guard.

use super::io::{runner::RunnerCommand, worker::WorkerCommand};
use lvs_config::VrrpDelays;
use std::{net::SocketAddr, path::PathBuf, time::Duration};

/// Startup options of the guard. The node's identity comes later, from the worker.
#[derive(Clone, Debug)]
pub struct GuardOptions {
    /// UDP address for lease messages.
    pub listen: SocketAddr,
    pub data_dir: PathBuf,
    pub worker: WorkerCommand,
    pub runner: RunnerCommand,
    pub root_runner: RunnerCommand,
    /// The longest time that the worker may need to stop the units of `[[resource]]`.
    pub unit_stop_time: Duration,
    pub vrrp_delays: VrrpDelays,
}
