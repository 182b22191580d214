//! Runs one fuzz target with libFuzzer. `scripts/fuzz` is the front end.
//!
//! libFuzzer owns the command line, so the settings come from the environment:
//!
//! - `LVS_FUZZ_TARGET` names the target. Without it, the program lists each target with its
//!   longest input and its time factor.
//! - `LVS_FUZZ_CORPUS` is a directory that gets the target's seeds.
//! - `LVS_FUZZ_SECONDS` ends the run after this much CPU time, and limits the time of each input.

#![cfg_attr(not(test), no_main)]

mod meter;

use anyhow::{Context, Result};
use cluster_tests::{
    fuzz_targets::{Target, targets},
    lab::report,
};
use libfuzzer_sys::fuzz_target;
use lvs_base::clock::thread_cpu_us;
use rustix::process::{Signal, getpid, kill_process};
use std::{env, fs, path::PathBuf, process, time::Duration};

// libFuzzer replaces `memcmp` and its relatives with versions that need the dynamic linker. Naming
// the C library first keeps its own.
#[cfg(target_feature = "crt-static")]
#[link(name = "c", kind = "static", modifiers = "-bundle")]
unsafe extern "C" {}

#[global_allocator]
static METER: meter::Meter = meter::Meter;

/// The CPU time that any input may take.
const TIME_PER_INPUT: Duration = Duration::from_millis(200);
/// The additional time for each KiB of input.
const TIME_PER_KIB: Duration = Duration::from_millis(1);
/// The instrumentation slows a parser down by about this factor.
const INSTRUMENTATION_FACTOR: u32 = 5;

thread_local! {
    static RUN: Run = Run::from_environment().unwrap_or_else(|error| {
        report::line(format!("lvs-fuzz: {error:#}"));
        process::exit(2)
    });
}

// The seeds must exist before libFuzzer reads the corpus.
fuzz_target!(init: RUN.with(|_| ()), |input: &[u8]| RUN.with(|run| run.try_input(input)));

struct Run {
    target: Target,
    duration: Option<Duration>,
}

impl Run {
    fn from_environment() -> Result<Self> {
        let Ok(name) = env::var("LVS_FUZZ_TARGET") else {
            for Target { name, max_bytes, time_factor, .. } in targets() {
                report::line(format!("{name} {max_bytes} {time_factor}"));
            }
            process::exit(0)
        };
        let target = targets().into_iter().find(|target| target.name == name);
        let target = target.with_context(|| format!("no target {name}"))?;
        if let Some(corpus) = env::var_os("LVS_FUZZ_CORPUS").map(PathBuf::from) {
            for (index, seed) in target.seeds.iter().enumerate() {
                fs::write(corpus.join(format!("seed-{index}")), seed).context("write a seed")?;
            }
        }
        let duration = match env::var("LVS_FUZZ_SECONDS") {
            Ok(seconds) => Some(Duration::from_secs(seconds.parse().context("LVS_FUZZ_SECONDS")?)),
            Err(_) => None,
        };
        Ok(Self { target, duration })
    }

    /// Panics if the parser needs too much memory or time for the length of the input.
    fn try_input(&self, input: &[u8]) {
        let started = Duration::from_micros(thread_cpu_us());
        let (_, peak) = meter::peak_of(|| (self.target.parse)(input));
        let (per_byte, constant) = self.target.memory;
        let allowed = per_byte * input.len() + constant;
        assert!(peak <= allowed, "{peak} bytes of memory, but only {allowed} are allowed");

        let Some(duration) = self.duration else { return };
        let now = Duration::from_micros(thread_cpu_us());
        let taken = now - started;
        let allowed = self.time_limit(input);
        assert!(taken <= allowed, "{taken:?} of CPU time, but only {allowed:?} are allowed");
        if now >= duration {
            // libFuzzer then prints its statistics and exits with 0.
            kill_process(getpid(), Signal::USR1).expect("a process may signal itself");
        }
    }

    fn time_limit(&self, input: &[u8]) -> Duration {
        let kib = u32::try_from(input.len() >> 10).unwrap_or(u32::MAX);
        (TIME_PER_INPUT + TIME_PER_KIB * kib) * self.target.time_factor * INSTRUMENTATION_FACTOR
    }
}
