//! Limits the rate at which one peer may cause work.

use crate::clock::BootInstant;
use std::time::Duration;

/// A leaky bucket. Each piece of work has a cost in time, and one second is repaid per second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    repaid_at: BootInstant,
}

impl Allowance {
    /// Adds `cost` to the debt and returns true, unless the debt has reached `burst`.
    pub fn spend(&mut self, cost: Duration, burst: Duration, now: BootInstant) -> bool {
        let has_credit = self.has_credit(burst, now);
        if has_credit {
            self.repaid_at = self.repaid_at.max(now) + cost;
        }
        has_credit
    }

    /// Returns true if [`Self::spend`] would succeed.
    pub fn has_credit(self, burst: Duration, now: BootInstant) -> bool {
        self.debt(now) < burst
    }

    /// Like [`Self::spend`], but the debt never exceeds `burst`.
    pub fn spend_within(&mut self, cost: Duration, burst: Duration, now: BootInstant) -> bool {
        self.debt(now) + cost <= burst && self.spend(cost, burst, now)
    }

    /// The time until all work is repaid.
    pub fn debt(self, now: BootInstant) -> Duration {
        self.repaid_at.saturating_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn burst_is_followed_by_a_steady_rate() {
        let mut allowance = Allowance::default();
        let second = Duration::from_secs(1);
        let mut granted = |at: u32| {
            let now = BootInstant::from_boot(second * at);
            (0..100).filter(|_| allowance.spend(second, second * 5, now)).count()
        };
        assert_eq!([100, 100, 102, 900].map(&mut granted), [5, 0, 2, 5]);
    }
}
