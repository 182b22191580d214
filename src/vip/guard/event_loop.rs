//! The guard's event loop. Each turn handles one event, by priority: deadlines, signals, the
//! worker, datagrams.

mod clocks;
mod fallback;
mod hello;
mod orders;
mod switchover;
mod telling;
mod vrrp;
mod watching;

use super::{
    clock_report::ClockMonitor,
    effect::Effect,
    error::GuardError,
    executor::Executor,
    group_state::FallbackRole,
    identity::Identity,
    io::{
        environment::OtherBuild, kernel_thread::Completion, notify::ServiceManager,
        socket::Incoming, timer::BootTimer, vip_file::VipFile, watch::InterfaceWatcher,
        worker::WorkerActivity, workers::Workers,
    },
    leases::{LeaseEvent, Leases, Moment},
    options::GuardOptions,
    other_routers::OtherRouters,
    protocol::{PREPARE_STOP, ToWorker},
    report::StatusReporter,
    supervisor::{Supervisor, SupervisorEffect, WorkerEvent},
    switchover::{SwitchoverTimer, arp_interest},
    wakeup::{Stopping, Wakeup},
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
};
use lvs_model::{HoldBlockers, Holding, Ownership, PublicKey, VipName};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use tokio::signal::unix::Signal;

/// Time limit for releasing VIPs at shutdown, which normally takes one removal and a few datagrams.
/// If the kernel refuses, the addresses expire by their lifetime.
const RETIRE_LIMIT: Duration = Duration::from_secs(1);

/// The running guard.
pub(super) struct EventLoop {
    options: GuardOptions,
    started: BootInstant,
    executor: Executor,
    watch: InterfaceWatcher,
    /// The last turn handled netlink events, so datagrams have priority in the next.
    netlink_was_last: bool,
    vip_file: VipFile,
    timer: BootTimer,
    identity: Option<Identity>,
    /// The key that signs this guard's datagrams.
    signing_key: Option<PublicKey>,
    leases: Option<Leases>,
    other_routers: OtherRouters,
    /// Pending effects of the leases.
    effects: VecDeque<Effect>,
    clocks: Option<ClockMonitor>,
    /// The switchover being timed, until another machine announces the VIP.
    switchover: Option<SwitchoverTimer>,
    /// Groups in fallback mode, as last logged.
    fallbacks: BTreeMap<VipName, FallbackRole>,
    supervisor: Supervisor,
    workers: Workers,
    /// True once the current worker has sent `Hello`.
    greeted: bool,
    /// The ownership last sent to the worker.
    last_sent: Option<(Ownership, HoldBlockers, Option<String>)>,
    /// Something beyond routine renewals happened, so there may be changes to report.
    dirty: bool,
    /// The worker is waiting for [`ToWorker::Released`].
    leaving: bool,
    /// An operator withdrew the node. Lasts until the guard exits or the node leaves its cluster.
    withdrawn: bool,
    /// The worker's reason why the node cannot start as a member.
    not_started: Option<String>,
    /// The binary on disk is incompatible with this guard.
    other_build: bool,
    stopping: Option<Stopping>,
    manager: ServiceManager,
    report: StatusReporter,
}

impl EventLoop {
    pub(super) fn new(
        options: GuardOptions,
        executor: Executor,
        vip_file: VipFile,
    ) -> std::io::Result<Self> {
        let started = BootClock.now();
        let manager = ServiceManager::from_environment();
        Ok(Self {
            watch: InterfaceWatcher::open(options.listen.ip(), started)?,
            netlink_was_last: false,
            workers: Workers::new(options.worker.clone())?,
            options,
            started,
            executor,
            vip_file,
            timer: BootTimer::new()?,
            identity: None,
            signing_key: None,
            leases: None,
            other_routers: OtherRouters::default(),
            effects: VecDeque::new(),
            clocks: None,
            switchover: None,
            fallbacks: BTreeMap::new(),
            supervisor: Supervisor::new(started),
            greeted: false,
            last_sent: None,
            dirty: true,
            leaving: false,
            withdrawn: false,
            not_started: None,
            other_build: false,
            stopping: None,
            report: StatusReporter::new(manager.watchdog_timeout(), started),
            manager,
        })
    }

