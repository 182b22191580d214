//! Asks other members for the voters when this node has no leader and receives Raft messages from
//! an apparent non-voter. Only levels at which any voter may lead need this.

use super::{
    message::{GetVoters, Voters},
    node::RaftNode,
};
use crate::io::BootClock;
use futures_util::{StreamExt, stream};
use lvs_base::clock::Clock;
use lvs_model::{NodeId, Role};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Timeout per query, including the connection.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Nodes queried per round: all voters, the usual number of directors, and some others.
const MAX_QUERIED: usize = 32;
const CONCURRENCY: usize = 8;
/// Limit on additional directors queried because responses named them.
const MAX_REFERRALS: usize = 16;

/// Runs a round of queries whenever a message was rejected since the last one.
pub async fn run(node: RaftNode, shutdown: CancellationToken) {
    loop {
        let round = async {
            node.unknown_sender().notified().await;
            query_round(&node).await;
            // A rejected sender retries many times a second.
            sleep(node.timing().election_max).await;
        };
        tokio::select! {
            // Cancel-safe: an unfinished round is simply dropped.
            () = shutdown.cancelled() => return,
            () = round => {}
        }
    }
}

async fn query_round(node: &RaftNode) {
    let known = query_targets(node);
    let responses = query_all(node, known.clone()).await;
    let named: BTreeMap<NodeId, SocketAddr> = responses
        .iter()
        .flat_map(|response| response.directors.iter().take(MAX_REFERRALS))
        .map(|(id, addr)| (*id, *addr))
        .collect();
    let ids: BTreeSet<NodeId> = known.iter().map(|(id, _)| *id).collect();
    // The node that named them need not be trusted: their certificates prove that they are
    // directors.
    let unknown = named
        .into_iter()
        .filter(|(id, _)| *id != node.id() && !ids.contains(id))
        .take(MAX_REFERRALS);
    query_all(node, unknown.collect()).await;
}

async fn query_all(node: &RaftNode, query_targets: Vec<(NodeId, SocketAddr)>) -> Vec<Voters> {
    let responses = stream::iter(query_targets)
        .map(|(id, addr)| query_one(node, id, addr))
        .buffer_unordered(CONCURRENCY);
    responses.filter_map(std::future::ready).collect().await
}

/// Queries one member. A voter's or director's response is trusted at once.
async fn query_one(node: &RaftNode, id: NodeId, addr: SocketAddr) -> Option<Voters> {
    let response = node.peers().call_at(Some(id), addr, &GetVoters, QUERY_TIMEOUT).await;
    let Ok((reported, certificate)) = response else { return None };
    node.directory().status(&certificate, id).ok()?;
    if node.votes(id, &certificate) || node.directory().is_director(&certificate, id) {
        node.reported_voters().record(&reported.voters, BootClock.now());
    }
    Some(reported)
}

/// Voters first, then directors, then other members, which may know directors that this node does
/// not.
fn query_targets(node: &RaftNode) -> Vec<(NodeId, SocketAddr)> {
    let state = node.published().borrow().state.clone();
    let voters = node
        .view()
        .borrow()
        .voters
        .clone()
        .into_iter()
        .filter_map(|id| Some((id, node.address_of(id)?)));
    let (directors, others): (Vec<_>, Vec<_>) =
        state.nodes.values().partition(|record| record.roles.has(Role::Director));
    let members = directors.into_iter().chain(others).map(|record| (record.id, record.addr));
    let bootstrap =
        node.directory().bootstrap_peers().iter().map(|bootstrap| (bootstrap.id, bootstrap.addr));
    let mut seen = BTreeSet::from([node.id()]);
    voters
        .chain(members)
        .chain(bootstrap)
        .filter(|(id, _)| seen.insert(*id))
        .take(MAX_QUERIED)
        .collect()
}
