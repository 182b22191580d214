//! Turns the poll results of this node's tracks into their effect on its fitness or VRRP priority.
//!
//! A proxy that responds badly may have a fault behind it, which the other directors' proxies share
//! and notice a little earlier or later. A move would only reset its connections. So a weighted
//! track waits for their evidence, and a fault that they all share costs nothing. Likewise, a
//! primary that is busy or restarting keeps its VIP while no other director has the role.

use super::caveat::{Lapses, TrackCaveat};
use crate::{hysteresis::Hysteresis, result::ProbeOutcome};
use lvs_base::clock::BootInstant;
use lvs_model::{Fitness, Penalties, Penalty, Track, TrackName, TrackTest, VipGroup};
use std::{collections::BTreeMap, ops::Range, time::Duration};

/// The result of polling a track once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrackResult {
    Passed,
    PassedBut(TrackCaveat),
    Failed(String),
    /// The port is open, but its response was wrong or late. For a role: there was no answer.
    BadResponse(String),
    /// The number in the tracked file.
    Number(i64),
    /// The poll could not run just now.
    Skipped,
    /// The command must not run as root.
    Refused(String),
    /// The program is missing or not executable. It counts toward `fall`, since a deployment may
    /// be replacing it.
    CannotRun(String),
}

/// keepalived treats a larger priority loss from one track as a fault.
const MAX_PRIORITY_LOSS: i64 = 253;
/// Bad responses fail a weighted track only after this long. Two proxies that check a backend every
/// 2 s, as HAProxy does by default, notice its failure up to 2 s apart.
const EVIDENCE_WAIT: Duration = Duration::from_secs(3);
/// A track is unsteady for this long after a bad response, which covers that skew in a recovery.
const UNSTEADY_FOR: Duration = Duration::from_secs(5);
/// Bad responses that begin this soon after a takeover, and on this director alone, suggest an
/// overload that follows the VIP. The track is then unsteady for as long: its proxy recovers once
/// it loses the VIP, and would fail again with it.
const OVERLOAD_WINDOW: Duration = Duration::from_secs(60);

/// The state of a track.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TrackState {
    Passes {
        /// The change to the VRRP priority.
        priority_delta: i64,
        /// It has just had a bad response.
        is_unsteady: bool,
        caveat: Option<TrackCaveat>,
    },
    Fails {
        /// The fitness lost. `None` leaves only the last-resort fitness.
        cost: Option<u64>,
        /// The change to the VRRP priority: zero or negative.
        priority_delta: i64,
        why: String,
    },
    /// Its program cannot or must not run, so its subject's state is unknown. The director becomes
    /// a last resort. A FAULT would drop the VIP, since all directors tend to have the same files.
    Refused { why: String },
}

impl TrackState {
    /// A track that passes, with nothing to report.
    pub const fn passes(priority_delta: i64) -> Self {
        Self::Passes { priority_delta, is_unsteady: false, caveat: None }
    }

    /// Orders the states of one track by their effect: the higher, the better for the director.
    pub const fn rank(&self) -> i64 {
        match self {
            Self::Fails { cost: None, .. } | Self::Refused { .. } => i64::MIN,
            Self::Passes { priority_delta, .. } | Self::Fails { priority_delta, .. } => {
                *priority_delta
            }
        }
    }
}

/// A track's state, with the test that the other directors compare with theirs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrackStatus {
    pub state: TrackState,
    pub last_test: Option<TrackTest>,
    /// It selects a role and fails, but not with the answer of a standby.
    pub no_answer: bool,
}

impl From<TrackState> for TrackStatus {
    fn from(state: TrackState) -> Self {
        Self { state, last_test: None, no_answer: false }
    }
}

/// The state of each track. A track without a first result is absent.
pub type TrackStates = BTreeMap<TrackName, TrackStatus>;

/// Applies hysteresis and weights to the polls of one track.
#[derive(Clone, Debug)]
pub struct Tracker {
    track: Track,
    hysteresis: Hysteresis,
    /// The state according to the last passing poll.
    passed: TrackState,
    /// The state according to the last failing poll.
    failed: TrackState,
    /// The start of the first of the bad responses in a row, if the last poll had one.
    bad_since: Option<BootInstant>,
    /// Set while it is unsteady.
    unsteady_until: Option<BootInstant>,
    /// Set while this director holds one of the track's groups.
    held_since: Option<BootInstant>,
    /// True if the last failing poll had a bad response.
    may_be_shared: bool,
    /// True if the last poll that ran has passed.
    has_passed: bool,
    lapses: Lapses,
}

