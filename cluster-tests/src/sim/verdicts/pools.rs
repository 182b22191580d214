//! Computes the directors' pools with the real code, and checks the pool invariant: once a
//! service's servers have been stable for [`RECOVERS`], a director sends clients only to healthy
//! ones, if there are any. Members may crash, restart and be partitioned meanwhile, and leaders may
//! change.

use super::{Cluster, Millis, Violation, member::Member};
use lvs_base::clock::BootInstant;
use lvs_kernel::IpvsService;
use lvs_model::{
    NodeName, Service,
    state::ClusterState,
    verdict::{ObserverPool, dynamic_weights, local_verdicts, observers_of_targets},
};
use lvs_reconcile::{ReconcileInputs, ServiceCache, SlowStart, VipsReady};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

/// The recovery bound with default check settings (docs/server-failures.md).
const RECOVERS: Millis = 15_000;

/// Every member reports all VIPs as ready.
pub(super) fn all_in_place(state: &ClusterState) -> BTreeMap<NodeName, VipsReady> {
    let ready: VipsReady = state.rules.vips.keys().map(|vip| (vip.clone(), Ok(()))).collect();
    state.nodes.keys().map(|node| (node.clone(), ready.clone())).collect()
}

/// Lets each director compute its pools, and checks them.
pub(super) fn check_pools(cluster: &mut Cluster) {
    let now = cluster.env.now;
    let mut wrong = Vec::new();
    let is_led = cluster.leadership.leader.is_some();
    let rules_since = cluster.env.states.last().map_or(0, |(since, _)| *since);
    for member in
        cluster.members.iter_mut().filter(|member| cluster.state.is_director(&member.name))
    {
        let Some((started, pools)) = pools_of(member, &cluster.state, is_led, now) else {
            continue;
        };
        for service in cluster.state.rules.services.values() {
            let servers: Vec<_> = endpoints(service)
                .map(|address| (address, &cluster.env.servers[&address]))
                .collect();
            let changed = servers
                .iter()
                .map(|(_, server)| server.changed)
                .chain([started, rules_since])
                .max()
                .unwrap_or(0);
            let healthy: BTreeSet<SocketAddr> =
                servers.iter().filter(|(_, server)| server.is_up).map(|(at, _)| *at).collect();
            let pool: BTreeSet<SocketAddr> =
                pools.iter().copied().filter(|at| at.port() == servers[0].0.port()).collect();
            // A partitioned director may not have the current configuration.
            let has_rules = member
                .agent
                .as_ref()
                .and_then(|agent| agent.director.state.as_ref())
                .is_some_and(|known| known.revision == cluster.state.revision);
            if healthy.is_empty() || !has_rules {
                continue;
            }
            cluster.stats.pools += 1;
            if pool.is_empty() || !pool.is_subset(&healthy) {
                cluster.stats.slowest_pool = cluster.stats.slowest_pool.max(now - changed);
                let first = cluster.endpoints.keys().find(|target| target.service == service.name);
                wrong.extend(first.filter(|_| now - changed > RECOVERS).cloned());
            }
        }
    }
    wrong.iter().for_each(|target| cluster.report_violation(Violation::DeadServer, target));
}

fn endpoints(service: &Service) -> impl Iterator<Item = SocketAddr> {
    service.servers.values().map(|server| service.endpoint(server))
}

/// The start time of a director, and the destinations that get new connections from it.
fn pools_of(
    member: &mut Member,
    committed: &Arc<ClusterState>,
    is_led: bool,
    real: Millis,
) -> Option<(Millis, Vec<SocketAddr>)> {
    let now: BootInstant = member.clocks(real).boot;
    let agent = member.agent.as_mut()?;
    let director = &mut agent.director;
    director.leaderless.step(is_led && !member.is_cut_off, now);
    if !member.is_cut_off || director.state.is_none() {
        director.state = Some(committed.clone());
    }
    let state = director.state.clone()?;
    let reports = agent.gossip.reports(real);
    // The agent probes according to its own copy of the configuration.
    if state.revision != agent.state.revision {
        return None;
    }
    let observers = observers_of_targets(&state, &ObserverPool::from_reports(&state, &reports));
    let uncommitted = || local_verdicts(&member.name, &state, &reports, &observers);
    let weights = Arc::new(dynamic_weights(&state, &reports, &observers));
    let is_leaderless = director.leaderless.use_local_verdicts();
    let inputs = ReconcileInputs {
        own: Arc::new(agent.own.clone()),
        local_verdicts: Arc::new(if is_leaderless { uncommitted() } else { BTreeMap::new() }),
        is_leaderless,
        ..ReconcileInputs::for_any_director(state.clone(), all_in_place(&state), weights)
    };
    let desired =
        ServiceCache::default().desired(&inputs, &director.kernel, &SlowStart::default(), now);
    director.kernel.services = desired
        .services
        .iter()
        .map(|(key, service)| (*key, IpvsService::clone(service)))
        .collect::<BTreeMap<_, _>>()
        .into();
    let dests = director
        .kernel
        .services
        .values()
        .flat_map(|service| &service.dests)
        .filter(|(_, dest)| dest.weight > 0);
    Some((
        *director.started.get_or_insert(real),
        dests.map(|(key, _)| SocketAddr::new(key.address, key.port)).collect(),
    ))
}
