//! Throttles repeated log lines: the first is logged at once, then one a minute with a count.

use crate::clock::BootInstant;
use std::{collections::BTreeMap, time::Duration};

/// Minimum time between two identical lines.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Maximum number of tracked lines. An evicted line is logged again immediately.
const MAX_LINES: usize = 64;

/// Throttle for one log line.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogThrottle {
    logged: Option<BootInstant>,
    occurrences: u64,
}

impl LogThrottle {
    /// Counts one occurrence. If a line is due, returns the number of occurrences since the last
    /// line, this one included.
    pub fn due(&mut self, now: BootInstant) -> Option<u64> {
        self.occurrences = self.occurrences.saturating_add(1);
        if self.logged.is_some_and(|logged| now < logged + LOG_INTERVAL) {
            return None;
        }
        self.logged = Some(now);
        Some(std::mem::take(&mut self.occurrences))
    }
}

/// Throttles for lines about subjects of one kind, such as VIP groups. Each pair of subject and
/// text is throttled separately.
#[derive(Clone, Debug)]
pub struct LogThrottles<K> {
    lines: BTreeMap<(K, String), LogThrottle>,
}

impl<K> Default for LogThrottles<K> {
    fn default() -> Self {
        Self { lines: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> LogThrottles<K> {
    /// Counts one occurrence. If the line is due, returns the number of occurrences since it was
    /// last logged.
    pub fn due(&mut self, subject: &K, line: &str, now: BootInstant) -> Option<u64> {
        let key = (subject.clone(), line.to_owned());
        if self.lines.len() >= MAX_LINES && !self.lines.contains_key(&key) {
            let oldest = self
                .lines
                .iter()
                .min_by_key(|(_, repeat)| repeat.logged)
                .map(|(key, _)| key.clone());
            oldest.and_then(|oldest| self.lines.remove(&oldest));
        }
        self.lines.entry(key).or_default().due(now)
    }

    /// Forgets the lines about a subject that has recovered, so that the next one is logged at
    /// once. Returns true if there were any.
    pub fn clear(&mut self, subject: &K) -> bool {
        let before = self.lines.len();
        self.lines.retain(|(of, _), _| of != subject);
        self.lines.len() < before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(1000 + seconds))
    }

    #[test]
    fn repeats_are_logged_once_a_minute_with_a_count() {
        let mut repeats = LogThrottles::default();
        let results: Vec<(u64, u64)> = (0..200)
            .step_by(3)
            .filter_map(|second| Some((second, repeats.due(&"web", "no eth9", at(second))?)))
            .collect();
        assert_eq!(results, [(0, 1), (60, 20), (120, 20), (180, 20)]);
    }

    #[test]
    fn alternating_lines_are_throttled_separately() {
        let mut repeats = LogThrottles::default();
        let lines = ["no eth9", "no eth9", "refused", "no eth9", "refused"];
        let results: Vec<Option<u64>> =
            (0..).zip(lines).map(|(second, line)| repeats.due(&"web", line, at(second))).collect();
        assert_eq!(results, [Some(1), None, Some(1), None, None]);
        assert_eq!(
            repeats.due(&"db", "different subject", at(5)),
            Some(1),
            "it is about another group"
        );
    }

    #[test]
    fn cleared_subject_is_logged_again_at_once() {
        let mut repeats = LogThrottles::default();
        assert!(!repeats.clear(&"web"));
        repeats.due(&"web", "no eth9", at(0));
        repeats.due(&"db", "no eth9", at(0));
        assert!(repeats.clear(&"web") && !repeats.clear(&"web"));
        assert_eq!(
            (repeats.due(&"web", "no eth9", at(1)), repeats.due(&"db", "no eth9", at(1))),
            (Some(1), None)
        );
    }

    #[test]
    fn oldest_line_is_evicted() {
        let mut repeats = LogThrottles::default();
        for second in 0..1000 {
            repeats.due(&"web", &second.to_string(), at(second));
        }
        assert_eq!(repeats.lines.len(), MAX_LINES);
        assert_eq!(
            (repeats.due(&"web", "999", at(1000)), repeats.due(&"web", "1", at(1000))),
            (None, Some(1))
        );
    }
}
