//! Stands between the health checks and their consumers, and excuses servers that serve clients.

use super::{
    excuses::{Observations, excuse_return_paths, excused, forwards, refutable, reported},
    servers::{ReturnPathWatch, ServerWatch},
};
use lvs_base::{
    budget::CpuBudget,
    clock::{BootClock, Clock},
    tasks::{send_if_changed, sleep_until_some},
};
use lvs_cluster::gossip::ClusterView;
use lvs_host::{Members, TableHistory, read_table};
use lvs_model::{
    NodeName, Protocol, ServerName, ServiceName, VipProbeReport,
    state::{ClusterState, Target},
};
use lvs_reconcile::ReconcileReport;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Time between samples while a failure is new. A lost pool degrades the director after 300 ms.
const FAST: Duration = Duration::from_millis(80);
/// The time for which a failure is new.
const NEW_FOR: Duration = Duration::from_secs(1);
/// Time between later samples, and between looks at failing servers that get no clients here.
const SLOW: Duration = Duration::from_millis(500);
/// A firewall may keep probes out for good, so later samples must be cheap.
const BUDGET: CpuBudget = CpuBudget::one_part_in(20);
/// Maximum servers, and maximum services, that are watched.
const MAX_WATCHES: usize = 256;
/// Maximum services in gossip.
const MAX_SERVICES: usize = 32;
/// Keeps the servers of one service within a gossip value.
const MAX_SERVERS: usize = 12;

/// The inputs of the task.
#[derive(Clone)]
pub struct ServedInputs {
    pub me: NodeName,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub reconciled: watch::Receiver<ReconcileReport>,
    /// This node's results, as the health checks found them.
    pub found: watch::Receiver<Observations>,
}

/// The failures that this director ignores because its clients are served.
#[derive(Clone, PartialEq, Eq, Default)]
struct Excused {
    servers: BTreeSet<Target>,
    return_paths: BTreeSet<ServiceName>,
}

/// Publishes this node's results on `out`, and its evidence in `report`, until `shutdown`.
pub async fn run(
    inputs: ServedInputs,
    out: watch::Sender<Observations>,
    report: watch::Sender<VipProbeReport>,
    shutdown: CancellationToken,
) {
    let (serving, own) = watch::channel(Excused::default());
    // Separate, so that reading the connection table never delays a result.
    let both =
        async { tokio::join!(publish(inputs.clone(), own, out), observe(inputs, serving, report)) };
    shutdown.run_until_cancelled(both).await;
}

async fn publish(
    mut inputs: ServedInputs,
    mut own: watch::Receiver<Excused>,
    out: watch::Sender<Observations>,
) {
    let mut last_found = Observations::default();
    let mut last_excused = Excused::default();
    loop {
        let state = inputs.state.borrow().clone();
        let found = inputs.found.borrow_and_update().clone();
        let mut all = own.borrow_and_update().clone();
        all.servers.extend(reported(&inputs.me, &state, &inputs.view.borrow_and_update()));
        if !Arc::ptr_eq(&found, &last_found) || all != last_excused {
            let mut results = excused(&state, &found, all.servers.iter());
            excuse_return_paths(&mut results, &all.return_paths);
            out.send_replace(results);
            last_found = found;
            last_excused = all;
        }
        // All arms are cancel-safe.
        tokio::select! {
            Ok(()) = inputs.found.changed() => {}
            Ok(()) = inputs.view.changed() => {}
            Ok(()) = own.changed() => {}
            // The member is stopping.
            else => std::future::pending().await,
        }
    }
}