impl Tracker {
    pub fn new(track: Track) -> Self {
        let failed = TrackState::Fails { cost: None, priority_delta: 0, why: String::new() };
        Self {
            track,
            hysteresis: Hysteresis::default(),
            passed: TrackState::passes(0),
            failed,
            bad_since: None,
            unsteady_until: None,
            held_since: None,
            may_be_shared: false,
            has_passed: false,
            lapses: Lapses::default(),
        }
    }

    /// Records the result of a poll that ran during `poll`.
    pub fn step(&mut self, result: TrackResult, poll: Range<BootInstant>) {
        let weight = self.track.signed_weight();
        let reverse = self.track.reverse;
        let is_unclear = matches!(result, TrackResult::BadResponse(_)) && !reverse;
        let is_bad = is_unclear && weight.is_some();
        if result != TrackResult::Skipped {
            self.bad_since = is_bad.then(|| self.bad_since.unwrap_or(poll.start));
        }
        let remaining = self.unsteady_until.filter(|until| poll.end < *until);
        self.unsteady_until = remaining.max(is_bad.then(|| poll.end + UNSTEADY_FOR));
        let result = match result {
            TrackResult::Passed | TrackResult::PassedBut(_) if reverse => {
                TrackResult::Failed("it passes, and `reverse` is set".to_owned())
            }
            TrackResult::Failed(_) | TrackResult::BadResponse(_) if reverse => TrackResult::Passed,
            result => result,
        };
        let fails = |cost: Option<i64>, priority_delta, why| TrackState::Fails {
            cost: cost.map(i64::unsigned_abs),
            priority_delta,
            why,
        };
        let passes = |caveat| TrackState::Passes {
            priority_delta: weight.map_or(0, |weight| weight.max(0)),
            is_unsteady: false,
            caveat,
        };
        let is_refused = matches!(result, TrackResult::Refused(_));
        let found = match result {
            TrackResult::Passed => Some(passes(None)),
            TrackResult::PassedBut(caveat) => Some(passes(Some(caveat))),
            TrackResult::Skipped => None,
            TrackResult::Refused(why) | TrackResult::CannotRun(why) => {
                Some(TrackState::Refused { why })
            }
            TrackResult::Failed(why) | TrackResult::BadResponse(why) => {
                Some(fails(weight, weight.map_or(0, |weight| weight.min(0)), why))
            }
            TrackResult::Number(number) => {
                Some(match weight.map(|weight| number.saturating_mul(weight)) {
                    None if (number != 0) != reverse => {
                        fails(None, 0, format!("file contains {number}"))
                    }
                    Some(priority_delta) if priority_delta < 0 => fails(
                        Some(priority_delta),
                        priority_delta,
                        format!("file contains {number}"),
                    ),
                    priority_delta => TrackState::passes(priority_delta.unwrap_or(0)),
                })
            }
        };
        let outcome = match found {
            None => ProbeOutcome::Skipped,
            Some(passes @ TrackState::Passes { .. }) => {
                self.passed = passes;
                ProbeOutcome::Passed
            }
            Some(fails @ TrackState::Fails { .. }) => {
                self.failed = fails;
                self.may_be_shared = is_bad || is_unclear && self.track.selects_role;
                ProbeOutcome::Failed
            }
            Some(refused @ TrackState::Refused { .. }) => {
                self.failed = refused;
                if is_refused { ProbeOutcome::Unable } else { ProbeOutcome::Failed }
            }
        };
        if outcome != ProbeOutcome::Skipped {
            self.has_passed = outcome == ProbeOutcome::Passed;
        }
        let next = self.hysteresis.after(outcome, self.track.fall, self.track.rise);
        let ends_lapse =
            matches!((self.hysteresis, next), (Hysteresis::Suspect(_), Hysteresis::Up));
        self.lapses.count_skipped(outcome == ProbeOutcome::Skipped);
        self.lapses.step(ends_lapse, self.track.interval, poll.end);
        let falls = matches!(self.hysteresis, Hysteresis::Up | Hysteresis::Suspect(_))
            && matches!(next, Hysteresis::Down(_));
        if !(falls && self.bad_since.is_some_and(|since| poll.end < since + EVIDENCE_WAIT)) {
            self.hysteresis = next;
        }
    }

