//! Tells a fault from a hiccup: a fault has held for 5 s in total within the last minute. Pure.
//!
//! A short period with calm on both sides is forgotten, or three hiccups would add up to a fault.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

const TOTAL: Duration = Duration::from_secs(5);
const HICCUP: Duration = Duration::from_secs(3);
const CALM: Duration = Duration::from_secs(8);
const WINDOW: Duration = Duration::from_mins(1);

/// Records when each of several things has held. Time is monotonic.
#[derive(Debug)]
pub struct Lasting<K> {
    /// The periods within the window, oldest first.
    periods: BTreeMap<K, Vec<Range<Duration>>>,
    /// What held at the last observation.
    present: BTreeSet<K>,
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
        self.periods.values_mut().for_each(|periods| forget_hiccup(periods, now));
        for key in present.difference(&self.present) {
            self.periods.entry(key.clone()).or_default().push(now..now);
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
        TOTAL.saturating_sub(periods.map(|period| period.end.saturating_sub(period.start)).sum())
    }
}

fn forget_hiccup(periods: &mut Vec<Range<Duration>>, now: Duration) {
    let [earlier @ .., last] = &periods[..] else { return };
    let follows_calm = earlier.last().is_none_or(|before| before.end + CALM <= last.start);
    if follows_calm && last.end < last.start + HICCUP && last.end + CALM <= now {
        periods.pop();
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
    fn lone_hiccups_do_not_add_up() {
        assert!(!lasted(&"xx........".repeat(9)).contains('!'));
        assert!(lasted(&"xx.......".repeat(3)).contains('!'));
        assert!(lasted(&"xxx..........".repeat(2)).contains('!'));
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
