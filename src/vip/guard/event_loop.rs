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
    clock_report::Clocks,
    effect::Effect,
    error::GuardError,
    executor::Executor,
    group_state::FallbackStanding,
    identity::Identity,
    io::{
        environment::OtherBuild, kernel_thread::Done, notify::ServiceManager, socket::Incoming, timer::BootTimer,
        vip_file::VipFile, watch::Watch, worker::WorkerDid, workers::Workers,
    },
    leases::{LeaseEvent, Leases, Moment},
    options::GuardOptions,
    other_routers::OtherRouters,
    protocol::{PREPARE_STOP, ToWorker},
    report::Report,
    supervisor::{Supervisor, WorkerEvent, WorkerOrder},
    switchover::{Switchover, arp_interest},
    woken::{Stopping, Woken},
};
use lvs_base::{errors::with_sources, clock::{BootClock, BootInstant, Clock}};
use lvs_model::{Holding, Obstacles, Ownership, PublicKey, VipName};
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
    watch: Watch,
    /// The last turn handled netlink events, so datagrams have priority in the next.
    has_looked: bool,
    vip_file: VipFile,
    timer: BootTimer,
    identity: Option<Identity>,
    /// The key that signs this guard's datagrams.
    signs_as: Option<PublicKey>,
    leases: Option<Leases>,
    other_routers: OtherRouters,
    /// Pending effects of the leases.
    acts: VecDeque<Effect>,
    clocks: Option<Clocks>,
    /// The switchover being timed, until another machine announces the VIP.
    switchover: Option<Switchover>,
    /// Groups in fallback mode, as last logged.
    fallbacks: BTreeMap<VipName, FallbackStanding>,
    supervisor: Supervisor,
    workers: Workers,
    /// True once the current worker has sent `Hello`.
    greeted: bool,
    /// The ownership last sent to the worker.
    told: Option<(Ownership, Obstacles, Option<String>)>,
    /// Something beyond routine renewals happened, so there may be changes to report.
    stirred: bool,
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
    report: Report,
}

impl EventLoop {
    pub(super) fn new(options: GuardOptions, executor: Executor, vip_file: VipFile) -> std::io::Result<Self> {
        let started = BootClock.now();
        let manager = ServiceManager::from_environment();
        Ok(Self {
            watch: Watch::open(options.listen.ip(), started)?,
            has_looked: false,
            workers: Workers::new(options.worker.clone())?,
            options,
            started,
            executor,
            vip_file,
            timer: BootTimer::new()?,
            identity: None,
            signs_as: None,
            leases: None,
            other_routers: OtherRouters::default(),
            acts: VecDeque::new(),
            clocks: None,
            switchover: None,
            fallbacks: BTreeMap::new(),
            supervisor: Supervisor::new(started),
            greeted: false,
            told: None,
            stirred: true,
            leaving: false,
            withdrawn: false,
            not_started: None,
            other_build: false,
            stopping: None,
            report: Report::new(manager.patience(), started),
            manager,
        })
    }

    /// Runs until a signal starts a graceful shutdown. A second signal exits immediately.
    pub(super) async fn run(mut self, signals: &mut [Signal; 3]) -> Result<(), GuardError> {
        loop {
            self.run_due().await?;
            if std::mem::take(&mut self.stirred) {
                self.tell_all();
            }
            if self.stopping.is_some() && self.supervisor.is_gone() {
                break;
            }
            let woken = self.wait(signals).await?;
            self.has_looked = matches!(woken, Woken::Network);
            self.stirred |= match &woken {
                Woken::Datagram(_) | Woken::Deadline | Woken::Network | Woken::Arp | Woken::Vrrp => false,
                Woken::Kernel(Done::Effect { is_routine, .. }) => !is_routine,
                Woken::Terminate | Woken::Reload | Woken::Worker(_) | Woken::Kernel(_) => true,
            };
            match woken {
                Woken::Deadline => (),
                Woken::Terminate if self.stopping.is_some() => {
                    tracing::warn!("second signal received; exiting immediately");
                    break;
                }
                Woken::Terminate => self.begin_stopping(),
                Woken::Reload => self.tell(ToWorker::Reload),
                Woken::Worker(did) => self.worker_did(did).await,
                Woken::Kernel(done) => self.kernel_did(done)?,
                Woken::Network => self.look(),
                Woken::Arp => self.hear_arp(),
                Woken::Vrrp => self.hear_routers(),
                Woken::Datagram(None) => (),
                Woken::Datagram(Some(incoming)) => {
                    self.compare_clocks(&incoming);
                    let Incoming { from, source, messages, .. } = incoming;
                    self.lease_event(LeaseEvent::Heard { from, source, messages });
                }
            }
        }
        self.end().await;
        Ok(())
    }

