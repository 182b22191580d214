//! Random histories of a server, asked by observers of which less than half lie, are late or are not heard, and some more cannot ask: the verdict is what was so. From
//! the results of probes to the count of votes the parts are the real ones.

use super::hysteresis::{Grade, Hysteresis};
use crate::{
    rules::Verdict,
    verdict::{Ballot, Finding, Observation, VoteOutcome, decide},
};
use proptest::prelude::*;
use std::borrow::Cow;

const FALL: u8 = 2;
const RISE: u8 = 2;
/// After so many turns all honest observers have found out. They ask one after the other, so the last sees what was so a turn before.
const TURNS_TO_KNOW: usize = 3;

/// What is wrong with an observer.
#[derive(Clone, Copy, Debug)]
enum Fault {
    /// It says what the bits of this number are, one after the other.
    Lies(u64),
    /// It tells what it found so many turns ago.
    IsLate(usize),
    /// It is heard only now and then, by the bits of this number.
    IsCutOff(u64),
}

fn fault() -> impl Strategy<Value = Fault> {
    prop_oneof![any::<u64>().prop_map(Fault::Lies), (1_usize..20).prop_map(Fault::IsLate), any::<u64>().prop_map(Fault::IsCutOff)]
}

/// What an observer has found after each turn, of a server that was up or down at each.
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
    fn no_verdict_is_wrong_while_a_majority_of_the_observers_is_honest(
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
            prop_assert!(is_up.is_none_or(|is_up| lately.contains(&is_up)), "turn {turn}: {verdict:?}, and it was {lately:?}");
            prop_assert!(is_up.is_some() || turn < TURNS_TO_KNOW);
        }
    }
}
