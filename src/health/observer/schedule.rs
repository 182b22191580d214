//! Probe timing. The observers of a target use staggered slots, so that together they detect a
//! failure sooner than each alone.
//!
//! Observer i of k probes at i·T/k within its period T, measured in Unix time, so one of them sees
//! a crash within T/k without any coordination. The period is the check's interval, stretched for
//! more than five observers so that T/k is at least a fifth of the interval.
//!
//! Clock skew only spoils the staggering. Whatever the clock says, an observer's next probe starts
//! more than half an interval after its last, and at most one period later than that.

use lvs_base::clock::{BootInstant, BothClocks};
use lvs_model::verdict::stable_hash;
use std::time::Duration;

/// Upper limit of the default retry delay.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Maximum probes per interval from all observers of a healthy target together.
const PROBES_PER_INTERVAL: u32 = 5;
/// Start times per [`SLOTS_SPAN_S`], or per interval if that is shorter. Batching lets an observer
/// of hundreds of servers wake up less often. 15 is divisible by both three and five observers.
const SLOTS: u128 = 15;
const SLOTS_SPAN_S: u64 = 5;

/// The default time from the start of a failed probe, or of the last probe before an alarm, to the
/// next start. If the probe took longer, the next follows immediately.
pub fn retry_delay(interval: Duration) -> Duration {
    (interval / 10).min(MAX_RETRY_DELAY)
}

/// The probe timeout for a server whose node has just become unreachable.
pub fn short_timeout(timeout: Duration) -> Duration {
    timeout / 5
}

/// The time between two slots of one observer, given the number of observers.
pub fn period(interval: Duration, observers: usize) -> Duration {
    interval * u32::try_from(observers).unwrap_or(u32::MAX).max(PROBES_PER_INTERVAL)
        / PROBES_PER_INTERVAL
}

/// This observer's offset within its period. It differs between the observers of a target, and the
/// fingerprint spreads different targets over the `SLOTS`.
pub fn phase(
    fingerprint: u32,
    period: Duration,
    position: usize,
    observer_count: usize,
) -> Duration {
    let slots = SLOTS * u128::from((period.as_secs() / SLOTS_SPAN_S).max(1));
    let slot = u128::from(stable_hash(&fingerprint.to_be_bytes())) % slots;
    let period = nanos(period);
    let offset = period * position as u128 / observer_count.max(1) as u128;
    duration((period * slot / slots + offset) % period)
}

/// The first slot more than half an interval after `last`, the start of the last probe. Using the
/// interval rather than the period avoids a long gap after an alarm has made all observers probe at
/// once.
pub fn next_slot(
    last: BootInstant,
    now: BothClocks,
    interval: Duration,
    period: Duration,
    phase: Duration,
) -> BootInstant {
    let last_unix = now.unix.saturating_sub(now.boot - last);
    let earliest = nanos(last_unix) + nanos(interval / 2) + 1;
    let since_slot = (earliest + nanos(period) - nanos(phase) % nanos(period)) % nanos(period);
    let to_slot = (nanos(period) - since_slot) % nanos(period);
    last + duration(nanos(interval / 2) + 1 + to_slot)
}

/// At least 1, so that it can be a divisor.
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
        fn gap_is_bounded_for_any_clock(
            interval_ms in 1_u64..60_000,
            position in 0_usize..20,
            observer_count in 1_usize..21,
            fingerprint: u32,
            boot_ns in 0_u64..1 << 60,
            unix_ns in 0_u64..1 << 61,
            ago_ns in 0_u64..1 << 40,
        ) {
            let interval = Duration::from_millis(interval_ms);
            let last = BootInstant::from_boot(Duration::from_nanos(boot_ns));
            let now = BothClocks {
                boot: last + Duration::from_nanos(ago_ns),
                unix: Duration::from_nanos(unix_ns),
            };
            let period = period(interval, observer_count);
            let gap = next_slot(
                last,
                now,
                interval,
                period,
                phase(fingerprint, period, position, observer_count),
            ) - last;
            prop_assert!(
                gap > interval / 2 && gap <= interval / 2 + period + Duration::from_nanos(3),
                "{gap:?}"
            );
        }

        #[test]
        fn synchronised_observers_are_evenly_staggered(
            observer_count in 1_usize..20,
            fingerprint: u32,
            unix_ms in 1_u64 << 40..1 << 41,
        ) {
            let interval = Duration::from_secs(1);
            let period = period(interval, observer_count);
            let last = BootInstant::from_boot(Duration::from_secs(500));
            let now = BothClocks { boot: last, unix: Duration::from_millis(unix_ms) };
            let mut slots: Vec<u128> = (0..observer_count)
                .map(|position| {
                    next_slot(
                        last,
                        now,
                        interval,
                        period,
                        phase(fingerprint, period, position, observer_count),
                    ) - last
                })
                .map(|gap| gap.as_nanos())
                .collect();
            slots.sort_unstable();
            slots.push(slots[0] + period.as_nanos());
            for pair in slots.windows(2) {
                let gap = pair[1] - pair[0];
                prop_assert!(
                    gap.abs_diff(interval.as_nanos() / observer_count.min(5) as u128) <= 2,
                    "{gap} ns of {observer_count}"
                );
            }
        }

        #[test]
        fn slots_do_not_drift(
            fingerprint: u32,
            position in 0_usize..3,
            observer_count in 3_usize..20,
            unix_ms in 1_u64 << 40..1 << 41,
        ) {
            let interval = Duration::from_secs(1);
            let period = period(interval, observer_count);
            let phase = phase(fingerprint, period, position, observer_count);
            let start = BootInstant::from_boot(Duration::from_secs(500));
            let at = |boot: BootInstant| BothClocks {
                boot,
                unix: Duration::from_millis(unix_ms) + (boot - start),
            };
            let first = next_slot(start, at(start), interval, period, phase);
            // A timer that fires late must not shift later slots.
            let late = first + Duration::from_millis(3);
            prop_assert_eq!(next_slot(late, at(late), interval, period, phase) - first, period);
        }
    }
}