    /// Waits for the next event. All arms are cancel-safe and ordered by urgency: a removed VIP is
    /// released first, a datagram flood delays neither deadlines nor the worker, and a netlink
    /// flood delays a datagram by at most one turn.
    async fn wait(&mut self, [terminate, interrupt, hang_up]: &mut [Signal; 3]) -> Result<Woken, GuardError> {
        let deadline = self.deadline();
        Ok(tokio::select! {
            biased;
            waited = self.timer.until(deadline) => waited.map(|()| Woken::Deadline).map_err(GuardError::Runtime)?,
            Some(done) = self.executor.done.recv() => Woken::Kernel(done),
            _ = terminate.recv() => Woken::Terminate,
            _ = interrupt.recv() => Woken::Terminate,
            _ = hang_up.recv() => Woken::Reload,
            did = self.workers.next() => Woken::Worker(did),
            said = self.watch.readable(), if !self.has_looked => said.map(|()| Woken::Network).map_err(GuardError::Runtime)?,
            incoming = self.executor.socket.receive() => Woken::Datagram(incoming),
            said = self.watch.readable(), if self.has_looked => said.map(|()| Woken::Network).map_err(GuardError::Runtime)?,
            () = self.executor.vrrp.readable() => Woken::Vrrp,
            () = self.executor.arp.readable() => Woken::Arp,
        })
    }

    fn deadline(&self) -> Option<BootInstant> {
        let leases = self.leases.as_ref().and_then(Leases::deadline);
        let watch = self.watch.deadline(self.executor.is_busy());
        [leases, self.executor.announcer.deadline(), watch, self.rare_deadline()].into_iter().flatten().min()
    }

    /// Deadlines that may change the reported state. Leases and the interface watcher set `dirty`
    /// themselves.
    fn rare_deadline(&self) -> Option<BootInstant> {
        let retired_by = self.stopping.filter(|stopping| !stopping.worker_told).map(|stopping| stopping.retired_by);
        let rare = [self.executor.deadline(), self.supervisor.deadline(), retired_by, self.report.deadline()];
        rare.into_iter().flatten().min()
    }

    /// Handles due deadlines. Leases come first, so that a guard that wakes late removes its VIPs
    /// first.
    async fn run_due(&mut self) -> Result<(), GuardError> {
        let now = BootClock.now();
        self.stirred |= self.rare_deadline().is_some_and(|deadline| deadline <= now);
        self.executor.listen_when_due(now).await?;
        if self.leases.as_ref().and_then(Leases::deadline).is_some_and(|deadline| deadline <= now) {
            // Read queued advertisements first, so that a Master that advertised in time is not
            // declared down.
            self.hear_routers();
            self.lease_event(LeaseEvent::Tick);
        }
        self.executor.announcer.send_due();
        self.look_when_due(now);
        if self.supervisor.deadline().is_some_and(|deadline| deadline <= now) {
            self.worker_event(WorkerEvent::Tick);
        }
        if self.stopping.is_some_and(|stopping| now >= stopping.retired_by || !self.supervisor.is_running()) {
            self.retire_to_stop();
        }
        let all_retired = self.leases.as_ref().is_none_or(Leases::all_retired);
        if let Some(stopping) = &mut self.stopping
            && !stopping.is_preparing
            && !stopping.worker_told
            && (all_retired || now >= stopping.retired_by)
        {
            stopping.worker_told = true;
            self.worker_event(WorkerEvent::Stop);
        }
        if self.leaving && all_retired {
            self.leaving = false;
            self.tell(ToWorker::Released);
        }
        Ok(())
    }

    fn begin_stopping(&mut self) {
        tracing::info!("guard shutting down");
        self.manager.stopping();
        self.stopping = Some(Stopping { is_preparing: true, retired_by: BootClock.now() + PREPARE_STOP, worker_told: false });
        let holds = self.leases.as_ref().is_some_and(|leases| leases.ownership().values().any(Holding::is_held));
        if holds && self.greeted && self.not_started.is_none() { self.tell(ToWorker::AboutToStop) } else { self.retire_to_stop() }
    }