async fn observe(
    mut inputs: ServedInputs,
    serving: watch::Sender<Excused>,
    report: watch::Sender<VipProbeReport>,
) {
    let mut watches = BTreeMap::new();
    let mut paths = BTreeMap::new();
    let mut history = TableHistory::default();
    let mut new_until = Instant::now();
    let mut sample_at = Instant::now();
    loop {
        let found = inputs.found.borrow_and_update().clone();
        let state = inputs.state.borrow().clone();
        let view = inputs.view.borrow().clone();
        let has_failures = update(&mut watches, &inputs, &state, &view, &found);
        update_paths(&mut paths, &state, &found);
        let is_idle = watches.is_empty() && paths.is_empty();
        let is_new = !watches.values().all(ServerWatch::has_begun)
            || !paths.values().all(ReturnPathWatch::has_begun);
        if is_idle {
            history = TableHistory::default();
        } else if is_new || sample_at <= Instant::now() {
            let (sample, cost) = read_table().await;
            let sample = history.date(sample);
            let members = Members::collect(&state, &view);
            let mut entries = Vec::from_iter(sample.clients(&members));
            entries.retain(|entry| entry.protocol == Protocol::Tcp);
            watches.values_mut().for_each(|watch| watch.observe(&entries, sample.at));
            paths.values_mut().for_each(|watch| watch.observe(&entries, sample.at));
            let now = Instant::now();
            new_until = if is_new { now + NEW_FOR } else { new_until };
            sample_at =
                now + if now < new_until { FAST } else { SLOW.max(BUDGET.pause_after(cost)) };
        }
        let now = BootClock.now();
        let proven = watches.iter().filter(|(_, watch)| watch.is_serving(now));
        let proven: BTreeSet<Target> = proven.map(|(target, _)| target.clone()).collect();
        let listed = for_gossip(&proven);
        report.send_if_modified(|report| {
            std::mem::replace(&mut report.serving, listed) != report.serving
        });
        let excused_paths = paths.iter().filter(|(_, watch)| watch.is_excused());
        let return_paths = excused_paths.map(|(service, _)| service.clone()).collect();
        send_if_changed(&serving, Excused { servers: proven, return_paths });
        let due = if is_idle { Instant::now() + SLOW } else { sample_at };
        // Both arms are cancel-safe.
        tokio::select! {
            Ok(()) = inputs.found.changed() => {}
            () = sleep_until_some((has_failures || !is_idle).then_some(due)) => {}
        }
    }
}

/// Watches the failing servers to which this director sends clients. Returns whether any failure
/// could be refuted, now or after a failover.
fn update(
    watches: &mut BTreeMap<Target, ServerWatch>,
    inputs: &ServedInputs,
    state: &ClusterState,
    view: &ClusterView,
    found: &Observations,
) -> bool {
    let mut previous = std::mem::take(watches);
    let mut has_failures = false;
    let reconciled = inputs.reconciled.borrow();
    let now = BootClock.now();
    for (target, own) in found.iter().take_while(|_| state.is_director(&inputs.me)) {
        let Some(failure) = refutable(state, target, own) else { continue };
        has_failures = true;
        let weight = reconciled.decisions.find(target).and_then(|server| server.presence.weight());
        let known = previous.remove(target);
        // Evidence may come just after the server was taken out.
        let is_wanted = weight.is_some_and(|weight| weight.0 > 0)
            || known.as_ref().is_some_and(|watch| watch.is_serving(now));
        if !is_wanted
            || !forwards(view, &inputs.me, failure.service)
            || watches.len() >= MAX_WATCHES
        {
            continue;
        }
        let watch = if failure.blocked.is_empty() {
            known
        } else {
            let mut watch = known.unwrap_or_else(|| ServerWatch::new(failure.server, failure.vips));
            watch.set_blocked(failure.blocked);
            Some(watch)
        };
        watches.extend(watch.map(|watch| (target.clone(), watch)));
    }
    has_failures
}

/// Watches the services with a silent return path, which only the active director probes.
fn update_paths(
    paths: &mut BTreeMap<ServiceName, ReturnPathWatch>,
    state: &ClusterState,
    found: &Observations,
) {
    paths.values_mut().for_each(|watch| watch.servers.clear());
    for (target, _) in found.iter().filter(|(_, own)| own.reason.notes().no_return_path) {
        let Some((service, server)) = state.rules.server(target) else { continue };
        let Some(port) = server.port.or_else(|| service.listener.first_port()) else { continue };
        if paths.len() < MAX_WATCHES || paths.contains_key(&service.name) {
            let watch = paths.entry(service.name.clone()).or_default();
            watch.servers.insert(SocketAddr::new(server.address, port));
            watch.vips = state.rules.addresses_of(service);
        }
    }
    paths.retain(|_, watch| !watch.servers.is_empty());
}

fn for_gossip(serving: &BTreeSet<Target>) -> BTreeMap<ServiceName, BTreeSet<ServerName>> {
    let mut listed = BTreeMap::<_, BTreeSet<_>>::new();
    for Target { service, server } in serving {
        let servers = listed.entry(service.clone()).or_default();
        servers.extend((servers.len() < MAX_SERVERS).then(|| server.clone()));
    }
    listed.into_iter().take(MAX_SERVICES).collect()
}
