//! Finds the longest gap between responses.

use std::time::Duration;

/// A period without a response. Times are relative to the start of the probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gap {
    pub length: Duration,
    /// Time of the last response before the gap.
    pub at: Duration,
}

/// Tracks the longest gap.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outage {
    last: Duration,
    longest: Gap,
}

impl Outage {
    /// Records a response. Calls must be in time order.
    pub fn answered(&mut self, at: Duration) {
        let length = at.saturating_sub(self.last);
        if length > self.longest.length {
            self.longest = Gap { length, at: self.last };
        }
        self.last = self.last.max(at);
    }

    /// Ends the measurement. The time from the last response to `end` counts as a gap.
    pub fn end(mut self, end: Duration) -> Gap {
        self.answered(end);
        self.longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    #[test]
    fn gaps_at_start_and_end_count() {
        assert_eq!(Outage::default().end(ms(900)), Gap { length: ms(900), at: ms(0) });
        let mut late = Outage::default();
        [ms(300), ms(310), ms(400)].into_iter().for_each(|at| late.answered(at));
        assert_eq!(late.end(ms(500)), Gap { length: ms(300), at: ms(0) });
        assert_eq!(late.end(ms(800)), Gap { length: ms(400), at: ms(400) });
    }

    #[test]
    fn longest_gap_in_the_middle_is_found() {
        let mut outage = Outage::default();
        [5, 10, 15, 165, 170].into_iter().for_each(|at| outage.answered(ms(at)));
        assert_eq!(outage.end(ms(175)), Gap { length: ms(150), at: ms(15) });
    }
}
