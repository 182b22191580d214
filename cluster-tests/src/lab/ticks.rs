//! The lab's clock, `CLOCK_MONOTONIC`, which is exact in virtual time, and a polling helper.

use rustix::time::{ClockId, Timespec, clock_gettime};
use std::time::Duration;

/// Time since the kernel started.
pub fn now() -> Duration {
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::Monotonic);
    Duration::new(tv_sec.unsigned_abs(), u32::try_from(tv_nsec).unwrap_or(0))
}

/// Whole milliseconds, rounded to the nearest.
pub fn ms(span: Duration) -> u128 {
    (span.as_micros() + 500) / 1000
}

/// The factor on the lab's timeouts. The demo raises it, since it must pass on a slow machine.
fn patience() -> u32 {
    std::env::var("LVS_LAB_PATIENCE").ok().and_then(|factor| factor.parse().ok()).unwrap_or(1)
}

/// Calls `done` every `pause` until it returns true or `limit` has passed. Returns its last result.
pub fn poll(limit: Duration, pause: Duration, mut done: impl FnMut() -> bool) -> bool {
    let end = now() + limit * patience();
    loop {
        if done() {
            return true;
        }
        if now() >= end {
            return false;
        }
        std::thread::sleep(pause);
    }
}
