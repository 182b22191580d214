//! The state machine of one target that this node observes: when it is probed, and what is published. Pure.

use super::{
    assign::Assignment,
    hysteresis::{Grade, Hysteresis},
    schedule,
};
use crate::{
    base::shared::Shared,
    clock::{BootInstant, BothClocks, unix_ms},
    model::{CheckKind, Weight},
    verdict::{Cause, Finding, Observation, Reason},
};
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// A failure that took so long tells how long: it may be the delay that is wrong.
const LATE: Duration = Duration::from_millis(100);

/// The result of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeResult {
    /// Whether it passed.
    pub grade: Grade,
    /// The result without figures that differ from probe to probe: `200`, `connection refused`.
    pub what: Reason,
    /// The weight that it tells for the server; `None`: that of the rules.
    pub weight: Option<Weight>,
    /// How long the probe took.
    pub took: Duration,
}

impl ProbeResult {
    /// The result with its duration: `200 in 1 ms`, `status 503, want 200-299 (after 812 ms)`.
    pub fn reason(&self) -> Reason {
        // A probe that ran out of time says so itself.
        let is_late = self.took >= LATE && !self.what.causes().iter().any(|cause| matches!(cause, Cause::Timeout { .. }));
        match self.grade {
            Grade::Failed if is_late => Cause::FailedAfter(self.what.clone(), self.took.as_millis()).into(),
            Grade::Passed => Cause::PassedIn(self.what.clone(), self.took.as_millis().max(1)).into(),
            Grade::Failed | Grade::NotAsked | Grade::Unable => self.what.clone(),
        }
    }
}

/// What an observer is told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEvent {
    /// Its deadline has come.
    Due,
    /// Another target is probed now, whose probe tells of this one, too.
    Shared,
    /// The probe has ended.
    Answered(ProbeResult),
    /// Another observer finds the target suspect or down.
    Alarm,
    /// The agent on the server's node is not heard any more.
    NodeSilent,
    /// The file that the check reads may say something else now.
    FileChanged,
}

/// What an observer wants done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ObserverEffect {
    /// Start one probe. Its end is told with [`ObserverEvent::Answered`].
    Probe {
        /// It may take so long.
        patience: Duration,
        /// The ends of those that are under way are not told any more.
        replaces: bool,
    },
    /// Publish the observation. A different latency alone is not published.
    Publish(Observation),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ProbePhase {
    Waiting {
        until: BootInstant,
    },
    Probing {
        /// An alarm came after the last probe had started, so that it may have passed before the trouble began.
        again: bool,
        /// A second probe is under way: an alarm came while the first had waited for its answer for a while.
        two: bool,
    },
}

/// What is needed of the observation that was published last.
#[derive(Clone, Copy, Debug)]
struct Told {
    seen: Finding,
    weight: Option<Weight>,
    since_unix_ms: u64,
    /// The hash of the probe's result.
    what: u64,
}

/// One target that this node observes.
#[derive(Clone, Debug)]
pub struct Observer {
    assignment: Shared<Assignment>,
    hysteresis: Hysteresis,
    phase: ProbePhase,
    /// When the last probe started; at first, when the observer was made.
    last: BootInstant,
    /// The last probe started because the server's node fell silent: both together are enough for down.
    is_node_silent: bool,
    told: Option<Told>,
}

impl Observer {
    /// An observer that probes at once.
    pub fn new(assignment: Shared<Assignment>, now: BothClocks) -> Self {
        let phase = ProbePhase::Waiting { until: now.boot };
        Self { assignment, hysteresis: Hysteresis::default(), phase, last: now.boot, is_node_silent: false, told: None }
    }

    /// What is probed, and this node's position among the observers.
    pub fn assignment(&self) -> &Shared<Assignment> {
        &self.assignment
    }

    /// When [`ObserverEvent::Due`] is due; `None` while a probe is under way.
    pub fn deadline(&self) -> Option<BootInstant> {
        match self.phase {
            ProbePhase::Waiting { until } => Some(until),
            ProbePhase::Probing { .. } => None,
        }
    }

    /// Takes another interval or position, and keeps what it has found. For another address or kind of check make another observer.
    pub fn reassign(&mut self, assignment: Shared<Assignment>, now: BothClocks) {
        let begun = self.told.is_some() || self.hysteresis != Hysteresis::Unknown;
        self.assignment = assignment;
        // Before the first result the first probe is due at once, whatever the position.
        if let ProbePhase::Waiting { .. } = self.phase
            && begun
        {
            self.phase = ProbePhase::Waiting { until: self.next(now, false) };
        }
    }

    /// Takes one event and returns what to do.
    pub fn step(&mut self, event: ObserverEvent, now: BothClocks) -> Vec<ObserverEffect> {
        match (event, self.phase) {
            (ObserverEvent::Due, ProbePhase::Waiting { until }) if until <= now.boot => self.probe(false, now),
            (ObserverEvent::Shared, ProbePhase::Waiting { .. }) => self.probe(false, now),
            // Before it was up here, silence says nothing new. An agent alone may have ended: then the server passes.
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
            // A server that has fallen silent costs each probe its whole timeout: the second need not wait for the first.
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
            // The deadline has not come, no probe is under way, or the observer finds the target down itself: nothing to do.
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

    /// So many alarms do not make many probes.
    fn may_hurry(&self, now: BothClocks) -> bool {
        self.last + schedule::hurry(self.assignment.check.interval) <= now.boot
    }

    fn can_be_alarmed(&self) -> bool {
        match self.hysteresis {
            Hysteresis::Unknown | Hysteresis::Doubtful(_) | Hysteresis::Up | Hysteresis::Suspect(_) => true,
            Hysteresis::Down(_) | Hysteresis::Unable => false,
        }
    }

    /// When to probe next. Even with `soon`, there is a shortest time since the last probe, so that many alarms do not make many probes.
    fn next(&self, now: BothClocks, soon: bool) -> BootInstant {
        let Assignment { check, .. } = &*self.assignment;
        let hurry = schedule::hurry(check.interval);
        // What a file says costs nothing to read again, and its interval may be long.
        let is_file = matches!(check.kind, CheckKind::File { .. });
        let is_rising = is_file && matches!(self.hysteresis, Hysteresis::Down(1..));
        let next = if self.hysteresis.in_a_hurry() || is_rising {
            self.last + check.retry.unwrap_or(hurry)
        } else if soon {
            self.last + hurry
        } else {
            // While it is not up, all ask in each interval: a server comes back as soon as if few observed it.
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
        // A probe that does not pass tells no weight: what was told stands while the server is suspect.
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
