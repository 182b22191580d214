//! The state machine of one observed target: when to probe it, and what to publish.

use super::{
    assign::Assignment,
    hysteresis::{Grade, Hysteresis},
    schedule,
};
use lvs_model::{shared::Shared, CheckKind, Weight, verdict::{Cause, Finding, Observation, Reason}};
use lvs_base::clock::{BootInstant, BothClocks, unix_ms};
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// A failure that took at least this long includes its duration, since the delay may be the
/// problem.
const LATE: Duration = Duration::from_millis(100);

/// The result of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeResult {
    pub grade: Grade,
    /// The result without figures that vary between probes: `200`, `connection refused`.
    pub what: Reason,
    /// The weight reported for the server. `None` means the configured weight.
    pub weight: Option<Weight>,
    pub took: Duration,
}

impl ProbeResult {
    /// The result with its duration: `200 in 1 ms`, `status 503, expected 200-299 (after 812 ms)`.
    pub fn reason(&self) -> Reason {
        // A timeout already states its duration.
        let is_late = self.took >= LATE && !self.what.causes().iter().any(|cause| matches!(cause, Cause::Timeout { .. }));
        match self.grade {
            Grade::Failed if is_late => Cause::FailedAfter(self.what.clone(), self.took.as_millis()).into(),
            Grade::Passed => Cause::PassedIn(self.what.clone(), self.took.as_millis().max(1)).into(),
            Grade::Failed | Grade::NotAsked | Grade::Unable => self.what.clone(),
        }
    }
}

/// An input of an [`Observer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEvent {
    /// The deadline has expired.
    Due,
    /// A probe of another target with the same check is starting, and serves this one too.
    Shared,
    Answered(ProbeResult),
    /// Another observer finds the target suspect or down.
    Alarm,
    /// The agent on the server's node has become unreachable.
    NodeSilent,
    /// The file that the check reads may have changed.
    FileChanged,
}

/// An output of an [`Observer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEffect {
    /// Start one probe, and report its result with [`ObserverEvent::Finished`].
    Probe {
        patience: Duration,
        /// If true, discard the results of the probes in flight.
        replaces: bool,
    },
    /// Publish the observation. A change in latency alone is not published.
    Publish(Observation),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProbePhase {
    Waiting {
        until: BootInstant,
    },
    Probing {
        /// An alarm arrived after the last probe started, so that probe may predate the failure.
        again: bool,
        /// A second probe is in flight, started by an alarm while the first was slow.
        two: bool,
    },
}

/// The parts of the last published observation needed to detect a change.
#[derive(Clone, Copy, Debug)]
struct Told {
    seen: Finding,
    weight: Option<Weight>,
    since_unix_ms: u64,
    /// Hash of the probe's reason.
    what: u64,
}

/// Schedules the probes of one check of one target, and applies [`Hysteresis`] to their results.
///
/// ```text
///             Due, Shared              Alarm while slow
///  Waiting ────────────────▶ Probing ──────────────────▶ Probing twice
///     ▲                       │   ▲                         │
///     └─────── Finished ──────┘   └──────── Finished ───────┘
/// ```
///
/// In `Waiting`, `Alarm` and `FileChanged` bring the deadline forward. `NodeUnreachable` replaces
/// any running probe with a short one, whose failure alone marks the target down.
#[derive(Clone, Debug)]
pub struct Observer {
    assignment: Shared<Assignment>,
    hysteresis: Hysteresis,
    phase: ProbePhase,
    /// Start of the last probe; initially the creation time.
    last: BootInstant,
    /// The last probe was triggered by the server's node becoming unreachable, so one failure is
    /// enough for down.
    is_node_silent: bool,
    told: Option<Told>,
}

impl Observer {
    /// Creates an observer whose first probe is due immediately.
    pub fn new(assignment: Shared<Assignment>, now: BothClocks) -> Self {
        let phase = ProbePhase::Waiting { until: now.boot };
        Self { assignment, hysteresis: Hysteresis::default(), phase, last: now.boot, is_node_silent: false, told: None }
    }

    pub fn assignment(&self) -> &Shared<Assignment> {
        &self.assignment
    }

