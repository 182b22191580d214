//! The fuzzing loop for one target.

use super::{meter, mutate::mutate};
use crate::sim::dice::Dice;
use crate::fuzz_targets::{Outcome, Target};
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
pub struct Trail {
    pub tried: u64,
    /// Inputs that parsed successfully.
    pub taken: u64,
    /// Distinct outcomes.
    pub answers: usize,
    pub peak_bytes: usize,
}

/// A failing input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Find {
    pub what: String,
    pub input: Vec<u8>,
}

/// Runs the parser on one input, and checks for panics and excessive memory or time.
pub fn try_one(target: &Target, input: &[u8], trail: &mut Trail) -> Result<Outcome, Find> {
    let found = |what: String| Find { what, input: input.to_vec() };
    let begun = processor_time();
    let (outcome, peak) = meter::peak_of(|| catch_unwind(AssertUnwindSafe(|| (target.parse)(input))));
    let took = processor_time().saturating_sub(begun);
    trail.tried += 1;
    trail.peak_bytes = trail.peak_bytes.max(peak);
    let outcome = outcome.map_err(|panic| found(format!("panic: {}", words(&*panic))))?;
    let allowed = target.memory.0 * input.len() + target.memory.1;
    if peak > allowed {
        return Err(found(format!("{peak} bytes of memory for an input of {}; {allowed} are allowed", input.len())));
    }
    let patience = TIME.0 + TIME.1 * u32::try_from(input.len() >> 10).unwrap_or(u32::MAX);
    if took > patience {
        return Err(found(format!("{took:?} for an input of {} bytes; {patience:?} are allowed", input.len())));
    }
    trail.taken += u64::from(outcome == Outcome::Taken);
    Ok(outcome)
}

/// Fuzzes until `over` returns true. `before` sees each input first, so that a fatal one can be
/// recovered.
pub fn hunt(target: &Target, seed: u64, over: impl Fn(u64) -> bool, before: impl Fn(&[u8])) -> Result<Trail, Find> {
    let (mut dice, mut trail) = (Dice::new(seed), Trail::default());
    let (mut kept, mut answers) = (target.seeds.clone(), BTreeSet::new());
    for seed in &target.seeds {
        before(seed);
        try_one(target, seed, &mut trail)?;
    }
    while !over(trail.tried) {
        // Pick seeds half of the time, since most other corpus entries are rejected early.
        let among = |dice: &mut Dice| if dice.chance(500) { target.seeds.len() } else { kept.len() };
        let pick = |dice: &mut Dice| {
            let among = among(dice) as u64;
            dice.below(among) as usize
        };
        let (one, other) = (pick(&mut dice), pick(&mut dice));
        let input = mutate(&kept[one], &kept[other], target.max_bytes, &mut dice);
        before(&input);
        let outcome = try_one(target, &input, &mut trail)?;
        if answers.insert(answer(&outcome, input.len())) && kept.len() < MAX_KEPT && input.len() <= MAX_KEPT_BYTES {
            kept.push(input);
        }
    }
    trail.answers = answers.len();
    Ok(trail)
}

/// Classifies an outcome: by the error text without quoted input, or by the rough length of an
/// accepted input.
fn answer(outcome: &Outcome, length: usize) -> String {
    match outcome {
        Outcome::Taken => format!("taken {}", length.checked_ilog2().unwrap_or(0)),
        Outcome::Refused(why) => {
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

fn words(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(parse: impl Fn(&[u8]) -> Outcome + 'static) -> Target {
        Target { name: "test", seeds: vec![b"hello".to_vec()], parse: Box::new(parse), max_bytes: 100, memory: (10, 1000) }
    }

    #[test]
    fn panic_is_found_reproducibly() {
        let careless = || {
            target(|bytes| match bytes {
                [b'h', b'e', 7, ..] => panic!("seven"),
                _ => Outcome::Refused("no".to_owned()),
            })
        };
        let find = hunt(&careless(), 1, |tried| tried > 1_000_000, |_| ()).unwrap_err();
        assert_eq!((find.what.as_str(), find.input.first_chunk()), ("panic: seven", Some(b"he\x07")));
        assert_eq!(hunt(&careless(), 1, |tried| tried > 1_000_000, |_| ()).unwrap_err(), find);
    }

    #[test]
    fn slow_parser_is_found() {
        let slow = target(|_| {
            let begun = processor_time();
            while processor_time() - begun < 2 * TIME.0 {}
            Outcome::Taken
        });
        assert!(try_one(&slow, b"x", &mut Trail::default()).unwrap_err().what.contains("allowed"));
    }
}
