//! Once IPVS begins to hear of connections, or hears again after a silence, has it take in those that other directors have already: the kernel tells of connections
//! that carry packets alone.

use super::{hearings::Hearings, machine_task::Machine};
use crate::{
    base::errors::with_sources,
    kernel::{
        Intake,
        io::{Filled, Ipvs},
    },
    model::{NodeId, NodeName},
    raft::RaftNode,
    reconcile::{Decision, OutReason, Presence, ReconcileReport},
    tasks::{blocking, send_news},
    verify::{Answer, Question},
};
use futures_util::future::join_all;
use std::{collections::BTreeMap, pin::pin, time::Duration};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// A director is asked again for so long after more of its connections have last come in.
const PATIENCE: Duration = Duration::from_secs(15);
/// None keeps this one from a VIP for longer, also where it has begun to answer. Kernels before Linux 6.13 take half a minute to list a hundred thousand
/// connections: those of the other director twice, and this one's, before it is told of them and afterwards.
const LONGEST: Duration = Duration::from_secs(120);
const AGAIN: Duration = Duration::from_millis(500);
/// For so long it waits for word of all servers: it comes within a few rounds of gossip.
const SERVERS_WITHIN: Duration = Duration::from_secs(5);

/// Fills this machine's table of connections.
pub struct Refill {
    pub machine: Machine,
    pub raft: RaftNode,
    pub report: watch::Receiver<ReconcileReport>,
    /// The hearings up to which all is known that others had before.
    pub refilled: watch::Sender<Hearings>,
}

