//! The worker's supervisor state machine: start, restart with backoff, heartbeat timeout and
//! shutdown.

use super::protocol::{HEARTBEAT_TIMEOUT, WORKER_GRACE, WORKER_STOP_TIMEOUT};
use lvs_base::{backoff::Backoff, clock::BootInstant};
use std::time::Duration;

/// The delay before a restart.
const BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(100), longest: Duration::from_secs(5) };
/// A worker that ran for this long resets the restart delay.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// Limit of the heartbeat timeout, which doubles after each hang. A slow machine with a quarter of
/// a million servers may really need the time.
const MAX_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(128);
/// A worker that ran for this long resets the heartbeat timeout.
const RESET_TIMEOUT_AFTER: Duration = Duration::from_mins(10);

/// An input of the supervisor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkerEvent {
    Started,
    StartFailed,
    /// Any message arrived from the worker.
    Heartbeat,
    /// A heartbeat is missing because the worker is short of CPU time or memory. That starts an
    /// outage, but a new worker would need even more of what this one lacks.
    KeptWaiting,
    /// The worker has the cluster configuration. Only this counts as recovery, because a
    /// crash-looping worker also sends heartbeats.
    Configured,
    /// The worker is running but unusable.
    ProtocolError,
    Exited,
    /// The guard is shutting down.
    Stop,
    /// A deadline passed.
    Tick,
}

/// An action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SupervisorEffect {
    /// Spawn the process and confirm with [`WorkerEvent::Started`] or [`WorkerEvent::StartFailed`].
    Start,
    RequestStop,
    /// Kill the worker, for this reason.
    Kill(&'static str),
    /// The worker has been down for too long, so healthier directors should take the VIPs. Emitted
    /// once per outage.
    BecomeLastResort,
    /// The worker has recovered from such an outage.
    BecomeHealthy,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Waiting to restart.
    Backoff {
        until: BootInstant,
    },
    /// Waiting for the driver to spawn the process.
    Starting,
    Running {
        since: BootInstant,
        last_heartbeat: BootInstant,
    },
    /// Killed, but not yet exited.
    Killed {
        since: BootInstant,
    },
    /// Asked to stop.
    Stopping {
        kill_at: BootInstant,
    },
    /// Killed during shutdown, but not yet exited.
    Ending,
    /// Exited during shutdown.
    Gone,
}

/// The duration of the current worker outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outage {
    None,
    /// Within the grace period; VIPs are still held.
    Since(BootInstant),
    /// Beyond the grace period; this node is the last resort.
    TooLong,
}

/// Supervises a guard's successive worker processes.
///
/// ```text
///      ╭───── start failed ────╮
///      ▼                       │
///   Backoff ──delay ends──▶ Starting ──▶ Running ──Stop──▶ Stopping ──timeout──▶ Ending
///      ▲                                  │   │                │                   │
///      ├──────────── exited ──────────────╯   │ hung, or       │ exited            │ exited
///      │                                      ▼ protocol error ▼                   │
///      ╰──────────── exited ─────────────── Killed            Gone ◀───────────────╯
/// ```
///
/// `Stop` leads from `Backoff` and `Starting` to `Gone`, and from `Killed` to `Ending`.
#[derive(Clone, Debug)]
pub struct Supervisor {
    phase: Phase,
    /// Exits and failed starts since a worker last ran for [`HEALTHY_AFTER`].
    failures: u32,
    /// The current heartbeat timeout.
    heartbeat_timeout: Duration,
    /// Time for a worker to exit.
    stop_timeout: Duration,
    outage: Outage,
    /// The outage is only a wait of the running worker, and so ends with its next message.
    is_kept_waiting: bool,
    /// Time of the last message from any worker, or else of the guard's start.
    alive_at: BootInstant,
    ever_responded: bool,
}

impl Supervisor {
    /// The first worker starts immediately.
    pub fn new(now: BootInstant) -> Self {
        Self {
            phase: Phase::Backoff { until: now },
            failures: 0,
            heartbeat_timeout: HEARTBEAT_TIMEOUT,
            stop_timeout: WORKER_STOP_TIMEOUT,
            outage: Outage::Since(now),
            is_kept_waiting: false,
            alive_at: now,
            ever_responded: false,
        }
    }