    fn retire_to_stop(&mut self) {
        if let Some(stopping) = self.stopping.as_mut().filter(|stopping| stopping.is_preparing) {
            (stopping.is_preparing, stopping.retired_by) = (false, BootClock.now() + RETIRE_LIMIT);
            self.lease_event(LeaseEvent::RetireAll);
        }
    }

    /// Removes all remaining addresses, however the loop ended.
    async fn end(&mut self) {
        let left = self.leases.take().map(|leases| leases.places()).unwrap_or_default();
        self.executor.take_off_in_the_end(&left).await;
        if let Some(worker) = self.workers.running() {
            worker.kill();
        }
    }

    // Leases

    /// Never blocks. Slow kernel work completes later as [`Wakeup::Kernel`].
    fn lease_event(&mut self, event: LeaseEvent) {
        let Some(leases) = &mut self.leases else { return };
        leases.step(event, moment(), &mut self.acts);
        while let Some(act) = self.acts.pop_front() {
            self.stirred |= !act.is_routine();
            self.switchover.iter_mut().for_each(|switchover| switchover.begins_with(&act, BootClock.now()));
            let Some(result) = self.executor.perform(act) else { continue };
            // A failed effect may need reporting.
            self.stirred = true;
            leases.step(result, moment(), &mut self.acts);
        }
        self.executor.settle();
        self.switchover.take_if(|switchover| switchover.is_over(BootClock.now()));
        self.executor.arp.listen(&arp_interest(leases, self.switchover.as_ref()));
        self.executor.vrrp.listen(&leases.vrrp_interest());
        self.tell_vrrp_ears();
    }

    /// Handles a completion from a helper thread.
    fn kernel_did(&mut self, done: Done) -> Result<(), GuardError> {
        let is_listed = matches!(done, Done::Listed(_));
        match &done {
            Done::Listed(listed) => self.watch.is_listed(listed.clone(), BootClock.now()),
            Done::Stray(stray, result) => self.taken_off(stray, result.clone()),
            Done::PutBack(drift) => self.tell_drift(drift.clone()),
            Done::Effect { .. } | Done::Fence(_) | Done::FenceFallback(_) | Done::Closed(_) | Done::Died(_) => {}
        }
        if let Some(event) = self.executor.take(done)? {
            self.lease_event(event);
        }
        // Address checks were deferred while changes were in progress.
        if is_listed || !self.executor.is_busy() {
            self.look();
        }
        Ok(())
    }

    // Worker

    fn worker_event(&mut self, event: WorkerEvent) {
        for order in self.supervisor.step(event, BootClock.now()) {
            match order {
                WorkerOrder::Start => {
                    (self.greeted, self.leaving, self.not_started) = (false, false, None);
                    self.workers.start(self.withdrawn);
                }
                WorkerOrder::AskToStop => self.tell(ToWorker::Stop),
                WorkerOrder::Kill(why) => {
                    tracing::warn!(why, "killing the worker");
                    if let Some(worker) = self.workers.running() {
                        worker.kill();
                    }
                }
                // Outside a cluster the worker never gets a configuration.
                WorkerOrder::BecomeLastResort | WorkerOrder::BecomeWell if self.leases.is_none() => {}
                WorkerOrder::BecomeLastResort => {
                    tracing::warn!("worker down for too long; handing VIPs to directors with a running worker");
                    self.lease_event(LeaseEvent::Tended(false));
                }
                WorkerOrder::BecomeWell => self.lease_event(LeaseEvent::Tended(true)),
            }
        }
    }

    async fn worker_did(&mut self, did: WorkerDid) {
        match did {
            WorkerDid::Start(Ok(pid)) => {
                tracing::info!(pid, "worker started");
                self.worker_event(WorkerEvent::Started);
            }
            WorkerDid::Start(Err(error)) => {
                tracing::error!(%error, program = %self.options.worker.program.display(), "cannot start the worker; retrying");
                self.worker_event(WorkerEvent::StartFailed);
            }
            WorkerDid::Said(frame) => {
                self.other_build = false;
                self.worker_event(WorkerEvent::Heard);
                self.worker_said(frame).await;
            }
            WorkerDid::Broke(error) => {
                tracing::error!(error = %with_sources(&error), "invalid message from the worker");
                self.worker_event(WorkerEvent::Broke);
            }
            WorkerDid::Exited(status) => {
                self.other_build = status.as_ref().is_ok_and(|status| status.code() == Some(OtherBuild::EXIT.into()));
                let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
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

fn moment() -> Moment {
    Moment { now: BootClock.now(), unix: BootClock.unix_now() }
}
