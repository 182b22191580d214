//! Debounce interval for tasks that rescan all servers on every change.

use std::time::Duration;

const PER_THOUSAND_SERVERS: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_millis(200);

/// Minimum time between two scans of this many servers, so that changes are batched. The first
/// change after a quiet period is not delayed. Zero below 1,000 servers.
pub fn debounce_interval(servers: usize) -> Duration {
    PER_THOUSAND_SERVERS
        .saturating_mul(u32::try_from(servers / 1000).unwrap_or(u32::MAX))
        .min(MAX_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_servers_up_to_a_cap() {
        let ms = |servers| debounce_interval(servers).as_millis();
        assert_eq!([999, 1000, 5500, 10_000, usize::MAX].map(ms), [0, 10, 50, 100, 200]);
    }
}
