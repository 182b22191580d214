//! Derives whether each service and server is up on this director, for hooks and FIFOs.

use lvs_base::debounce::debounce_interval;
use lvs_cluster::raft::RaftView;
use lvs_config::AgentConfig;
use lvs_events::PoolStates;
use lvs_model::{
    HookSubject, MoveReceiver, PoolQuorum, Service,
    state::{ClusterState, Verdict},
};
use lvs_reconcile::{Decision, Decisions, OutReason, Presence, ReconcileReport};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// keepalived's default.
const DEFAULT_QUORUM: PoolQuorum = PoolQuorum { weight: 1, hysteresis: 0 };
/// Without quorum, a director has its own verdicts after this time.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for the last committed verdicts to reach the reconciler once there is a leader.
const CATCH_UP: Duration = Duration::from_millis(500);

/// Runs until `shutdown`. Does nothing until `config` has a use for the result.
pub async fn run(
    mut config: watch::Receiver<Arc<AgentConfig>>,
    mut state: watch::Receiver<Arc<ClusterState>>,
    mut raft: watch::Receiver<RaftView>,
    mut report: watch::Receiver<ReconcileReport>,
    out: watch::Sender<Arc<PoolStates>>,
    shutdown: CancellationToken,
) {
    let follow = async {
        // The commit index is saved lazily, so a new worker may start with outdated verdicts. They
        // must not run hooks.
        let _ = timeout(QUORUM_TIMEOUT, raft.wait_for(|raft| raft.quorum)).await;
        sleep(CATCH_UP).await;
        loop {
            let cluster = state.borrow_and_update().clone();
            let now = pool_states(cluster, &report.borrow_and_update().decisions, &out.borrow());
            let pause = debounce_interval(now.servers.len());
            out.send_replace(Arc::new(now));
            sleep(pause).await;
            // Both arms are cancel-safe.
            tokio::select! {
                Ok(()) = state.changed() => {}
                Ok(()) = report.changed() => {}
                else => return,
            }
        }
    };
    let needed = config.wait_for(|config| is_needed(config));
    if matches!(shutdown.run_until_cancelled(needed).await, Some(Ok(_))) {
        shutdown.run_until_cancelled(follow).await;
    }
    shutdown.cancelled().await;
}

fn is_needed(config: &AgentConfig) -> bool {
    let mut hooks = config.hooks.iter().map(|hook| &hook.subject);
    let mut receivers = config.moves.iter().map(|target| &target.receiver);
    hooks.any(|hook| matches!(hook, HookSubject::Service(_) | HookSubject::Server(..)))
        || receivers.any(|receiver| matches!(receiver, MoveReceiver::Fifo(_, lines) if lines.lvs))
}

fn pool_states(
    cluster: Arc<ClusterState>,
    decisions: &Decisions,
    before: &PoolStates,
) -> PoolStates {
    let mut now = PoolStates { cluster: cluster.clone(), ..PoolStates::default() };
    for service in cluster.rules.services.values() {
        let mut weight = 0;
        let mut known = 0;
        for decision in decisions.for_service(&service.name) {
            let Some(server) = service.servers.get(&decision.target.server) else { continue };
            let was_up = before.servers.get(&decision.target).copied();
            let Some(is_up) = is_up(&cluster, decision).or(was_up) else { continue };
            now.servers.insert(decision.target.clone(), is_up);
            known += 1;
            if is_up && !(server.backup && decision.is_in_reserve()) {
                weight += u64::from(decision.presence.weight().unwrap_or(server.weight).0);
            }
        }
        let was_up = before.services.get(&service.name).copied();
        let is_up = has_quorum(service, weight, was_up);
        // Servers without a result yet may still bring the quorum.
        let is_up = if is_up || known == service.servers.len() { Some(is_up) } else { was_up };
        now.services.extend(is_up.map(|is_up| (service.name.clone(), is_up)));
    }
    now
}

/// Returns `None` while the state is unknown. A failed server that `floor` keeps is down.
fn is_up(cluster: &ClusterState, decision: &Decision) -> Option<bool> {
    match &decision.presence {
        Presence::In { .. } | Presence::Out(OutReason::QuorumLost(_) | OutReason::Reserve) => {
            Some(true)
        }
        Presence::Floor { .. }
        | Presence::FailOpen { .. }
        | Presence::Out(
            OutReason::Down(_)
            | OutReason::PathFault(_)
            | OutReason::RoleTaken(_)
            | OutReason::Stale(_)
            | OutReason::Disabled,
        ) => Some(false),
        // A server's agent reports these for a moment whenever a service is new.
        Presence::Kept { .. }
        | Presence::Out(
            OutReason::NoVerdict
            | OutReason::NoReport(_)
            | OutReason::VipNotReady(_)
            | OutReason::NoAgent,
        ) => None,
        Presence::Out(OutReason::NotHolder) => {
            let (service, server) = cluster.rules.server(&decision.target)?;
            if !service.is_checked(server) {
                return Some(true);
            }
            cluster.verdicts.get(&decision.target).map(|(verdict, _)| *verdict == Verdict::Up)
        }
    }
}

fn has_quorum(service: &Service, weight: u64, was_up: Option<bool>) -> bool {
    let regular = service.servers.values().filter(|server| !server.backup);
    let total = regular.map(|server| u64::from(server.weight.0)).sum();
    let quorum = service.when_down.quorum.unwrap_or(DEFAULT_QUORUM);
    !quorum.is_lost(was_up != Some(true), weight, total)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Weight, state::fixture::cluster};
    use lvs_reconcile::Class;

    #[test]
    fn service_is_down_only_once_every_server_is_known() {
        let cluster = Arc::new(cluster());
        let step = |first: Presence, others: Presence, before: &PoolStates| {
            let decisions = cluster.rules.targets().enumerate().map(|(at, (target, ..))| {
                Decision::new(
                    target,
                    Class::Healthy,
                    if at == 0 { first.clone() } else { others.clone() },
                )
            });
            pool_states(cluster.clone(), &decisions.collect(), before)
        };
        let service = |states: &PoolStates| states.services.values().next().copied();
        let weight = Weight(1);
        let down = Presence::Out(OutReason::Down(String::new()));
        let starting =
            step(down.clone(), Presence::Out(OutReason::NoVerdict), &PoolStates::default());
        assert_eq!((service(&starting), starting.servers.len()), (None, 1));
        let serving = step(down.clone(), Presence::In { weight }, &starting);
        assert_eq!(service(&serving), Some(true));
        assert_eq!(service(&step(down.clone(), Presence::Kept { weight }, &serving)), Some(true));
        assert_eq!(service(&step(Presence::Floor { weight }, down, &serving)), Some(false));
    }
}
