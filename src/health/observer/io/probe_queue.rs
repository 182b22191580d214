//! Limits the number of concurrent probes and queues the rest.

use super::prober::{ProbedTarget, Prober, probe_for};
use crate::{observer::assign::Assignment, result::ProbeResult};
use lvs_base::io::privilege::open_file_limit;
use lvs_model::shared::Shared;
use std::{collections::VecDeque, future::pending, panic::resume_unwind, time::Duration};
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

/// Maximum probes in flight that started within one [`START_WINDOW`]. More would compete for CPU
/// and time out because of it.
const MAX_STARTS_PER_WINDOW: usize = 256;
/// A probe older than this is waiting for its server and no longer counts against
/// [`MAX_STARTS_PER_WINDOW`]. Thousands of silent servers therefore do not delay other probes.
const START_WINDOW: Duration = Duration::from_millis(100);
/// Maximum probes in flight. Each has a socket, and some have TLS buffers. A queued probe's timeout
/// does not run yet.
const MAX_PROBES: usize = 2048;

/// The probes in flight for a limit of open files. Half of that is left to follow-ups, Raft, the
/// admin socket and the rest of the worker.
pub fn max_probes(open_files: usize) -> usize {
    MAX_PROBES.min(open_files / 2)
}

/// Queue capacity kept while the queue is empty.
const SPARE_CAPACITY: usize = 32;

/// The result of one probe for each target that shares it.
type ProbeResults = Vec<(ProbedTarget, ProbeResult)>;

/// Runs probes in FIFO order, at most [`max_probes`] at a time.
pub struct ProbeQueue<P> {
    prober: P,
    limit: usize,
    /// Each task ends within its timeout, or twice that with an in-path check. It returns the
    /// window in which it started.
    in_flight: JoinSet<(u64, ProbeResults)>,
    /// Number of the current start window.
    window: u64,
    window_start: Instant,
    /// Probes in flight that started in the current window.
    started_in_window: usize,
    /// At most two per observer, plus those of removed observers. They are not tasks yet, which
    /// would take several times the memory: thousands queue up when a large cluster starts.
    waiting: VecDeque<(Shared<Assignment>, Vec<ProbedTarget>)>,
}

impl<P: Prober> ProbeQueue<P> {
    pub fn new(prober: P) -> Self {
        let in_flight = JoinSet::new();
        let waiting = VecDeque::new();
        Self {
            prober,
            limit: max_probes(open_file_limit()),
            in_flight,
            window: 0,
            window_start: Instant::now(),
            started_in_window: 0,
            waiting,
        }
    }

    /// Queues one probe for all of `targets`; see [`probe_for`].
    pub fn add(&mut self, assignment: Shared<Assignment>, targets: Vec<ProbedTarget>) {
        self.waiting.push_back((assignment, targets));
        self.start();
    }

    /// Extended probes take seconds, so they must leave half of the limit to the others.
    pub fn has_room_for_extended(&self) -> bool {
        self.in_flight.len() + self.waiting.len() < self.limit / 2
    }

    /// Waits for a probe to finish and returns the results of all finished probes. Pends while none
    /// is in flight. Cancel-safe.
    pub async fn next_results(&mut self) -> ProbeResults {
        let first = loop {
            let waits_for_window = !self.waiting.is_empty() && self.in_flight.len() < self.limit;
            let next_window = self.window_start + START_WINDOW;
            // Both arms are cancel-safe.
            tokio::select! {
                biased;
                Some(first) = self.in_flight.join_next() => break first,
                () = sleep_until(next_window), if waits_for_window => self.start(),
                else => pending().await,
            }
        };
        let mut results = self.finish(first);
        while let Some(next) = self.in_flight.try_join_next() {
            results.extend(self.finish(next));
        }
        self.start();
        results
    }

    fn start(&mut self) {
        while !self.waiting.is_empty() && self.in_flight.len() < self.limit && self.may_start() {
            let Some((assignment, targets)) = self.waiting.pop_front() else { return };
            let window = self.window;
            let probe = probe_for(self.prober.clone(), assignment, targets);
            self.started_in_window += 1;
            self.in_flight.spawn(async move { (window, probe.await) });
        }
        if self.waiting.is_empty() {
            self.waiting.shrink_to(SPARE_CAPACITY);
        }
    }

    /// Returns true if another probe may start. Reads the clock only when the window is full.
    fn may_start(&mut self) -> bool {
        if self.started_in_window < MAX_STARTS_PER_WINDOW {
            return true;
        }
        let now = Instant::now();
        let is_over = now >= self.window_start + START_WINDOW;
        if is_over {
            self.window += 1;
            self.window_start = now;
            self.started_in_window = 0;
        }
        is_over
    }

    fn finish(&mut self, ended: Result<(u64, ProbeResults), JoinError>) -> ProbeResults {
        // Tasks are aborted only when the set is dropped, so this is a panic. Propagate it, or the
        // observer would wait forever.
        let (window, results) = ended.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        self.started_in_window -= usize::from(window == self.window);
        results
    }
}
