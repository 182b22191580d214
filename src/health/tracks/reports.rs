//! The state of each track, as gossip and `status` show it.

use crate::{TrackState, TrackStates, priority_delta_of};
use lvs_model::{Track, TrackHealth, TrackName, TrackReport};
use std::collections::BTreeMap;

/// The state of every track, including those without a result.
pub fn track_reports(tracks: &[Track], states: &TrackStates) -> BTreeMap<TrackName, TrackReport> {
    let report = |track: &Track| {
        let status = states.get(&track.name);
        let found = status.map(|status| &status.state);
        let state = match found {
            None => TrackHealth::Pending,
            Some(TrackState::Passes { .. }) => TrackHealth::Passing,
            Some(TrackState::Fails { .. }) => TrackHealth::Failing,
            Some(TrackState::Refused { .. }) => TrackHealth::Refused,
        };
        TrackReport {
            state,
            weight: track.signed_weight(),
            priority_change: priority_delta_of([track].into_iter(), states),
            selects_role: track.selects_role,
            no_answer: status.is_some_and(|status| status.no_answer),
            vips: track.vips.clone(),
            unsteady: matches!(found, Some(TrackState::Passes { is_unsteady: true, .. })),
            last_test: status.and_then(|status| status.last_test),
        }
    };
    tracks.iter().map(|track| (track.name.clone(), report(track))).collect()
}
