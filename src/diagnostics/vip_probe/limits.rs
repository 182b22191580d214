//! Remembers the endpoints at which a firewall or a server limits this prober. Pure.

use lvs_base::clock::BootInstant;
use std::{collections::BTreeMap, time::Duration};

/// Time between the probes of a limited endpoint: half of what `ufw limit` allows.
pub const SLOW_INTERVAL: Duration = Duration::from_secs(10);
/// The full pace is tried again after this time.
const MEMORY: Duration = Duration::from_hours(1);
/// A failure that outlasts this at the slow pace was no rate limit, so a pass means a repair.
const LONGEST_PENALTY: Duration = Duration::from_secs(90);
/// Throttled probes that show a limit. Fewer may be failovers.
const THROTTLED_PROBES: usize = 3;
/// The time within which they must occur.
const THROTTLE_WINDOW: Duration = Duration::from_secs(60);

/// The limited endpoints, and those that may be.
#[derive(Debug)]
pub struct Limits<K> {
    until: BTreeMap<K, BootInstant>,
    throttled_at: BTreeMap<K, Vec<BootInstant>>,
}

impl<K> Default for Limits<K> {
    fn default() -> Self {
        Self { until: BTreeMap::new(), throttled_at: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Limits<K> {
    pub fn contains(&self, key: &K) -> bool {
        self.until.contains_key(key)
    }

    /// The probe fails where others get through.
    pub fn refused(&mut self, key: &K, now: BootInstant) {
        self.until.insert(key.clone(), now + MEMORY);
    }

    /// Only one of many attempts got through.
    pub fn throttled(&mut self, key: &K, now: BootInstant) {
        let times = self.throttled_at.entry(key.clone()).or_default();
        times.retain(|at| now < *at + THROTTLE_WINDOW);
        times.push(now);
        if times.len() >= THROTTLED_PROBES {
            self.refused(key, now);
        }
    }

    /// The probe passes, after it has failed for this long.
    pub fn passed(&mut self, key: &K, failed_for: Duration, now: BootInstant) {
        if self.until.get(key).is_some_and(|until| now >= *until || failed_for > LONGEST_PENALTY) {
            self.until.remove(key);
        }
    }

    pub fn retain(&mut self, is_kept: impl Fn(&K) -> bool) {
        self.until.retain(|key, _| is_kept(key));
        self.throttled_at.retain(|key, _| is_kept(key));
    }
}
