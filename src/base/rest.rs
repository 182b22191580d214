//! Debounce interval for tasks that rescan all servers on every change.

use std::time::Duration;

const PER_THOUSAND: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_millis(200);

/// Minimum time between two scans of this many servers, so that changes are batched. The first
/// change after a quiet period is not delayed. Zero below 1,000 servers.
pub fn rest(servers: usize) -> Duration {
    PER_THOUSAND.saturating_mul(u32::try_from(servers / 1000).unwrap_or(u32::MAX)).min(LONGEST)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_grows_with_servers_up_to_a_cap() {
        let ms = |servers| rest(servers).as_millis();
        assert_eq!([999, 1000, 5500, 10_000, usize::MAX].map(ms), [0, 10, 50, 100, 200]);
    }
}
