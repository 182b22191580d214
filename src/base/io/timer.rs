//! A timer on `CLOCK_BOOTTIME`. Tokio's timers use `CLOCK_MONOTONIC`, which stops during suspend,
//! and round to milliseconds. This one fires as soon as a machine resumes past the deadline.
//!
//! It also suits frequent timers: it wakes its thread once, where tokio's timer wheel wakes it once
//! more for every deadline beyond the present 64 ms slot.

use crate::clock::BootInstant;
use rustix::{
    fs::Timespec,
    time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create,
        timerfd_settime,
    },
};
use std::{io, os::fd::OwnedFd};
use tokio::io::{Interest, unix::AsyncFd};

#[derive(Debug)]
pub struct BootTimer {
    fd: AsyncFd<OwnedFd>,
    /// The armed deadline. Saves a system call, since most waits are interrupted and then repeated.
    armed: Option<BootInstant>,
}

impl BootTimer {
    /// Creates a timer on the current runtime.
    pub fn new() -> io::Result<Self> {
        let fd = timerfd_create(
            TimerfdClockId::Boottime,
            TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
        )?;
        // SAFETY: an `OwnedFd` keeps the same descriptor open for its whole life.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?;
        Ok(Self { fd, armed: None })
    }

    /// Waits until `at`, or forever for `None`. Cancel-safe: each call arms its own deadline.
    pub async fn until(&mut self, at: Option<BootInstant>) -> io::Result<()> {
        let Some(at) = at else { return std::future::pending().await };
        if self.armed != Some(at) {
            self.armed = None;
            timerfd_settime(self.fd.get_ref(), TimerfdTimerFlags::ABSTIME, &once(at))?;
            self.armed = Some(at);
        }
        loop {
            let mut ready = self.fd.readable().await?;
            let mut expirations = [0_u8; 8];
            match ready.try_io(|fd| Ok(rustix::io::read(fd, &mut expirations)?)) {
                Ok(read) => {
                    // Saves the next wait a useless read.
                    ready.clear_ready();
                    self.armed = None;
                    return read.map(|_| ());
                }
                // Stale readiness from an earlier deadline.
                Err(_would_block) => (),
            }
        }
    }
}

/// A one-shot timer value. All zeros would disarm the timer, hence at least one nanosecond.
fn once(at: BootInstant) -> Itimerspec {
    let since_boot = at.since_boot();
    let value = Timespec {
        tv_sec: i64::try_from(since_boot.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(since_boot.subsec_nanos().max(1)),
    };
    Itimerspec { it_interval: Timespec::default(), it_value: value }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{BootClock, Clock};
    use std::time::Duration;

    #[tokio::test]
    async fn waits_for_future_but_not_past_deadline() {
        let mut timer = BootTimer::new().unwrap();
        let at = BootClock.now() + Duration::from_millis(20);
        timer.until(Some(at)).await.unwrap();
        assert!(BootClock.now() >= at);
        timer.until(Some(BootInstant::default())).await.unwrap();
    }

    #[tokio::test]
    async fn same_deadline_can_be_awaited_again() {
        let mut timer = BootTimer::new().unwrap();
        let at = BootClock.now() + Duration::from_millis(500);
        let cancelled = futures_util::FutureExt::now_or_never(timer.until(Some(at)));
        assert!(cancelled.is_none());
        timer.until(Some(at)).await.unwrap();
        assert!(BootClock.now() >= at);
        timer.until(Some(at)).await.unwrap();
    }

    #[tokio::test]
    async fn cancelled_wait_does_not_shorten_the_next() {
        let mut timer = BootTimer::new().unwrap();
        let soon = BootClock.now() + Duration::from_millis(5);
        let _ = tokio::time::timeout(
            Duration::from_millis(20),
            timer.until(Some(soon + Duration::from_secs(60))),
        )
        .await;
        let at = BootClock.now() + Duration::from_millis(20);
        timer.until(Some(at)).await.unwrap();
        assert!(BootClock.now() >= at);
    }
}
