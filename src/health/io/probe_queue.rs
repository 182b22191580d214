//! Limits the number of concurrent probes and queues the rest.

use super::prober::{ProbedTarget, Prober, probe_for};
use lvs_model::shared::Shared;
use crate::{assign::Assignment, observer::ProbeResult};
use std::{collections::VecDeque, future::pending, panic::resume_unwind, time::Duration};
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

/// Maximum probes in flight that started within one [`START_WINDOW`]. More would compete for CPU
/// and time out because of it.
const BEGINNING: usize = 256;
/// A probe older than this is waiting for its server and no longer counts against
/// [`MAX_STARTS_PER_WINDOW`]. Thousands of silent servers therefore do not delay other probes.
const TURN: Duration = Duration::from_millis(100);
/// Maximum probes in flight. Each has a socket, and some have TLS buffers. A queued probe's timeout
/// does not run yet.
pub const MAX_PROBES: usize = 2048;

/// Queue capacity kept while the queue is empty.
const SPARE: usize = 32;

/// The result of one probe for each target that shares it.
type Answers = Vec<(ProbedTarget, ProbeResult)>;

/// Runs probes in FIFO order, at most [`MAX_PROBES`] at a time.
pub struct ProbeQueue<P> {
    prober: P,
    /// Each task ends within its timeout, or twice that with an in-path check. It returns the
    /// window in which it started.
    under_way: JoinSet<(u64, Answers)>,
    /// Number of the current start window.
    turn: u64,
    turn_began: Instant,
    /// Probes in flight that started in the current window.
    beginning: usize,
    /// At most two per observer, plus those of removed observers. They are not tasks yet, which
    /// would take several times the memory: thousands queue up when a large cluster starts.
    waiting: VecDeque<(Shared<Assignment>, Vec<ProbedTarget>)>,
}

impl<P: Prober> ProbeQueue<P> {
    pub fn new(prober: P) -> Self {
        let (under_way, waiting) = (JoinSet::new(), VecDeque::new());
        Self { prober, under_way, turn: 0, turn_began: Instant::now(), beginning: 0, waiting }
    }

    /// Queues one probe for all of `targets`; see [`probe_for`].
    pub fn add(&mut self, assignment: Shared<Assignment>, targets: Vec<ProbedTarget>) {
        self.waiting.push_back((assignment, targets));
        self.start();
    }

    /// Waits for a probe to finish and returns the results of all finished probes. Pends while none
    /// is in flight. Cancel-safe.
    pub async fn ended(&mut self) -> Answers {
        let first = loop {
            let waits_for_turn = !self.waiting.is_empty() && self.under_way.len() < MAX_PROBES;
            let next_turn = self.turn_began + TURN;
            // Both arms are cancel-safe.
            tokio::select! {
                biased;
                Some(first) = self.under_way.join_next() => break first,
                () = sleep_until(next_turn), if waits_for_turn => self.start(),
                else => pending().await,
            }
        };
        let mut answers = self.take(first);
        while let Some(next) = self.under_way.try_join_next() {
            answers.extend(self.take(next));
        }
        self.start();
        answers
    }

    fn start(&mut self) {
        while !self.waiting.is_empty() && self.under_way.len() < MAX_PROBES && self.has_turn() {
            let Some((assignment, targets)) = self.waiting.pop_front() else { return };
            let (turn, probe) = (self.turn, probe_for(self.prober.clone(), assignment, targets));
            self.beginning += 1;
            self.under_way.spawn(async move { (turn, probe.await) });
        }
        if self.waiting.is_empty() {
            self.waiting.shrink_to(SPARE);
        }
    }

    /// Returns true if another probe may start. Reads the clock only when the window is full.
    fn has_turn(&mut self) -> bool {
        if self.beginning < BEGINNING {
            return true;
        }
        let now = Instant::now();
        let is_over = now >= self.turn_began + TURN;
        if is_over {
            (self.turn, self.turn_began, self.beginning) = (self.turn + 1, now, 0);
        }
        is_over
    }

    fn take(&mut self, ended: Result<(u64, Answers), JoinError>) -> Answers {
        // Tasks are aborted only when the set is dropped, so this is a panic. Propagate it, or the
        // observer would wait forever.
        let (turn, answers) = ended.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        self.beginning -= usize::from(turn == self.turn);
        answers
    }
}
