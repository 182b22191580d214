//! The guard process: holds VIPs, votes on leases, announces addresses and supervises the worker.
//! See docs/internals/guard.md.
//!
//! - `event_loop` drives everything. `executor` applies its effects through `io`, on helper threads
//!   where the kernel may block.
//! - `groups` runs the voter and a `group_state` per VIP group, and returns `effect`s.
//! - `supervisor` restarts the worker, [`protocol`] defines the messages between the two, and
//!   `report` notifies systemd.
//! - `interface_monitor` checks `links` and finds `unexpected_addresses`.
//! - `clock_rates` compares the local clock with the voters'.
//! - `arp`, `nd` and `announcements` build and pace the frames that announce a VIP.
//!   `reception` judges whether this node can receive, from the neighbours that `solicitor` chooses.
//! - `arp_budget` limits all ARP frames. `arp_backlog` and `probe_pacer` fit theirs into it.

mod announcements;
mod arp;
mod arp_backlog;
mod arp_budget;
mod clock_rates;
mod clock_report;
mod effect;
mod error;
mod event_loop;
mod executor;
mod group_state;
mod groups;
mod interface_filter;
mod interface_monitor;
mod io;
mod kernel_queue;
mod links;
mod nd;
mod options;
mod other_routers;
mod placement;
mod probe_pacer;
mod problem;
pub mod protocol;
mod reception;
mod report;
mod solicitor;
mod supervisor;
mod switchover;
mod unexpected_addresses;

pub use self::{
    error::GuardError,
    io::{
        arp_probe,
        channel::{ChannelError, GUARD_FD, GuardChannel, GuardGone, GuardHandle},
        environment::{OtherBuild, guard_version, is_withdrawn},
        lock::{DataDirLock, LockError, lock_holder},
        notify::ServiceManager,
        runner::{self, RunnerCommand, RunnerNeed},
        sweep::{SweepError, disown_vips, sweep_leftovers},
        takeover_file::TakeoverStage,
        worker::WorkerCommand,
    },
    options::GuardOptions,
    problem::GuardProblem,
    report::SdNotify,
};

#[cfg(feature = "testing")]
pub use self::{
    arp::{announcements as arp_announcements, classify as classify_arp},
    arp_budget::{ArpBudget, Urgency},
    clock_rates::ClockStamp,
    effect::GuardEffect,
    group_state::LINGER_TIME,
    groups::{GroupEvent, Groups, Moment},
    kernel_queue::KernelQueue,
    nd::{announcement as nd_announcement, classify as classify_nd, source as nd_source},
    placement::Placement,
    probe_pacer::{ProbeForm, ProbePacer},
};

use self::{
    event_loop::EventLoop,
    executor::{Executor, Leftovers},
    io::{
        privilege,
        socket::LeaseSocket,
        vip_file::{self, VipFile},
    },
};
use lvs_base::io::{
    privilege::{AGENT, drop_privileges},
    runner_channel::{ROOT_RUNNER_FD, RUNNER_FD},
};
use lvs_kernel::io::load_modules;
use std::sync::Arc;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Runs the guard until SIGTERM or SIGINT. SIGHUP is forwarded to the worker. Call this from the
/// main thread before any other exists, so that all threads inherit the reduced capabilities.
pub fn run(mut options: GuardOptions) -> Result<(), GuardError> {
    let _lock = DataDirLock::take(&options.data_dir)?;
    // Start the runner while its privileges can still be granted, and before this process becomes
    // real-time.
    if let Some(socket) = runner::start_unprivileged(&options.runner)? {
        options.worker.inherited.push((RUNNER_FD, Arc::new(socket)));
    }
    if let Some(socket) = runner::start_root(&options.root_runner)? {
        options.worker.inherited.push((ROOT_RUNNER_FD, Arc::new(socket)));
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(GuardError::Runtime)?;
    runtime.block_on(async {
        // Load modules for all roles, since roles can change at runtime. Do it before becoming
        // real-time, which child processes must not inherit.
        load_modules().await;
        let needed = privilege::become_real_time();
        // No other threads exist yet.
        drop_privileges(&AGENT, needed)?;
        guard(options).await
    })
}

/// If this node's address is missing, the loop keeps polling for it while the worker serves the
/// API.
async fn guard(options: GuardOptions) -> Result<(), GuardError> {
    let mut signals = signals().map_err(GuardError::Runtime)?;
    let socket = LeaseSocket::new(options.listen);
    let recorded = vip_file::read(&options.data_dir)
        .map_err(|source| GuardError::VipFile { path: VipFile::path(&options.data_dir), source })?;
    // Beside keepalived, even an address with the agent's mark is no leftover.
    let leftovers = TakeoverStage::read(&options.data_dir).is_none().then(|| Leftovers {
        addresses: recorded.clone(),
        may_have_fence: vip_file::exists(&options.data_dir),
    });
    let mut executor = Executor::start(socket, leftovers)?;
    let workers = io::workers::Workers::new(options.worker.clone()).map_err(GuardError::Runtime)?;
    // The threads that write files and the worker must not be real-time.
    privilege::stop_inheriting_priority();
    lvs_base::io::write_behind::start().map_err(GuardError::Runtime)?;
    let vip_file = VipFile::open(&options.data_dir, recorded).map_err(GuardError::Runtime)?;
    executor.listen().await?;
    let event_loop =
        EventLoop::new(options, executor, vip_file, workers).map_err(GuardError::Runtime)?;
    event_loop.run(&mut signals).await
}

fn signals() -> std::io::Result<[Signal; 3]> {
    Ok([
        signal(SignalKind::terminate())?,
        signal(SignalKind::interrupt())?,
        signal(SignalKind::hangup())?,
    ])
}
