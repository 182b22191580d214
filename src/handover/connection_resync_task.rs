//! Copies other directors' connections when IPVS sync starts or resumes after a gap. The kernel
//! itself syncs only connections that carry packets.

use crate::Handovers;
use futures_util::future::join_all;
use lvs_base::{
    errors::with_sources,
    tasks::{blocking, send_if_changed},
};
use lvs_cluster::raft::RaftNode;
use lvs_dataplane::{
    kernel::{ConnectionList, io::ImportResult},
    reconcile::{Decision, OutReason, Presence, ReconcileReport},
};
use lvs_director::SyncRestarts;
use lvs_model::{NodeId, NodeName};
use lvs_queries::{Machine, MachineQuery, MachineResponse};
use std::{collections::BTreeMap, pin::pin, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Keep retrying a director for this long after the last progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest that a resync keeps this director degraded, even if it is making progress. Kernels
/// before Linux 6.13 take half a minute to list 100,000 connections, and a resync lists each
/// director's table twice.
const RESYNC_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Time to wait for the health of all servers, which arrives within a few gossip rounds.
const SERVERS_TIMEOUT: Duration = Duration::from_secs(5);

/// Fills this machine's IPVS connection table from the other directors.
pub struct ConnectionResync {
    pub machine: Machine,
    pub handovers: Handovers,
    pub raft: RaftNode,
    pub report: watch::Receiver<ReconcileReport>,
    /// The sync restarts up to which the other directors' connections have been copied.
    pub resynced: watch::Sender<SyncRestarts>,
}

impl ConnectionResync {
    /// Resyncs whenever one is due, until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        loop {
            let starts = self.report.borrow_and_update().sync_starts;
            let restarts = SyncRestarts::current(starts, &self.machine.view.borrow_and_update());
            let directors = self.directors_to_resync(&restarts);
            if !directors.is_empty() {
                let mut resync = pin!(self.resync(directors));
                let in_time = async {
                    if timeout(RESYNC_TIMEOUT, &mut resync).await.is_err() {
                        self.resynced.send_replace(restarts.clone());
                        // Give up eventually, so that the next gap gets its own resync.
                        if timeout(RESYNC_TIMEOUT, resync).await.is_err() {
                            tracing::warn!("connection resync abandoned: the kernel is too slow");
                        }
                    }
                };
                // Imported entries stay, so this can be cancelled anywhere.
                tokio::select! {
                    () = shutdown.cancelled() => return,
                    () = in_time => {}
                }
            }
            // Publish lower counts too: a withdrawn node restarts from 0.
            send_if_changed(&self.resynced, restarts);
            // Cancel-safe: the next `changed` sees any missed change.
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

    /// The other directors whose sync has restarted since the last resync.
    fn directors_to_resync(&self, restarts: &SyncRestarts) -> BTreeMap<NodeName, NodeId> {
        let state = self.machine.state.borrow();
        let known = self.resynced.borrow();
        let me = &self.machine.me;
        let (others, own): (Vec<_>, Vec<_>) =
            state.directors().partition(|record| record.name != *me);
        if own.is_empty() || state.rules.ipvs.sync.is_none() || *self.machine.withdrawn.borrow() {
            return BTreeMap::new();
        }
        let unknown =
            others.into_iter().filter(|record| restarts.has_restarted_since(&known, &record.name));
        unknown.map(|record| (record.name.clone(), record.id)).collect()
    }

    async fn resync(&self, directors: BTreeMap<NodeName, NodeId>) {
        let started = Instant::now();
        let from_each = directors.into_iter().map(|director| self.resync_from(director, started));
        let results = join_all(from_each).await;
        let known: usize = results.iter().map(|result| result.known).sum();
        let missing: usize = results.iter().map(|result| result.missing).sum();
        let unconfirmed: usize = results.iter().map(|result| result.unconfirmed).sum();
        let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        tracing::info!(
            known,
            missing,
            unconfirmed,
            took_ms,
            "resynced connections from the other directors"
        );
    }

    /// Queries one director until all its connections are imported, or progress stops.
    async fn resync_from(&self, director: (NodeName, NodeId), started: Instant) -> ImportResult {
        let mut progress = ResyncProgress::default();
        loop {
            let mut responses = self
                .machine
                .query(&self.raft, [director.clone()].into(), MachineQuery::Connections)
                .await;
            let (node, answer) = responses.pop().expect("every queried node has a result");
            let imported = self.import(answer).await;
            if progress.should_retry(imported.as_ref().ok(), started.elapsed()) {
                sleep(RETRY_DELAY).await;
                continue;
            }
            match imported {
                Ok(ImportResult { missing: 0, unconfirmed: 0, .. }) => {}
                Ok(ImportResult { missing, unconfirmed, .. }) => {
                    tracing::warn!(
                        %node,
                        missing,
                        unconfirmed,
                        "some connections of this director may not be resynced"
                    )
                }
                Err(error) => {
                    tracing::warn!(%node, error, "cannot resync connections from this director")
                }
            }
            return progress.filled;
        }
    }

    async fn import(
        &self,
        answer: Result<MachineResponse, String>,
    ) -> Result<ImportResult, String> {
        let packed = answer.and_then(MachineResponse::connections)?;
        let connections =
            blocking(move || packed.unpack()).await.map_err(|error| with_sources(&error))?;
        // After a start, services are empty until health results arrive, and IPVS ignores
        // connections to servers that it lacks.
        let mut report = self.report.clone();
        let _ = timeout(
            SERVERS_TIMEOUT,
            report.wait_for(|report| !report.decisions.iter().any(is_awaited)),
        )
        .await;
        self.handovers.import_for_resync(ConnectionList::partial(connections)).await
    }
}

/// The progress of a resync from one director.
#[derive(Debug, Default)]
struct ResyncProgress {
    /// The result of the latest import.
    filled: ImportResult,
    /// The fewest connections missing so far, and the elapsed time when that was first reached.
    best: Option<usize>,
    best_since: Duration,
}

impl ResyncProgress {
    /// Records an import, or `None` for a failed attempt. Returns true if the director should be
    /// queried again.
    fn should_retry(&mut self, filled: Option<&ImportResult>, elapsed: Duration) -> bool {
        if let Some(filled) = filled {
            self.filled = *filled;
            if self.best.is_none_or(|best| filled.missing < best) {
                self.best = Some(filled.missing);
                self.best_since = elapsed;
            }
        }
        self.best != Some(0) && elapsed.saturating_sub(self.best_since) < PROGRESS_TIMEOUT
    }
}

/// Returns true if a server is out only because its health is not known yet.
fn is_awaited(decision: &Decision) -> bool {
    matches!(decision.presence, Presence::Out(OutReason::NoVerdict | OutReason::NoReport(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether to retry after each attempt, given as (connections missing, elapsed seconds).
    fn retries(answers: &[(Option<usize>, u64)]) -> Vec<bool> {
        let mut progress = ResyncProgress::default();
        let again = answers.iter().map(|(missing, seconds)| {
            let filled = missing.map(|missing| ImportResult {
                known: 100 - missing,
                missing,
                unconfirmed: 0,
            });
            progress.should_retry(filled.as_ref(), Duration::from_secs(*seconds))
        });
        again.collect()
    }

    #[test]
    fn retries_until_nothing_is_missing() {
        assert_eq!(
            retries(&[(None, 1), (Some(80), 90), (Some(40), 104), (None, 118), (Some(0), 118)]),
            [true, true, true, true, false]
        );
    }

    #[test]
    fn gives_up_without_progress() {
        assert_eq!(retries(&[(None, 1), (None, 14), (None, 15)]), [true, true, false]);
        assert_eq!(retries(&[(Some(80), 2), (Some(80), 16), (Some(90), 17)]), [true, true, false]);
    }
}
