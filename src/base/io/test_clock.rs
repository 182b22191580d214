//! Clocks for tests with real sockets, files or processes, whose outcome must not depend on the
//! machine's speed. Both need `#[tokio::test(start_paused = true)]`.
//!
//! A paused runtime alone is not enough. Whenever its tasks wait, it jumps to the next timer, which
//! is often the timeout of the I/O that they wait for.

use std::{sync::mpsc, time::Duration};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, advance, sleep},
};

/// After this much real time a stopped clock runs again, so that a hung test fails.
const HUNG: Duration = Duration::from_mins(5);

/// Stops the runtime's clock until it is dropped. No timeout expires meanwhile, however long
/// another thread or process takes, unless the test calls `tokio::time::advance`.
#[must_use]
pub struct StoppedClock {
    _release: mpsc::Sender<()>,
}

/// See [`StoppedClock`].
pub fn stop() -> StoppedClock {
    let (release, released) = mpsc::channel();
    // tokio does not advance a paused clock while a blocking task runs.
    spawn_blocking(move || released.recv_timeout(HUNG));
    StoppedClock { _release: release }
}

/// Lets time pass in small steps. To a [`PeerDeadline`](super::deadline::PeerDeadline), one jump is
/// a delay of this process.
pub async fn pass(time: Duration) {
    let until = Instant::now() + time;
    while Instant::now() < until {
        advance(Duration::from_millis(2).min(until - Instant::now())).await;
    }
}

/// Until it is dropped, the runtime's clock advances by one step whenever all tasks wait. A message
/// between two sockets of this runtime then takes one step, and computing takes no time.
#[must_use]
pub struct SteppingClock {
    _ticker: JoinSet<()>,
}

/// See [`SteppingClock`].
pub fn step_by(step: Duration) -> SteppingClock {
    let mut ticker = JoinSet::new();
    ticker.spawn(async move {
        loop {
            sleep(step).await;
        }
    });
    SteppingClock { _ticker: ticker }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::{BootClock, Clock};
    use std::thread;
    use tokio::{net::UnixDatagram, sync::oneshot, time::timeout};

    const STEP: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn stopped_clock_waits_for_a_thread_and_then_runs_again() {
        let start = Instant::now();
        let clock = stop();
        let (done, finished) = oneshot::channel();
        thread::spawn(move || {
            thread::sleep(20 * STEP);
            done.send(())
        });
        assert_eq!(timeout(STEP, finished).await, Ok(Ok(())));
        assert_eq!(start.elapsed(), Duration::ZERO);
        drop(clock);
        let released = BootClock.now();
        sleep(HUNG).await;
        assert!(BootClock.now() - released < HUNG / 2, "only the watchdog released the clock");
    }

    #[tokio::test(start_paused = true)]
    async fn stepping_clock_does_not_jump_to_a_timeout() {
        let start = Instant::now();
        let _clock = step_by(STEP);
        let (sender, receiver) = UnixDatagram::pair().unwrap();
        let exchange = async {
            for _ in 0..10 {
                let mut byte = [0];
                tokio::try_join!(receiver.recv(&mut byte), sender.send(b"x")).unwrap();
            }
        };
        timeout(1000 * STEP, exchange).await.unwrap();
        // It takes one more step to learn that the socket is writable.
        assert!(start.elapsed() <= 11 * STEP, "{:?}", start.elapsed());
    }
}
