//! The worker's supervisor state machine: start, restart with backoff, heartbeat timeout and
//! shutdown.

use super::protocol::{WORKER_GRACE, WORKER_HUNG, WORKER_STOP};
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// First restart delay, which then doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A worker that ran for this long resets the restart delay.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// Limit of the heartbeat timeout, which doubles after each hang. A slow machine with a quarter of
/// a million servers may really need the time.
const MOST_PATIENCE: Duration = Duration::from_secs(128);
/// A worker that ran for this long resets the heartbeat timeout.
const CALM_AFTER: Duration = Duration::from_secs(600);

/// An input of the supervisor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkerEvent {
    Started,
    StartFailed,
    /// Any message arrived from the worker.
    Heard,
    /// The worker has the cluster configuration. Only this counts as recovery, because a
    /// crash-looping worker also sends heartbeats.
    Useful,
    /// The worker is running but unusable.
    Broke,
    Exited,
    /// The guard is shutting down.
    Stop,
    /// A deadline passed.
    Tick,
}

/// An action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WorkerOrder {
    /// Spawn the process and confirm with [`WorkerEvent::Started`] or [`WorkerEvent::StartFailed`].
    Start,
    AskToStop,
    /// Kill the worker, for this reason.
    Kill(&'static str),
    /// The worker has been down for too long, so healthier directors should take the VIPs. Emitted
    /// once per outage.
    BecomeLastResort,
    /// The worker has recovered from such an outage.
    BecomeWell,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Waiting to restart.
    Pausing { until: BootInstant },
    /// Waiting for the driver to spawn the process.
    Starting,
    Running { since: BootInstant, heard: BootInstant },
    /// Killed, but not yet exited.
    Killed { since: BootInstant },
    /// Asked to stop.
    Stopping { kill_at: BootInstant },
    /// Killed during shutdown, but not yet exited.
    Ending,
    /// Exited during shutdown.
    Gone,
}

/// The duration of the current worker outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Absence {
    None,
    /// Within the grace period; VIPs are still held.
    Since(BootInstant),
    /// Beyond the grace period; this node is the last resort.
    TooLong,
}

/// Supervises a guard's successive worker processes.
#[derive(Clone, Debug)]
pub struct Supervisor {
    phase: Phase,
    pause: Duration,
    /// The current heartbeat timeout.
    patience: Duration,
    absence: Absence,
    /// Time of the last message from any worker, or else of the guard's start.
    alive_at: BootInstant,
    spoken: bool,
}

impl Supervisor {
    /// The first worker starts immediately.
    pub fn new(now: BootInstant) -> Self {
        Self {
            phase: Phase::Pausing { until: now },
            pause: FIRST_PAUSE,
            patience: WORKER_HUNG,
            absence: Absence::Since(now),
            alive_at: now,
            spoken: false,
        }
    }

    /// Handles one event and returns its effects in order.
    pub fn step(&mut self, event: WorkerEvent, now: BootInstant) -> Vec<WorkerOrder> {
        match event {
            WorkerEvent::Started => self.started(now),
            WorkerEvent::StartFailed => self.ended(now, None),
            WorkerEvent::Heard => self.heard(now),
            WorkerEvent::Useful => return self.useful(),
            WorkerEvent::Broke => return self.kill("protocol error", now),
            WorkerEvent::Exited => self.exited(now),
            WorkerEvent::Stop => return self.stop(now),
            WorkerEvent::Tick => return self.tick(now),
        }
        Vec::new()
    }

    /// Time of the next [`WorkerEvent::Tick`].
    pub fn deadline(&self) -> Option<BootInstant> {
        let grace_over = match self.absence {
            Absence::Since(since) => Some(since + WORKER_GRACE),
            Absence::None | Absence::TooLong => None,
        };
        let next = match self.phase {
            Phase::Pausing { until } => Some(until),
            Phase::Running { heard, .. } => Some(heard + self.patience),
            Phase::Stopping { kill_at } => Some(kill_at),
            Phase::Ending | Phase::Gone => return None,
            Phase::Starting | Phase::Killed { .. } => None,
        };
        grace_over.into_iter().chain(next).min()
    }

    /// Returns true once shutdown is complete.
    pub fn is_gone(&self) -> bool {
        self.phase == Phase::Gone
    }

    /// Returns true if any worker has ever sent a message.
    pub fn has_served(&self) -> bool {
        self.spoken
    }

