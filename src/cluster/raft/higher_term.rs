//! Limits how often a leader accepts a higher term from a non-voter.

use super::types::Vote;
use lvs_base::clock::BootInstant;
use std::time::Duration;

/// Minimum interval between accepted responses.
const MIN_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum accepted jump. Terms have 64 bits, so they cannot be exhausted at this rate.
const MAX_TERM_JUMP: u64 = 1 << 32;

/// The time of the last accepted response.
#[derive(Debug, Default)]
pub struct HigherTermLimiter(Option<BootInstant>);

impl HigherTermLimiter {
    /// Returns the vote to accept in place of `theirs`, or `None` to ignore it.
    ///
    /// A leader steps down on seeing a higher term, so a non-voter could keep the cluster
    /// leaderless or pose as the leader. But a former voter that voted in a higher term, for a
    /// candidate that never led, rejects everything from the current leader. To let it recover, one
    /// such response every ten minutes is accepted, as an uncommitted vote.
    pub fn accept(&mut self, theirs: &Vote, ours: &Vote, now: BootInstant) -> Option<Vote> {
        let (theirs, term) = (theirs.leader_id, ours.leader_id.term);
        let is_near = theirs.term > term && theirs.term - term <= MAX_TERM_JUMP;
        if !is_near || self.0.is_some_and(|last| now.saturating_since(last) < MIN_INTERVAL) {
            return None;
        }
        self.0 = Some(now);
        Some(Vote::new(theirs.term, theirs.node_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn higher_term_is_accepted_once_in_ten_minutes() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let (ours, mut votes) = (Vote::new_committed(5, 1), HigherTermLimiter::default());
        assert_eq!(
            votes.accept(&Vote::new_committed(5, 1), &ours, at(1)),
            None,
            "not a higher term"
        );
        assert_eq!(
            votes.accept(&Vote::new(u64::MAX, 4), &ours, at(1)),
            None,
            "would exhaust the terms"
        );
        assert_eq!(
            votes.accept(&Vote::new_committed(1000, 4), &ours, at(2)),
            Some(Vote::new(1000, 4)),
            "uncommitted"
        );
        assert_eq!(votes.accept(&Vote::new(2000, 4), &ours, at(601)), None);
        assert_eq!(votes.accept(&Vote::new(2000, 4), &ours, at(602)), Some(Vote::new(2000, 4)));
    }
}
