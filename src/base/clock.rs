//! Clocks: `CLOCK_BOOTTIME`, which keeps running during suspend, and Unix time.
//!
//! std's `Instant` uses `CLOCK_MONOTONIC`, which stops during suspend. A lease timed with it could
//! outlive its expiry on other nodes.

use std::{
    fmt,
    ops::{Add, Sub},
    sync::{Arc, Mutex},
    time::Duration,
};

/// A time on this machine's boot-time clock. It means nothing on another machine or after a reboot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct BootInstant(Duration);

impl BootInstant {
    pub const fn from_boot(since_boot: Duration) -> Self {
        Self(since_boot)
    }

    pub const fn since_boot(self) -> Duration {
        self.0
    }

    /// Time from `earlier` to `self`; zero if `earlier` is not earlier.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// `self` minus `by`, saturating at boot.
    pub fn saturating_sub(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(by))
    }
}

impl Add<Duration> for BootInstant {
    type Output = Self;
    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(rhs))
    }
}

impl Sub for BootInstant {
    type Output = Duration;
    fn sub(self, rhs: Self) -> Duration {
        self.saturating_since(rhs)
    }
}

impl fmt::Debug for BootInstant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "boot+{:?}", self.0)
    }
}

/// Converts Unix time to milliseconds, the unit of displayed timestamps.
pub fn unix_ms(unix: Duration) -> u64 {
    u64::try_from(unix.as_millis()).unwrap_or(u64::MAX)
}

/// The current time on both clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BothClocks {
    /// Used for deadlines.
    pub boot: BootInstant,
    /// Roughly the same on all nodes. Used for timestamps, probe slots, and numbers that must be
    /// unique across restarts.
    pub unix: Duration,
}

/// The time source of tasks and I/O code. Pure code takes `now` as a parameter instead.
pub trait Clock: Send + Sync + 'static {
    fn now(&self) -> BootInstant;

    /// Local Unix time. It may jump, so use it for timestamps and for spreading work, never for a
    /// safety deadline.
    fn unix_now(&self) -> Duration {
        read(rustix::time::ClockId::Realtime)
    }
}

/// The kernel's `CLOCK_BOOTTIME` (`clock_gettime(2)`).
#[derive(Clone, Copy, Debug, Default)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> BootInstant {
        BootInstant(read(rustix::time::ClockId::Boottime))
    }
}

fn read(clock: rustix::time::ClockId) -> Duration {
    let t = rustix::time::clock_gettime(clock);
    Duration::new(u64::try_from(t.tv_sec).unwrap_or(0), u32::try_from(t.tv_nsec).unwrap_or(0))
}

/// CPU time of this thread in microseconds. The difference of two readings is independent of
/// machine load.
pub fn thread_cpu_us() -> u64 {
    u64::try_from(read(rustix::time::ClockId::ThreadCPUTime).as_micros()).unwrap_or(u64::MAX)
}

/// CPU time of all threads of this process, in microseconds.
pub fn process_cpu_us() -> u64 {
    u64::try_from(read(rustix::time::ClockId::ProcessCPUTime).as_micros()).unwrap_or(u64::MAX)
}

/// A clock that tests advance by hand.
#[derive(Clone, Debug, Default)]
pub struct ManualClock(Arc<Mutex<BootInstant>>);

impl ManualClock {
    pub fn advance(&self, by: Duration) {
        let mut now = self.0.lock().expect("lock is not poisoned");
        *now = *now + by;
    }
}

impl Clock for ManualClock {
    fn now(&self) -> BootInstant {
        *self.0.lock().expect("lock is not poisoned")
    }
}
