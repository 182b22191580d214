//! Tells a fault from a hiccup: a fault has held for 5 s in total within the last minute. Pure.
//!
//! A short period with calm on both sides counts only in part. Otherwise three pauses of 2 s would
//! add up to a fault.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const TOTAL: Duration = Duration::from_secs(5);
const WINDOW: Duration = Duration::from_mins(1);
/// A hiccup is shorter than this, and has [`CALM`] before and after it.
const HICCUP: Duration = Duration::from_secs(3);
const CALM: Duration = Duration::from_secs(5);
const HICCUP_DIVISOR: u32 = 5;

/// Records when each of several things has held. Time is monotonic.
#[derive(Debug)]
pub struct Lasting<K> {
    /// The periods within the window, oldest first.
    periods: BTreeMap<K, Vec<Period>>,
    /// The keys that were present at the last observation.
    present: BTreeSet<K>,
}

#[derive(Debug)]
struct Period {
    start: Duration,
    end: Duration,
    follows_calm: bool,
    /// Decided when the next period starts.
    is_hiccup: bool,
}

impl Period {
    fn counted(&self) -> Duration {
        let length = self.end.saturating_sub(self.start);
        if self.is_hiccup { length / HICCUP_DIVISOR } else { length }
    }
}

impl<K> Default for Lasting<K> {
    fn default() -> Self {
        Self { periods: BTreeMap::new(), present: BTreeSet::new() }
    }
}

impl<K: Ord + Clone> Lasting<K> {
    /// Records what holds now. The last observation counts as true until now.
    pub fn observe(&mut self, present: BTreeSet<K>, now: Duration) {
        for key in &self.present {
            if let Some(last) = self.periods.get_mut(key).and_then(|periods| periods.last_mut()) {
                last.end = now;
            }
        }
        for key in present.difference(&self.present) {
            let periods = self.periods.entry(key.clone()).or_default();
            let follows_calm = periods.last().is_none_or(|last| last.end + CALM <= now);
            if let Some(last) = periods.last_mut() {
                last.is_hiccup =
                    last.follows_calm && follows_calm && last.end < last.start + HICCUP;
            }
            periods.push(Period { start: now, end: now, follows_calm, is_hiccup: false });
        }
        self.present = present;
        let window_start = now.saturating_sub(WINDOW);
        self.periods.retain(|_, periods| {
            periods.retain(|period| period.end >= window_start);
            let Some(first) = periods.first_mut() else { return false };
            first.start = first.start.max(window_start);
            true
        });
    }

    /// True if `key` holds, and has done so for long enough. It then stays true while `key` holds.
    pub fn has_lasted(&self, key: &K) -> bool {
        self.present.contains(key) && self.remaining(key).is_zero()
    }

    /// The time from the last observation until something else has lasted, if nothing changes.
    pub fn next_due(&self) -> Option<Duration> {
        self.present.iter().map(|key| self.remaining(key)).filter(|left| !left.is_zero()).min()
    }

    fn remaining(&self, key: &K) -> Duration {
        let periods = self.periods.get(key).into_iter().flatten();
        TOTAL.saturating_sub(periods.map(Period::counted).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each second: `x` while it holds. Returns `!` where it has lasted.
    fn lasted(history: &str) -> String {
        let mut lasting = Lasting::default();
        let step = |(second, holds): (u64, char)| {
            let present = (holds == 'x').then_some(()).into_iter().collect();
            lasting.observe(present, Duration::from_secs(second));
            if lasting.has_lasted(&()) { '!' } else { holds }
        };
        (0..).zip(history.chars()).map(step).collect()
    }

    #[test]
    fn five_seconds_count_in_one_piece_or_in_several() {
        assert_eq!(lasted("xxxx...."), "xxxx....");
        assert_eq!(lasted("xxxxxxx."), "xxxxx!!.");
        assert_eq!(lasted("xx..xx..xx..x"), "xx..xx..x!..!");
    }

    #[test]
    fn lone_hiccups_count_only_in_part() {
        assert!(!lasted(&"xx......".repeat(20)).contains('!'));
        assert!(lasted(&"xx....".repeat(3)).contains('!'));
        assert!(lasted(&"xxx..........".repeat(2)).contains('!'));
        assert!(lasted(&("xx......".repeat(7) + "xxxx")).ends_with("xxx!"));
    }

    #[test]
    fn only_the_last_minute_counts() {
        let after = |calm| lasted(&format!("xxxx{}xxx", ".".repeat(calm)));
        assert!(after(50).ends_with(".x!!"));
        assert!(after(57).ends_with(".xxx"));
        assert!(lasted(&"x".repeat(200)).ends_with(&"!".repeat(195)));
    }

    #[test]
    fn next_due_is_the_missing_time() {
        let mut lasting = Lasting::default();
        lasting.observe(["a"].into(), Duration::ZERO);
        lasting.observe(["a", "b"].into(), Duration::from_secs(2));
        assert_eq!(lasting.next_due(), Some(Duration::from_secs(3)));
        lasting.observe(["a"].into(), Duration::from_secs(5));
        assert_eq!(lasting.next_due(), None);
    }
}
