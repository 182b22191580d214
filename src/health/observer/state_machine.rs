//! The state machine of one observed target: when to probe it, and what to publish.

use super::{assign::Assignment, load::Load, schedule};
use crate::{
    hysteresis::Hysteresis,
    result::{ProbeOutcome, ProbeResult},
};
use lvs_base::clock::{BootInstant, BothClocks, unix_ms};
use lvs_model::{
    CheckKind, Weight,
    shared::Shared,
    verdict::{Cause, HealthState, Observation},
};
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// An input of an [`Observer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEvent {
    /// The deadline has expired.
    Due,
    /// A probe of another target with the same check is starting, and serves this one too.
    Shared,
    Finished(ProbeResult),
    /// Another observer finds the target suspect or down.
    Alarm,
    /// Another observer, or the server's own agent, no longer does.
    AlarmEnded,
    /// The agent on the server's node has become unreachable.
    NodeUnreachable,
    /// A probe is needed before the next slot, as when the check's file may have changed.
    Recheck,
}

/// An output of an [`Observer`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEffect {
    /// Start one probe, and report its result with [`ObserverEvent::Finished`].
    Probe {
        timeout: Duration,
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
        repeat: bool,
        /// A second probe is in flight, started by an alarm while the first was slow.
        overlapping: bool,
    },
}

/// The parts of the last published observation needed to detect a change.
#[derive(Clone, Copy, Debug)]
struct Published {
    state: HealthState,
    weight: Option<Weight>,
    since_unix_ms: u64,
    /// Hash of the probe's reason.
    reason_hash: u64,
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
/// In `Waiting`, `Alarm` and `Recheck` bring the deadline forward. `NodeUnreachable` replaces
/// any running probe with a short one, whose failure alone marks the target down.
#[derive(Clone, Debug)]
pub struct Observer {
    assignment: Shared<Assignment>,
    hysteresis: Hysteresis,
    phase: ProbePhase,
    /// Start of the last probe; initially the creation time.
    last_start: BootInstant,
    /// The last probe was triggered by the server's node becoming unreachable, so one failure is
    /// enough for down.
    is_node_unreachable: bool,
    load: Load,
    published: Option<Published>,
}

impl Observer {
    /// Creates an observer whose first probe is due immediately.
    pub fn new(assignment: Shared<Assignment>, now: BothClocks) -> Self {
        let phase = ProbePhase::Waiting { until: now.boot };
        Self {
            assignment,
            hysteresis: Hysteresis::default(),
            phase,
            last_start: now.boot,
            is_node_unreachable: false,
            load: Load::default(),
            published: None,
        }
    }

    pub fn assignment(&self) -> &Shared<Assignment> {
        &self.assignment
    }

    pub fn is_up(&self) -> bool {
        self.hysteresis == Hysteresis::Up
    }

    pub fn is_down(&self) -> bool {
        matches!(self.hysteresis, Hysteresis::Down(_))
    }

    /// Returns true if a wrong response now probably means that the server's queue is full.
    pub const fn is_overloaded(&self) -> bool {
        self.load.explains_failure()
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
        let has_result = self.published.is_some() || self.hysteresis != Hysteresis::Unknown;
        self.assignment = assignment;
        // The first probe stays due immediately, whatever the position.
        if let ProbePhase::Waiting { .. } = self.phase
            && has_result
        {
            self.phase = ProbePhase::Waiting { until: self.next_probe_time(now, false) };
        }
    }

    /// Handles one event and returns its effects.
    pub fn step(&mut self, event: ObserverEvent, now: BothClocks) -> Vec<ObserverEffect> {
        match (event, self.phase) {
            (ObserverEvent::Due, ProbePhase::Waiting { until }) if until <= now.boot => {
                self.start_probe(false, now)
            }
            (ObserverEvent::Shared, ProbePhase::Waiting { .. }) => self.start_probe(false, now),
            // Only relevant while the target is up. If just the agent has stopped, the probe
            // passes.
            (ObserverEvent::NodeUnreachable, _)
                if matches!(self.hysteresis, Hysteresis::Up | Hysteresis::Suspect(_)) =>
            {
                self.is_node_unreachable = true;
                self.start_probe(false, now);
                vec![ObserverEffect::Probe {
                    timeout: schedule::short_timeout(self.assignment.check.timeout),
                    replaces: true,
                }]
            }
            (ObserverEvent::Finished(result), ProbePhase::Probing { repeat, overlapping }) => {
                let Assignment { check, .. } = &*self.assignment;
                let fall =
                    if std::mem::take(&mut self.is_node_unreachable) { 1 } else { check.fall };
                self.hysteresis = self.hysteresis.after(result.outcome, fall, check.rise);
                self.load.record(&result, check, now.boot);
                self.phase = if overlapping {
                    ProbePhase::Probing { repeat, overlapping: false }
                } else {
                    ProbePhase::Waiting { until: self.next_probe_time(now, repeat) }
                };
                self.publish_if_changed(&result, now)
                    .map(ObserverEffect::Publish)
                    .into_iter()
                    .collect()
            }
            // Each probe of a silent server takes the whole timeout, so start the second without
            // waiting.
            (ObserverEvent::Alarm, ProbePhase::Probing { overlapping: false, .. })
                if self.reacts_to_alarms() && self.may_probe_early(now) =>
            {
                self.start_probe(true, now)
            }
            (ObserverEvent::Alarm, ProbePhase::Probing { overlapping, .. }) => {
                self.phase = ProbePhase::Probing { repeat: self.reacts_to_alarms(), overlapping };
                Vec::new()
            }
            (ObserverEvent::Alarm, ProbePhase::Waiting { until }) if self.reacts_to_alarms() => {
                self.phase =
                    ProbePhase::Waiting { until: until.min(self.next_probe_time(now, true)) };
                Vec::new()
            }
            // Its sticky clients move until the first pass. Later ones keep their interval.
            (ObserverEvent::AlarmEnded, _) if self.hysteresis == Hysteresis::Down(0) => {
                self.step(ObserverEvent::Recheck, now)
            }
            (ObserverEvent::Recheck, ProbePhase::Waiting { until }) => {
                self.phase =
                    ProbePhase::Waiting { until: until.min(self.next_probe_time(now, true)) };
                Vec::new()
            }
            (ObserverEvent::Recheck, ProbePhase::Probing { overlapping, .. }) => {
                self.phase = ProbePhase::Probing { repeat: true, overlapping };
                Vec::new()
            }
            // Not due yet, no probe in flight, or the target is already down here.
            (
                ObserverEvent::Due
                | ObserverEvent::Shared
                | ObserverEvent::Finished(_)
                | ObserverEvent::Alarm
                | ObserverEvent::AlarmEnded
                | ObserverEvent::NodeUnreachable,
                ProbePhase::Waiting { .. } | ProbePhase::Probing { .. },
            ) => Vec::new(),
        }
    }

