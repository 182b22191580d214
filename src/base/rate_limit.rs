//! Rate limits failed attempts per source address, in bounded memory.

use crate::{allowance::Allowance, clock::BootInstant};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Failures allowed in a burst, enough for a typo or a retrying script.
const BURST: u32 = 10;
/// After the burst, one more failure is allowed per interval.
const LEAK_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of tracked sources. Those with the fewest failures are evicted first.
const MAX_SOURCES: usize = 1024;

/// Failure counts, keyed by host address (see `host`).
#[derive(Debug, Default)]
pub struct RateLimit {
    sources: BTreeMap<IpAddr, Allowance>,
}

impl RateLimit {
    /// The time for which this source is blocked, if it is.
    pub fn retry_after(&self, source: IpAddr, now: BootInstant) -> Option<Duration> {
        let debt = self.sources.get(&source)?.debt(now);
        debt.checked_sub(LEAK_INTERVAL * (BURST - 1)).filter(|wait| !wait.is_zero())
    }

    /// Records a failure. Returns false if the source was already blocked, in which case the
    /// failure should not be logged.
    pub fn record_failure(&mut self, source: IpAddr, now: BootInstant) -> bool {
        self.evict(now);
        self.sources.entry(source).or_default().spend_within(
            LEAK_INTERVAL,
            LEAK_INTERVAL * BURST,
            now,
        )
    }

    fn evict(&mut self, now: BootInstant) {
        if self.sources.len() < MAX_SOURCES {
            return;
        }
        self.sources.retain(|_, allowance| !allowance.debt(now).is_zero());
        while self.sources.len() >= MAX_SOURCES {
            let least = self
                .sources
                .iter()
                .min_by_key(|(_, allowance)| allowance.debt(now))
                .map(|(source, _)| *source);
            least.and_then(|least| self.sources.remove(&least));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    #[test]
    fn burst_of_failures_blocks_only_that_source() {
        let mut limit = RateLimit::default();
        let bad = IpAddr::from([192, 0, 2, 1]);
        let good = IpAddr::from([192, 0, 2, 2]);
        for n in 0..BURST {
            assert_eq!(limit.retry_after(bad, at(100)), None, "failure {n}");
            assert!(limit.record_failure(bad, at(100)));
        }
        assert_eq!(limit.retry_after(bad, at(100)), Some(LEAK_INTERVAL));
        assert!(!limit.record_failure(bad, at(100)), "further failures are not logged");
        assert_eq!(limit.retry_after(good, at(100)), None);
        assert_eq!(limit.retry_after(bad, at(103)), None);
        assert!(limit.record_failure(bad, at(103)));
        assert_eq!(
            limit.retry_after(bad, at(103)),
            Some(LEAK_INTERVAL),
            "one failure leaked, one was added"
        );
        assert_eq!(limit.retry_after(bad, at(103 + 3 * u64::from(BURST))), None);
    }

    #[test]
    fn many_sources_use_bounded_memory() {
        let mut limit = RateLimit::default();
        let persistent = IpAddr::from([192, 0, 2, 1]);
        for _ in 0..BURST {
            limit.record_failure(persistent, at(1));
        }
        for n in 0..2 * u32::try_from(MAX_SOURCES).unwrap() {
            limit.record_failure(IpAddr::from((0x0a00_0000 + n).to_be_bytes()), at(2));
        }
        assert!(limit.sources.len() <= MAX_SOURCES);
        assert!(
            limit.retry_after(persistent, at(2)).is_some(),
            "the worst source is not evicted first"
        );
    }
}
