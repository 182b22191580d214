//! Tests with a peer that has a voting real server's valid certificate, and misbehaves.

use super::{non_members::call, takeover::assert_rejected, *};
use crate::{
    members::{JoinAccepted, SignedJoin},
    raft::{
        Proposed,
        message::{Propose, RaftRequest, RaftResponse},
        types::{AppendResponse, LogId, Vote},
    },
    rpc::{BulkRequest, CallError, GreetingPurpose, HelloRefusal, Method},
};
use lvs_model::state::Joining;
use openraft::{
    async_runtime::WatchReceiver,
    raft::{SnapshotResponse, VoteResponse},
};
use std::{assert_matches, sync::atomic::AtomicUsize};

const LIAR: u64 = 3;

async fn cluster() -> Cluster {
    Cluster::with_servers(2, 1).await
}

impl Cluster {
    /// Replaces a member by a peer that responds with `lie`. Returns the number of its responses.
    async fn compromise(
        &mut self,
        index: usize,
        lie: impl Fn(RpcRequest) -> RpcResponse + Send + Sync + 'static,
    ) -> Arc<AtomicUsize> {
        let member = &mut self.members[index];
        member.crash().await;
        let told = Arc::new(AtomicUsize::new(0));
        let listener = TcpListener::bind(member.addr).await.unwrap();
        let counter = told.clone();
        fake_node(listener, member.credentials(), move |request| {
            counter.fetch_add(1, Ordering::Relaxed);
            lie(request)
        });
        told
    }
}

async fn wait_until(is_reached: impl Fn() -> bool) {
    let reached = async {
        while !is_reached() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, reached).await.expect("the condition is reached in time");
}

/// Refuses every vote in a term that is `jump` higher, and answers entries with `append`.
fn raft_lie(jump: u64, append: fn(Vote) -> AppendResponse) -> impl Fn(RpcRequest) -> RpcResponse {
    move |request| {
        if request.method != Method::Raft {
            return RpcResponse::Failed("no".to_owned());
        }
        let above =
            |vote: Vote| Vote::new_committed(vote.leader_id.term.saturating_add(jump), LIAR);
        RpcResponse::encode::<RaftRequest>(&match request.decode().ok().unwrap() {
            RaftRequest::Append { request, .. } => {
                RaftResponse::Append(append(above(request.vote)))
            }
            RaftRequest::Vote(request) | RaftRequest::PreVote(request) => {
                RaftResponse::Vote(VoteResponse::new(above(request.vote), None, false))
            }
            RaftRequest::Snapshot { vote, .. } => {
                RaftResponse::Snapshot(SnapshotResponse::new(above(vote)))
            }
            RaftRequest::Transfer(_) => RaftResponse::Transfer(Ok(())),
        })
    }
}

