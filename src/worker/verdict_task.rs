//! Commits the observers' majority verdicts while this node is the Raft leader.

use super::{observers_task::SharedObservers, projections};
use lvs_base::{rest::rest, clock::{BootClock, Clock}, repeats::Repeats, tasks::{blocking, sleep_until_some}};
use lvs_cluster::{gossip::ClusterView, raft::{ProposeError, RaftNode}};
use lvs_model::{NodeName, ServiceName, state::{ClusterState, Command, VerdictChange}, verdict::{self, Damping, LostObservers, Witnesses}};
use lvs_dataplane::reconcile::short_pools;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// The timeout of one proposal. Changes that fail are found again in the next round.
const PROPOSAL: Duration = Duration::from_secs(1);
/// The pause after a failed proposal.
const PAUSE: Duration = Duration::from_millis(200);
/// Maximum changes per proposal, since Raft log entries are limited in size.
const AT_ONCE: usize = 1000;
/// Maximum verdicts logged individually per round.
const LOGGED: usize = 20;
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
    let mut standing = raft.view();
    let mut failing = Repeats::default();
    let (mut damping, mut lost) = (Damping::default(), LostObservers::default());
    loop {
        let current = state.borrow_and_update().clone();
        let now = BootClock.now();
        damping.note(&current, now);
        let (loaded, heard) = (standing.borrow_and_update().loaded, view.borrow_and_update().clone());
        let leads = loaded && raft.is_leader_with_quorum();
        lost.update(&current, &heard.observer_reports(), standing.borrow().quorum, now);
        let due = if leads { edges(&observers, &current, &heard, lost.names()).await } else { Vec::new() };
        let short = pools_in_need(&observers, &current, &heard, &due, &damping).await;
        let (due, again) = damping.admit(due, &current.verdicts, &short, now);
        let again = again.into_iter().chain(lost.deadline()).min();
        let due = verdict::dated(due, &current, BootClock.unix_now());
        if due.is_empty() {
            let timer = sleep_until_some(again.map(|at| Instant::now() + (at - BootClock.now())));
            // All arms are cancel-safe, since a watch keeps unseen changes.
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = view.changed() => if changed.is_err() { return },
                changed = state.changed() => if changed.is_err() { return },
                changed = standing.changed() => if changed.is_err() { return },
                () = timer => {}
            }
            continue;
        }
        let Some(committed) = shutdown.run_until_cancelled(commit(&raft, &due, &current)).await else { return };
        if let Err(error) = committed {
            if let Some(times) = failing.due(&(), &error.to_string(), BootClock.now()) {
                tracing::warn!(%error, times, "cannot commit health state changes, retrying");
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                () = tokio::time::sleep(PAUSE) => {}
            }
        }
        // Debounce: the next round covers whatever changes meanwhile.
        tokio::time::sleep(rest(current.verdicts.len())).await;
    }
}

/// Commits one round's changes in batches, while this node leads with a quorum. `counted` is the
/// state that they were derived from.
async fn commit(raft: &RaftNode, due: &[VerdictChange], counted: &ClusterState) -> Result<(), ProposeError> {
    for edge in due.iter().take(LOGGED) {
        tracing::info!(service = %edge.target.service, server = %edge.target.server, to = ?edge.to, why = edge.why.text, "proposing a health state change");
    }
    if due.len() > LOGGED {
        tracing::info!(servers = due.len() - LOGGED, "proposing health state changes for more servers");
    }
    let mut state = raft.state();
    for some in due.chunks(AT_ONCE).take_while(|_| raft.is_leader_with_quorum()) {
        let some = verdict::still_asked(some.to_vec(), counted, &state.borrow());
        if some.is_empty() {
            continue;
        }
        raft.propose(Command::Verdicts(some.clone()), PROPOSAL).await?;
        tracing::info!(servers = some.len(), "health state changes committed");
        // Wait until the commit is applied, or it would be proposed again.
        let is_in = |state: &ClusterState, edge: &VerdictChange| {
            state.verdicts.get(&edge.target).is_some_and(|(verdict, why)| *verdict == edge.to && *why == edge.why)
        };
        let _ = tokio::time::timeout(PAUSE, state.wait_for(|state| some.iter().all(|edge| is_in(state, edge)))).await;
    }
    Ok(())
}

/// The verdicts on which the observers' majority differs from `state`. Large counts run on another
/// thread while Raft continues, so the configuration may have changed on return.
async fn edges(
    observers: &SharedObservers,
    state: &Arc<ClusterState>,
    view: &Arc<ClusterView>,
    lost: &BTreeSet<NodeName>,
) -> Vec<VerdictChange> {
    let heard = view.observer_reports();
    let observers = observers.of(state, &Witnesses::heard(state, &heard)).await;
    if observers.len() < MANY_SERVERS {
        return verdict::verdict_changes(state, &heard, &observers, lost);
    }
    let (state, view, lost) = (state.clone(), view.clone(), lost.clone());
    blocking(move || verdict::verdict_changes(&state, &view.observer_reports(), &observers, &lost)).await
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
    short_pools(state, due, damping, projections::in_place(view), &weights)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{NodeName, RealServer, ServerName, ServiceName, state::{Verdict, fixture::{cluster, name, server, service, target}}, verdict::{Finding, Observation, asked_if_checked}};
    use std::collections::BTreeMap;

    #[tokio::test]
    async fn small_and_large_pools_count_alike() {
        for count in [1, MANY_SERVERS] {
            let mut state = cluster();
            let servers = (0..count).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
            service(&mut state.rules).servers = servers.map(|server| (server.name.clone(), server)).collect();
            let http = &state.rules.services[&name::<ServiceName>("http")];
            let fingerprint = asked_if_checked(http, &http.servers[&name::<ServerName>("s0")]);
            let down = Observation { seen: Finding::Down, reason: "".into(), weight: None, since_unix_ms: 0, fingerprint };
            let found = BTreeMap::from([(target("http", "s0"), down)]);
            let says = |node: &NodeName| {
                (node.clone(), NodeView { live: true, observations: found.clone().into(), ..NodeView::default() })
            };
            let view = ClusterView { nodes: state.nodes.keys().map(says).collect() };
            let due = edges(&SharedObservers::default(), &Arc::new(state), &Arc::new(view), &BTreeSet::new()).await;
            let due: Vec<_> = due.into_iter().map(|change| (change.target, change.to)).collect();
            assert_eq!(due, [(target("http", "s0"), Verdict::Down)]);
        }
    }
}
