//! Property test from probe results to the vote count. While fewer than half of the able observers
//! lie, lag or are cut off, the verdict matches the server's real history.

use super::hysteresis::{Grade, Hysteresis};
use lvs_model::{state::Verdict, verdict::{Ballot, Finding, Observation, VoteOutcome, decide}};
use proptest::prelude::*;
use std::borrow::Cow;

const FALL: u8 = 2;
const RISE: u8 = 2;
/// Rounds until all honest observers agree. They probe in sequence, so the last one is a round
/// behind.
const TURNS_TO_KNOW: usize = 3;

/// A faulty observer's behaviour.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Reports the bits of this number as results.
    Lies(u64),
    /// Reports results that are this many rounds old.
    IsLate(usize),
    /// Is unreachable in the rounds whose bit is set.
    IsCutOff(u64),
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![any::<u64>().prop_map(Fault::Lies), (1_usize..20).prop_map(Fault::IsLate), any::<u64>().prop_map(Fault::IsCutOff)]
}

/// An observer's health state after each round, given whether the server was up in each.
fn findings(history: &[bool], delay: usize) -> Vec<Option<Finding>> {
    let mut state = Hysteresis::default();
    let seen = |turn: usize| if history[turn.saturating_sub(delay)] { Grade::Passed } else { Grade::Failed };
    let step = |turn| {
        state = state.after(seen(turn), FALL, RISE);
        state.seen()
    };
    (0..history.len()).map(step).collect()
}

fn ballot() -> Ballot<'static> {
    Ballot { is_own: false, observer: "o".parse().unwrap(), fresh: true, observation: None }
}

fn observation(seen: Finding) -> Cow<'static, Observation> {
    Cow::Owned(Observation { seen, reason: "".into(), weight: None, since_unix_ms: 0, fingerprint: 0 })
}

fn is_set(bits: u64, turn: usize) -> bool {
    bits >> (turn % 64) & 1 == 1
}

proptest! {
    #[test]
    fn honest_majority_gives_correct_verdicts(
        stretches in proptest::collection::vec(1_usize..12, 1..10),
        faults in proptest::collection::vec(fault(), 0..4),
        unable in 0_usize..6,
    ) {
        let history: Vec<bool> = stretches.iter().enumerate().flat_map(|(n, turns)| vec![n % 2 == 0; *turns]).collect();
        let honest = [findings(&history, 0), findings(&history, 1)];
        let asking = 2 * faults.len() + 1;
        let mut ballots = vec![ballot(); asking];
        ballots.resize(asking + unable, Ballot { observation: Some(observation(Finding::Unable)), ..ballot() });
        let mut verdict = None;
        for turn in 0..history.len() {
            for (n, ballot) in ballots.iter_mut().enumerate().take(asking) {
                let found = honest[n % 2][turn];
                let seen = match faults.get(n) {
                    Some(Fault::Lies(bits)) => Some(if is_set(*bits, turn) { Finding::Up } else { Finding::Down }),
                    Some(Fault::IsLate(turns)) => turn.checked_sub(*turns).and_then(|then| honest[0][then]),
                    Some(Fault::IsCutOff(_)) | None => found,
                };
                ballot.fresh = !matches!(faults.get(n), Some(Fault::IsCutOff(bits)) if is_set(*bits, turn));
                ballot.observation = seen.map(observation);
            }
            if let VoteOutcome::Decided(decided) = decide(&ballots) {
                verdict = Some(decided);
            }
            let lately = &history[turn.saturating_sub(TURNS_TO_KNOW)..=turn];
            let is_up = verdict.map(|verdict| verdict == Verdict::Up);
            prop_assert!(is_up.is_none_or(|is_up| lately.contains(&is_up)), "round {turn}: verdict {verdict:?}, recent history {lately:?}");
            prop_assert!(is_up.is_some() || turn < TURNS_TO_KNOW);
        }
    }
}
