//! Reads directors' IPVS tables on demand and caches them, so that their cost does not grow with
//! the number of clients that poll the status.

use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_kernel::Listing;
use lvs_model::NodeName;
use lvs_status::{TableResult, TableSample};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

/// The shortest interval between two reads. The kernel updates its counters every 2 s.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// After a slow read, pause this many times as long, which bounds the load of a huge table.
const PAUSE_FACTOR: u32 = 10;
/// How long a table is kept once it is due, to stand in while the next read is slow.
const RETENTION: Duration = Duration::from_secs(5);
/// How long a status waits for a director's table, besides the time per server.
const MIN_WAIT: Duration = Duration::from_millis(250);
const WAIT_PER_SERVER: Duration = Duration::from_micros(50);
const MAX_WAIT: Duration = Duration::from_secs(2);

/// How long a request that has already taken `elapsed` waits for a table with this many servers.
/// That time counts, so that optional counters do not make a slow status miss its deadline.
pub fn table_wait(servers: usize, elapsed: Duration) -> Duration {
    let wanted = MIN_WAIT + WAIT_PER_SERVER * u32::try_from(servers).unwrap_or(u32::MAX);
    wanted.min(MAX_WAIT.saturating_sub(elapsed)).max(MIN_WAIT)
}

/// The latest table of each director that was asked for.
#[derive(Default)]
pub struct TableCache {
    entries: watch::Sender<BTreeMap<NodeName, CachedTable>>,
    reads: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct CachedTable {
    result: Option<TableResult>,
    due: BootInstant,
    /// The start of the read in progress.
    reading_since: Option<BootInstant>,
}

impl TableCache {
    /// Returns the tables of `nodes`, and calls `read` for those that are due. Waits until at most
    /// `wait` after the start of a read, so a dead director does not delay every caller.
    pub async fn get<F>(
        &self,
        nodes: &BTreeSet<NodeName>,
        wait: Duration,
        read: impl Fn(&NodeName) -> F,
    ) -> BTreeMap<NodeName, TableResult>
    where
        F: Future<Output = Result<Listing, String>> + Send + 'static,
    {
        let now = BootClock.now();
        let mut deadline = now;
        self.entries.send_modify(|entries| {
            let mut reads = self.reads.lock().unwrap_or_else(PoisonError::into_inner);
            while reads.try_join_next().is_some() {}
            for node in nodes {
                let entry = entries.entry(node.clone()).or_default();
                if entry.reading_since.is_none() && entry.due <= now {
                    entry.reading_since = Some(now);
                    reads.spawn(refresh(self.entries.clone(), node.clone(), read(node)));
                }
                deadline = deadline.max(entry.reading_since.map_or(now, |since| since + wait));
            }
        });
        let mut changes = self.entries.subscribe();
        let is_read = |entries: &BTreeMap<NodeName, CachedTable>| {
            nodes.iter().filter_map(|node| entries.get(node)).all(|of| of.reading_since.is_none())
        };
        if deadline > now {
            let _ = timeout(deadline - now, changes.wait_for(is_read)).await;
        }
        let entries = self.entries.borrow();
        let latest = |node: &NodeName| {
            let result = entries.get(node).and_then(|entry| entry.result.clone());
            (node.clone(), result.unwrap_or_else(|| Err("no response yet".to_owned())))
        };
        nodes.iter().map(latest).collect()
    }
}

/// Stores the result of `read`, and drops it again unless a newer one replaces it in time.
async fn refresh(
    entries: watch::Sender<BTreeMap<NodeName, CachedTable>>,
    node: NodeName,
    read: impl Future<Output = Result<Listing, String>>,
) {
    let started = BootClock.now();
    let result = read.await;
    let read_at = BootClock.now();
    let pause = match result {
        Ok(_) => MIN_INTERVAL.max((read_at - started) * PAUSE_FACTOR),
        Err(_) => MIN_INTERVAL,
    };
    let due = read_at + pause;
    let result = Some(result.map(|table| TableSample { table: Arc::new(table), read_at }));
    entries.send_modify(|entries| {
        entries.insert(node.clone(), CachedTable { result, due, reading_since: None });
    });
    sleep(pause + RETENTION).await;
    entries.send_modify(|entries| {
        if let Some(entry) = entries.get_mut(&node).filter(|entry| entry.due == due) {
            entry.result = None;
        }
        entries.retain(|_, entry| entry.result.is_some() || entry.reading_since.is_some());
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;
    use std::{
        future::{pending, ready},
        sync::atomic::{AtomicU32, Ordering},
    };

    const WAIT: Duration = Duration::from_millis(250);

    #[test]
    fn slow_status_waits_less_for_a_table() {
        let wait_ms = |servers, ms| table_wait(servers, Duration::from_millis(ms)).as_millis();
        assert_eq!([wait_ms(0, 0), wait_ms(5000, 100), wait_ms(250_000, 0)], [250, 500, 2000]);
        assert_eq!([wait_ms(250_000, 800), wait_ms(250_000, 4000)], [1200, 250]);
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_read() {
        let cache = TableCache::default();
        let nodes = [name("d1")].into();
        let reads = AtomicU32::new(0);
        let read = |_: &NodeName| {
            reads.fetch_add(1, Ordering::Relaxed);
            ready(Ok(Listing::default()))
        };
        let (first, second) =
            tokio::join!(cache.get(&nodes, WAIT, read), cache.get(&nodes, WAIT, read));
        assert!(first.values().chain(second.values()).all(Result::is_ok));
        assert_eq!(reads.load(Ordering::Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_director_does_not_hide_the_others() {
        let read = |node: &NodeName| {
            let is_silent = node.as_str() == "d1";
            async move { if is_silent { pending().await } else { Ok(Listing::default()) } }
        };
        let tables = TableCache::default().get(&[name("d1"), name("d2")].into(), WAIT, read).await;
        assert_eq!(tables.values().map(Result::is_ok).collect::<Vec<_>>(), [false, true]);
    }
}
