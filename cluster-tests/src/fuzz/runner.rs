//! The fuzzing loop for one target.

use super::{meter, mutate::mutate};
use crate::{
    fuzz_targets::{Outcome, Target},
    sim::rng::SimRng,
};
use rustix::time::{ClockId, clock_gettime};
use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

/// The CPU time allowed per input: a constant, plus an amount per KiB.
const TIME: (Duration, Duration) = (Duration::from_millis(200), Duration::from_millis(1));
/// Maximum corpus size. An input is kept if it produces a new outcome.
const MAX_KEPT: usize = 500;
/// Longer inputs are slower and rarely better.
const MAX_KEPT_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FuzzStats {
    pub tried: u64,
    /// Inputs that parsed successfully.
    pub accepted: u64,
    /// Distinct outcomes.
    pub outcomes: usize,
    pub peak_bytes: usize,
}

/// A failing input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub what: String,
    pub input: Vec<u8>,
}

/// Runs the parser on one input, and checks for panics and excessive memory or time.
pub fn try_one(target: &Target, input: &[u8], stats: &mut FuzzStats) -> Result<Outcome, Failure> {
    let found = |what: String| Failure { what, input: input.to_vec() };
    let begun = processor_time();
    let (outcome, peak) =
        meter::peak_of(|| catch_unwind(AssertUnwindSafe(|| (target.parse)(input))));
    let took = processor_time().saturating_sub(begun);
    stats.tried += 1;
    stats.peak_bytes = stats.peak_bytes.max(peak);
    let outcome = outcome.map_err(|panic| found(format!("panic: {}", panic_message(&*panic))))?;
    let allowed = target.memory.0 * input.len() + target.memory.1;
    if peak > allowed {
        return Err(found(format!(
            "{peak} bytes of memory for an input of {}; {allowed} are allowed",
            input.len()
        )));
    }
    let time_limit = TIME.0 + TIME.1 * u32::try_from(input.len() >> 10).unwrap_or(u32::MAX);
    let time_limit = time_limit * target.time_factor;
    if target.is_timed && took > time_limit {
        return Err(found(format!(
            "{took:?} for an input of {} bytes; {time_limit:?} are allowed",
            input.len()
        )));
    }
    stats.accepted += u64::from(outcome == Outcome::Accepted);
    Ok(outcome)
}

/// Fuzzes until `over` returns true. `before` sees each input first, so that a fatal one can be
/// recovered.
pub fn fuzz(
    target: &Target,
    seed: u64,
    over: impl Fn(u64) -> bool,
    before: impl Fn(&[u8]),
) -> Result<FuzzStats, Failure> {
    let (mut rng, mut stats) = (SimRng::new(seed), FuzzStats::default());
    let (mut corpus, mut outcomes) = (target.seeds.clone(), BTreeSet::new());
    for seed in &target.seeds {
        before(seed);
        try_one(target, seed, &mut stats)?;
    }
    while !over(stats.tried) {
        // Pick seeds half of the time, since most other corpus entries are rejected early.
        let among =
            |rng: &mut SimRng| if rng.chance(500) { target.seeds.len() } else { corpus.len() };
        let pick = |rng: &mut SimRng| {
            let among = among(rng) as u64;
            rng.below(among) as usize
        };
        let (one, other) = (pick(&mut rng), pick(&mut rng));
        let input = mutate(&corpus[one], &corpus[other], target.max_bytes, &mut rng);
        before(&input);
        let outcome = try_one(target, &input, &mut stats)?;
        if outcomes.insert(outcome_class(&outcome, input.len()))
            && corpus.len() < MAX_KEPT
            && input.len() <= MAX_KEPT_BYTES
        {
            corpus.push(input);
        }
    }
    stats.outcomes = outcomes.len();
    Ok(stats)
}

/// Classifies an outcome: by the error text without quoted input, or by the rough length of an
/// accepted input.
fn outcome_class(outcome: &Outcome, length: usize) -> String {
    match outcome {
        Outcome::Accepted => format!("taken {}", length.checked_ilog2().unwrap_or(0)),
        Outcome::Rejected(why) => {
            let unquoted = why.split(['`', '"']).step_by(2).flat_map(str::chars);
            unquoted.filter(|c| c.is_ascii_alphabetic() || *c == ' ').take(200).collect()
        }
    }
}

/// The CPU time of this thread, which other load does not affect.
fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(parse: impl Fn(&[u8]) -> Outcome + 'static) -> Target {
        Target {
            name: "test",
            seeds: vec![b"hello".to_vec()],
            parse: Box::new(parse),
            max_bytes: 100,
            memory: (10, 1000),
            time_factor: 1,
            is_timed: false,
        }
    }

    #[test]
    fn panic_is_found_reproducibly() {
        let careless = || {
            target(|bytes| match bytes {
                [b'h', b'e', 7, ..] => panic!("seven"),
                _ => Outcome::Rejected("no".to_owned()),
            })
        };
        let failure = fuzz(&careless(), 1, |tried| tried > 1_000_000, |_| ()).unwrap_err();
        assert_eq!(
            (failure.what.as_str(), failure.input.first_chunk()),
            ("panic: seven", Some(b"he\x07"))
        );
        assert_eq!(fuzz(&careless(), 1, |tried| tried > 1_000_000, |_| ()).unwrap_err(), failure);
    }

    #[test]
    fn slow_parser_is_found() {
        let mut slow = target(|_| {
            let begun = processor_time();
            while processor_time() - begun < 2 * TIME.0 {}
            Outcome::Accepted
        });
        slow.is_timed = true;
        assert!(
            try_one(&slow, b"x", &mut FuzzStats::default()).unwrap_err().what.contains("allowed")
        );
    }
}