impl Refill {
    /// Fills it whenever that is due, until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        loop {
            let starts = self.report.borrow_and_update().hearings;
            let hearings = Hearings::until_now(starts, &self.machine.view.borrow_and_update());
            let directors = self.unknown_directors(&hearings);
            if !directors.is_empty() {
                let mut refill = pin!(self.refill(directors));
                let in_time = async {
                    if timeout(LONGEST, &mut refill).await.is_err() {
                        self.refilled.send_replace(hearings.clone());
                        // The next silence must not wait for ever until it is asked about.
                        if timeout(LONGEST, refill).await.is_err() {
                            tracing::warn!("the kernel is too slow to take in all connections of other directors");
                        }
                    }
                };
                // What was taken in stays, so that it may end anywhere.
                tokio::select! {
                    () = shutdown.cancelled() => return,
                    () = in_time => {}
                }
            }
            // Also where they are fewer: a node that is withdrawn counts from 0 again.
            send_news(&self.refilled, hearings);
            // Cancel-safe: a change that is not seen now is seen by the next `changed`.
            let changed = tokio::select! {
                () = shutdown.cancelled() => return,
                changed = self.report.changed() => changed,
                changed = self.machine.view.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// The other directors whose connections IPVS has begun to hear of since the last time.
    fn unknown_directors(&self, hearings: &Hearings) -> BTreeMap<NodeName, NodeId> {
        let (state, known, me) = (self.machine.state.borrow(), self.refilled.borrow(), &self.machine.me);
        let (others, own): (Vec<_>, Vec<_>) = state.directors().partition(|record| record.name != *me);
        if own.is_empty() || state.rules.ipvs.sync.is_none() || *self.machine.withdrawn.borrow() {
            return BTreeMap::new();
        }
        let unknown = others.into_iter().filter(|record| hearings.has_begun_since(&known, &record.name));
        unknown.map(|record| (record.name.clone(), record.id)).collect()
    }

    async fn refill(&self, directors: BTreeMap<NodeName, NodeId>) {
        let begun = Instant::now();
        // One at a time: more would send the daemon more than its socket holds.
        let ipvs = Mutex::new(Ipvs::default());
        let from_each = directors.into_iter().map(|director| self.refill_from(director, &ipvs, begun));
        let (mut known, mut missing) = (0, 0);
        for filled in join_all(from_each).await {
            (known, missing) = (known + filled.known, missing + filled.missing);
        }
        let took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        tracing::info!(known, missing, took_ms, "took in the connections of other directors");
    }

    /// Asks one director until this machine has all connections that it forwards, or for long enough.
    async fn refill_from(&self, director: (NodeName, NodeId), ipvs: &Mutex<Ipvs>, begun: Instant) -> Filled {
        let mut progress = Progress::default();
        loop {
            let mut asked = self.machine.ask(&self.raft, [director.clone()].into(), Question::Connections).await;
            let (node, answer) = asked.pop().expect("whoever is asked has an answer, if only an error");
            let taken_in = self.take_in(answer, ipvs).await;
            if progress.goes_on(taken_in.as_ref().ok(), begun.elapsed()) {
                sleep(AGAIN).await;
                continue;
            }
            match taken_in {
                Ok(Filled { missing: 0, .. }) => {}
                Ok(Filled { missing, .. }) => tracing::warn!(%node, missing, "connections of this director are missing here"),
                Err(error) => tracing::warn!(%node, error, "the connections that this director forwards are not known here"),
            }
            return progress.filled;
        }
    }

    async fn take_in(&self, answer: Result<Answer, String>, ipvs: &Mutex<Ipvs>) -> Result<Filled, String> {
        let packed = answer.and_then(Answer::connections)?;
        let connections = blocking(move || packed.unpack()).await.map_err(|error| with_sources(&error))?;
        // After a start, services have no servers before gossip has told of them, and IPVS takes in no connection to a server that it does not have.
        let mut report = self.report.clone();
        let _ = timeout(SERVERS_WITHIN, report.wait_for(|report| !report.decisions.iter().any(is_awaited))).await;
        ipvs.lock().await.take_in(connections, Intake::Refill).await.map_err(|error| with_sources(&error))
    }
}

/// How the connections of one director come in.
#[derive(Debug, Default)]
struct Progress {
    /// What became of those that it told last.
    filled: Filled,
    /// So few were missing at best, and when that was so for the first time, counted from the beginning.
    best: Option<usize>,
    best_since: Duration,
}

impl Progress {
    /// Takes note of what became of an answer, `None` if there was none, and of the time since the beginning. Returns whether the director is asked again.
    fn goes_on(&mut self, filled: Option<&Filled>, elapsed: Duration) -> bool {
        if let Some(filled) = filled {
            self.filled = *filled;
            if self.best.is_none_or(|best| filled.missing < best) {
                (self.best, self.best_since) = (Some(filled.missing), elapsed);
            }
        }
        self.best != Some(0) && elapsed.saturating_sub(self.best_since) < PATIENCE
    }
}

/// Whether a server is out only because nothing has been heard of it yet.
fn is_awaited(decision: &Decision) -> bool {
    matches!(decision.presence, Presence::Out(OutReason::NotJudged | OutReason::NoWord(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a director is asked again after each of these answers, of which each is how many connections were missing then, or `None`, and after how many seconds.
    fn asked_again(answers: &[(Option<usize>, u64)]) -> Vec<bool> {
        let mut progress = Progress::default();
        let again = answers.iter().map(|(missing, seconds)| {
            let filled = missing.map(|missing| Filled { known: 100 - missing, missing });
            progress.goes_on(filled.as_ref(), Duration::from_secs(*seconds))
        });
        again.collect()
    }

    #[test]
    fn a_director_is_asked_until_nothing_is_missing() {
        assert_eq!(
            asked_again(&[(None, 1), (Some(80), 90), (Some(40), 104), (None, 118), (Some(0), 118)]),
            [true, true, true, true, false]
        );
    }

    #[test]
    fn a_director_is_given_up_when_no_more_comes_in() {
        assert_eq!(asked_again(&[(None, 1), (None, 14), (None, 15)]), [true, true, false]);
        assert_eq!(asked_again(&[(Some(80), 2), (Some(80), 16), (Some(90), 17)]), [true, true, false]);
    }
}
