//! Tests of requests from non-members, former members and impostors.

use super::*;
use crate::{
    members::{CertifyRequest, FetchAuthorityKey, SignedJoin, request::CertifyRefusal},
    raft::{
        Proposed,
        message::{Propose, RaftRequest},
    },
    rpc::{BootstrapPeer, CallError, Directory, GreetingPurpose, HelloRefusal, Rpc},
};
use lvs_model::state::VerdictChange;
use lvs_transport::{authority, certificate::Certificate, node_key::NodeKey};
use openraft::raft::VoteRequest;
use std::assert_matches;

impl Member {
    /// A client that claims to be `id`, with this member's certificate.
    pub(super) fn peers_as(&self, id: NodeId) -> Peers {
        let identity = NodeIdentity::load(self.dir.path()).unwrap().unwrap();
        let (_, published) = watch::channel(PublishedState::default());
        Peers::for_member(
            id,
            Directory::new(id, &identity.cluster_id, published, &[] as &[BootstrapPeer]),
            self.credentials(),
        )
    }

    pub(super) fn id(&self) -> NodeId {
        NodeIdentity::load(self.dir.path()).unwrap().unwrap().node_id
    }
}

pub(super) fn vote_for(id: u64) -> RaftRequest {
    RaftRequest::PreVote(VoteRequest::new(raft::types::Vote::new(1000, id), None))
}

pub(super) async fn call<Q: Rpc>(
    peers: &Peers,
    addr: SocketAddr,
    request: &Q,
) -> Result<Q::Response, CallError> {
    peers.call(None, addr, request, TIMEOUT).await
}

pub(super) fn hello_refusal<A>(response: Result<A, CallError>) -> HelloRefusal {
    match response {
        Err(CallError::Refused { refusal, .. }) => refusal,
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the request succeeded"),
    }
}

/// A single-director cluster with a running real server.
async fn with_real_server() -> (Cluster, Member) {
    let cluster = Cluster::with_nodes(1).await;
    let mut server = Member::new("r1");
    let roles = Roles::new([Role::RealServer]).unwrap();
    cluster
        .join_with(JoinSettings { roles, ..server.settings(Some(&cluster.token)) })
        .await
        .unwrap();
    server.try_start(&cluster.live).await.unwrap();
    (cluster, server)
}