    /// Records whether this director held one of the track's groups at the last poll, and whether
    /// the other directors share that poll's result.
    pub fn note_cluster(&mut self, is_holder: bool, is_shared: bool, now: BootInstant) {
        self.held_since = is_holder.then(|| self.held_since.unwrap_or(now));
        let (Hysteresis::Down(_), Some(bad_since)) = (self.hysteresis, self.bad_since) else {
            return;
        };
        // A former holder's proxy may still work off the load that now overwhelms the next one.
        if is_shared && is_holder {
            self.unsteady_until = Some(now + UNSTEADY_FOR);
        } else if self.held_since.is_some_and(|since| bad_since < since + OVERLOAD_WINDOW) {
            self.unsteady_until = Some(now + OVERLOAD_WINDOW);
        }
    }

    /// The current state, or `None` before the first result. `is_shared` returns true if the
    /// track fails on all other directors too.
    pub fn state(&self, is_shared: impl FnOnce() -> bool) -> Option<TrackState> {
        Some(match self.hysteresis {
            Hysteresis::Unknown | Hysteresis::Doubtful(_) => return None,
            Hysteresis::Up | Hysteresis::Suspect(_) => {
                let mut passed = self.passed.clone();
                if let TrackState::Passes { is_unsteady, caveat, .. } = &mut passed {
                    *caveat = self.lapses.caveat().or(*caveat);
                    *is_unsteady = self.unsteady_until.is_some();
                }
                passed
            }
            Hysteresis::Down(_) | Hysteresis::Unable => self.failure(is_shared()),
        })
    }

    /// See [`TrackStatus::no_answer`].
    pub fn lacks_answer(&self) -> bool {
        self.track.selects_role
            && self.may_be_shared
            && matches!(self.hysteresis, Hysteresis::Down(_))
    }

    /// The rank of the state that the last poll would give without `fall` and `rise`.
    pub fn last_rank(&self, is_shared: bool) -> i64 {
        if self.has_passed { self.passed.rank() } else { self.failure(is_shared).rank() }
    }

    fn failure(&self, is_shared: bool) -> TrackState {
        let priority_delta = self.track.signed_weight().map_or(0, |weight| weight.max(0));
        match &self.failed {
            TrackState::Fails { why, .. } if self.may_be_shared && is_shared => {
                TrackState::Fails { cost: Some(0), priority_delta, why: why.clone() }
            }
            failed => failed.clone(),
        }
    }
}

/// The penalty for each group that has failing tracks. For a VRRP group
/// only outright faults count here; weights go through [`priority_delta_of`].
pub fn fitness_by_group<'a>(
    tracks: &[Track],
    states: &TrackStates,
    groups: impl Iterator<Item = &'a VipGroup>,
) -> Penalties {
    let failing = tracks.iter().filter_map(|track| match &states.get(&track.name)?.state {
        TrackState::Passes { .. }
        | TrackState::Fails { cost: Some(0), .. }
        | TrackState::Refused { .. } => None,
        TrackState::Fails { cost, priority_delta, why } => {
            Some((track, cost, why, cost.is_none() || *priority_delta < -MAX_PRIORITY_LOSS))
        }
    });
    let (unselected, failing): (Vec<_>, Vec<_>) =
        failing.partition(|(track, ..)| track.selects_role);
    let standby = |group: &VipGroup| {
        let (track, ..) = unselected.iter().find(|(track, ..)| track.applies_to(&group.name))?;
        Some((group.name.clone(), Penalty::Standby(track.name.clone())))
    };
    let of_group = |VipGroup { name, vrrp, .. }: &VipGroup| {
        let counts = |is_fault: bool| is_fault || vrrp.is_none();
        let concerned = || {
            failing
                .iter()
                .filter(|(track, .., is_fault)| track.applies_to(name) && counts(*is_fault))
        };
        let reasons: Vec<String> = concerned()
            .map(|(track, _, why, _)| format!("track {} fails: {why}", track.name))
            .collect();
        let lost =
            concerned().map(|(_, cost, ..)| cost.unwrap_or(u64::MAX)).fold(0, u64::saturating_add);
        let left = u64::from(Fitness::FULL.0).saturating_sub(lost);
        let fitness = match vrrp {
            Some(_) => Fitness::NONE,
            None => u16::try_from(left).map_or(Fitness::FULL, Fitness).max(Fitness::LAST_RESORT),
        };
        (!reasons.is_empty())
            .then(|| (name.clone(), Penalty::Tracks { fitness, why: reasons.join("; ") }))
    };
    let refusal = |group: &VipGroup| {
        let mut concerned = tracks.iter().filter(|track| track.applies_to(&group.name));
        concerned.find_map(|Track { name, .. }| {
            let TrackState::Refused { why } = &states.get(name)?.state else { return None };
            let why = format!("track {name} is {why}");
            Some((group.name.clone(), Penalty::Tracks { fitness: Fitness::LAST_RESORT, why }))
        })
    };
    groups.flat_map(|group| [standby(group), of_group(group), refusal(group)]).flatten().collect()
}

