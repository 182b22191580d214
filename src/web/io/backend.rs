//! Fetches the data of all routes from the worker, through caches.

use super::cache::Cache;
use crate::{
    compression::Compressed,
    metrics,
    page::history::TrafficHistory,
    source::{PageSnapshot, WebSource},
};
use lvs_base::{
    clock::{BootClock, Clock, unix_ms},
    tasks::blocking,
};
use lvs_events::EventHistory;
use std::{
    future::pending,
    panic::resume_unwind,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep},
};

const STATUS_REUSE: Duration = Duration::from_millis(500);
/// Every member is asked for its events.
const EVENTS_REUSE: Duration = Duration::from_secs(2);
/// The span of the timeline, which is also the default of `lvs-agent events`.
const EVENTS_WINDOW: Duration = Duration::from_hours(24);
/// Older events are fetched only this often. It also allows for differences between clocks.
const OLD_EVENTS_REUSE: Duration = Duration::from_secs(60);
/// The interval of samples for the charts while no page is open.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// The worker, as seen from the listener's thread.
#[derive(Clone)]
pub struct WorkerHandle {
    pub source: Arc<dyn WebSource>,
    pub runtime: Handle,
}

impl WorkerHandle {
    /// Runs a call on the worker's runtime. Propagates panics.
    async fn call<T, F>(&self, call: impl FnOnce(Arc<dyn WebSource>) -> F) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        match self.runtime.spawn(call(self.source.clone())).await {
            Ok(value) => value,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // The worker is exiting.
            Err(_) => pending().await,
        }
    }
}

pub struct Backend {
    /// True if the member runs. The call also shows that the worker's event loop is turning.
    pub liveness: Cache<bool>,
    pub snapshot: Cache<PageSnapshot>,
    pub metrics: Cache<Compressed>,
    pub events: Cache<Arc<EventHistory>>,
    history: Arc<Mutex<TrafficHistory>>,
}

impl Backend {
    /// `expiry` has the expiry of the listener's certificate.
    pub fn start(
        tasks: &mut JoinSet<()>,
        worker: &WorkerHandle,
        expiry: watch::Receiver<Option<u64>>,
    ) -> Arc<Self> {
        let history = Arc::new(Mutex::new(TrafficHistory::default()));
        let backend = Arc::new(Self {
            liveness: Cache::start(tasks, STATUS_REUSE, with(worker.clone(), liveness)),
            snapshot: Cache::start(
                tasks,
                STATUS_REUSE,
                with((worker.clone(), history.clone()), snapshot),
            ),
            metrics: Cache::start(tasks, STATUS_REUSE, with((worker.clone(), expiry), scrape)),
            events: Cache::start(
                tasks,
                EVENTS_REUSE,
                with((worker.clone(), Arc::default()), events),
            ),
            history,
        });
        tasks.spawn(sample_traffic(worker.clone(), backend.clone()));
        backend
    }

    pub fn history(&self) -> MutexGuard<'_, TrafficHistory> {
        lock(&self.history)
    }
}

/// Binds a function to its input.
fn with<I: Clone, F>(input: I, build: fn(I) -> F) -> impl FnMut() -> F {
    move || build(input.clone())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn liveness(worker: WorkerHandle) -> bool {
    worker.call(|source| async move { source.is_member() }).await
}

async fn snapshot((worker, history): (WorkerHandle, Arc<Mutex<TrafficHistory>>)) -> PageSnapshot {
    let status = worker.call(|source| async move { source.status().await }).await;
    lock(&history).record(&status, BootClock.now());
    let unix_ms = unix_ms(BootClock.unix_now());
    let check_times = worker.call(|source| async move { source.check_times().await }).await;
    PageSnapshot { status, check_times, unix_ms }
}

async fn scrape((worker, expiry): (WorkerHandle, watch::Receiver<Option<u64>>)) -> Compressed {
    let scrape = worker.call(|source| async move { source.scrape().await }).await;
    let expiry = *expiry.borrow();
    blocking(move || Compressed::new(metrics::render(scrape, expiry))).await
}

/// The whole window of events, as fetched at one time.
#[derive(Clone)]
struct AllEvents {
    history: Arc<EventHistory>,
    fetched: Instant,
    unix: Duration,
}

/// Fetches the recent events, and takes the older ones from `all` while it is fresh.
async fn events((worker, all): (WorkerHandle, Arc<Mutex<Option<AllEvents>>>)) -> Arc<EventHistory> {
    let known = lock(&all).clone().filter(|all| all.fetched.elapsed() < OLD_EVENTS_REUSE);
    let unix = BootClock.unix_now();
    let since = unix_ms(match &known {
        Some(known) => known.unix.saturating_sub(OLD_EVENTS_REUSE),
        None => unix.saturating_sub(EVENTS_WINDOW),
    });
    let mut history = worker.call(|source| async move { source.events(since).await }).await;
    let Some(known) = known else {
        let history = Arc::new(history);
        *lock(&all) = Some(AllEvents { history: history.clone(), fetched: Instant::now(), unix });
        return history;
    };
    let older = known.history.events.iter().filter(|event| event.unix_ms < since);
    history.events = older.cloned().chain(history.events).collect();
    Arc::new(history)
}

async fn sample_traffic(worker: WorkerHandle, backend: Arc<Backend>) {
    loop {
        sleep(SAMPLE_INTERVAL).await;
        if worker.call(|source| async move { source.samples_traffic() }).await {
            backend.snapshot.get().await;
        }
    }
}