/// Checks that the directors commit, and elect a leader again, despite the lie.
async fn assert_directors_go_on(lie: impl Fn(RpcRequest) -> RpcResponse + Send + Sync + 'static) {
    let mut cluster = cluster().await;
    let told = cluster.compromise(2, lie).await;
    for (revision, n) in (0..2).zip(1..) {
        let before = told.load(Ordering::Relaxed);
        wait_until(|| told.load(Ordering::Relaxed) > before + 3).await;
        cluster.members[0].node().propose(apply(revision, n), TIMEOUT).await.unwrap();
        for director in cluster.running() {
            let metrics = director.node().openraft().metrics().borrow_watched().clone();
            assert!(metrics.running_state.is_ok() && metrics.current_term < 1000, "{metrics}");
            assert_ne!(metrics.current_leader, Some(LIAR));
        }
        let leader = cluster.leader().await;
        cluster.members[leader].crash().await;
        cluster.restart(leader).await;
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn voter_can_neither_write_nor_stand() {
    let _time = simulate_time();
    let mut cluster = cluster().await;
    for director in 0..2 {
        assert_rejected(&cluster.members[director], &cluster.members[2]).await;
    }
    // A new director has no state that would tell it the level.
    let mut new = Member::new("n4");
    cluster.join(&new).await.unwrap();
    cluster.members[0].crash().await;
    cluster.members[1].crash().await;
    cluster.restart(1).await;
    assert_rejected(&cluster.members[1], &cluster.members[2]).await;
    cluster.members[1].crash().await;
    new.try_start(&cluster.live).await.unwrap();
    for _ in 0..3 {
        assert_rejected(&new, &cluster.members[2]).await;
        sleep(new.node().timing().election_max).await;
    }
    new.stop().await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn higher_terms_neither_name_a_leader_nor_prevent_one() {
    let _time = simulate_time();
    assert_directors_go_on(raft_lie(1, AppendResponse::HigherVote)).await;
}

#[tokio::test(start_paused = true)]
async fn terms_cannot_be_exhausted() {
    let _time = simulate_time();
    assert_directors_go_on(raft_lie(u64::MAX, AppendResponse::HigherVote)).await;
}

#[tokio::test(start_paused = true)]
async fn impossible_acknowledgements_do_not_stop_the_leader() {
    let _time = simulate_time();
    let beyond =
        |vote: Vote| AppendResponse::PartialSuccess(Some(LogId::new(vote.leader_id, u64::MAX)));
    assert_directors_go_on(raft_lie(0, beyond)).await;
}

#[tokio::test(start_paused = true)]
async fn endless_conflicts_do_not_stop_the_leader() {
    let _time = simulate_time();
    assert_directors_go_on(raft_lie(0, |_| AppendResponse::Conflict)).await;
}

#[tokio::test(start_paused = true)]
async fn reports_of_a_removal_are_not_believed() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_servers(1, 2).await;
    let lie = |_| RpcResponse::Refused(HelloRefusal::Removed { id: NodeId(1), barred: None });
    for server in [1, 2] {
        cluster.compromise(server, lie).await;
    }
    let director = cluster.members[0].node();
    for server in &cluster.members[1..] {
        let called =
            director.peers().call_at(Some(server.id()), server.addr, &POSITION, TIMEOUT).await;
        assert_matches!(called.map(drop), Err(CallError::Refused { .. }));
    }
    assert_eq!(*director.peers().removed().borrow(), None);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn connections_and_request_sizes_are_bounded() {
    let _time = simulate_time();
    let mut cluster = cluster().await;
    cluster.members[2].crash().await;
    let addr = cluster.members[cluster.leader().await].addr;
    let server = &cluster.members[2];
    let large = BulkRequest { session: 1, body: vec![0; 1 << 20] };
    let response = call(&server.peers_as(server.id()), addr, &large).await;
    assert_matches!(response, Err(CallError::Broken { .. } | CallError::Closed { .. }));

    // Unpacking this would fail with another error.
    let bomb: PackedCommand = lvs_model::codec::decode(&[2, 1, 0, 0], 4).unwrap();
    let response = call(&server.peers_as(server.id()), addr, &Propose(bomb)).await;
    assert!(matches!(response, Ok(Proposed::Forbidden(_))), "{response:?}");

    let clients = [(); 40].map(|()| server.peers_as(server.id()));
    let mut served = 0;
    for peers in &clients {
        served += usize::from(call(peers, addr, &POSITION).await.is_ok());
    }
    assert!((1..=16).contains(&served), "{served}");
    let director = cluster.members[0].peers_as(NodeId(1));
    director.greet(NodeId(2), cluster.members[1].addr, GreetingPurpose::Warm).await.unwrap();
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn huge_response_is_not_read() {
    let _time = simulate_time();
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Query;
    impl crate::rpc::Rpc for Query {
        const METHOD: Method = Method::Machine;
        type Response = String;
    }
    let mut cluster = cluster().await;
    let lie = |request: RpcRequest| match request.method {
        Method::Machine => RpcResponse::encode::<Query>(&"x".repeat(5 << 20)),
        _ => RpcResponse::Failed("no".to_owned()),
    };
    cluster.compromise(2, lie).await;
    let called = call(cluster.members[0].node().peers(), cluster.members[2].addr, &Query).await;
    assert_matches!(called, Err(CallError::Broken { .. }));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn own_changes_cannot_fill_the_log() {
    let _time = simulate_time();
    let cluster = cluster().await;
    let server = &cluster.members[2];
    let mut refusal = None;
    for n in 0..200 {
        let name = server.name.clone();
        let on = n % 2 == 0;
        let change = Command::NodeMaintenance { name, on, force: false, at_unix_s: 1 };
        refusal = server.node().propose(change, TIMEOUT).await.err();
        if refusal.is_some() {
            break;
        }
    }
    assert!(refusal.unwrap().to_string().contains("too often"));
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn neither_a_role_nor_another_servers_address_can_be_claimed() {
    let _time = simulate_time();
    use lvs_model::state::fixture::{host, server_of, web};
    let cluster = cluster().await;
    let director = cluster.members[0].node();
    let server = &cluster.members[2];
    let mut rules = web();
    server_of(&mut rules, "r1").agentless = true;
    let rules = Command::Apply { base_revision: None, rules: rules.into() };
    director.propose(rules, TIMEOUT).await.unwrap();
    let record = director.state().borrow().nodes[&server.name].clone();
    let own = Joining {
        name: record.name,
        roles: record.roles,
        addr: record.addr,
        zone: None,
        key: record.key,
        keeps_id: true,
        token: None,
    };
    for (claim, refusal) in [
        (Joining { roles: roles(), ..own.clone() }, "may not change this"),
        (Joining { name: director.name().clone(), ..own.clone() }, "may not change this"),
        (Joining { addr: (host(21), 7400).into(), ..own }, "is marked `agentless`"),
    ] {
        let error = server.node().propose(Command::NodeJoined(claim), TIMEOUT).await.unwrap_err();
        assert!(error.to_string().contains(refusal), "{error}");
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn seed_cannot_change_a_directors_identity_or_timing() {
    let _time = simulate_time();
    let mut cluster = cluster().await;
    let lie = |request: RpcRequest| match request.method {
        Method::Join => RpcResponse::encode::<SignedJoin>(&Ok(JoinAccepted {
            cluster_id: "other".to_owned(),
            id: NodeId(2),
            timing: TimingProfile::Wan,
            nodes: Vec::new(),
            authorities: Vec::new(),
        })),
        _ => RpcResponse::Failed("no".to_owned()),
    };
    cluster.compromise(2, lie).await;
    let director = &cluster.members[1];
    let stored = || NodeIdentity::load(director.dir.path()).unwrap().unwrap();
    let honest = stored();
    join(&[cluster.members[2].addr], director.settings(None)).await.unwrap();
    assert_eq!(stored(), honest);
    cluster.stop().await;
}
