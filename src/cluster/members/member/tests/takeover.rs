//! Tests that a non-voter posing as leader or candidate is rejected, with or without a real leader.

use super::{
    non_members::{call, vote_for},
    *,
};
use crate::{
    raft::{
        message::{RaftRequest, RaftResponse},
        types::{TypeConfig, Vote},
    },
    rpc::CallError,
};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest},
};

const HIGH_TERM: u64 = 1000;

pub(super) fn heartbeat(of: u64) -> RaftRequest {
    let vote = Vote::new_committed(HIGH_TERM, of);
    let request =
        AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
    RaftRequest::Append { request, leader_has_quorum: true }
}

/// Vote requests, a heartbeat and a snapshot, all for a higher term.
async fn attempts(of: u64, from: &RaftNode) -> Vec<RaftRequest> {
    from.openraft().trigger().snapshot().await.unwrap();
    let made = |metrics: &openraft::RaftMetrics<TypeConfig>| metrics.snapshot.is_some();
    from.openraft().wait(Some(TIMEOUT)).metrics(made, "there is a snapshot").await.unwrap();
    let snapshot = from.openraft().get_snapshot().await.unwrap().unwrap();
    let mut candidacy = VoteRequest::new(Vote::new(HIGH_TERM, of), snapshot.meta.last_log_id);
    candidacy.leadership_transfer_from = Some(candidacy.vote);
    vec![
        RaftRequest::Vote(candidacy),
        vote_for(of),
        heartbeat(of),
        RaftRequest::Transfer(TransferLeaderRequest::new(
            Vote::new_committed(HIGH_TERM, of),
            of,
            None,
        )),
        RaftRequest::Snapshot {
            vote: Vote::new_committed(HIGH_TERM, of),
            leader_has_quorum: true,
            meta: snapshot.meta,
            data: snapshot.snapshot,
        },
    ]
}

pub(super) async fn assert_rejected(member: &Member, by: &Member) {
    let id = by.id();
    let node = member.node();
    for (n, attempt) in attempts(id.0, by.node()).await.into_iter().enumerate() {
        let response = call(&by.peers_as(id), member.addr, &attempt).await;
        let is_refused = matches!(&response, Err(CallError::Failed { reason: why, .. }) if why.contains("may not lead"));
        assert!(
            is_refused,
            "{} accepted attempt {n}: its term is {}",
            member.name,
            node.openraft().metrics().borrow_watched().current_term
        );
        assert!(node.openraft().metrics().borrow_watched().current_term < HIGH_TERM);
    }
}

#[tokio::test(start_paused = true)]
async fn non_voter_cannot_take_over_raft() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let mut server = cluster.real_server("r4").await;
    let mut state = server.node().state();
    timeout(TIMEOUT, state.wait_for(|state| state.nodes.len() == 4)).await.unwrap().unwrap();
    for member in &cluster.members {
        assert_rejected(member, &server).await;
    }
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();

    // Nor does a survivor without a leader accept it.
    let leader = cluster.leader().await;
    let left = (leader + 1) % 3;
    for gone in (0..3).filter(|n| *n != left) {
        cluster.members[gone].crash().await;
    }
    let mut view = cluster.members[left].node().view();
    timeout(TIMEOUT, view.wait_for(|view| !view.quorum)).await.unwrap().unwrap();
    for _ in 0..3 {
        assert_rejected(&cluster.members[left], &server).await;
        sleep(Duration::from_millis(400)).await;
    }
    let live = cluster.live.clone();
    for back in (0..3).filter(|n| *n != left) {
        cluster.members[back].try_start(&live).await.unwrap();
    }
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[left].node().propose(apply(1, 2), TIMEOUT).await.unwrap();
    server.stop().await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn restarted_sole_voter_distrusts_its_only_peer() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(1).await;
    let mut server = cluster.real_server("r2").await;
    let mut state = server.node().state();
    timeout(TIMEOUT, state.wait_for(|state| state.nodes.len() == 2)).await.unwrap().unwrap();
    let peers = server.peers_as(server.id());
    cluster.members[0].crash().await;
    let live = cluster.live.clone();
    cluster.members[0].try_start(&live).await.unwrap();
    let founder = &cluster.members[0];
    timeout(TIMEOUT, async {
        while !founder.node().is_leader_with_quorum() {
            let response = call(&peers, founder.addr, &heartbeat(2)).await;
            assert!(!matches!(response, Ok(RaftResponse::Append(_))), "it followed a non-voter");
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .unwrap();
    assert!(founder.node().openraft().metrics().borrow_watched().current_term < HIGH_TERM);
    server.stop().await;
    cluster.stop().await;
}