    /// Runs until a signal starts a graceful shutdown. A second signal exits immediately.
    pub(super) async fn run(mut self, signals: &mut [Signal; 3]) -> Result<(), GuardError> {
        loop {
            self.run_due().await?;
            if std::mem::take(&mut self.dirty) {
                self.publish_state();
            }
            if self.stopping.is_some() && self.supervisor.is_gone() {
                break;
            }
            let wakeup = self.wait(signals).await?;
            self.netlink_was_last = matches!(wakeup, Wakeup::Network);
            self.dirty |= match &wakeup {
                Wakeup::Datagram(_)
                | Wakeup::Deadline
                | Wakeup::Network
                | Wakeup::Arp
                | Wakeup::Vrrp => false,
                Wakeup::Kernel(Completion::Effect { is_routine, .. }) => !is_routine,
                Wakeup::Terminate | Wakeup::Reload | Wakeup::Worker(_) | Wakeup::Kernel(_) => true,
            };
            match wakeup {
                Wakeup::Deadline => (),
                Wakeup::Terminate if self.stopping.is_some() => {
                    tracing::warn!("second signal received; exiting immediately");
                    break;
                }
                Wakeup::Terminate => self.begin_stopping(),
                Wakeup::Reload => self.send(ToWorker::Reload),
                Wakeup::Worker(activity) => self.on_worker_activity(activity).await,
                Wakeup::Kernel(done) => self.on_kernel_completion(done)?,
                Wakeup::Network => self.check_interfaces(),
                Wakeup::Arp => self.receive_arp(),
                Wakeup::Vrrp => self.receive_vrrp(),
                Wakeup::Datagram(None) => (),
                Wakeup::Datagram(Some(incoming)) => {
                    self.compare_clocks(&incoming);
                    let Incoming { from, source, messages, .. } = incoming;
                    self.lease_event(LeaseEvent::Received { from, source, messages });
                }
            }
        }
        self.clean_up().await;
        Ok(())
    }

    /// Waits for the next event. All arms are cancel-safe and ordered by urgency: a removed VIP is
    /// released first, a datagram flood delays neither deadlines nor the worker, and a netlink
    /// flood delays a datagram by at most one turn.
    async fn wait(
        &mut self,
        [terminate, interrupt, hang_up]: &mut [Signal; 3],
    ) -> Result<Wakeup, GuardError> {
        let deadline = self.deadline();
        Ok(tokio::select! {
            biased;
            waited = self.timer.until(deadline) => waited.map(|()| Wakeup::Deadline).map_err(GuardError::Runtime)?,
            Some(done) = self.executor.completions.recv() => Wakeup::Kernel(done),
            _ = terminate.recv() => Wakeup::Terminate,
            _ = interrupt.recv() => Wakeup::Terminate,
            _ = hang_up.recv() => Wakeup::Reload,
            activity = self.workers.next() => Wakeup::Worker(activity),
            result = self.watch.readable(), if !self.netlink_was_last => result.map(|()| Wakeup::Network).map_err(GuardError::Runtime)?,
            incoming = self.executor.socket.receive() => Wakeup::Datagram(incoming),
            result = self.watch.readable(), if self.netlink_was_last => result.map(|()| Wakeup::Network).map_err(GuardError::Runtime)?,
            () = self.executor.vrrp.readable() => Wakeup::Vrrp,
            () = self.executor.arp.readable() => Wakeup::Arp,
        })
    }