#[tokio::test(start_paused = true)]
async fn anonymous_client_may_only_join_and_certify() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let addr = cluster.members[0].addr;
    let trusted = files::trusted(cluster.members[0].dir.path()).unwrap();
    let peers =
        Peers::for_non_member(Credentials::new(None, Trust::Authorities(trusted.clone())).unwrap());
    let key = FetchAuthorityKey(lvs_transport::fingerprint::fingerprint(&trusted[0]));
    assert_eq!(hello_refusal(call(&peers, addr, &vote_for(1)).await), HelloRefusal::NoCertificate);
    assert_eq!(
        hello_refusal(call(&peers, addr, &Propose(packed(&apply(0, 1)))).await),
        HelloRefusal::NoCertificate
    );
    assert_eq!(hello_refusal(call(&peers, addr, &POSITION).await), HelloRefusal::NoCertificate);
    assert_eq!(hello_refusal(call(&peers, addr, &key).await), HelloRefusal::NoCertificate);
    let nonsense = SignedJoin {
        request: vec![1, 2, 3],
        by_node: lvs_transport::node_key::Signature(vec![0; 64]),
        by_token: None,
    };
    let response = call(&peers, addr, &nonsense).await.unwrap();
    assert_matches!(response, Err(JoinRefusal::Unreadable(_)));
    let csr = authority::request(&NodeKey::generate());
    let response = call(&peers, addr, &CertifyRequest { csr }).await.unwrap();
    assert!(matches!(response, Err(CertifyRefusal::NoMember)), "a non-member gets no certificate");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn repeated_refusals_are_rate_limited_and_a_join_waits_that_out() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let trusted = files::trusted(cluster.members[0].dir.path()).unwrap();
    let peers = Peers::for_non_member(Credentials::new(None, Trust::Authorities(trusted)).unwrap());
    let nonsense = SignedJoin {
        request: Vec::new(),
        by_node: lvs_transport::node_key::Signature(Vec::new()),
        by_token: None,
    };
    let mut responses = Vec::new();
    for _ in 0..12 {
        match call(&peers, cluster.members[0].addr, &nonsense).await {
            Ok(Err(refusal)) => responses.push(refusal),
            _ => break,
        }
    }
    assert_matches!(responses[0], JoinRefusal::Unreadable(_));
    assert!(
        matches!(responses.last(), Some(JoinRefusal::TooOften { wait_s: 1..=3 })),
        "{responses:?}"
    );
    let newcomer = Member::new("n2");
    let seeds = [cluster.members[0].addr];
    let settings = newcomer.settings(Some(&cluster.token));
    let identity = crate::members::join_with_retries(&seeds, settings, TIMEOUT).await.unwrap();
    assert_eq!(identity.node_id, NodeId(2));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn real_server_cannot_impersonate_or_change_cluster() {
    let _time = simulate_time();
    let (cluster, mut server) = with_real_server().await;
    let addr = cluster.members[0].addr;
    let id = server.id();

    let refused = hello_refusal(call(&server.peers_as(NodeId(1)), addr, &vote_for(1)).await);
    assert!(matches!(refused, HelloRefusal::IdentityMismatch { says: NodeId(1), .. }), "{refused}");
    let peers = server.peers_as(id);
    assert!(
        matches!(call(&peers, addr, &vote_for(1)).await, Err(CallError::Failed { .. })),
        "a vote request in another's name"
    );
    assert!(
        matches!(call(&peers, addr, &vote_for(id.0)).await, Err(CallError::Failed { .. })),
        "it does not vote"
    );
    assert!(call(&peers, addr, &POSITION).await.is_ok(), "any member may ask for the position");

    let verdicts = Command::Verdicts(Vec::<VerdictChange>::new());
    for change in [apply(0, 1), verdicts, Command::NodeLeft("n1".parse().unwrap())] {
        let response = call(&peers, addr, &Propose(packed(&change))).await;
        assert_matches!(response, Ok(Proposed::Forbidden(_)));
    }
    let issuing = cluster.members[0].node().state().borrow().security.authorities.issuing.unwrap();
    assert_matches!(
        call(&peers, addr, &FetchAuthorityKey(issuing)).await,
        Err(CallError::Failed { .. })
    );

    let error = server.node().propose(apply(0, 1), TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("run this on a director (n1)"), "{error}");
    server.node().leave(TIMEOUT).await.unwrap();
    server.stop().await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn hello_only_connection_is_not_pooled() {
    let _time = simulate_time();
    let (cluster, mut server) = with_real_server().await;
    let addr = cluster.members[0].addr;
    let peers = server.peers_as(server.id());
    peers.greet(NodeId(1), addr, GreetingPurpose::HelloOnly).await.unwrap();
    assert_eq!(peers.idle_count(NodeId(1), addr), 0);
    peers.greet(NodeId(1), addr, GreetingPurpose::Reconnect).await.unwrap();
    assert_eq!(peers.idle_count(NodeId(1), addr), 1);
    server.stop().await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn removed_node_is_rejected_at_its_next_request() {
    let _time = simulate_time();
    let (cluster, mut server) = with_real_server().await;
    let addr = cluster.members[0].addr;
    let id = server.id();
    let peers = server.peers_as(id);
    assert!(call(&peers, addr, &POSITION).await.is_ok());
    let running = server.member().clone();
    cluster.members[0]
        .node()
        .propose(Command::NodeLeft("r1".parse().unwrap()), TIMEOUT)
        .await
        .unwrap();
    assert_eq!(
        hello_refusal(call(&peers, addr, &vote_for(id.0)).await),
        HelloRefusal::Removed { id, barred: None },
        "on the same connection"
    );
    assert_eq!(
        hello_refusal(call(&peers, addr, &vote_for(id.0)).await),
        HelloRefusal::Removed { id, barred: None },
        "on a new one"
    );
    let csr = authority::request(&files::node_key(server.dir.path()).unwrap());
    let error = running.certifier().request_certificate(csr, &[]).await.unwrap_err();
    assert!(error.to_string().contains("no member of this cluster has this node's key"), "{error}");
    let mut view = running.raft().view();
    let refusal = timeout(TIMEOUT, view.wait_for(|view| view.refused.is_some()))
        .await
        .unwrap()
        .unwrap()
        .refused
        .clone();
    assert!(refusal.unwrap().contains("was removed from the cluster: run `lvs-agent leave`"));
    drop(running);
    server.crash().await;

    // After a restart it learns of the removal again, and can leave.
    server.try_start(&cluster.live).await.unwrap();
    let mut view = server.node().view();
    assert!(timeout(TIMEOUT, view.wait_for(|view| view.refused.is_some())).await.is_ok());
    server.node().leave(TIMEOUT).await.unwrap();
    server.stop().await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn directors_sign_certificates_and_share_ca_key() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(2).await;
    let second = &cluster.members[1];
    let mut state = second.node().state();
    let state = timeout(TIMEOUT, state.wait_for(|state| state.nodes.len() == 2))
        .await
        .unwrap()
        .unwrap()
        .clone();
    let issuing = state.security.authorities.issuing.unwrap();
    assert!(
        files::authority(second.dir.path(), &files::trusted(second.dir.path()).unwrap()[0])
            .unwrap()
            .is_none()
    );
    let key = second.member().certifier().fetch_authority(issuing).await.unwrap();
    let ca = files::trusted(second.dir.path()).unwrap().remove(0);
    files::save_authority(second.dir.path(), &authority::Authority::from_parts(&ca, &key).unwrap())
        .unwrap();
    for member in &cluster.members {
        let key = files::node_key(member.dir.path()).unwrap();
        let chain = member
            .member()
            .certifier()
            .request_certificate(authority::request(&key), &[])
            .await
            .unwrap();
        let certificate = Certificate::parse(&chain[0]).unwrap();
        assert_eq!((certificate.key, chain.last()), (Some(key.public()), Some(&ca)));
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn wrong_node_at_an_address_is_rejected() {
    let _time = simulate_time();
    let (cluster, mut server) = with_real_server().await;
    let peers = cluster.members[0].peers_as(NodeId(1));
    let response = peers.call(Some(NodeId(1)), server.addr, &vote_for(1), TIMEOUT).await;
    assert!(matches!(response, Err(CallError::WrongNode { .. })));
    server.stop().await;
    cluster.stop().await;
}
