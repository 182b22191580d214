//! Timers that the dispatch tasks share.

use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    debounce::debounce_interval,
    tasks::sleep_until_some,
};
use tokio::time::{Instant, sleep};

/// Waits for `change`, but at least for the debounce interval of this many servers. Per-server
/// inputs change constantly when many of thousands of servers fail.
pub async fn debounced<T>(servers: usize, change: impl Future<Output = T>) -> T {
    let interval = debounce_interval(servers);
    if !interval.is_zero() {
        sleep(interval).await;
    }
    change.await
}

/// Waits for the earliest of the deadlines, or forever if there is none.
pub async fn earliest<const N: usize>(deadlines: [Option<BootInstant>; N]) {
    let deadline = deadlines.into_iter().flatten().min();
    sleep_until_some(deadline.map(|at| Instant::now() + (at - BootClock.now()))).await;
}
