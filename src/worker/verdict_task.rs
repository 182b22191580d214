//! Commits the observers' majority verdicts while this node is the Raft leader.

use crate::dispatch::{observers_io::SharedObservers, projections};
use lvs_base::{
    clock::{BootClock, Clock},
    debounce::debounce_interval,
    repeats::LogThrottles,
    tasks::{blocking, sleep_until_some},
};
use lvs_cluster::{
    gossip::ClusterView,
    raft::{ProposeError, RaftNode},
};
use lvs_model::{
    NodeName, ServiceName,
    state::{ClusterState, Command, Target, Verdict, VerdictChange},
    verdict::{self, Damping, LostObservers, ObserverPool},
};
use lvs_reconcile::short_pools;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// The timeout of one proposal. Changes that fail are found again in the next round.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause after a failed proposal.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Maximum changes per proposal, since Raft log entries are limited in size.
const MAX_BATCH: usize = 1000;
/// Maximum verdicts logged individually per round.
const MAX_LOGGED: usize = 20;
/// Counting the votes on this many servers takes a few milliseconds.
const MANY_SERVERS: usize = 1000;

/// Proposes verdict changes whenever this node leads with a quorum.
pub async fn run(
    raft: RaftNode,
    mut view: watch::Receiver<Arc<ClusterView>>,
    observers: SharedObservers,
    shutdown: CancellationToken,
) {
    let mut state = raft.state();
    let mut raft_view = raft.view();
    let mut failing = LogThrottles::default();
    let mut damping = Damping::default();
    let mut lost = LostObservers::default();
    loop {
        let current = state.borrow_and_update().clone();
        let now = BootClock.now();
        damping.record(&current, now);
        let loaded = raft_view.borrow_and_update().loaded;
        let reports = view.borrow_and_update().clone();
        let leads = loaded && raft.is_leader_with_quorum();
        lost.update(&current, &reports.observer_reports(), raft_view.borrow().quorum, now);
        let due = if leads {
            due_changes(&observers, &current, &reports, lost.names()).await
        } else {
            Vec::new()
        };
        let short = pools_in_need(&observers, &current, &reports, &due, &damping).await;
        let (due, again) = damping.admit(due, &current.verdicts, &short, now);
        let again = again.into_iter().chain(lost.deadline()).min();
        let due = verdict::with_start_times(due, &current, BootClock.unix_now());
        if due.is_empty() {
            let timer = sleep_until_some(again.map(|at| Instant::now() + (at - BootClock.now())));
            // All arms are cancel-safe, since a watch keeps unseen changes.
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = view.changed() => if changed.is_err() { return },
                changed = state.changed() => if changed.is_err() { return },
                changed = raft_view.changed() => if changed.is_err() { return },
                () = timer => {}
            }
            continue;
        }
        let Some(committed) = shutdown.run_until_cancelled(commit(&raft, &due, &current)).await
        else {
            return;
        };
        if let Err(error) = committed {
            if let Some(times) = failing.due(&(), &error.to_string(), BootClock.now()) {
                tracing::warn!(%error, times, "cannot commit health state changes, retrying");
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(RETRY_DELAY) => {}
            }
        }
        // Debounce: the next round covers whatever changes meanwhile.
        tokio::time::sleep(debounce_interval(current.verdicts.len())).await;
    }
}

