//! Decides when the units of one `[[resource]]` start and stop. No I/O.

use lvs_base::clock::BootInstant;
use std::time::Duration;

/// Pause before starting the units again after a failure, if no other director took the group.
const RETRY: Duration = Duration::from_secs(10);
/// A director that failed to start a unit and lost the group stays a last resort for this long.
const PENALTY: Duration = Duration::from_mins(5);
/// If no fitter director takes the group within this time, the units are started again.
const YIELD_TIMEOUT: Duration = Duration::from_secs(10);
/// The time from one such attempt to the next.
const YIELD_BACKOFF: Duration = Duration::from_mins(5);

/// The situation of the resource's VIP group on this director.
#[derive(Clone, Copy, Debug)]
pub struct UnitInput {
    /// `None` if the guard does not know the group.
    pub is_held: Option<bool>,
    /// A planned move is waiting for the units to stop.
    pub is_paused: bool,
    /// The guard will give the group up once it knows this director's fitness.
    pub is_unfit: bool,
}

impl UnitInput {
    /// True if a start that began in the situation `begun` must be cancelled.
    pub fn interrupts(self, begun: Self) -> bool {
        self.is_held != Some(true) || self.is_paused || (self.is_unfit && !begun.is_unfit)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitAction {
    /// Start the units, then call [`UnitSupervisor::started`].
    Start,
    Stop,
    /// Wait for a change, or until this time.
    Wait(Option<BootInstant>),
}

/// The result of starting the units.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Started {
    All,
    /// The group was lost meanwhile, or is about to move.
    Interrupted,
    /// One did not start, or has died since.
    Failed,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    /// This worker has neither started nor stopped the units.
    #[default]
    Unknown,
    Stopped,
    Running,
    /// Only some were started.
    Partial,
}

/// ```text
///             held, and not about to be given up
///   Stopped ────────────────────────────────────┬──▶ Running ──╮ lost, paused or unfit
///      ▲                                        ╰──▶ Partial ──┤ at once
///      ╰───────────────────────────────────────────────────────╯
/// ```
#[derive(Debug, Default)]
pub struct UnitSupervisor {
    phase: Phase,
    failed_at: Option<BootInstant>,
    /// Since when the units have been stopped for a fitter director.
    yielded_at: Option<BootInstant>,
}

impl UnitSupervisor {
    pub fn next(&mut self, situation: UnitInput, now: BootInstant) -> UnitAction {
        let is_within = |since: BootInstant, time: Duration| now < since + time;
        let is_held = situation.is_held == Some(true);
        let wants_to_yield = is_held && situation.is_unfit;
        self.failed_at = self.failed_at.filter(|at| is_within(*at, PENALTY));
        self.yielded_at =
            self.yielded_at.filter(|at| wants_to_yield && is_within(*at, YIELD_BACKOFF));
        let yields =
            wants_to_yield && self.yielded_at.is_none_or(|at| is_within(at, YIELD_TIMEOUT));
        let backs_off = self.failed_at.is_some_and(|at| is_within(at, RETRY));
        let should_run = is_held && !situation.is_paused && !yields && !backs_off;
        match (self.phase, should_run) {
            // Until the cluster file has the group, something else may be managing the units.
            (Phase::Unknown, _) if situation.is_held.is_none() => UnitAction::Wait(None),
            (Phase::Unknown | Phase::Stopped, true) => UnitAction::Start,
            (Phase::Unknown | Phase::Running, false) | (Phase::Partial, _) => {
                self.phase = Phase::Stopped;
                UnitAction::Stop
            }
            (Phase::Running, true) | (Phase::Stopped, false) => {
                self.yielded_at = self.yielded_at.or(yields.then_some(now));
                UnitAction::Wait(self.deadline(now))
            }
        }
    }

    pub fn started(&mut self, started: Started, now: BootInstant) {
        self.phase = if started == Started::All { Phase::Running } else { Phase::Partial };
        self.failed_at = (started == Started::Failed).then_some(now);
    }

