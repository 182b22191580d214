//! The guard's event loop. Each turn handles one event, by priority: deadlines, signals, the
//! worker, datagrams.

use super::{
    arp_budget::Urgency,
    clock_report::ClockMonitor,
    effect::GuardEffect,
    error::{GuardError, SessionError},
    executor::Executor,
    group_state::FallbackRole,
    groups::{GroupEvent, Groups, Moment},
    io::{
        environment::OtherBuild,
        kernel_thread::Completion,
        notify::ServiceManager,
        privilege,
        socket::Incoming,
        vip_file::VipFile,
        watch::InterfaceWatcher,
        worker::{WorkerActivity, WorkerProcess},
        workers::Workers,
    },
    options::GuardOptions,
    other_routers::OtherRouters,
    problem::GuardProblem,
    protocol::{
        AddressDrift, ArpGrant, GroupSpec, OwnershipReport, PREPARE_STOP, ToGuard, ToWorker,
    },
    report::{GuardStatus, StatusReporter},
    supervisor::{Supervisor, SupervisorEffect, WorkerEvent},
    switchover::{SwitchoverTimer, arp_interest},
    unexpected_addresses::{UnexpectedAddress, UnexpectedAddresses},
};
use crate::lease::ArpKind;
use lvs_base::{
    clock::{BootClock, BootInstant, Clock, unix_ms},
    errors::with_sources,
    io::timer::BootTimer,
};
use lvs_model::{
    Fault, HoldBlockers, Holding, LeaseMembership, NodeId, Ownership, PublicKey, TimingProfile,
    VipName,
};
use lvs_transport::{
    datagram::{DatagramCipher, DatagramKind},
    files::next_session,
    node_key::NodeKey,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::signal::unix::Signal;

/// Time limit for releasing VIPs at shutdown, which normally takes one removal and a few datagrams.
/// If the kernel refuses, the addresses expire by their lifetime.
const RETIRE_LIMIT: Duration = Duration::from_secs(1);
/// Covers all other steps of a shutdown, like the unit's `TimeoutStopSec`.
const STOP_WITHOUT_UNITS: Duration = Duration::from_secs(15);

/// The running guard. It feeds I/O into the pure state machines and their effects to the executor.
///
/// ```text
///  timer, datagrams, ARP, VRRP ──▶ Groups ──effects──▶ Executor ──▶ sockets
///                                   ▲ ▲ ▲                 │
///  netlink ──▶ InterfaceMonitor ────╯ │ ╰─ completions ── address and fence threads
///  worker ───▶ Supervisor ────────────╯
/// ```
///
/// A graceful shutdown lets the other directors copy the connections, releases all VIPs, and then
/// stops the worker.
pub(super) struct EventLoop {
    options: GuardOptions,
    started: BootInstant,
    is_real_time: bool,
    executor: Executor,
    watcher: InterfaceWatcher,
    /// The last turn handled netlink events, so datagrams have priority in the next.
    netlink_was_last: bool,
    /// The last turn handled a datagram, so VRRP and ARP have priority in the next.
    datagram_was_last: bool,
    vip_file: VipFile,
    timer: BootTimer,
    identity: Option<GuardIdentity>,
    /// The profile of the last `Hello`, which is the one on disk.
    stored_timing: TimingProfile,
    /// The key that signs this guard's datagrams.
    signing_key: Option<PublicKey>,
    groups: Option<Groups>,
    other_routers: OtherRouters,
    /// Pending effects of the leases.
    effects: VecDeque<GuardEffect>,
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
    last_sent: Option<OwnershipReport>,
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

/// Progress of a graceful shutdown.
#[derive(Clone, Copy)]
struct Stopping {
    /// VIPs are still held while other directors copy the connections.
    is_preparing: bool,
    /// Deadline for that copy, and afterwards for the handover.
    retired_by: BootInstant,
    /// The handover is over, and the worker was told to stop.
    worker_stopping: bool,
}

enum Wakeup {
    Deadline,
    Terminate,
    Reload,
    Worker(WorkerActivity),
    /// A helper thread completed a request.
    Kernel(Completion),
    /// Netlink reported interface or address changes.
    Network,
    /// A watched ARP or neighbour discovery frame arrived.
    Arp,
    /// A VRRP packet arrived.
    Vrrp,
    Datagram(Option<Incoming>),
}

/// This node's identity, from the worker's `Hello`.
#[derive(Clone, PartialEq, Eq, Debug)]
struct GuardIdentity {
    id: NodeId,
    cluster_id: String,
}

impl EventLoop {
    pub(super) fn new(
        options: GuardOptions,
        executor: Executor,
        vip_file: VipFile,
        workers: Workers,
    ) -> std::io::Result<Self> {
        let started = BootClock.now();
        let manager = ServiceManager::from_environment();
        Ok(Self {
            watcher: InterfaceWatcher::open(options.listen.ip(), started)?,
            netlink_was_last: false,
            datagram_was_last: false,
            workers,
            options,
            started,
            is_real_time: privilege::is_real_time(),
            executor,
            vip_file,
            timer: BootTimer::new()?,
            identity: None,
            stored_timing: TimingProfile::default(),
            signing_key: None,
            groups: None,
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
            self.datagram_was_last = matches!(wakeup, Wakeup::Datagram(_));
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
                Wakeup::Datagram(Some(incoming)) => self.on_datagram(incoming),
            }
        }
        self.clean_up().await;
        Ok(())
    }

    /// Waits for the next event. All arms are cancel-safe and ordered by urgency: a removed VIP is
    /// released first, a datagram flood delays neither deadlines nor the worker, and datagrams take
    /// turns with netlink, VRRP and ARP.
    async fn wait(
        &mut self,
        [terminate, interrupt, hang_up]: &mut [Signal; 3],
    ) -> Result<Wakeup, GuardError> {
        let deadline = self.deadline();
        Ok(tokio::select! {
            biased;
            waited = self.timer.until(deadline) => {
                waited.map(|()| Wakeup::Deadline).map_err(GuardError::Runtime)?
            }
            Some(done) = self.executor.completions.recv() => Wakeup::Kernel(done),
            _ = terminate.recv() => Wakeup::Terminate,
            _ = interrupt.recv() => Wakeup::Terminate,
            _ = hang_up.recv() => Wakeup::Reload,
            activity = self.workers.next() => Wakeup::Worker(activity),
            result = self.watcher.readable(), if !self.netlink_was_last => {
                result.map(|()| Wakeup::Network).map_err(GuardError::Runtime)?
            }
            () = self.executor.vrrp.readable(), if self.datagram_was_last => Wakeup::Vrrp,
            () = self.executor.arp.readable(), if self.datagram_was_last => Wakeup::Arp,
            incoming = self.executor.socket.receive() => Wakeup::Datagram(incoming),
            result = self.watcher.readable(), if self.netlink_was_last => {
                result.map(|()| Wakeup::Network).map_err(GuardError::Runtime)?
            }
            () = self.executor.vrrp.readable(), if !self.datagram_was_last => Wakeup::Vrrp,
            () = self.executor.arp.readable(), if !self.datagram_was_last => Wakeup::Arp,
        })
    }

    fn deadline(&self) -> Option<BootInstant> {
        let groups = self.groups.as_ref().and_then(Groups::deadline);
        let watcher = self.watcher.deadline(self.executor.is_busy());
        let announcer = self.executor.announcer.deadline(&self.executor.arp_budget);
        [groups, announcer, watcher, self.slow_deadline()].into_iter().flatten().min()
    }

    /// Deadlines that may change the reported state. Leases and the interface watcher set `dirty`
    /// themselves.
    fn slow_deadline(&self) -> Option<BootInstant> {
        let retired_by = self
            .stopping
            .filter(|stopping| !stopping.worker_stopping)
            .map(|stopping| stopping.retired_by);
        let deadlines = [
            self.executor.deadline(),
            self.supervisor.deadline(),
            retired_by,
            self.report.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Handles due deadlines. Leases come first, so that a guard that wakes late removes its VIPs
    /// first.
    async fn run_due(&mut self) -> Result<(), GuardError> {
        let now = BootClock.now();
        self.dirty |= self.slow_deadline().is_some_and(|deadline| deadline <= now);
        self.executor.listen_when_due(now).await?;
        if self.groups.as_ref().and_then(Groups::deadline).is_some_and(|deadline| deadline <= now) {
            // Read queued advertisements first, so that a Master that advertised in time is not
            // declared down.
            self.receive_vrrp();
            self.group_event(GroupEvent::Tick);
        }
        self.executor.announcer.send_due(&mut self.executor.arp_budget);
        self.check_interfaces_if_due(now);
        if self.supervisor.misses_heartbeat(now)
            && self.workers.running().is_some_and(WorkerProcess::is_kept_waiting)
        {
            tracing::warn!("the worker is short of CPU time or memory; waiting for it");
            self.worker_event(WorkerEvent::KeptWaiting);
        }
        if self.supervisor.deadline().is_some_and(|deadline| deadline <= now) {
            self.worker_event(WorkerEvent::Tick);
        }
        if self
            .stopping
            .is_some_and(|stopping| now >= stopping.retired_by || !self.supervisor.is_running())
        {
            self.retire_to_stop();
        }
        let all_retired = self.groups.as_ref().is_none_or(Groups::all_retired);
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
            // Only now, because a virtual router resigns from the monitor's source address.
            if !self.withdrawn {
                self.monitor_groups(&[]);
            }
            self.send(ToWorker::Released);
        }
        Ok(())
    }

    fn begin_stopping(&mut self) {
        tracing::info!("guard shutting down");
        self.manager.stopping();
        let units = self.options.unit_stop_time;
        if !units.is_zero() {
            self.manager.extend_timeout(units + STOP_WITHOUT_UNITS);
        }
        self.stopping = Some(Stopping {
            is_preparing: true,
            retired_by: BootClock.now() + PREPARE_STOP + units,
            worker_stopping: false,
        });
        let holds = self
            .groups
            .as_ref()
            .is_some_and(|groups| groups.ownership().values().any(Holding::is_held));
        let has_worker = self.greeted && self.not_started.is_none();
        // Also on a standby, whose scripts would otherwise see a retiring FAULT as BACKUP.
        if has_worker {
            self.send(ToWorker::AboutToStop);
        }
        if !(holds && has_worker) {
            self.retire_to_stop();
        }
    }

    fn retire_to_stop(&mut self) {
        if let Some(stopping) = self.stopping.as_mut().filter(|stopping| stopping.is_preparing) {
            stopping.is_preparing = false;
            stopping.retired_by = BootClock.now() + RETIRE_LIMIT;
            self.group_event(GroupEvent::RetireAll);
        }
    }

    /// Removes all remaining addresses, however the loop ended.
    async fn clean_up(&mut self) {
        let remaining = self.groups.take().map_or_default(|groups| groups.places());
        self.executor.remove_remaining(&remaining).await;
        if let Some(worker) = self.workers.running() {
            worker.kill();
        }
    }

    // --- Groups ---

    fn on_datagram(&mut self, incoming: Incoming) {
        let Some(groups) = &mut self.groups else { return };
        if groups.admits(incoming.from, incoming.messages.len(), incoming.at) {
            self.compare_clocks(&incoming);
            let Incoming { from, source, messages, .. } = incoming;
            self.group_event(GroupEvent::Received { from, source, messages });
        }
    }

    /// Never blocks. Slow kernel work completes later as [`Wakeup::Kernel`].
    fn group_event(&mut self, event: GroupEvent) {
        let Some(groups) = &mut self.groups else { return };
        groups.step(event, current_moment(), &mut self.effects);
        while let Some(effect) = self.effects.pop_front() {
            self.dirty |= !effect.is_routine();
            self.switchover
                .iter_mut()
                .for_each(|switchover| switchover.observe_effect(&effect, BootClock.now()));
            let Some(result) = self.executor.perform(effect) else { continue };
            // A failed effect may need reporting.
            self.dirty |=
                !matches!(result, GroupEvent::Unsolicited { .. } | GroupEvent::ProbeHeldBack(_));
            groups.step(result, current_moment(), &mut self.effects);
        }
        self.dirty |= groups.take_hearing_changed();
        self.dirty |= groups.take_tenure_ended();
        self.executor.flush();
        self.switchover.take_if(|switchover| switchover.is_over(BootClock.now()));
        self.executor.arp.listen(&arp_interest(groups, self.switchover.as_ref()));
        self.executor.vrrp.listen(&groups.vrrp_interest());
        self.sync_vrrp_listeners();
    }

    /// Handles a completion from a helper thread.
    fn on_kernel_completion(&mut self, done: Completion) -> Result<(), GuardError> {
        let is_dump = matches!(done, Completion::Listed(_));
        match &done {
            Completion::Listed(listed) => self.watcher.finish_dump(listed.clone(), BootClock.now()),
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
            self.group_event(event);
        }
        // Address checks were deferred while changes were in progress.
        if is_dump || !self.executor.is_busy() {
            self.check_interfaces();
        }
        Ok(())
    }

    // --- Worker supervision ---

    fn worker_event(&mut self, event: WorkerEvent) {
        for command in self.supervisor.step(event, BootClock.now()) {
            match command {
                SupervisorEffect::Start => {
                    self.greeted = false;
                    self.leaving = false;
                    self.not_started = None;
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
                    if self.groups.is_none() => {}
                SupervisorEffect::BecomeLastResort => {
                    tracing::warn!(
                        "worker down for too long; handing VIPs to directors with a running worker"
                    );
                    self.group_event(GroupEvent::WorkerAlive(false));
                }
                SupervisorEffect::BecomeHealthy => self.group_event(GroupEvent::WorkerAlive(true)),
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
                tracing::error!(
                    %error, program = %self.options.worker.program.display(),
                    "cannot start the worker; retrying"
                );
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
                self.group_event(GroupEvent::WorkerExited);
                self.worker_event(WorkerEvent::Exited);
            }
        }
    }

    // --- Messages from the worker ---

    async fn on_worker_message(&mut self, frame: ToGuard) {
        match frame {
            ToGuard::Beat => (),
            ToGuard::Hello { id, cluster_id, timing, node_key } => {
                self.on_hello(GuardIdentity { id, cluster_id }, timing, &node_key.0).await;
            }
            ToGuard::PeerKeys { keyring, members } => {
                self.executor.socket.set_peer_keys(&keyring, &members);
                let listening =
                    members.into_iter().map(|(node, (address, _))| (node, address)).collect();
                self.group_event(GroupEvent::Members(listening));
            }
            ToGuard::Membership(membership) => {
                // Acknowledge only after the voter has the membership. Without an identity there is
                // no voter, so nothing is granted.
                let id = membership.id;
                self.set_clock_voters(&membership);
                self.group_event(GroupEvent::Membership(membership));
                self.send(ToWorker::MembershipKnown(id));
            }
            ToGuard::Groups(specs) => {
                self.worker_event(WorkerEvent::Configured);
                let vips = specs.iter().flat_map(|spec| &spec.group.addresses);
                self.executor.arp_budget.ipv4_vips = vips.filter(|vip| vip.is_ipv4()).count();
                // A foreign VRID may now belong to a group.
                self.other_routers = OtherRouters::default();
                if self.groups.as_ref().is_some_and(|groups| groups.starts_transition(&specs)) {
                    // The monitor would remove an adopted address, or a MASTER's source.
                    self.group_event(GroupEvent::Groups(specs.clone()));
                    self.monitor_groups(&specs);
                } else {
                    self.monitor_groups(&specs);
                    self.group_event(GroupEvent::Groups(specs));
                }
            }
            ToGuard::LivingDirectors(living) => {
                self.group_event(GroupEvent::LivingDirectors(living))
            }
            ToGuard::Adopt(groups) => self.group_event(GroupEvent::Adopt(groups)),
            ToGuard::Announce(groups) => self.announce_again(&groups),
            ToGuard::NotStarted(why) => self.not_started = why,
            ToGuard::Ready(ready) => self.group_event(GroupEvent::Ready(ready)),
            ToGuard::Fitness(fitness) => self.group_event(GroupEvent::Fitness(fitness)),
            ToGuard::SwitchOver { group, to } => self.switch_over(group, to),
            ToGuard::Timing(timing) => self.change_timing(timing),
            ToGuard::ArpFrames { interface, wanted, new_vips } => {
                self.grant_arp_frames(interface, wanted, new_vips)
            }
            ToGuard::Settings { log, unit_stop_time, arp_limit } => {
                self.executor.arp_budget.configured = arp_limit;
                lvs_base::log_filter::set(&log);
                self.options.unit_stop_time = unit_stop_time;
            }
            ToGuard::DuplicateHosts(duplicate_hosts) => {
                self.executor.arp.duplicate_hosts = duplicate_hosts
            }
            ToGuard::MayStop => self.retire_to_stop(),
            ToGuard::Leave => {
                tracing::info!("leaving the cluster; releasing all VIPs");
                self.leaving = true;
                self.withdrawn = false;
                self.group_event(GroupEvent::RetireAll);
            }
            ToGuard::Withdraw => {
                tracing::info!("node withdrawn by an operator; releasing all VIPs");
                self.leaving = true;
                self.withdrawn = true;
                self.group_event(GroupEvent::RetireAll);
            }
        }
    }

    fn grant_arp_frames(&mut self, interface: u32, wanted: u16, new_vips: usize) {
        let holds_all = self.groups.as_ref().is_some_and(Groups::holds_all);
        let urgency = if holds_all { Urgency::Routine } else { Urgency::Background };
        let now = BootClock.now();
        let budget = &mut self.executor.arp_budget;
        let is_free = budget.is_lifted_by(new_vips);
        let frames =
            (0..wanted).take_while(|_| is_free || budget.take(interface, urgency, now)).count();
        let sender = self.watcher.monitor.own_ipv4(interface);
        self.send(ToWorker::ArpGranted(ArpGrant { frames, sender }));
    }

    async fn on_hello(&mut self, identity: GuardIdentity, timing: TimingProfile, node_key: &[u8]) {
        // The worker may see the node's address appear before the guard does. Sweep leftovers
        // before holding anything.
        if !self.executor.listen().await.unwrap_or(false) {
            return self.worker_event(WorkerEvent::ProtocolError);
        }
        if let Err(error) = self.start_session(&identity, node_key) {
            tracing::error!(
                error = %with_sources(&error),
                "cannot start a lease session for this node"
            );
            return self.worker_event(WorkerEvent::ProtocolError);
        }
        self.greeted = true;
        self.last_sent = None;
        self.watcher.last_sent = None;
        let is_new_timing = std::mem::replace(&mut self.stored_timing, timing) != timing;
        if self.identity.as_ref() == Some(&identity) {
            if is_new_timing {
                self.change_timing(timing);
            }
            if self.stopping.is_none() && !self.withdrawn {
                self.group_event(GroupEvent::Resume);
            }
            return;
        }
        // The node or cluster changed, so earlier leases and promises do not apply.
        let remaining = self.groups.take().map_or_default(|groups| groups.places());
        self.executor.remove_remaining(&remaining).await;
        // A previous guard's promises predate this guard's start. This guard's own may be as recent
        // as now.
        let quiet_since = if self.identity.is_none() { self.started } else { BootClock.now() };
        tracing::info!(
            cluster = identity.cluster_id, %timing,
            "guard joined the lease protocol"
        );
        let mut groups = Groups::new(identity.id, timing, quiet_since, rand::random());
        groups.delay_vrrp(self.options.vrrp_delays.end(self.started));
        self.groups = Some(groups);
        self.supervisor.set_lease(timing.ttl());
        self.clocks = Some(ClockMonitor::new(identity.id));
        self.identity = Some(identity);
        if self.withdrawn {
            self.group_event(GroupEvent::RetireAll);
        }
    }

    fn change_timing(&mut self, timing: TimingProfile) {
        self.supervisor.set_lease(timing.ttl());
        self.group_event(GroupEvent::Timing(timing));
    }

    /// Keeps the session if the identity is unchanged. A new one would add a round trip to the next
    /// renewal.
    fn start_session(
        &mut self,
        identity: &GuardIdentity,
        node_key: &[u8],
    ) -> Result<(), SessionError> {
        let key = NodeKey::from_pkcs8(node_key)?;
        let public = key.public();
        if self.identity.as_ref() == Some(identity) && self.signing_key == Some(public) {
            return Ok(());
        }
        let unix_ms = unix_ms(BootClock.unix_now());
        let session = next_session(&self.options.data_dir, "guard", unix_ms)?;
        self.executor.socket.set_session(DatagramCipher::new(
            DatagramKind::Lease,
            &identity.cluster_id,
            identity.id,
            session,
            Arc::new(key),
        ));
        self.signing_key = Some(public);
        Ok(())
    }

    // --- Interfaces ---

    /// Evaluates the interfaces and acts on the result. Does nothing until all netlink events are
    /// read, or if nothing changed, as after an address refresh.
    fn check_interfaces(&mut self) {
        let now = BootClock.now();
        let is_busy = self.executor.is_busy();
        let is_current = self.watcher.catch_up(now);
        if let Some(interest) = self.watcher.start_dump(now)
            && let Err(error) = self.executor.list(interest)
        {
            self.watcher.finish_dump(Err(error.to_string()), now);
        }
        self.watcher.update_macs(&mut self.executor.arp.own_macs);
        if !is_current || !self.watcher.monitor.has_changes(is_busy, now) {
            return;
        }
        self.dirty = true;
        self.executor.arp.senders = self.watcher.monitor.arp_senders();
        let Some(groups) = &self.groups else { return };
        let assessment = self.watcher.monitor.assess(&groups.claims(), is_busy, now);
        if *groups.blocked_links() != assessment.blocked {
            log_links(groups.blocked_links(), &assessment.blocked);
            self.group_event(GroupEvent::Links(assessment.blocked));
        }
        for group in assessment.to_restore {
            self.group_event(GroupEvent::NeedsRestore(group));
        }
        self.executor
            .announcer
            .announce_soon(&assessment.to_announce, &mut self.executor.arp_budget);
        for unexpected in assessment.unexpected {
            self.executor.remove_unexpected(unexpected);
        }
        self.sync_vrrp_sources();
    }

    fn check_interfaces_if_due(&mut self, now: BootInstant) {
        if self.watcher.deadline(self.executor.is_busy()).is_some_and(|deadline| deadline <= now) {
            self.check_interfaces();
        }
    }

    /// Call before the leases get the groups. Their startup removal would otherwise delete an
    /// unexpected address without reporting it.
    fn monitor_groups(&mut self, specs: &[GroupSpec]) {
        let Some(identity) = &self.identity else { return };
        self.watcher.set_groups(specs, identity.id, BootClock.now());
        self.check_interfaces();
        // A source that is known already does not wait for a new dump.
        self.sync_vrrp_sources();
    }

    /// Handles the result of removing an unexpected address.
    fn on_unexpected_removed(
        &mut self,
        unexpected: &UnexpectedAddress,
        result: Result<(), String>,
    ) {
        let UnexpectedAddress { group, address, interface } = unexpected;
        let attempts =
            self.watcher.monitor.record_removal(unexpected, result.clone(), BootClock.now());
        let is_recurring = UnexpectedAddresses::is_recurring(attempts);
        if result.is_ok() {
            let step = format!("remove {address} from {interface}");
            let found = format!("{address} on {interface}");
            self.send_drift(AddressDrift { step, found });
        }
        match result {
            Err(why) => {
                tracing::error!(
                    vip = %group, %address, interface, error = why, attempts,
                    "cannot remove a VIP that another program added; retrying"
                );
            }
            Ok(()) if is_recurring => {
                tracing::error!(
                    vip = %group, %address, interface, attempts,
                    "another program keeps adding the VIP; removed it and backing off"
                );
            }
            Ok(()) => {
                tracing::warn!(
                    vip = %group, %address, interface, attempts,
                    "removed a VIP that another program added"
                );
            }
        }
    }

    /// Sent on every change and after `Hello`.
    fn send_problems(&mut self) {
        let clocks = self.clocks.as_ref().map_or_default(ClockMonitor::problems);
        let routers = self
            .groups
            .iter()
            .flat_map(|groups| groups.vrrp_send_problems().chain(groups.vrrp_mismatches()));
        let notes = self.other_routers.notes(BootClock.now());
        let machine =
            self.watcher.monitor.problems().into_iter().chain(self.executor.fence_fallback.clone());
        let is_candidate = self.groups.as_ref().is_some_and(Groups::is_candidate);
        let priority = (is_candidate && !self.is_real_time).then_some(GuardProblem::NotRealTime);
        let problems: Vec<_> =
            clocks.into_iter().chain(machine).chain(routers).chain(notes).chain(priority).collect();
        if self.greeted && self.watcher.last_sent.as_ref() != Some(&problems) {
            self.watcher.last_sent = Some(problems.clone());
            self.send(ToWorker::Problems(problems));
        }
    }

    // --- Reception, fallback mode and switchover ---

    /// Reads pending ARP and neighbour discovery frames.
    fn receive_arp(&mut self) {
        let Some(groups) = &self.groups else { return };
        let lease_interest = groups.arp_interest();
        let frames = self.executor.arp.take(&arp_interest(groups, self.switchover.as_ref()));
        for (interface, question) in frames.questions {
            let vip = question.vip.into();
            if groups.answers_for(&interface, vip) {
                let virtual_mac = self.executor.announcer.virtual_mac(vip);
                self.executor.arp.reply(interface, question, virtual_mac);
            }
        }
        for (interface, vip) in frames.probes {
            // This node has replied. That displaces only routine frames, since anyone can ask.
            if self.executor.announcer.backlog.is_announced(vip) {
                self.executor.arp_budget.take(interface, Urgency::Routine, BootClock.now());
            }
        }
        for (group, kind) in frames.for_vips {
            self.check_switchover_done(&group, kind);
            if lease_interest
                .values()
                .flat_map(|vips| vips.values())
                .any(|concerned| *concerned == group)
            {
                self.group_event(GroupEvent::Arp(group, kind));
            }
        }
        // Last, so that a director that is due cannot claim a VIP whose owner has just answered.
        if !frames.heard_on.is_empty() {
            self.group_event(GroupEvent::Heard(frames.heard_on));
        }
    }

    /// Logs groups that enter or leave fallback mode. The address thread logs the address changes.
    fn log_fallbacks(&mut self) {
        let now = self.groups.as_ref().map_or_default(Groups::fallbacks);
        let before = std::mem::take(&mut self.fallbacks);
        for (group, role) in now.iter().filter(|(group, _)| !before.contains_key(*group)) {
            match role {
                FallbackRole::Holding => {
                    tracing::warn!(vip = %group, "lease quorum lost; holding the VIP in fallback mode")
                }
                FallbackRole::Electing => tracing::warn!(
                    vip = %group,
                    "lease quorum lost; electing the active director in fallback mode"
                ),
            }
        }
        for (group, was) in before.iter().filter(|(group, _)| !now.contains_key(*group)) {
            match was {
                FallbackRole::Holding => {
                    tracing::info!(vip = %group, "fallback mode ended; this node was active")
                }
                FallbackRole::Electing => tracing::info!(vip = %group, "fallback mode ended"),
            }
        }
        self.fallbacks = now;
    }

    /// Only the latest switchover is timed.
    fn switch_over(&mut self, group: VipName, to: NodeId) {
        tracing::info!(vip = %group, "switchover started");
        let held = self
            .groups
            .as_ref()
            .and_then(|groups| groups.claims().held.remove(&group))
            .unwrap_or_default();
        self.switchover = Some(SwitchoverTimer::new(&group, held, BootClock.now()));
        self.group_event(GroupEvent::SwitchOver { group, to });
    }

    /// Completes the switchover if this frame is another machine's claim of the VIP.
    fn check_switchover_done(&mut self, group: &VipName, kind: ArpKind) {
        let seen = self
            .switchover
            .as_ref()
            .and_then(|switchover| switchover.gap(group, kind, BootClock.now()));
        if let Some(gap) = seen {
            self.switchover = None;
            // Close the socket now, unless it is still needed. Unread frames would keep waking the
            // loop.
            if let Some(groups) = &self.groups {
                self.executor.arp.listen(&groups.arp_interest());
            }
            tracing::info!(
                vip = %group, micros = gap.as_micros(),
                "switchover complete: another host announced the VIP"
            );
            self.send(ToWorker::SwitchedOver { group: group.clone(), gap });
        }
    }

    // --- VRRP ---

    /// Reads pending advertisements and updates the listener state.
    fn receive_vrrp(&mut self) {
        let adverts = self.executor.vrrp.take();
        // A router whose socket just failed must not declare the Master down.
        self.sync_vrrp_listeners();
        if !self.executor.vrrp.is_open() {
            return;
        }
        for advert in adverts {
            let Some(groups) = &self.groups else { break };
            // Any host on the network can flood these, so filter before stepping the leases.
            if groups.wants_advert(&advert) {
                self.dirty = true;
                self.group_event(GroupEvent::VrrpReceived(advert));
            } else if !groups.has_vrid(&advert.interface, advert.vrid) {
                self.dirty |= self.other_routers.record(advert, BootClock.now());
            }
        }
        if let Some(groups) = &self.groups {
            self.executor.vrrp.log_mismatches(
                groups.vrrp_mismatches().map(|problem| Fault::from(problem).to_string()),
            );
        }
    }

    /// Reports changed listeners. A socket counts only once it has joined the multicast group.
    fn sync_vrrp_listeners(&mut self) {
        let listeners = self.executor.vrrp.listeners();
        if self.groups.as_ref().is_some_and(|groups| *groups.vrrp_listeners() != listeners) {
            self.dirty = true;
            self.group_event(GroupEvent::VrrpListeners(listeners));
        }
    }

    fn sync_vrrp_sources(&mut self) {
        let sources = self.watcher.monitor.vrrp_sources();
        if self.groups.as_ref().is_some_and(|groups| *groups.vrrp_sources() != sources) {
            self.group_event(GroupEvent::VrrpSources(sources));
        }
    }

    // --- Clock rates ---

    /// Call before handling the datagram's messages.
    fn compare_clocks(&mut self, incoming: &Incoming) {
        let Some(clocks) = &mut self.clocks else { return };
        let Incoming { from, session, stamp, at, .. } = incoming;
        if clocks.rates.record(*from, *session, *stamp, *at) {
            self.dirty = true;
            if let Some(own) = clocks.log_changes(|node| self.executor.socket.address_of(node)) {
                self.group_event(GroupEvent::Clock(own));
            }
        }
    }

    fn set_clock_voters(&mut self, membership: &LeaseMembership) {
        if let Some(clocks) = &mut self.clocks {
            clocks.rates.set_voters(membership.all_voters().collect());
        }
    }

    // --- Publishing state ---

    /// Publishes whatever has changed.
    fn publish_state(&mut self) {
        self.record_placements();
        self.log_fallbacks();
        let groups = self.groups.as_ref();
        let report = OwnershipReport {
            ownership: groups.map_or_default(Groups::ownership),
            tenures: groups.map_or_default(Groups::tenures),
            blockers: groups.map_or_default(Groups::blockers),
            silent: groups.map_or_default(Groups::silent_interfaces),
            fence_error: self.executor.fence_error(),
        };
        self.notify_manager(&report.ownership);
        self.send_ownership(report);
        self.send_problems();
    }

    /// Sent on every change and after `Hello`.
    fn send_ownership(&mut self, report: OwnershipReport) {
        if self.greeted && self.last_sent.as_ref() != Some(&report) {
            self.last_sent = Some(report.clone());
            self.send(ToWorker::Ownership(report));
        }
    }

    /// Best effort: drift is also logged, in case the worker is not ready or is backlogged.
    fn send_drift(&mut self, drift: AddressDrift) {
        if let Some(worker) = self.workers.running().filter(|_| self.greeted) {
            worker.send_if_room(ToWorker::Drift(drift));
        }
    }

    /// Sends status changes and watchdog pings.
    fn notify_manager(&mut self, held: &Ownership) {
        let now = BootClock.now();
        let waits_for = self.not_started.clone().or_else(|| self.executor.waits_for());
        let status = GuardStatus {
            served: self.supervisor.has_served(),
            worker_alive: self.supervisor.is_worker_alive(now),
            worker: self.supervisor.is_running(),
            other_build: self.other_build,
            withdrawn: self.withdrawn,
            cluster: self.identity.as_ref().map(|identity| identity.cluster_id.as_str()),
            not_started: waits_for.as_deref(),
            held,
        };
        let notifications = self.report.step(status, now);
        self.manager.notify(&notifications);
    }

    fn send(&mut self, message: ToWorker) {
        let Some(worker) = self.workers.running() else { return };
        if let Err(error) = worker.send(message) {
            tracing::warn!(%error, "killing the worker");
            worker.kill();
        }
    }

    /// Queues another announcement of these groups, if held, for the loop's next turn.
    fn announce_again(&mut self, wanted: &BTreeSet<VipName>) {
        let held = self.groups.as_ref().map_or_default(|groups| groups.claims().held);
        let places =
            held.iter().filter(|(group, _)| wanted.contains(*group)).flat_map(|(_, places)| places);
        self.executor.announcer.queue.push(places);
    }

    fn record_placements(&mut self) {
        // Until the startup sweep, the file must keep listing the previous run's addresses.
        if self.executor.waits_for().is_none() {
            let places = self.groups.as_ref().map_or_default(Groups::places);
            self.vip_file.set(&places);
        }
    }
}

fn current_moment() -> Moment {
    Moment { now: BootClock.now(), unix: BootClock.unix_now() }
}

fn log_links(before: &HoldBlockers, now: &HoldBlockers) {
    for (group, why) in now.iter().filter(|(group, why)| before.get(*group) != Some(why)) {
        tracing::warn!(vip = %group, why, "interface unusable; leaving the VIP to other directors");
    }
    for group in before.keys().filter(|group| !now.contains_key(*group)) {
        tracing::info!(vip = %group, "VIP interface is usable again");
    }
}