    fn start_probe(&mut self, overlapping: bool, now: BothClocks) -> Vec<ObserverEffect> {
        self.phase = ProbePhase::Probing { repeat: false, overlapping };
        self.last_start = now.boot;
        vec![ObserverEffect::Probe { timeout: self.assignment.check.timeout, replaces: false }]
    }

    /// Rate limits the probes that alarms trigger.
    fn may_probe_early(&self, now: BothClocks) -> bool {
        self.last_start + schedule::retry_delay(self.assignment.check.interval) <= now.boot
    }

    fn reacts_to_alarms(&self) -> bool {
        match self.hysteresis {
            Hysteresis::Unknown
            | Hysteresis::Doubtful(_)
            | Hysteresis::Up
            | Hysteresis::Suspect(_) => true,
            Hysteresis::Down(_) | Hysteresis::Unable => false,
        }
    }

    /// The time of the next probe. Even with `soon` there is a minimum gap, so that many alarms do
    /// not cause many probes.
    fn next_probe_time(&self, now: BothClocks, soon: bool) -> BootInstant {
        let Assignment { check, .. } = &*self.assignment;
        let min_gap = schedule::retry_delay(check.interval);
        // Re-reading a file is free, and its interval may be long.
        let is_file = matches!(check.kind, CheckKind::File { .. });
        let is_rising = is_file && matches!(self.hysteresis, Hysteresis::Down(1..));
        let next = if self.hysteresis.is_confirming() || is_rising {
            self.last_start + check.retry.unwrap_or(min_gap)
        } else if soon {
            self.last_start + min_gap
        } else {
            // While the target is not up, every observer probes in every interval, so that many
            // observers do not slow down its recovery.
            let shares_slots = self.hysteresis == Hysteresis::Up && !is_file;
            let period = if shares_slots {
                schedule::period(check.interval, self.assignment.observer_count)
            } else {
                check.interval
            };
            schedule::next_slot(
                self.last_start,
                now,
                check.interval,
                period,
                self.assignment.phase(period),
            )
        };
        next.max(now.boot)
    }

    fn publish_if_changed(&mut self, result: &ProbeResult, now: BothClocks) -> Option<Observation> {
        let state = self.hysteresis.health_state()?;
        let is_up = matches!(state, HealthState::Up | HealthState::Suspect);
        let is_busy = is_up && self.load.is_busy(now.boot);
        let reason_hash =
            BuildHasherDefault::<DefaultHasher>::default().hash_one((&result.reason, is_busy));
        let since_unix_ms = match self.published {
            Some(published)
                if published.state == state
                    && (published.reason_hash == reason_hash
                        || result.outcome == ProbeOutcome::Skipped) =>
            {
                return None;
            }
            Some(published) if published.state == state => published.since_unix_ms,
            Some(_) | None => unix_ms(now.unix),
        };
        let fingerprint = self.assignment.fingerprint;
        // A failed probe reports no weight, so the last one stays while the server is suspect.
        let weight = match (result.outcome, self.published) {
            (ProbeOutcome::Passed, _) | (_, None) => result.weight,
            (
                ProbeOutcome::Failed | ProbeOutcome::Skipped | ProbeOutcome::Unable,
                Some(published),
            ) => published.weight,
        };
        self.published = Some(Published { state, weight, since_unix_ms, reason_hash });
        let is_recovering = state == HealthState::Down && result.outcome == ProbeOutcome::Passed;
        let reason = result.timed_reason();
        let reason = if is_busy { Cause::Busy(reason).into() } else { reason };
        Some(Observation {
            state,
            reason: if is_recovering { reason.labelled("recovering") } else { reason },
            weight,
            since_unix_ms,
            fingerprint,
        })
    }
}

#[cfg(test)]
mod tests;
