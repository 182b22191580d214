//! Decides when a director uses the votes that it receives in place of the committed verdicts,
//! because no leader can commit new ones. Pure.

use super::lost_observers::LOST_AFTER;
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// Longer than an election, and short enough for the last director to decide alone within 10 s.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(4);
/// A new leader commits the current votes within this time, even if observers are lost.
const LEADER_SETTLE_TIME: Duration = LOST_AFTER.saturating_add(Duration::from_secs(2));

/// Tracks for how long the cluster has been without a stable leader.
///
/// ```text
///                     no stable leader for LEADERLESS_TIMEOUT
/// committed verdicts ────────────────────────────────────────▶ local verdicts
///                    ◀────────────────────────────────────────
///                         a leader for LEADER_SETTLE_TIME
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Leaderless {
    /// Whether a leader with a quorum exists, and since when that has been so.
    leadership: Option<(bool, BootInstant)>,
    /// The last time there was a stable leader. One that loses its quorum right away commits
    /// nothing.
    last_stable: BootInstant,
    use_local_verdicts: bool,
}

impl Leaderless {
    /// Records whether there is a leader with a quorum.
    pub fn step(&mut self, has_leader: bool, now: BootInstant) {
        if self
            .leadership
            .is_none_or(|(had_leader, since)| had_leader && since + LEADER_SETTLE_TIME <= now)
        {
            self.last_stable = now;
        }
        let since = self
            .leadership
            .filter(|(before, _)| *before == has_leader)
            .map_or(now, |(_, since)| since);
        self.leadership = Some((has_leader, since));
        self.use_local_verdicts = if has_leader {
            self.use_local_verdicts && now < since + LEADER_SETTLE_TIME
        } else {
            self.use_local_verdicts || self.last_stable + LEADERLESS_TIMEOUT <= now
        };
    }

    /// Returns true if this node should use locally computed verdicts.
    pub fn use_local_verdicts(&self) -> bool {
        self.use_local_verdicts
    }

    /// The next time at which [`Leaderless::step`] must run even without a change.
    pub fn deadline(&self) -> Option<BootInstant> {
        let (has_leader, since) =
            self.leadership.filter(|(has_leader, _)| *has_leader == self.use_local_verdicts)?;
        Some(if has_leader {
            since + LEADER_SETTLE_TIME
        } else {
            self.last_stable + LEADERLESS_TIMEOUT
        })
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
        let mut step = |has_leader, second| {
            leaderless.step(has_leader, at(second));
            (leaderless.use_local_verdicts(), leaderless.deadline())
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
