//! Schedules a recurring check: with back-off while it fails, and rarely while it passes.

use lvs_base::{backoff::Backoff, clock::BootInstant};
use std::time::Duration;

pub const BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(500), longest: Duration::from_secs(4) };

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Schedule {
    next: BootInstant,
    failed: u32,
}

impl Schedule {
    /// Schedules the first check.
    pub fn new(first: BootInstant) -> Self {
        Self { next: first, failed: 0 }
    }

    /// The time of the next check.
    pub fn deadline(&self) -> BootInstant {
        self.next
    }

    /// Records a success, and schedules the next check after the given interval.
    pub fn passed(&mut self, now: BootInstant, interval: Duration) {
        *self = Self { next: now + interval, failed: 0 };
    }

    /// Records a failure.
    pub fn failed(&mut self, now: BootInstant) {
        self.failed = self.failed.saturating_add(1);
        self.next = now + BACKOFF.after(self.failed);
    }

    /// The number of consecutive failures.
    pub fn failures(&self) -> u32 {
        self.failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backs_off_on_failure_and_resets_on_success() {
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let mut schedule = Schedule::new(at(0));
        let mut times = Vec::new();
        for _ in 0..6 {
            let now = schedule.deadline();
            times.push(now.since_boot().as_millis());
            schedule.failed(now);
        }
        assert_eq!((times, schedule.failures()), (vec![0, 500, 1500, 3500, 7500, 11_500], 6));
        schedule.passed(at(15_500), Duration::from_secs(10));
        assert_eq!(schedule, Schedule::new(at(25_500)));
    }
}