    /// Someone else has started all units, which proves that they work again.
    pub fn forget_failure(&mut self) {
        self.failed_at = None;
    }

    pub fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// True while a failed start counts against this director.
    pub fn has_failed(&self) -> bool {
        self.failed_at.is_some()
    }

    fn deadline(&self, now: BootInstant) -> Option<BootInstant> {
        let of_failure = self.failed_at.into_iter().flat_map(|at| [at + RETRY, at + PENALTY]);
        let of_yield =
            self.yielded_at.into_iter().flat_map(|at| [at + YIELD_TIMEOUT, at + YIELD_BACKOFF]);
        of_failure.chain(of_yield).filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::{UnitAction::*, *};

    const HELD: UnitInput = UnitInput { is_held: Some(true), is_paused: false, is_unfit: false };
    const STANDBY: UnitInput = UnitInput { is_held: Some(false), ..HELD };

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn after_start(started: Started) -> UnitSupervisor {
        let mut supervisor = UnitSupervisor::default();
        assert_eq!(supervisor.next(HELD, at(0)), Start);
        supervisor.started(started, at(0));
        supervisor
    }

    fn actions<const N: usize>(
        supervisor: &mut UnitSupervisor,
        steps: [(UnitInput, u64); N],
    ) -> [UnitAction; N] {
        steps.map(|(situation, seconds)| supervisor.next(situation, at(seconds)))
    }

    #[test]
    fn standby_stops_units_once_the_group_is_known() {
        let steps = [(UnitInput { is_held: None, ..HELD }, 0), (STANDBY, 1), (STANDBY, 1)];
        assert_eq!(actions(&mut UnitSupervisor::default(), steps), [Wait(None), Stop, Wait(None)]);
    }

    #[test]
    fn loss_pause_and_new_unfitness_interrupt_a_start() {
        let unfit = UnitInput { is_unfit: true, ..HELD };
        let paused = UnitInput { is_paused: true, ..HELD };
        let removed = UnitInput { is_held: None, ..HELD };
        assert!([STANDBY, removed, paused, unfit].iter().all(|now| now.interrupts(HELD)));
        assert!([HELD, unfit].iter().all(|now| !now.interrupts(unfit)));
    }

    #[test]
    fn abandoned_switchover_restarts_the_units() {
        let paused = UnitInput { is_paused: true, ..HELD };
        let steps = [(HELD, 1), (paused, 2), (paused, 3), (HELD, 4)];
        let expected = [Wait(None), Stop, Wait(None), Start];
        assert_eq!(actions(&mut after_start(Started::All), steps), expected);
    }

    #[test]
    fn units_return_if_no_fitter_director_takes_over() {
        let unfit = UnitInput { is_unfit: true, ..HELD };
        let mut supervisor = after_start(Started::All);
        let steps = [(unfit, 1), (unfit, 5), (unfit, 15)];
        assert_eq!(actions(&mut supervisor, steps), [Stop, Wait(Some(at(15))), Start]);
        supervisor.started(Started::All, at(16));
        assert_eq!(
            actions(&mut supervisor, [(unfit, 16), (unfit, 305)]),
            [Wait(Some(at(305))), Stop]
        );
    }

    #[test]
    fn failed_start_is_undone_then_retried_or_forgotten() {
        let steps = [(HELD, 0), (HELD, 1), (HELD, 10)];
        let expected = [Stop, Wait(Some(at(10))), Start];
        assert_eq!(actions(&mut after_start(Started::Failed), steps), expected);
        let mut supervisor = after_start(Started::Failed);
        actions(&mut supervisor, [(STANDBY, 0), (STANDBY, 299)]);
        assert!(supervisor.has_failed());
        supervisor.next(STANDBY, at(300));
        assert!(!supervisor.has_failed());
    }
}
