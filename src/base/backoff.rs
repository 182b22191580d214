//! Computes retry delays that double up to a limit.

use std::time::Duration;

/// An exponential backoff. The caller counts the failures.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    /// The delay after this many consecutive failures, which is zero for none.
    pub fn after(self, failures: u32) -> Duration {
        let Some(doublings) = failures.checked_sub(1) else { return Duration::ZERO };
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_limit() {
        let backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(60) };
        let seconds =
            [0, 1, 2, 3, 5, 6, u32::MAX].map(|failures| backoff.after(failures).as_secs());
        assert_eq!(seconds, [0, 2, 4, 8, 32, 60, 60]);
    }
}
