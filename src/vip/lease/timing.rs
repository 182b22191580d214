//! The intervals of a lease, derived from its ttl.

use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseTiming {
    /// Lease duration to request.
    pub ttl: Duration,
    /// Interval between renewals, and the timeout for responses.
    pub renewal: Duration,
    /// Removal reserve: the holder starts removing the VIP this long before the lease expires.
    pub removal: Duration,
    /// Delay between consecutive ranks of candidates.
    pub step: Duration,
}

impl LeaseTiming {
    /// Derives the timing from a ttl.
    pub fn from_ttl(ttl: Duration) -> Self {
        Self {
            ttl,
            renewal: ttl / 4,
            removal: (ttl / 20).max(Duration::from_millis(10)),
            step: (ttl / 60).max(Duration::from_millis(5)),
        }
    }

    /// Minimum interval between requests. Well under a step, so that a quick retry comes before the
    /// next candidate's turn.
    pub(super) fn min_request_interval(&self) -> Duration {
        self.step / 4
    }
}
