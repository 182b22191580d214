//! The leader ends the drain of a removed server whose machine no longer answers, so that its
//! clients get a reset instead of waiting. No health check covers such a server.

use futures_util::{StreamExt, stream};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_cluster::{gossip::ClusterView, raft::RaftNode};
use lvs_health::{Reach, reach};
use lvs_model::{
    ProbeSource, RealServer, Service, ServiceName,
    state::{ClusterState, Command, FINISHES_FROM},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

const ROUND: Duration = Duration::from_secs(1);
/// As for a failed server, this outlasts a link flap or a paused virtual machine.
const SILENCE: Duration = Duration::from_secs(8);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_PROBES: usize = 256;

type ServerAt = (ServiceName, SocketAddr);

/// Runs until `shutdown`.
pub async fn run(
    raft: RaftNode,
    view: watch::Receiver<Arc<ClusterView>>,
    shutdown: CancellationToken,
) {
    // Cancel-safe: an uncommitted end is found again.
    shutdown.run_until_cancelled(end_silent_drains(&raft, &view)).await;
    shutdown.cancelled().await;
}

async fn end_silent_drains(raft: &RaftNode, view: &watch::Receiver<Arc<ClusterView>>) {
    let mut states = raft.state();
    let mut silent_since = BTreeMap::<ServerAt, BootInstant>::new();
    let has_drains = |state: &Arc<ClusterState>| {
        state.level >= FINISHES_FROM && !state.draining.by_service().is_empty()
    };
    loop {
        let state = states.borrow().clone();
        if !has_drains(&state) || !raft.is_leader_with_quorum() {
            silent_since.clear();
            if states.wait_for(has_drains).await.is_err() {
                return;
            }
            sleep(ROUND).await;
            continue;
        }
        let view = view.borrow().clone();
        let begun = BootClock.now();
        let (silent, ()) = tokio::join!(silent_servers(&state, &view), sleep(ROUND));
        silent_since.retain(|server, _| silent.contains(server));
        let mut gone = BTreeSet::new();
        for server in silent {
            let since = *silent_since.entry(server.clone()).or_insert(begun);
            if BootClock.now().saturating_since(since) >= SILENCE {
                gone.insert(server);
            }
        }
        if !gone.is_empty() {
            let servers = gone.len();
            let committed = raft.propose(Command::DrainsCut(gone), COMMIT_TIMEOUT).await.is_ok();
            tracing::info!(servers, committed, "ending the drain of silent removed servers");
        }
    }
}

/// The removed servers that cannot continue their connections now.
async fn silent_servers(state: &ClusterState, view: &ClusterView) -> BTreeSet<ServerAt> {
    let mut silent = BTreeSet::new();
    let mut probes = Vec::new();
    for (service, removed) in state.draining.all(&state.rules) {
        let endpoint = service.endpoint(&removed.server);
        let server = (service.name.clone(), endpoint);
        match answers_by_gossip(state, view, &removed.server) {
            Some(true) => {}
            Some(false) => drop(silent.insert(server)),
            None => probes.push(unless_it_answers(server, probe_source(service, &removed.server))),
        }
    }
    let results: Vec<_> =
        stream::iter(probes).buffer_unordered(MAX_CONCURRENT_PROBES).collect().await;
    silent.extend(results.into_iter().flatten());
    silent
}

/// `None` if only a probe can tell, since a machine serves without its agent.
fn answers_by_gossip(
    state: &ClusterState,
    view: &ClusterView,
    server: &RealServer,
) -> Option<bool> {
    if server.agentless {
        return None;
    }
    // A node that has left or is withdrawn has given up the VIP and its return path.
    let Some(node) = state.node_of(server) else { return Some(false) };
    let peer = view.nodes.get(&node.name).filter(|peer| peer.live)?;
    Some(!peer.info.as_ref().is_some_and(|info| info.withdrawn))
}

/// The server's firewall may admit only what its check has used.
fn probe_source(service: &Service, server: &RealServer) -> ProbeSource {
    service.checks_of(server).next().map_or_default(|check| check.source.clone())
}

async fn unless_it_answers(server: ServerAt, source: ProbeSource) -> Option<ServerAt> {
    let endpoint = server.1;
    let port = Some(endpoint.port()).filter(|port| *port != 0);
    (reach(endpoint.ip(), port, &source, 1).await == Reach::Silent).then_some(server)
}
