//! Simulated time for tests with real sockets and files.
//!
//! All nodes of a test run on its one thread, with their log writers. Time passes only while all
//! tasks wait, so computing and writing take no time on any machine, and a message takes one step.
//! Unix time stays real, because TLS checks certificates against it.

use lvs_base::clock::{BootInstant, Clock};
use std::{
    cell::Cell,
    future::pending,
    io,
    net::{Ipv4Addr, UdpSocket},
    sync::LazyLock,
    time::Duration,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until},
};

/// Far below every timeout. Shorter steps cost more CPU time.
const STEP: Duration = Duration::from_millis(5);

/// Earlier than the clock of every runtime.
static BOOT: LazyLock<Instant> = LazyLock::new(|| Instant::now() - Duration::from_hours(24));

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

/// Simulates time until it is dropped.
#[must_use]
pub struct SimulatedTime {
    _ticker: JoinSet<()>,
}

/// Needs `#[tokio::test(start_paused = true)]`.
pub fn simulate_time() -> SimulatedTime {
    IS_SIMULATED.set(true);
    let mut ticker = JoinSet::new();
    let echo = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    echo.connect(echo.local_addr().unwrap()).unwrap();
    // In case the kernel drops the datagram.
    echo.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    ticker.spawn(async move {
        loop {
            sleep(STEP).await;
            // A busy kernel may defer loopback packets. This one queues behind them, and time
            // stands still until it arrives.
            let _ = echo.send(&[0]).and_then(|_| echo.recv(&mut [0]));
        }
    });
    SimulatedTime { _ticker: ticker }
}

impl Drop for SimulatedTime {
    fn drop(&mut self) {
        IS_SIMULATED.set(false);
    }
}

pub fn is_time_simulated() -> bool {
    IS_SIMULATED.get()
}

/// A boot clock that follows tokio's clock, as openraft and chitchat do.
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> BootInstant {
        BootInstant::from_boot(BOOT.elapsed())
    }
}

/// A timer on [`BootClock`].
pub struct BootTimer;

impl BootTimer {
    pub fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub async fn until(&mut self, at: Option<BootInstant>) -> io::Result<()> {
        let Some(at) = at else { return pending().await };
        sleep_until(*BOOT + at.since_boot()).await;
        Ok(())
    }
}