/// Commits one round's changes in batches, while this node leads with a quorum. `counted` is the
/// state that they were derived from.
async fn commit(
    raft: &RaftNode,
    due: &[VerdictChange],
    counted: &ClusterState,
) -> Result<(), ProposeError> {
    // The other changes only renew a verdict's reason.
    let flips = |change: &VerdictChange| {
        counted.verdicts.get(&change.target).is_none_or(|(verdict, _)| *verdict != change.to)
    };
    for change in due.iter().take(MAX_LOGGED) {
        let Target { service, server } = &change.target;
        let why = &change.why.text;
        match change.to {
            Verdict::Up => tracing::info!(%service, %server, why, "marking a server up"),
            Verdict::Down if change.why.is_standby() => {
                tracing::info!(%service, %server, why, "marking a server as a standby");
            }
            Verdict::Down if !flips(change) => {
                tracing::info!(%service, %server, why, "a server stays down");
            }
            Verdict::Down => tracing::warn!(%service, %server, why, "marking a server down"),
        }
    }
    if due.len() > MAX_LOGGED {
        tracing::info!(
            servers = due.len() - MAX_LOGGED,
            "proposing health state changes for more servers"
        );
    }
    let mut state = raft.state();
    for batch in due.chunks(MAX_BATCH).take_while(|_| raft.is_leader_with_quorum()) {
        let batch = verdict::drop_stale_changes(batch.to_vec(), counted, &state.borrow());
        if batch.is_empty() {
            continue;
        }
        raft.propose(Command::Verdicts(batch.clone()), PROPOSAL_TIMEOUT).await?;
        let servers = batch.iter().filter(|change| flips(change)).count();
        if servers > 0 {
            tracing::info!(servers, "health state changes committed");
        }
        // Wait until the commit is applied, or it would be proposed again.
        let is_applied = |state: &ClusterState, change: &VerdictChange| {
            state
                .verdicts
                .get(&change.target)
                .is_some_and(|(verdict, why)| *verdict == change.to && *why == change.why)
        };
        let _ = tokio::time::timeout(
            RETRY_DELAY,
            state.wait_for(|state| batch.iter().all(|change| is_applied(state, change))),
        )
        .await;
    }
    Ok(())
}

/// The verdicts on which the observers' majority differs from `state`. Large counts run on another
/// thread while Raft continues, so the configuration may have changed on return.
async fn due_changes(
    observers: &SharedObservers,
    state: &Arc<ClusterState>,
    view: &Arc<ClusterView>,
    lost: &BTreeSet<NodeName>,
) -> Vec<VerdictChange> {
    let reports = view.observer_reports();
    let observers = observers.get(state, &ObserverPool::from_reports(state, &reports)).await;
    // The count would still visit every server, and there may be very many without a check.
    if observers.is_empty() {
        return Vec::new();
    }
    if observers.len() < MANY_SERVERS {
        return verdict::verdict_changes(state, &reports, &observers, lost);
    }
    let state = state.clone();
    let view = view.clone();
    let lost = lost.clone();
    blocking(move || verdict::verdict_changes(&state, &view.observer_reports(), &observers, &lost))
        .await
}

/// The pools in which damping must not hold healthy servers back.
async fn pools_in_need(
    observers: &SharedObservers,
    state: &Arc<ClusterState>,
    view: &ClusterView,
    due: &[VerdictChange],
    damping: &Damping,
) -> BTreeSet<ServiceName> {
    if !due.iter().any(|change| damping.delays(change)) {
        return BTreeSet::new();
    }
    let weights = observers.weights(state, &view.observer_reports()).await;
    short_pools(state, due, damping, &projections::vips_ready(view), &weights)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{
        NodeName, RealServer, ServerName, ServiceName,
        state::{
            Verdict,
            fixture::{cluster, name, server, service, target},
        },
        verdict::{HealthState, Observation, fingerprint_or_zero},
    };
    use std::collections::BTreeMap;

    #[tokio::test]
    async fn small_and_large_pools_count_alike() {
        for count in [1, MANY_SERVERS] {
            let mut state = cluster();
            let servers =
                (0..count).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
            service(&mut state.rules).servers =
                servers.map(|server| (server.name.clone(), server)).collect();
            let http = &state.rules.services[&name::<ServiceName>("http")];
            let fingerprint = fingerprint_or_zero(http, &http.servers[&name::<ServerName>("s0")]);
            let down = Observation {
                state: HealthState::Down,
                reason: "".into(),
                weight: None,
                since_unix_ms: 0,
                fingerprint,
            };
            let found = BTreeMap::from([(target("http", "s0"), down)]);
            let reports_down = |node: &NodeName| {
                (
                    node.clone(),
                    NodeView {
                        live: true,
                        observations: found.clone().into(),
                        ..NodeView::default()
                    },
                )
            };
            let view = ClusterView { nodes: state.nodes.keys().map(reports_down).collect() };
            let due = due_changes(
                &SharedObservers::default(),
                &Arc::new(state),
                &Arc::new(view),
                &BTreeSet::new(),
            )
            .await;
            let due: Vec<_> = due.into_iter().map(|change| (change.target, change.to)).collect();
            assert_eq!(due, [(target("http", "s0"), Verdict::Down)]);
        }
    }
}
