//! Decides when a director uses the votes that it receives in place of the committed verdicts,
//! because no leader can commit new ones. Pure.

use super::lost_observers::LOST_AFTER;
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// Longer than an election, and short enough for the last director to decide alone within 10 s.
const PATIENCE: Duration = Duration::from_secs(4);
/// A new leader commits the current votes within this time, even if observers are lost.
const SETTLED: Duration = LOST_AFTER.saturating_add(Duration::from_secs(2));

/// Tracks for how long the cluster has been without a stable leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Leaderless {
    /// Whether a leader with a quorum exists, and since when that has been so.
    led: Option<(bool, BootInstant)>,
    /// The last time there was a stable leader. One that loses its quorum right away commits
    /// nothing.
    last: BootInstant,
    is_alone: bool,
}

impl Leaderless {
    /// Records whether there is a leader with a quorum.
    pub fn step(&mut self, is_led: bool, now: BootInstant) {
        if self.led.is_none_or(|(was_led, since)| was_led && since + SETTLED <= now) {
            self.last = now;
        }
        let since = self.led.filter(|(before, _)| *before == is_led).map_or(now, |(_, since)| since);
        self.led = Some((is_led, since));
        self.is_alone =
            if is_led { self.is_alone && now < since + SETTLED } else { self.is_alone || self.last + PATIENCE <= now };
    }

    /// Returns true if this node should use locally computed verdicts.
    pub fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// The next time at which [`Leaderless::step`] must run even without a change.
    pub fn deadline(&self) -> Option<BootInstant> {
        let (is_led, since) = self.led.filter(|(is_led, _)| *is_led == self.is_alone)?;
        Some(if is_led { since + SETTLED } else { self.last + PATIENCE })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(100 + second))
    }

    #[test]
    fn short_elections_are_ignored_and_new_leader_gets_time() {
        let mut leaderless = Leaderless::default();
        let mut step = |is_led, second| {
            leaderless.step(is_led, at(second));
            (leaderless.is_alone(), leaderless.deadline())
        };
        assert_eq!(step(true, 0), (false, None));
        assert_eq!(step(false, 10), (false, Some(at(14))));
        assert_eq!(step(true, 11), (false, None));
        assert_eq!(step(false, 12), (false, Some(at(14))), "that leader was not stable");
        assert_eq!(step(true, 13), (false, None));
        assert_eq!(step(false, 14), (true, None));
        assert_eq!(step(true, 60), (true, Some(at(68))));
        assert_eq!(step(false, 62), (true, None), "the leader was not stable");
        assert_eq!(step(true, 70), (true, Some(at(78))));
        assert_eq!(step(true, 78), (false, None));
    }
}