    /// Sets the lease duration. A stopping worker may need three to pass on the vote of a pair.
    pub fn set_lease(&mut self, ttl: Duration) {
        self.stop_timeout = WORKER_STOP_TIMEOUT + ttl * 3;
    }

    /// Handles one event and returns its effects in order.
    pub fn step(&mut self, event: WorkerEvent, now: BootInstant) -> Vec<SupervisorEffect> {
        match event {
            WorkerEvent::Started => self.on_started(now),
            WorkerEvent::StartFailed => self.schedule_restart(now, None),
            WorkerEvent::Heartbeat => return self.on_heartbeat(now),
            WorkerEvent::KeptWaiting => self.on_kept_waiting(now),
            WorkerEvent::Configured => return self.on_configured(),
            WorkerEvent::ProtocolError => return self.kill("protocol error", now),
            WorkerEvent::Exited => self.on_exited(now),
            WorkerEvent::Stop => return self.stop(now),
            WorkerEvent::Tick => return self.tick(now),
        }
        Vec::new()
    }

    /// Time of the next [`WorkerEvent::Tick`].
    pub fn deadline(&self) -> Option<BootInstant> {
        let grace_over = match self.outage {
            Outage::Since(since) => Some(since + WORKER_GRACE),
            Outage::None | Outage::TooLong => None,
        };
        let next = match self.phase {
            Phase::Backoff { until } => Some(until),
            Phase::Running { last_heartbeat, .. } => Some(last_heartbeat + self.heartbeat_timeout),
            Phase::Stopping { kill_at } => Some(kill_at),
            Phase::Ending | Phase::Gone => return None,
            Phase::Starting | Phase::Killed { .. } => None,
        };
        grace_over.into_iter().chain(next).min()
    }

    /// Returns true if a [`WorkerEvent::Tick`] would kill the worker for lack of a heartbeat.
    pub fn misses_heartbeat(&self, now: BootInstant) -> bool {
        matches!(self.phase, Phase::Running { last_heartbeat, .. }
            if now >= last_heartbeat + self.heartbeat_timeout)
    }

    /// Returns true once shutdown is complete.
    pub fn is_gone(&self) -> bool {
        self.phase == Phase::Gone
    }