    pub fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running { .. } | Phase::Stopping { .. })
    }

    /// Returns true if a worker responded recently enough that it may still recover. A
    /// crash-looping worker that responds each time counts: the guard's vote is still useful, and
    /// restarting the guard would not help.
    pub fn is_tended(&self, now: BootInstant) -> bool {
        match self.phase {
            Phase::Stopping { .. } | Phase::Ending | Phase::Gone => true,
            Phase::Pausing { .. } | Phase::Starting | Phase::Running { .. } | Phase::Killed { .. } => {
                now - self.alive_at < WORKER_HUNG + WORKER_GRACE
            }
        }
    }

    fn started(&mut self, now: BootInstant) {
        match self.phase {
            Phase::Starting => self.phase = Phase::Running { since: now, heard: now },
            Phase::Pausing { .. }
            | Phase::Running { .. }
            | Phase::Killed { .. }
            | Phase::Stopping { .. }
            | Phase::Ending
            | Phase::Gone => {}
        }
    }

    fn heard(&mut self, now: BootInstant) {
        if let Phase::Running { since, heard } = &mut self.phase {
            *heard = now;
            if now - *since >= CALM_AFTER {
                self.patience = WORKER_HUNG;
            }
            (self.alive_at, self.spoken) = (now, true);
        }
    }

    fn useful(&mut self) -> Vec<WorkerOrder> {
        let Phase::Running { .. } = self.phase else { return Vec::new() };
        let absence = std::mem::replace(&mut self.absence, Absence::None);
        if absence == Absence::TooLong { vec![WorkerOrder::BecomeWell] } else { Vec::new() }
    }

    fn exited(&mut self, now: BootInstant) {
        match self.phase {
            Phase::Running { since, .. } | Phase::Killed { since } => self.ended(now, Some(since)),
            Phase::Stopping { .. } | Phase::Ending => self.phase = Phase::Gone,
            Phase::Pausing { .. } | Phase::Starting | Phase::Gone => {}
        }
    }

    /// Schedules a restart. `since` is the last worker's start time, if it ran.
    fn ended(&mut self, now: BootInstant, since: Option<BootInstant>) {
        if since.is_some_and(|since| now - since >= HEALTHY_AFTER) {
            self.pause = FIRST_PAUSE;
        }
        self.phase = Phase::Pausing { until: now + self.pause };
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        if self.absence == Absence::None {
            self.absence = Absence::Since(now);
        }
    }

    fn kill(&mut self, why: &'static str, now: BootInstant) -> Vec<WorkerOrder> {
        match self.phase {
            Phase::Running { since, .. } => {
                self.phase = Phase::Killed { since };
                if self.absence == Absence::None {
                    self.absence = Absence::Since(now);
                }
            }
            Phase::Stopping { .. } => self.phase = Phase::Ending,
            Phase::Pausing { .. } | Phase::Starting | Phase::Killed { .. } | Phase::Ending | Phase::Gone => return Vec::new(),
        }
        vec![WorkerOrder::Kill(why)]
    }

    fn stop(&mut self, now: BootInstant) -> Vec<WorkerOrder> {
        match self.phase {
            Phase::Running { .. } => {
                self.phase = Phase::Stopping { kill_at: now + WORKER_STOP };
                vec![WorkerOrder::AskToStop]
            }
            Phase::Killed { .. } => {
                self.phase = Phase::Ending;
                Vec::new()
            }
            Phase::Pausing { .. } | Phase::Starting => {
                self.phase = Phase::Gone;
                Vec::new()
            }
            Phase::Stopping { .. } | Phase::Ending | Phase::Gone => Vec::new(),
        }
    }

    fn tick(&mut self, now: BootInstant) -> Vec<WorkerOrder> {
        let mut orders = Vec::new();
        if let Absence::Since(since) = self.absence
            && now >= since + WORKER_GRACE
        {
            self.absence = Absence::TooLong;
            orders.push(WorkerOrder::BecomeLastResort);
        }
        match self.phase {
            Phase::Pausing { until } if now >= until => {
                self.phase = Phase::Starting;
                orders.push(WorkerOrder::Start);
            }
            Phase::Running { heard, .. } if now >= heard + self.patience => {
                self.patience = (self.patience * 2).min(MOST_PATIENCE);
                orders.extend(self.kill("heartbeat timeout", now));
            }
            Phase::Stopping { kill_at } if now >= kill_at => orders.extend(self.kill("shutdown timeout", now)),
            Phase::Pausing { .. }
            | Phase::Starting
            | Phase::Running { .. }
            | Phase::Killed { .. }
            | Phase::Stopping { .. }
            | Phase::Ending
            | Phase::Gone => {}
        }
        orders
    }
}

#[cfg(test)]
mod tests;
