//! Limits how often a node that cannot lead may raise this node's term.

use super::{timing::RaftTiming, types::Vote};
use crate::allowances::Allowances;
use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::time::Duration;

/// Minimum interval between accepted responses while this node leads with a quorum.
const MIN_INTERVAL: Duration = Duration::from_mins(10);
/// Without a quorum the interval is this many election timeouts, which leaves room for elections.
const ELECTIONS_BETWEEN: u32 = 8;
/// Maximum accepted jump. It keeps terms far below those of a recovery.
const MAX_TERM_JUMP: u64 = 1 << 16;

/// The times of the last accepted responses. Clones share state.
#[derive(Clone, Debug)]
pub struct HigherTermLimiter {
    /// By sender while there is no quorum, so that a liar cannot use up the others' turns.
    accepted: Allowances<Option<NodeId>>,
    interval_without_quorum: Duration,
}

impl HigherTermLimiter {
    pub fn new(timing: RaftTiming) -> Self {
        Self {
            accepted: Allowances::new(Duration::from_nanos(1)),
            interval_without_quorum: timing.election_max * ELECTIONS_BETWEEN,
        }
    }

    /// Returns the vote to accept in place of `theirs`, or `None` to ignore it.
    ///
    /// A leader or candidate gives up on seeing a higher term, so any node could keep the cluster
    /// leaderless or name a leader. But one that voted in a higher term, for a candidate that never
    /// led, rejects everything from the current leader. So such a response is accepted now and
    /// then, as an uncommitted vote.
    pub fn accept(
        &self,
        (from, theirs): (NodeId, &Vote),
        ours: &Vote,
        has_quorum: bool,
        now: BootInstant,
    ) -> Option<Vote> {
        let theirs = theirs.leader_id;
        let ours = ours.leader_id;
        let is_near = theirs > ours && theirs.term - ours.term <= MAX_TERM_JUMP;
        let (sender, interval) = if has_quorum {
            (None, MIN_INTERVAL)
        } else {
            (Some(from), self.interval_without_quorum)
        };
        (is_near && self.accepted.spend_at(sender, interval, now))
            .then(|| Vote::new(theirs.term, theirs.node_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::TimingProfile;

    fn limiter() -> impl Fn(u64, Vote, bool, u64) -> Option<Vote> {
        let limiter = HigherTermLimiter::new(RaftTiming::for_profile(TimingProfile::Lan));
        move |from, theirs, has_quorum, seconds| {
            let now = BootInstant::from_boot(Duration::from_secs(seconds));
            limiter.accept((NodeId(from), &theirs), &Vote::new_committed(5, 1), has_quorum, now)
        }
    }

    #[test]
    fn higher_term_is_accepted_once_in_ten_minutes() {
        let accept = limiter();
        assert_eq!(accept(4, Vote::new_committed(5, 1), true, 1), None, "not a higher term");
        assert_eq!(accept(4, Vote::new(u64::MAX, 4), true, 1), None, "would exhaust the terms");
        assert_eq!(accept(4, Vote::new_committed(1000, 4), true, 2), Some(Vote::new(1000, 4)));
        assert_eq!(accept(3, Vote::new(2000, 4), true, 601), None);
        assert_eq!(accept(3, Vote::new(2000, 4), true, 602), Some(Vote::new(2000, 4)));
    }

    #[test]
    fn without_a_quorum_each_voter_gets_a_turn() {
        let accept = limiter();
        let higher = Vote::new(5, 2);
        let turns = [(4, 1), (4, 5), (3, 5), (4, 6)];
        let accepted = turns.map(|(from, at)| accept(from, higher, false, at).is_some());
        assert_eq!(accepted, [true, false, true, true]);
    }
}
