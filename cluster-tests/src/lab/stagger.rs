//! Keeps the nodes' timers out of step, by an offset that depends on a seed.
//!
//! A guard's timers count from its start. A worker's count from `init` or `join`, or from its start
//! if it is a member already. These steps take almost no virtual time, so the lab pauses between
//! hosts that take them together. A single host never waits, which keeps measured restarts exact.

use super::hosts::Host;
use anyhow::{Context, Result};
use lvs_model::verdict::stable_hash;
use std::time::Duration;

/// Environment variable with the seed.
pub const SEED: &str = "LVS_LAB_SEED";
const DEFAULT_SEED: u64 = 1;
/// Any number of hosts is spread over about this time, the usual interval of a track.
const SPREAD_US: u64 = 1_000_000;

pub fn seed() -> Result<u64> {
    let Some(text) = std::env::var_os(SEED).filter(|text| !text.is_empty()) else {
        return Ok(DEFAULT_SEED);
    };
    let text = text.to_string_lossy();
    text.parse().with_context(|| format!("{SEED} must be a whole number, not '{text}'"))
}

/// Runs `step` for each host in order, and pauses between them.
pub fn each(hosts: &[Host], mut step: impl FnMut(Host) -> Result<()>) -> Result<()> {
    for (at, &host) in hosts.iter().enumerate() {
        if at > 0 {
            pause(host, hosts.len())?;
        }
        step(host)?;
    }
    Ok(())
}

/// Sleeps before the turn of `host`, which is one of `count` hosts.
pub fn pause(host: Host, count: usize) -> Result<()> {
    std::thread::sleep(gap(seed()?, host, count));
    Ok(())
}

/// Between 0.5 and 1.5 times an equal share of the spread.
fn gap(seed: u64, host: Host, count: usize) -> Duration {
    let share = SPREAD_US / count as u64;
    let random = stable_hash(format!("{seed} {host}").as_bytes());
    Duration::from_micros(share / 2 + random % share)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn seeds_cover_the_range_of_gaps() {
        let gaps = (0..200).map(|seed| gap(seed, Host::founder(), 5));
        let hundredths: BTreeSet<u128> = gaps.map(|gap| gap.as_millis() / 10).collect();
        assert_eq!(hundredths, (10..30).collect());
    }

    #[test]
    fn hosts_have_different_gaps() {
        let gaps: BTreeSet<u128> =
            Host::nodes().map(|host| gap(DEFAULT_SEED, host, 5).as_millis()).collect();
        assert_eq!(gaps.len(), Host::nodes().count());
    }
}
