//! The guard's loop: deadlines first, then signals, the worker, datagrams; one event a turn.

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
use crate::{
    base::errors::with_sources,
    clock::{BootClock, BootInstant, Clock},
    model::{Holding, Obstacles, Ownership, PublicKey, VipName},
};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};
use tokio::signal::unix::Signal;

/// Handing over is a removal and a few datagrams. A kernel that will not remove keeps the guard no longer than this; the address's lifetime does the rest.
const RETIRE_LIMIT: Duration = Duration::from_secs(1);

/// The running guard.
pub(super) struct EventLoop {
    options: GuardOptions,
    started: BootInstant,
    executor: Executor,
    /// What is on this node's interfaces.
    watch: Watch,
    /// The last turn was the kernel's, so that datagrams come first in the next one.
    has_looked: bool,
    vip_file: VipFile,
    timer: BootTimer,
    identity: Option<Identity>,
    /// What its datagrams are signed with.
    signs_as: Option<PublicKey>,
    leases: Option<Leases>,
    other_routers: OtherRouters,
    /// What the leases want done.
    acts: VecDeque<Effect>,
    clocks: Option<Clocks>,
    /// Which group an administrator moves from here, until another machine announces it.
    switchover: Option<Switchover>,
    /// Groups without a majority of the voters, as last logged.
    fallbacks: BTreeMap<VipName, FallbackStanding>,
    supervisor: Supervisor,
    workers: Workers,
    /// This worker said hello.
    greeted: bool,
    /// What it was last told of the ownership.
    told: Option<(Ownership, Obstacles, Option<String>)>,
    /// More has happened than datagrams that came and went, so that there may be something to tell.
    stirred: bool,
    /// The worker waits for [`ToWorker::Released`].
    leaving: bool,
    /// An administrator has taken the node out of service: until this guard ends, or the node leaves its cluster.
    withdrawn: bool,
    /// Why its member cannot start, as it says.
    not_started: Option<String>,
    /// The program on disk is of a build that does not understand this guard.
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

    /// Runs until a signal has ended it, or a second one has ended it at once.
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
                    tracing::warn!("second signal, ending at once");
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

    /// All arms are cancel-safe. In order of urgency, so that a VIP that is off is released before anything else is looked at, a flood of datagrams delays neither a
    /// deadline nor the worker, and one of changes in the kernel delays no datagram by more than a turn.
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

    /// Of what changes what others are told: leases and the watch say so themselves.
    fn rare_deadline(&self) -> Option<BootInstant> {
        let retired_by = self.stopping.filter(|stopping| !stopping.worker_told).map(|stopping| stopping.retired_by);
        let rare = [self.executor.deadline(), self.supervisor.deadline(), retired_by, self.report.deadline()];
        rare.into_iter().flatten().min()
    }

    /// Leases before anything else: a guard that wakes late removes first.
    async fn run_due(&mut self) -> Result<(), GuardError> {
        let now = BootClock.now();
        self.stirred |= self.rare_deadline().is_some_and(|deadline| deadline <= now);
        self.executor.listen_when_due(now).await?;
        if self.leases.as_ref().and_then(Leases::deadline).is_some_and(|deadline| deadline <= now) {
            // What has come in before counts: a router that was heard in time is not taken for dead.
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
        tracing::info!("guard stops");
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

    /// Nothing may be left on an interface, however the loop ended.
    async fn end(&mut self) {
        let left = self.leases.take().map(|leases| leases.places()).unwrap_or_default();
        self.executor.take_off_in_the_end(&left).await;
        if let Some(worker) = self.workers.running() {
            worker.kill();
        }
    }

    // Leases

    /// Never waits: whatever may take the kernel long comes back as [`Woken::Kernel`].
    fn lease_event(&mut self, event: LeaseEvent) {
        let Some(leases) = &mut self.leases else { return };
        leases.step(event, moment(), &mut self.acts);
        while let Some(act) = self.acts.pop_front() {
            self.stirred |= !act.is_routine();
            self.switchover.iter_mut().for_each(|switchover| switchover.begins_with(&act, BootClock.now()));
            let Some(result) = self.executor.perform(act) else { continue };
            // What cannot be done is told.
            self.stirred = true;
            leases.step(result, moment(), &mut self.acts);
        }
        self.executor.settle();
        self.switchover.take_if(|switchover| switchover.is_over(BootClock.now()));
        self.executor.arp.listen(&arp_interest(leases, self.switchover.as_ref()));
        self.executor.vrrp.listen(&leases.vrrp_interest());
        self.tell_vrrp_ears();
    }

    /// One of the guard's threads has done something.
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
        // What was not judged while addresses changed is now.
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
                // Outside of a cluster no worker ever has rules.
                WorkerOrder::BecomeLastResort | WorkerOrder::BecomeWell if self.leases.is_none() => {}
                WorkerOrder::BecomeLastResort => {
                    tracing::warn!("no worker for too long: vips go to directors that have theirs");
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
                tracing::error!(%error, program = %self.options.worker.program.display(), "cannot start the worker, trying again");
                self.worker_event(WorkerEvent::StartFailed);
            }
            WorkerDid::Said(frame) => {
                self.other_build = false;
                self.worker_event(WorkerEvent::Heard);
                self.worker_said(frame).await;
            }
            WorkerDid::Broke(error) => {
                tracing::error!(error = %with_sources(&error), "worker says what is not understood");
                self.worker_event(WorkerEvent::Broke);
            }
            WorkerDid::Exited(status) => {
                self.other_build = status.as_ref().is_ok_and(|status| status.code() == Some(OtherBuild::EXIT.into()));
                let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
                if self.stopping.is_some() {
                    tracing::info!(status, "worker ended");
                } else {
                    tracing::warn!(status, "worker ended, starting it again");
                }
                self.worker_event(WorkerEvent::Exited);
            }
        }
    }
}

fn moment() -> Moment {
    Moment { now: BootClock.now(), unix: BootClock.unix_now() }
}
