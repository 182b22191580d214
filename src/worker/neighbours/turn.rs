//! Schedules a recurring check: with back-off while it fails, and rarely while it passes.

use lvs_base::clock::BootInstant;
use std::time::Duration;

/// The delay after the first failure. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Turn {
    next: BootInstant,
    amiss: u32,
}

impl Turn {
    /// Schedules the first check.
    pub fn begin(first: BootInstant) -> Self {
        Self { next: first, amiss: 0 }
    }

    /// The time of the next check.
    pub fn deadline(&self) -> BootInstant {
        self.next
    }

    /// Records a success, and schedules the next check after the given interval.
    pub fn well(&mut self, now: BootInstant, rest: Duration) {
        *self = Self { next: now + rest, amiss: 0 };
    }

    /// Records a failure.
    pub fn amiss(&mut self, now: BootInstant) {
        self.next = now + pause(self.amiss);
        self.amiss = self.amiss.saturating_add(1);
    }

    /// The number of consecutive failures.
    pub fn times_amiss(&self) -> u32 {
        self.amiss
    }
}

/// The delay after `before` earlier failures.
pub fn pause(before: u32) -> Duration {
    FIRST_PAUSE.saturating_mul(1 << before.min(8)).min(LONGEST_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backs_off_on_failure_and_resets_on_success() {
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let mut turn = Turn::begin(at(0));
        let mut looks = Vec::new();
        for _ in 0..6 {
            let now = turn.deadline();
            looks.push(now.since_boot().as_millis());
            turn.amiss(now);
        }
        assert_eq!((looks, turn.times_amiss()), (vec![0, 500, 1500, 3500, 7500, 11_500], 6));
        turn.well(at(15_500), Duration::from_secs(10));
        assert_eq!(turn, Turn::begin(at(25_500)));
    }
}
