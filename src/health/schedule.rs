//! When an observer probes: the observers of a target take turns, so that together they notice sooner than each alone.
//!
//! Observer i of k probes i·T/k into its period T, counted on Unix time, which nodes share roughly. So one of them notices a crash within T/k. The period is the
//! check's interval, or longer where more than five observe, so that T/k is never less than a fifth of the interval.
//! Clocks that differ spoil the turns and nothing else: the next probe of an observer starts more than half an interval after the last one, and at most a period
//! later than that, whatever the clock says.

use crate::{
    clock::{BootInstant, BothClocks},
    verdict::stable_hash,
};
use std::time::Duration;

/// The longest wait before a failed probe is repeated.
const HURRY: Duration = Duration::from_millis(100);
/// All observers of a target together probe no more often in an interval than so many that probe once each.
const BUDGET: u32 = 5;
/// In so many moments of a second, or of a shorter interval, probes begin: who asks hundreds of servers wakes up once for several of them. Three or five observers take turns in the same moments.
const SLOTS: u128 = 15;

/// The time from the start of a failed probe, or of the last probe before an alarm, to the start of the next one. If the probe took longer, the next
/// one follows at once.
pub fn hurry(interval: Duration) -> Duration {
    (interval / 10).min(HURRY)
}

/// How long a server may take to answer whose node has just fallen silent.
pub fn hasty(timeout: Duration) -> Duration {
    timeout / 5
}

/// The time from one turn of an observer to its next, where so many observe.
pub fn period(interval: Duration, observers: usize) -> Duration {
    interval * u32::try_from(observers).unwrap_or(u32::MAX).max(BUDGET) / BUDGET
}

/// Where in its period this observer's turn is. It differs from the turns of the other observers, and its own turns for all it asks are spread over the moments of `SLOTS`.
/// `asked`: the check's fingerprint.
pub fn phase(asked: u32, period: Duration, position: usize, of: usize) -> Duration {
    let slots = SLOTS * u128::from(period.as_secs().max(1));
    let slot = u128::from(stable_hash(&asked.to_be_bytes())) % slots;
    let period = nanos(period);
    let turn = period * position as u128 / of.max(1) as u128;
    duration((period * slot / slots + turn) % period)
}

/// The first turn that comes more than half an interval after `last`, the start of the last probe. After an alarm, when all have probed at the same time, the
/// first of them probes again as soon as if they were few.
pub fn next_turn(last: BootInstant, now: BothClocks, interval: Duration, period: Duration, phase: Duration) -> BootInstant {
    let last_unix = now.unix.saturating_sub(now.boot - last);
    let earliest = nanos(last_unix) + nanos(interval / 2) + 1;
    let since_turn = (earliest + nanos(period) - nanos(phase) % nanos(period)) % nanos(period);
    let to_turn = (nanos(period) - since_turn) % nanos(period);
    last + duration(nanos(interval / 2) + 1 + to_turn)
}

/// Never zero, so that it may be divided by.
fn nanos(duration: Duration) -> u128 {
    duration.as_nanos().max(1)
}

fn duration(nanos: u128) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_gap_is_more_than_half_an_interval_and_at_most_a_period_longer(
            interval_ms in 1_u64..60_000, position in 0_usize..20, of in 1_usize..21, asked: u32,
            boot_ns in 0_u64..1 << 60, unix_ns in 0_u64..1 << 61, ago_ns in 0_u64..1 << 40,
        ) {
            let interval = Duration::from_millis(interval_ms);
            let last = BootInstant::from_boot(Duration::from_nanos(boot_ns));
            let now = BothClocks { boot: last + Duration::from_nanos(ago_ns), unix: Duration::from_nanos(unix_ns) };
            let period = period(interval, of);
            let gap = next_turn(last, now, interval, period, phase(asked, period, position, of)) - last;
            prop_assert!(gap > interval / 2 && gap <= interval / 2 + period + Duration::from_nanos(3), "{gap:?}");
        }

        #[test]
        fn observers_with_the_same_time_take_equal_turns_of_a_fifth_of_the_interval_at_least(
            of in 1_usize..20, asked: u32, unix_ms in 1_u64 << 40..1 << 41,
        ) {
            let interval = Duration::from_secs(1);
            let period = period(interval, of);
            let last = BootInstant::from_boot(Duration::from_secs(500));
            let now = BothClocks { boot: last, unix: Duration::from_millis(unix_ms) };
            let mut turns: Vec<u128> = (0..of)
                .map(|position| next_turn(last, now, interval, period, phase(asked, period, position, of)) - last)
                .map(|gap| gap.as_nanos())
                .collect();
            turns.sort_unstable();
            turns.push(turns[0] + period.as_nanos());
            for pair in turns.windows(2) {
                let gap = pair[1] - pair[0];
                prop_assert!(gap.abs_diff(interval.as_nanos() / of.min(5) as u128) <= 2, "{gap} ns of {of}");
            }
        }

        #[test]
        fn turns_once_taken_are_kept(asked: u32, position in 0_usize..3, of in 3_usize..20, unix_ms in 1_u64 << 40..1 << 41) {
            let interval = Duration::from_secs(1);
            let period = period(interval, of);
            let phase = phase(asked, period, position, of);
            let start = BootInstant::from_boot(Duration::from_secs(500));
            let at = |boot: BootInstant| BothClocks { boot, unix: Duration::from_millis(unix_ms) + (boot - start) };
            let first = next_turn(start, at(start), interval, period, phase);
            // A timer fires a little late; that must not push later turns back.
            let late = first + Duration::from_millis(3);
            prop_assert_eq!(next_turn(late, at(late), interval, period, phase) - first, period);
        }
    }
}