    /// Returns true if any worker has ever sent a message.
    pub fn has_served(&self) -> bool {
        self.ever_responded
    }

    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. } | Phase::Stopping { .. })
    }

    /// Returns true if a worker responded recently enough that it may still recover. A
    /// crash-looping worker that responds each time counts: the guard's vote is still useful, and
    /// restarting the guard would not help.
    pub fn is_worker_alive(&self, now: BootInstant) -> bool {
        match self.phase {
            Phase::Stopping { .. } | Phase::Ending | Phase::Gone => true,
            Phase::Backoff { .. }
            | Phase::Starting
            | Phase::Running { .. }
            | Phase::Killed { .. } => now - self.alive_at < HEARTBEAT_TIMEOUT + WORKER_GRACE,
        }
    }

    fn on_started(&mut self, now: BootInstant) {
        match self.phase {
            Phase::Starting => self.phase = Phase::Running { since: now, last_heartbeat: now },
            Phase::Backoff { .. }
            | Phase::Running { .. }
            | Phase::Killed { .. }
            | Phase::Stopping { .. }
            | Phase::Ending
            | Phase::Gone => {}
        }
    }

    fn on_heartbeat(&mut self, now: BootInstant) -> Vec<SupervisorEffect> {
        if let Phase::Running { since, last_heartbeat } = &mut self.phase {
            *last_heartbeat = now;
            if now - *since >= RESET_TIMEOUT_AFTER {
                self.heartbeat_timeout = HEARTBEAT_TIMEOUT;
            }
            self.alive_at = now;
            self.ever_responded = true;
        }
        if std::mem::take(&mut self.is_kept_waiting) { self.on_configured() } else { Vec::new() }
    }

    fn on_kept_waiting(&mut self, now: BootInstant) {
        let Phase::Running { last_heartbeat, .. } = &mut self.phase else { return };
        *last_heartbeat = now;
        self.alive_at = now;
        if self.outage == Outage::None {
            self.outage = Outage::Since(now);
            self.is_kept_waiting = true;
        }
    }

    fn on_configured(&mut self) -> Vec<SupervisorEffect> {
        let Phase::Running { .. } = self.phase else { return Vec::new() };
        let outage = std::mem::replace(&mut self.outage, Outage::None);
        if outage == Outage::TooLong { vec![SupervisorEffect::BecomeHealthy] } else { Vec::new() }
    }

    fn on_exited(&mut self, now: BootInstant) {
        self.is_kept_waiting = false;
        match self.phase {
            Phase::Running { since, .. } | Phase::Killed { since } => {
                self.schedule_restart(now, Some(since))
            }
            Phase::Stopping { .. } | Phase::Ending => self.phase = Phase::Gone,
            Phase::Backoff { .. } | Phase::Starting | Phase::Gone => {}
        }
    }

    /// Schedules a restart. `since` is the last worker's start time, if it ran.
    fn schedule_restart(&mut self, now: BootInstant, since: Option<BootInstant>) {
        if since.is_some_and(|since| now - since >= HEALTHY_AFTER) {
            self.failures = 0;
        }
        self.failures = self.failures.saturating_add(1);
        self.phase = Phase::Backoff { until: now + BACKOFF.after(self.failures) };
        if self.outage == Outage::None {
            self.outage = Outage::Since(now);
        }
    }

    fn kill(&mut self, why: &'static str, now: BootInstant) -> Vec<SupervisorEffect> {
        match self.phase {
            Phase::Running { since, .. } => {
                self.phase = Phase::Killed { since };
                if self.outage == Outage::None {
                    self.outage = Outage::Since(now);
                }
            }
            Phase::Stopping { .. } => self.phase = Phase::Ending,
            Phase::Backoff { .. }
            | Phase::Starting
            | Phase::Killed { .. }
            | Phase::Ending
            | Phase::Gone => return Vec::new(),
        }
        vec![SupervisorEffect::Kill(why)]
    }

    fn stop(&mut self, now: BootInstant) -> Vec<SupervisorEffect> {
        match self.phase {
            Phase::Running { .. } => {
                self.phase = Phase::Stopping { kill_at: now + self.stop_timeout };
                vec![SupervisorEffect::RequestStop]
            }
            Phase::Killed { .. } => {
                self.phase = Phase::Ending;
                Vec::new()
            }
            Phase::Backoff { .. } | Phase::Starting => {
                self.phase = Phase::Gone;
                Vec::new()
            }
            Phase::Stopping { .. } | Phase::Ending | Phase::Gone => Vec::new(),
        }
    }

    fn tick(&mut self, now: BootInstant) -> Vec<SupervisorEffect> {
        let mut effects = Vec::new();
        if let Outage::Since(since) = self.outage
            && now >= since + WORKER_GRACE
        {
            self.outage = Outage::TooLong;
            effects.push(SupervisorEffect::BecomeLastResort);
        }
        match self.phase {
            Phase::Backoff { until } if now >= until => {
                self.phase = Phase::Starting;
                effects.push(SupervisorEffect::Start);
            }
            Phase::Running { .. } if self.misses_heartbeat(now) => {
                self.heartbeat_timeout = (self.heartbeat_timeout * 2).min(MAX_HEARTBEAT_TIMEOUT);
                effects.extend(self.kill("heartbeat timeout", now));
            }
            Phase::Stopping { kill_at } if now >= kill_at => {
                effects.extend(self.kill("shutdown timeout", now))
            }
            Phase::Backoff { .. }
            | Phase::Starting
            | Phase::Running { .. }
            | Phase::Killed { .. }
            | Phase::Stopping { .. }
            | Phase::Ending
            | Phase::Gone => {}
        }
        effects
    }
}

#[cfg(test)]
mod tests;