    /// The time for [`ObserverEvent::Due`], or `None` while a probe is in flight.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            ProbePhase::Waiting { until } => Some(until),
            ProbePhase::Probing { .. } => None,
        }
    }

    /// Changes the interval or position and keeps the state. A different address or check type
    /// needs a new observer.
    pub fn reassign(&mut self, assignment: Shared<Assignment>, now: BothClocks) {
        let begun = self.told.is_some() || self.hysteresis != Hysteresis::Unknown;
        self.assignment = assignment;
        // The first probe stays due immediately, whatever the position.
        if let ProbePhase::Waiting { .. } = self.phase
            && begun
        {
            self.phase = ProbePhase::Waiting { until: self.next(now, false) };
        }
    }

    /// Handles one event and returns its effects.
    pub fn step(&mut self, event: ObserverEvent, now: BothClocks) -> Vec<ObserverEffect> {
        match (event, self.phase) {
            (ObserverEvent::Due, ProbePhase::Waiting { until }) if until <= now.boot => self.probe(false, now),
            (ObserverEvent::Shared, ProbePhase::Waiting { .. }) => self.probe(false, now),
            // Only relevant while the target is up. If just the agent has stopped, the probe
            // passes.
            (ObserverEvent::NodeSilent, _) if matches!(self.hysteresis, Hysteresis::Up | Hysteresis::Suspect(_)) => {
                self.is_node_silent = true;
                self.probe(false, now);
                vec![ObserverEffect::Probe { patience: schedule::hasty(self.assignment.check.timeout), replaces: true }]
            }
            (ObserverEvent::Answered(answer), ProbePhase::Probing { again, two }) => {
                let Assignment { check, .. } = &*self.assignment;
                let fall = if std::mem::take(&mut self.is_node_silent) { 1 } else { check.fall };
                self.hysteresis = self.hysteresis.after(answer.grade, fall, check.rise);
                self.phase = match two {
                    true => ProbePhase::Probing { again, two: false },
                    false => ProbePhase::Waiting { until: self.next(now, again) },
                };
                self.tell(&answer, now).map(ObserverEffect::Publish).into_iter().collect()
            }
            // Each probe of a silent server takes the whole timeout, so start the second without
            // waiting.
            (ObserverEvent::Alarm, ProbePhase::Probing { two: false, .. }) if self.can_be_alarmed() && self.may_hurry(now) => {
                self.probe(true, now)
            }
            (ObserverEvent::Alarm, ProbePhase::Probing { two, .. }) => {
                self.phase = ProbePhase::Probing { again: self.can_be_alarmed(), two };
                Vec::new()
            }
            (ObserverEvent::Alarm, ProbePhase::Waiting { until }) if self.can_be_alarmed() => {
                self.phase = ProbePhase::Waiting { until: until.min(self.next(now, true)) };
                Vec::new()
            }
            (ObserverEvent::FileChanged, ProbePhase::Waiting { until }) => {
                self.phase = ProbePhase::Waiting { until: until.min(self.next(now, true)) };
                Vec::new()
            }
            (ObserverEvent::FileChanged, ProbePhase::Probing { two, .. }) => {
                self.phase = ProbePhase::Probing { again: true, two };
                Vec::new()
            }
            // Not due yet, no probe in flight, or the target is already down here.
            (
                ObserverEvent::Due
                | ObserverEvent::Shared
                | ObserverEvent::Answered(_)
                | ObserverEvent::Alarm
                | ObserverEvent::NodeSilent,
                ProbePhase::Waiting { .. } | ProbePhase::Probing { .. },
            ) => Vec::new(),
        }
    }

    fn probe(&mut self, two: bool, now: BothClocks) -> Vec<ObserverEffect> {
        (self.phase, self.last) = (ProbePhase::Probing { again: false, two }, now.boot);
        vec![ObserverEffect::Probe { patience: self.assignment.check.timeout, replaces: false }]
    }

    /// Rate limits the probes that alarms trigger.
    fn may_hurry(&self, now: BothClocks) -> bool {
        self.last + schedule::hurry(self.assignment.check.interval) <= now.boot
    }

    fn can_be_alarmed(&self) -> bool {
        match self.hysteresis {
            Hysteresis::Unknown | Hysteresis::Doubtful(_) | Hysteresis::Up | Hysteresis::Suspect(_) => true,
            Hysteresis::Down(_) | Hysteresis::Unable => false,
        }
    }

    /// The time of the next probe. Even with `soon` there is a minimum gap, so that many alarms do
    /// not cause many probes.
    fn next(&self, now: BothClocks, soon: bool) -> BootInstant {
        let Assignment { check, .. } = &*self.assignment;
        let hurry = schedule::hurry(check.interval);
        // Re-reading a file is free, and its interval may be long.
        let is_file = matches!(check.kind, CheckKind::File { .. });
        let is_rising = is_file && matches!(self.hysteresis, Hysteresis::Down(1..));
        let next = if self.hysteresis.in_a_hurry() || is_rising {
            self.last + check.retry.unwrap_or(hurry)
        } else if soon {
            self.last + hurry
        } else {
            // While the target is not up, every observer probes in every interval, so that many
            // observers do not slow down its recovery.
            let is_spared = self.hysteresis == Hysteresis::Up && !is_file;
            let period = if is_spared { schedule::period(check.interval, self.assignment.of) } else { check.interval };
            schedule::next_turn(self.last, now, check.interval, period, self.assignment.phase(period))
        };
        next.max(now.boot)
    }

    fn tell(&mut self, answer: &ProbeResult, now: BothClocks) -> Option<Observation> {
        let seen = self.hysteresis.seen()?;
        let what = BuildHasherDefault::<DefaultHasher>::default().hash_one(&answer.what);
        let since_unix_ms = match self.told {
            Some(told) if told.seen == seen && (told.what == what || answer.grade == Grade::NotAsked) => return None,
            Some(told) if told.seen == seen => told.since_unix_ms,
            Some(_) | None => unix_ms(now.unix),
        };
        let fingerprint = self.assignment.fingerprint;
        // A failed probe reports no weight, so the last one stays while the server is suspect.
        let weight = match (answer.grade, self.told) {
            (Grade::Passed, _) | (_, None) => answer.weight,
            (Grade::Failed | Grade::NotAsked | Grade::Unable, Some(told)) => told.weight,
        };
        self.told = Some(Told { seen, weight, since_unix_ms, what });
        Some(Observation { seen, reason: answer.reason(), weight, since_unix_ms, fingerprint })
    }
}

#[cfg(test)]
mod tests;
