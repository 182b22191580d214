//! Makes the directors test a track at the same moment whenever it changes on one of them. Pure.
//!
//! That director starts a round by gossiping a higher number. The others test at once, and then
//! report the same number. Results of one round are comparable, whatever the phase of the timers.

use super::tracker::{TrackResult, TrackStatus, Tracker};
use lvs_base::clock::BootInstant;
use lvs_model::{Track, TrackTest, Trend};
use std::{cmp::Ordering, ops::Range};

/// One poll of a track.
#[derive(Clone, Debug)]
pub struct TrackPoll {
    pub result: TrackResult,
    pub during: Range<BootInstant>,
    /// The highest round of the other directors when it began.
    pub round: u64,
    /// It ran for that round, and not because the interval was over.
    pub is_extra: bool,
    /// This director held one of the track's groups when it ended.
    pub is_holder: bool,
}

/// A [`Tracker`] that takes part in rounds.
#[derive(Clone, Debug)]
pub struct TrackRounds {
    tracker: Tracker,
    /// Directors are meant to differ in a role, so its track has no rounds.
    selects_role: bool,
    round: u64,
    /// Extra polls start at most one round between two regular ones. Otherwise two tracks with
    /// alternating results would keep each other testing.
    may_start_round: bool,
    /// The ranks of the last result and of the state.
    ranks: Option<(i64, i64)>,
    status: Option<TrackStatus>,
}

impl TrackRounds {
    pub fn new(track: Track) -> Self {
        Self {
            selects_role: track.selects_role,
            tracker: Tracker::new(track),
            round: 0,
            may_start_round: true,
            ranks: None,
            status: None,
        }
    }

    /// The last round that this director has started or answered.
    pub const fn round(&self) -> u64 {
        self.round
    }

    /// `None` before the first result.
    pub const fn status(&self) -> Option<&TrackStatus> {
        self.status.as_ref()
    }

    /// Records a poll, and returns true if the interval starts anew. An extra poll counts only as
    /// the first of a new result, so that `fall` and `rise` take as long as ever. For `is_shared`,
    /// see [`Tracker::state`].
    pub fn step(&mut self, poll: TrackPoll, is_shared: bool) -> bool {
        self.round = self.round.max(poll.round);
        self.may_start_round |= !poll.is_extra;
        let mut tracker = self.tracker.clone();
        tracker.step(poll.result, poll.during.clone());
        tracker.note_cluster(poll.is_holder, is_shared, poll.during.end);
        let is_new = tracker.last_rank(is_shared) != self.tracker.last_rank(is_shared);
        if is_new || !poll.is_extra {
            self.tracker = tracker;
        }
        self.update_status(is_shared, poll.is_extra);
        is_new && poll.is_extra
    }

    fn update_status(&mut self, is_shared: bool, is_extra: bool) {
        let Some(state) = self.tracker.state(|| is_shared) else { return };
        let last_rank = self.tracker.last_rank(is_shared);
        let before = self.ranks.replace((last_rank, state.rank()));
        if before.is_some() && before != self.ranks && self.may_start_round {
            self.round = self.round.saturating_add(1);
            self.may_start_round = !is_extra;
        }
        let trend = match last_rank.cmp(&state.rank()) {
            Ordering::Less => Trend::Falling,
            Ordering::Equal => Trend::Steady,
            Ordering::Greater => Trend::Rising,
        };
        let last_test = (!self.selects_role).then_some(TrackTest { round: self.round, trend });
        self.status =
            Some(TrackStatus { state, last_test, no_answer: self.tracker.lacks_answer() });
    }
}
