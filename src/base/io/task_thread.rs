//! A named thread with a runtime of its own, whose tasks no other thread can delay.

use std::{future::pending, io, panic::resume_unwind, thread, time::Duration};
use tokio::{
    runtime::{Builder, EnterGuard, Handle},
    time::{sleep, timeout},
};

/// The time between two pings, and the time limit of each.
const PING: Duration = Duration::from_secs(10);
/// One missed ping may be a pause of the whole machine.
const MISSED_PINGS: u32 = 3;

/// A handle to a thread that lasts as long as the process.
#[derive(Clone, Debug)]
pub struct TaskThread(Handle);

impl TaskThread {
    /// The thread of the calling task.
    pub fn current() -> Self {
        Self(Handle::current())
    }

    /// Starts a thread. It and its blocking pool run with `nice` added to their nice value.
    ///
    /// # Errors
    /// The thread or its runtime cannot be created.
    pub fn start(name: &str, nice: i32) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().thread_name("blocking").build()?;
        let handle = runtime.handle().clone();
        thread::Builder::new().name(name.to_owned()).stack_size(8 << 20).spawn(move || {
            // On Linux this affects only the calling thread. Without it the thread works too.
            let _ = rustix::process::nice(nice);
            runtime.block_on(pending::<()>());
        })?;
        Ok(Self(handle))
    }

    /// While the result lives, new tasks, sockets and timers belong to this thread.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }

    /// Runs `work` on this thread, and waits for it. Propagates panics.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        self.0.spawn(work).await.unwrap_or_else(|panicked| resume_unwind(panicked.into_panic()))
    }

    /// Returns once the thread has run no task for half a minute. Call this from another thread.
    pub async fn stuck(&self) {
        let mut missed = 0;
        while missed < MISSED_PINGS {
            if timeout(PING, self.0.spawn(async {})).await.is_ok() {
                missed = 0;
                sleep(PING).await;
            } else {
                missed += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn blocked_thread_is_noticed_from_another() {
        let thread = TaskThread::start("blocked", 0).unwrap();
        let (release, blocker) = std::sync::mpsc::channel::<()>();
        thread.0.spawn(async move { blocker.recv() });
        let began = tokio::time::Instant::now();
        thread.stuck().await;
        assert_eq!(began.elapsed(), PING * MISSED_PINGS);
        drop(release);
        assert_eq!(
            thread.run(async { thread::current().name().map(str::to_owned) }).await.unwrap(),
            "blocked"
        );
    }
}