    fn deadline(&self) -> Option<BootInstant> {
        let leases = self.leases.as_ref().and_then(Leases::deadline);
        let watch = self.watch.deadline(self.executor.is_busy());
        [leases, self.executor.announcer.deadline(), watch, self.slow_deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Deadlines that may change the reported state. Leases and the interface watcher set `dirty`
    /// themselves.
    fn slow_deadline(&self) -> Option<BootInstant> {
        let retired_by = self
            .stopping
            .filter(|stopping| !stopping.worker_stopping)
            .map(|stopping| stopping.retired_by);
        let rare = [
            self.executor.deadline(),
            self.supervisor.deadline(),
            retired_by,
            self.report.deadline(),
        ];
        rare.into_iter().flatten().min()
    }

    /// Handles due deadlines. Leases come first, so that a guard that wakes late removes its VIPs
    /// first.
    async fn run_due(&mut self) -> Result<(), GuardError> {
        let now = BootClock.now();
        self.dirty |= self.slow_deadline().is_some_and(|deadline| deadline <= now);
        self.executor.listen_when_due(now).await?;
        if self.leases.as_ref().and_then(Leases::deadline).is_some_and(|deadline| deadline <= now) {
            // Read queued advertisements first, so that a Master that advertised in time is not
            // declared down.
            self.receive_vrrp();
            self.lease_event(LeaseEvent::Tick);
        }
        self.executor.announcer.send_due();
        self.check_interfaces_if_due(now);
        if self.supervisor.deadline().is_some_and(|deadline| deadline <= now) {
            self.worker_event(WorkerEvent::Tick);
        }
        if self
            .stopping
            .is_some_and(|stopping| now >= stopping.retired_by || !self.supervisor.is_running())
        {
            self.retire_to_stop();
        }
        let all_retired = self.leases.as_ref().is_none_or(Leases::all_retired);
        if let Some(stopping) = &mut self.stopping
            && !stopping.is_preparing
            && !stopping.worker_stopping
            && (all_retired || now >= stopping.retired_by)
        {
            stopping.worker_stopping = true;
            self.worker_event(WorkerEvent::Stop);
        }
        if self.leaving && all_retired {
            self.leaving = false;
            self.send(ToWorker::Released);
        }
        Ok(())
    }

    fn begin_stopping(&mut self) {
        tracing::info!("guard shutting down");
        self.manager.stopping();
        self.stopping = Some(Stopping {
            is_preparing: true,
            retired_by: BootClock.now() + PREPARE_STOP,
            worker_stopping: false,
        });
        let holds = self
            .leases
            .as_ref()
            .is_some_and(|leases| leases.ownership().values().any(Holding::is_held));
        if holds && self.greeted && self.not_started.is_none() {
            self.send(ToWorker::AboutToStop)
        } else {
            self.retire_to_stop()
        }
    }

    fn retire_to_stop(&mut self) {
        if let Some(stopping) = self.stopping.as_mut().filter(|stopping| stopping.is_preparing) {
            (stopping.is_preparing, stopping.retired_by) = (false, BootClock.now() + RETIRE_LIMIT);
            self.lease_event(LeaseEvent::RetireAll);
        }
    }

    /// Removes all remaining addresses, however the loop ended.
    async fn clean_up(&mut self) {
        let remaining = self.leases.take().map(|leases| leases.places()).unwrap_or_default();
        self.executor.remove_remaining(&remaining).await;
        if let Some(worker) = self.workers.running() {
            worker.kill();
        }
    }

    // Leases

    /// Never blocks. Slow kernel work completes later as [`Wakeup::Kernel`].
    fn lease_event(&mut self, event: LeaseEvent) {
        let Some(leases) = &mut self.leases else { return };
        leases.step(event, current_moment(), &mut self.effects);
        while let Some(effect) = self.effects.pop_front() {
            self.dirty |= !effect.is_routine();
            self.switchover
                .iter_mut()
                .for_each(|switchover| switchover.observe_effect(&effect, BootClock.now()));
            let Some(result) = self.executor.perform(effect) else { continue };
            // A failed effect may need reporting.
            self.dirty = true;
            leases.step(result, current_moment(), &mut self.effects);
        }
        self.executor.flush();
        self.switchover.take_if(|switchover| switchover.is_over(BootClock.now()));
        self.executor.arp.listen(&arp_interest(leases, self.switchover.as_ref()));
        self.executor.vrrp.listen(&leases.vrrp_interest());
        self.sync_vrrp_listeners();
    }

    /// Handles a completion from a helper thread.
    fn on_kernel_completion(&mut self, done: Completion) -> Result<(), GuardError> {
        let is_listed = matches!(done, Completion::Listed(_));
        match &done {
            Completion::Listed(listed) => self.watch.finish_dump(listed.clone(), BootClock.now()),
            Completion::UnexpectedRemoved(stray, result) => {
                self.on_unexpected_removed(stray, result.clone())
            }
            Completion::Restored(drift) => self.send_drift(drift.clone()),
            Completion::Effect { .. }
            | Completion::Fence(_)
            | Completion::FenceFallback(_)
            | Completion::Closed(_)
            | Completion::Died(_) => {}
        }
        if let Some(event) = self.executor.complete(done)? {
            self.lease_event(event);
        }
        // Address checks were deferred while changes were in progress.
        if is_listed || !self.executor.is_busy() {
            self.check_interfaces();
        }
        Ok(())
    }

    // Worker

    fn worker_event(&mut self, event: WorkerEvent) {
        for command in self.supervisor.step(event, BootClock.now()) {
            match command {
                SupervisorEffect::Start => {
                    (self.greeted, self.leaving, self.not_started) = (false, false, None);
                    self.workers.start(self.withdrawn);
                }
                SupervisorEffect::RequestStop => self.send(ToWorker::Stop),
                SupervisorEffect::Kill(why) => {
                    tracing::warn!(why, "killing the worker");
                    if let Some(worker) = self.workers.running() {
                        worker.kill();
                    }
                }
                // Outside a cluster the worker never gets a configuration.
                SupervisorEffect::BecomeLastResort | SupervisorEffect::BecomeHealthy
                    if self.leases.is_none() => {}
                SupervisorEffect::BecomeLastResort => {
                    tracing::warn!(
                        "worker down for too long; handing VIPs to directors with a running worker"
                    );
                    self.lease_event(LeaseEvent::WorkerAlive(false));
                }
                SupervisorEffect::BecomeHealthy => self.lease_event(LeaseEvent::WorkerAlive(true)),
            }
        }
    }

    async fn on_worker_activity(&mut self, activity: WorkerActivity) {
        match activity {
            WorkerActivity::Spawned(Ok(pid)) => {
                tracing::info!(pid, "worker started");
                self.worker_event(WorkerEvent::Started);
            }
            WorkerActivity::Spawned(Err(error)) => {
                tracing::error!(%error, program = %self.options.worker.program.display(), "cannot start the worker; retrying");
                self.worker_event(WorkerEvent::StartFailed);
            }
            WorkerActivity::Message(frame) => {
                self.other_build = false;
                self.worker_event(WorkerEvent::Heartbeat);
                self.on_worker_message(frame).await;
            }
            WorkerActivity::InvalidFrame(error) => {
                tracing::error!(error = %with_sources(&error), "invalid message from the worker");
                self.worker_event(WorkerEvent::ProtocolError);
            }
            WorkerActivity::Exited(status) => {
                self.other_build = status
                    .as_ref()
                    .is_ok_and(|status| status.code() == Some(OtherBuild::EXIT.into()));
                let status =
                    status.map_or_else(|error| error.to_string(), |status| status.to_string());
                if self.stopping.is_some() {
                    tracing::info!(status, "worker exited");
                } else {
                    tracing::warn!(status, "worker exited; restarting it");
                }
                self.worker_event(WorkerEvent::Exited);
            }
        }
    }
}

fn current_moment() -> Moment {
    Moment { now: BootClock.now(), unix: BootClock.unix_now() }
}
