//! Waits for the connections to this node's drained servers to end.

use lvs_cluster::{gossip::ClusterView, raft::RaftNode};
use lvs_kernel::Listing;
use lvs_model::{
    NodeName,
    state::{ClusterState, Target},
};
use lvs_queries::{Machine, MachineQuery, MachineResponse};
use lvs_reconcile::{listed_dest, listed_services};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns once no active director reports an established connection to these servers. A director
/// that does not answer is not awaited. Cancel-safe.
pub(super) async fn connections_end(
    machine: &Machine,
    raft: &RaftNode,
    view: &watch::Receiver<Arc<ClusterView>>,
    drained: &[Target],
) {
    loop {
        let state = raft.state().borrow().clone();
        let view = view.borrow().clone();
        let forwards = |node: &NodeName, target: &Target| {
            let service = state.rules.services.get(&target.service);
            service.is_some_and(|service| view.is_active(node, &service.vip))
        };
        let active = state
            .directors()
            .filter(|node| drained.iter().any(|target| forwards(&node.name, target)))
            .map(|node| (node.name.clone(), node.id))
            .collect();
        let answers = machine.query(raft, active, MachineQuery::Ipvs).await;
        let is_busy = answers.into_iter().any(|(node, answer)| {
            let Ok(Some(table)) = answer.and_then(MachineResponse::ipvs) else { return false };
            drained.iter().any(|target| forwards(&node, target) && is_used(&state, &table, target))
        });
        if !is_busy {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn is_used(state: &ClusterState, table: &Listing, target: &Target) -> bool {
    let Some(service) = state.rules.services.get(&target.service) else { return false };
    let Some(server) = service.servers.get(&target.server) else { return false };
    let listed = listed_services(state, service, table);
    listed.iter().filter_map(|listed| listed_dest(listed, server)).any(|dest| dest.active > 0)
}
