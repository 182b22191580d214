//! The guard process: holds VIPs, votes on leases, announces, and looks after the worker.
//!
//! What it decides is in `supervisor` (the worker's life), `leases` and `group_state` (this node's part in the leases), `arp` and `announcements` (what is announced, and when); `report` what the service
//! manager hears; `sightings` what this node sees on its interfaces (`links`, `strays`), `other_routers` which VRRP ids it hears there; `clock_rates` whether its clock can be
//! trusted; `switchover` how long one took; `event_loop` drives them and `executor` does what they want, by threads where the kernel may keep it waiting (`kernel_queue`).

pub mod announcements;
pub mod arp;
pub mod clock_rates;
mod clock_report;
pub mod effect;
mod error;
mod event_loop;
mod executor;
pub mod group_state;
mod identity;
pub mod io;
pub mod kernel_queue;
pub mod leases;
pub mod links;
pub mod nd;
mod options;
mod other_routers;
pub mod placement;
mod problem;
pub mod protocol;
pub mod report;
pub mod sightings;
pub mod strays;
pub mod supervisor;
pub mod switchover;
mod woken;

use crate::{
    base::io::privilege::{AGENT, give_up},
    kernel::io::load_modules,
};
pub use error::GuardError;
use event_loop::EventLoop;
use executor::Executor;
pub use io::{
    channel::{ChannelError, GUARD_FD, GuardChannel, GuardGone, GuardHandle},
    environment::{OtherBuild, guard_version, is_withdrawn},
    lock::{DataDirLock, LockError, lock_holder},
    runner::RunnerCommand,
    sweep::{SweepError, sweep_left},
    worker::WorkerCommand,
};
use io::{
    privilege, runner,
    socket::LeaseSocket,
    vip_file::{self, VipFile},
};
pub use options::GuardOptions;
pub use problem::GuardProblem;
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Runs the guard until SIGTERM or SIGINT; SIGHUP is for its worker. Call it from the main thread, before there is any other: threads to come get no more rights than this one leaves.
pub fn run(mut options: GuardOptions) -> Result<(), GuardError> {
    let _lock = DataDirLock::take(&options.data_dir)?;
    // While there are rights to give it, and before this process is one that its children are not to be.
    if let Some(command) = &options.runner {
        options.worker.runner = Some(Arc::new(runner::start(command)?));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(GuardError::Runtime)?;
    runtime.block_on(async {
        // Here for all roles: a node may get another one while it runs. Before this process is a real-time one, which what it starts is not to be.
        load_modules().await;
        let needed = privilege::keep_on_time();
        // There are no other threads yet.
        give_up(&AGENT, needed)?;
        guard(options).await
    })
}

/// The loop looks for this node's address where it is not there yet: the worker serves the API meanwhile.
async fn guard(options: GuardOptions) -> Result<(), GuardError> {
    let mut signals = signals().map_err(GuardError::Runtime)?;
    let socket = LeaseSocket::new(options.listen);
    let noted = vip_file::read(&options.data_dir)
        .map_err(|source| GuardError::VipFile { path: VipFile::path(&options.data_dir), source })?;
    let mut executor = Executor::start(socket, noted.clone())?;
    // The disk's thread and the worker are not real-time ones.
    privilege::keep_priority();
    let vip_file = VipFile::open(&options.data_dir, noted).map_err(GuardError::Runtime)?;
    executor.listen().await?;
    let event_loop = EventLoop::new(options, executor, vip_file).map_err(GuardError::Runtime)?;
    event_loop.run(&mut signals).await
}

fn signals() -> std::io::Result<[Signal; 3]> {
    Ok([signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?, signal(SignalKind::hangup())?])
}