/// The change that tracks make to this node's VRRP priority, as with `weight` in
/// keepalived.conf(5). A track without a result counts as failing, so that a starting agent does
/// not take a group because of it.
pub fn priority_delta_of<'a>(tracks: impl Iterator<Item = &'a Track>, states: &TrackStates) -> i64 {
    let of_track = |track: &Track| match states.get(&track.name).map(|status| &status.state) {
        Some(
            TrackState::Passes { priority_delta, .. } | TrackState::Fails { priority_delta, .. },
        ) => *priority_delta,
        Some(TrackState::Refused { .. }) => 0,
        None => track.signed_weight().map_or(0, |weight| weight.min(0)),
    };
    tracks.map(of_track).fold(0, i64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{FileExpectation, TrackKind, VrrpInstance, state::fixture::vip};
    use std::assert_matches;

    fn ms(millis: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(millis))
    }

    fn track(name: &str, weight: Option<i16>, vips: &[&str]) -> Track {
        Track {
            name: name.parse().unwrap(),
            kind: TrackKind::File { path: "/x".into(), expects: FileExpectation::Number },
            interval: Duration::from_secs(1),
            timeout: Duration::from_secs(1),
            fall: 2,
            rise: 2,
            weight,
            reverse: false,
            selects_role: false,
            vips: vips.iter().map(|vip| vip.parse().unwrap()).collect(),
        }
    }

    fn after(weight: Option<i16>, results: &[TrackResult]) -> Option<TrackState> {
        let mut tracker = Tracker::new(track("a", weight, &[]));
        results.iter().for_each(|result| tracker.step(result.clone(), ms(0)..ms(0)));
        tracker.state(|| false)
    }

    fn fails(cost: Option<u64>, priority_delta: i64, why: &str) -> Option<TrackState> {
        Some(TrackState::Fails { cost, priority_delta, why: why.to_owned() })
    }

    fn passes(priority_delta: i64) -> Option<TrackState> {
        Some(TrackState::passes(priority_delta))
    }

    fn fitness_and_reasons<'a>(
        tracks: &[Track],
        states: &TrackStates,
        groups: impl Iterator<Item = &'a VipGroup>,
    ) -> Vec<(lvs_model::VipName, Fitness, String)> {
        let penalties = fitness_by_group(tracks, states, groups).into_iter();
        penalties.map(|(vip, penalty)| (vip, penalty.fitness(), penalty.to_string())).collect()
    }

    /// Polls four times a second during `period`.
    fn polls(tracker: &mut Tracker, result: &TrackResult, period: Range<u64>) {
        period.step_by(250).for_each(|at| tracker.step(result.clone(), ms(at)..ms(at)));
    }

    #[test]
    fn program_that_cannot_run_counts_toward_fall() {
        let missing = TrackResult::CannotRun("missing".to_owned());
        let mut tracker = Tracker::new(track("a", None, &[]));
        polls(&mut tracker, &TrackResult::Passed, 0..250);
        polls(&mut tracker, &missing, 250..500);
        assert_eq!(tracker.state(|| false), passes(0));
        polls(&mut tracker, &missing, 500..750);
        assert_eq!(
            tracker.state(|| false),
            Some(TrackState::Refused { why: "missing".to_owned() })
        );
    }

    #[test]
    fn polls_that_keep_being_skipped_are_reported() {
        let mut tracker = Tracker::new(track("a", None, &[]));
        polls(&mut tracker, &TrackResult::Passed, 0..500);
        polls(&mut tracker, &TrackResult::Skipped, 500..1000);
        assert_eq!(tracker.state(|| false), passes(0));
        polls(&mut tracker, &TrackResult::Skipped, 1000..1250);
        let caveat = Some(TrackCaveat::Untested);
        assert_eq!(
            tracker.state(|| false),
            Some(TrackState::Passes { priority_delta: 0, is_unsteady: false, caveat })
        );
        polls(&mut tracker, &TrackResult::Passed, 1250..1500);
        assert_eq!(tracker.state(|| false), passes(0));
    }

    #[test]
    fn only_a_failure_after_a_takeover_leaves_a_track_unsteady_for_a_minute() {
        let is_unsteady = |tracker: &Tracker| {
            matches!(tracker.state(|| false), Some(TrackState::Passes { is_unsteady: true, .. }))
        };
        // It fails at 100 s, and has passed again for 6 s.
        let recovered = |held_since: Option<u64>, is_shared| {
            let mut tracker = Tracker::new(track("a", Some(-50), &[]));
            tracker.note_cluster(held_since.is_some(), false, ms(held_since.unwrap_or(0)));
            polls(&mut tracker, &TrackResult::Passed, 95_000..96_000);
            polls(&mut tracker, &TrackResult::BadResponse("503".to_owned()), 96_000..100_000);
            tracker.note_cluster(held_since.is_some(), false, ms(99_900));
            tracker.note_cluster(held_since.is_some(), is_shared, ms(100_000));
            polls(&mut tracker, &TrackResult::Passed, 100_000..106_000);
            tracker
        };
        assert!(!is_unsteady(&recovered(None, false)));
        assert!(!is_unsteady(&recovered(Some(30_000), false)));
        assert!(!is_unsteady(&recovered(Some(90_000), true)));
        let mut tracker = recovered(Some(90_000), false);
        polls(&mut tracker, &TrackResult::Passed, 106_000..160_000);
        assert!(is_unsteady(&tracker));
        polls(&mut tracker, &TrackResult::Passed, 160_000..160_250);
        assert!(!is_unsteady(&tracker));
    }

    #[test]
    fn former_holder_stays_unsteady_when_the_next_one_fails_too() {
        let mut tracker = Tracker::new(track("a", Some(-50), &[]));
        tracker.note_cluster(true, false, ms(0));
        polls(&mut tracker, &TrackResult::Passed, 0..1000);
        polls(&mut tracker, &TrackResult::BadResponse("503".to_owned()), 1000..5000);
        tracker.note_cluster(true, false, ms(4900));
        tracker.note_cluster(false, true, ms(5000));
        polls(&mut tracker, &TrackResult::Passed, 5000..30_000);
        let state = tracker.state(|| false);
        assert!(matches!(state, Some(TrackState::Passes { is_unsteady: true, .. })), "{state:?}");
    }

    #[test]
    fn bad_responses_wait_for_the_other_directors() {
        let bad = TrackResult::BadResponse("503".to_owned());
        let unsteady = TrackState::Passes { priority_delta: 0, is_unsteady: true, caveat: None };
        let mut tracker = Tracker::new(track("a", Some(-50), &[]));
        polls(&mut tracker, &TrackResult::Passed, 0..1000);
        polls(&mut tracker, &bad, 1000..4000);
        assert_eq!(tracker.state(|| false), Some(unsteady.clone()));
        polls(&mut tracker, &bad, 4000..4250);
        assert_eq!(tracker.state(|| false), fails(Some(50), -50, "503"));
        assert_eq!(tracker.state(|| true), fails(Some(0), 0, "503"));
        polls(&mut tracker, &TrackResult::Passed, 4250..9000);
        assert_eq!(tracker.state(|| false), Some(unsteady));
        polls(&mut tracker, &TrackResult::Passed, 9000..9250);
        assert_eq!(tracker.state(|| false), passes(0));
    }

    #[test]
    fn primary_without_an_answer_keeps_the_vip_beside_standbys() {
        let mut tracker = Tracker::new(Track { selects_role: true, ..track("a", None, &[]) });
        polls(&mut tracker, &TrackResult::Passed, 0..500);
        polls(&mut tracker, &TrackResult::BadResponse("timeout".to_owned()), 500..1000);
        assert_eq!(tracker.state(|| true), fails(Some(0), 0, "timeout"));
        assert_eq!(tracker.state(|| false), fails(None, 0, "timeout"));
        polls(&mut tracker, &TrackResult::Failed("replica".to_owned()), 1000..1250);
        assert_eq!(tracker.state(|| true), fails(None, 0, "replica"));
    }

    #[test]
    fn repeated_lapses_are_reported_until_they_end() {
        let mut tracker = Tracker::new(track("a", None, &[]));
        polls(&mut tracker, &TrackResult::Passed, 0..1000);
        for at in (1000..6000).step_by(1000) {
            assert_eq!(tracker.state(|| false), passes(0));
            polls(&mut tracker, &TrackResult::Failed("x".to_owned()), at..at + 250);
            polls(&mut tracker, &TrackResult::Passed, at + 250..at + 1000);
        }
        let state = tracker.state(|| false).unwrap();
        assert_matches!(state, TrackState::Passes { caveat: Some(TrackCaveat::Intermittent), .. });
        polls(&mut tracker, &TrackResult::Passed, 6000..60_000);
        assert_eq!(tracker.state(|| false), passes(0));
    }

    #[test]
    fn closed_port_and_unweighted_track_fail_at_once() {
        for (weight, result, expected) in [
            (Some(-50), TrackResult::Failed("x".to_owned()), fails(Some(50), -50, "x")),
            (None, TrackResult::BadResponse("x".to_owned()), fails(None, 0, "x")),
        ] {
            let mut tracker = Tracker::new(track("a", weight, &[]));
            polls(&mut tracker, &TrackResult::Passed, 0..250);
            polls(&mut tracker, &result, 250..750);
            assert_eq!(tracker.state(|| true), expected);
        }
    }

    #[test]
    fn track_follows_fall_and_rise() {
        let passed = TrackResult::Passed;
        let failed = TrackResult::Failed("exit 2".to_owned());
        let results = [&passed, &failed, &failed, &passed, &TrackResult::Skipped, &passed]
            .map(TrackResult::clone);
        let states: Vec<_> =
            (0..=results.len()).map(|count| after(Some(-20), &results[..count])).collect();
        let down = fails(Some(20), -20, "exit 2");
        assert_eq!(
            states,
            [None, passes(0), passes(0), down.clone(), down.clone(), down, passes(0)]
        );
        assert_eq!(after(None, std::slice::from_ref(&failed)), None);
        // The sign affects the VRRP priority but not the fitness.
        assert_eq!(after(Some(20), &[failed.clone(), failed]), fails(Some(20), 0, "exit 2"));
        assert_eq!(after(Some(20), &[TrackResult::Passed]), passes(20));
    }

    #[test]
    fn director_without_the_role_never_holds_even_a_leased_group() {
        let tracks = [Track { selects_role: true, ..track("primary", None, &["db"]) }];
        let states = [(tracks[0].name.clone(), fails(None, 0, "x").unwrap().into())].into();
        let groups = ["db", "web"].map(|name| vip(name, 1));
        let why = "it is a standby, according to track primary".to_owned();
        assert_eq!(
            fitness_and_reasons(&tracks, &states, groups.iter()),
            [(groups[0].name.clone(), Fitness::NONE, why)]
        );
    }

    #[test]
    fn refused_command_is_a_last_resort_and_no_fault() {
        let mut group = vip("web", 1);
        group.vrrp = Some(VrrpInstance::new(51));
        for (weight, reverse) in [(None, false), (None, true), (Some(-254), false)] {
            let track = Track { reverse, ..track("a", weight, &[]) };
            let mut tracker = Tracker::new(track.clone());
            tracker.step(TrackResult::Passed, ms(0)..ms(0));
            tracker.step(TrackResult::Refused("not run".to_owned()), ms(0)..ms(0));
            let states = [(track.name.clone(), tracker.state(|| false).unwrap().into())].into();
            assert_eq!(priority_delta_of([&track].into_iter(), &states), 0);
            assert_eq!(
                fitness_and_reasons(&[track], &states, [&group].into_iter()),
                [(group.name.clone(), Fitness::LAST_RESORT, "track a is not run".to_owned())]
            );
        }
    }

    #[test]
    fn reverse_flips_the_weight_like_keepalived() {
        let after = |weight, result: &TrackResult| {
            let mut tracker = Tracker::new(Track { reverse: true, ..track("a", weight, &[]) });
            (0..2).for_each(|_| tracker.step(result.clone(), ms(0)..ms(0)));
            tracker.state(|| false)
        };
        let passed = TrackResult::Passed;
        let failed = TrackResult::Failed("exit 2".to_owned());
        let why = "it passes, and `reverse` is set";
        assert_eq!([after(None, &passed), after(None, &failed)], [fails(None, 0, why), passes(0)]);
        assert_eq!(
            [after(Some(10), &passed), after(Some(10), &failed)],
            [fails(Some(10), -10, why), passes(0)]
        );
        assert_eq!(
            [after(Some(-10), &passed), after(Some(-10), &failed)],
            [fails(Some(10), 0, why), passes(10)]
        );
        let zero = fails(None, 0, "file contains 0");
        assert_eq!(
            [after(None, &TrackResult::Number(0)), after(None, &TrackResult::Number(3))],
            [zero, passes(0)]
        );
        assert_eq!(
            after(Some(5), &TrackResult::Number(3)),
            fails(Some(15), -15, "file contains 3")
        );
    }

    #[test]
    fn number_times_weight_fails_if_negative() {
        let number = |weight, number| {
            after(weight, &[TrackResult::Number(number), TrackResult::Number(number)])
        };
        assert_eq!(
            (number(None, 0), number(Some(5), 7), number(Some(-5), 0)),
            (passes(0), passes(35), passes(0))
        );
        assert_eq!(number(None, 3), fails(None, 0, "file contains 3"));
        assert_eq!(number(Some(-5), 7), fails(Some(35), -35, "file contains 7"));
        assert_eq!(number(Some(5), -7), fails(Some(35), -35, "file contains -7"));
        assert_eq!(
            number(Some(-999), i64::MAX),
            fails(Some(1 << 63), i64::MIN, "file contains 9223372036854775807")
        );
    }

    #[test]
    fn costs_add_up_per_group_down_to_last_resort() {
        let tracks = [
            track("a", Some(-200), &[]),
            track("b", Some(-300), &["web"]),
            track("c", None, &["db"]),
            track("d", None, &[]),
        ];
        let state =
            |cost, why: &str| TrackState::Fails { cost, priority_delta: 0, why: why.to_owned() };
        let states: TrackStates = [
            ("a", state(Some(200), "x")),
            ("b", state(Some(300), "y")),
            ("c", state(None, "z")),
            ("d", TrackState::passes(0)),
        ]
        .map(|(name, state)| (name.parse().unwrap(), state.into()))
        .into();
        let groups = ["db", "mail", "web"].map(|name| vip(name, 1));
        let fitness: Vec<_> = fitness_and_reasons(&tracks, &states, groups.iter());
        let expected = [
            ("db", 1, "track a fails: x; track c fails: z"),
            ("mail", 800, "track a fails: x"),
            ("web", 500, "track a fails: x; track b fails: y"),
        ];
        assert_eq!(
            fitness,
            expected.map(|(group, left, why)| (
                group.parse().unwrap(),
                Fitness(left),
                why.to_owned()
            ))
        );
        assert_eq!(fitness_and_reasons(&tracks, &TrackStates::new(), groups.iter()), []);
    }

    #[test]
    fn vrrp_weight_changes_priority_and_no_weight_is_a_fault() {
        let tracks = [
            track("a", Some(-10), &[]),
            track("b", Some(30), &[]),
            track("c", None, &[]),
            track("d", Some(-254), &[]),
        ];
        let group = VipGroup { vrrp: Some(VrrpInstance::new(51)), ..vip("web", 1) };
        let after = |result: &TrackResult| -> TrackStates {
            let state = |track: &Track| {
                (
                    track.name.clone(),
                    after(track.weight, &[result.clone(), result.clone()]).unwrap().into(),
                )
            };
            tracks.iter().map(state).collect()
        };
        let effects = |states: &TrackStates| {
            (
                priority_delta_of(tracks[..2].iter(), states),
                fitness_and_reasons(&tracks, states, std::iter::once(&group)),
            )
        };
        assert_eq!(effects(&TrackStates::new()), (-10, vec![]), "no results yet");
        assert_eq!(effects(&after(&TrackResult::Passed)), (30, vec![]));
        let why = "track c fails: x; track d fails: x".to_owned();
        assert_eq!(
            effects(&after(&TrackResult::Failed("x".to_owned()))),
            (-10, vec![(group.name.clone(), Fitness::NONE, why)])
        );
    }
}
