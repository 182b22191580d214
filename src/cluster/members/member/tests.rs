//! Tests of whole clusters in one process, with loopback sockets, real files and simulated time.

mod admission;
mod changes;
mod disk;
mod external_ca;
mod former_directors;
mod leaders;
mod lying_server;
mod members;
mod non_members;
mod takeover;
mod trust;
mod voters;

use super::*;
use crate::{
    io::{is_time_simulated, simulate_time},
    members::{InitSettings, JoinError, JoinRefusal, JoinSettings, init, join},
    raft::{
        MembershipObserver, MembershipObserverError, ProposeError, RaftFault, RaftStartError,
        StoreError, packed_command::PackedCommand, types::TypeConfig,
    },
    rpc::{
        Peers, PublishedState, RpcRequest, RpcResponse,
        hello::{Accepted, Hello, MAX_HELLO_BYTES},
        message::MAX_FRAME_BYTES,
        stream,
    },
};
use lvs_base::{io::scratch::Scratch, test_effort::usual_or_full};
use lvs_model::{
    LeaseMembership, Level, NodeId, NodeName, Role, Roles, TimingProfile,
    state::{ClusterState, Command, CommandRefusal, RuleSet},
};
use lvs_transport::{
    files::{self, RAFT_LOG},
    frame::{read_frame, write_frame},
    tls::{Credentials, TlsIdentity, Trust},
    token::JoinToken,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::atomic::{AtomicU16, Ordering},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

/// In simulated time. Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(30);

fn roles() -> Roles {
    Roles::new([Role::Director]).unwrap()
}

/// A unique loopback address.
fn address() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [round, host] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let [.., high, low] = std::process::id().to_be_bytes();
    SocketAddr::from(([127, high, low, host], 7946 + 10 * u16::from(round)))
}

/// Records each reported membership with its time.
#[derive(Default)]
struct MembershipRecorder(std::sync::Mutex<Vec<(tokio::time::Instant, LeaseMembership)>>);

#[async_trait::async_trait]
impl MembershipObserver for MembershipRecorder {
    async fn effective(&self, membership: LeaseMembership) -> Result<(), MembershipObserverError> {
        self.0.lock().unwrap().push((tokio::time::Instant::now(), membership));
        Ok(())
    }
}

struct Member {
    name: NodeName,
    addr: SocketAddr,
    dir: Scratch,
    recorder: Arc<MembershipRecorder>,
    node: Option<ClusterMember>,
    /// Its credentials while it runs.
    active_credentials: Option<Credentials>,
    /// Its credentials from an external CA.
    external: Option<Credentials>,
}

impl Member {
    fn new(name: &str) -> Self {
        assert!(is_time_simulated(), "the test must call `simulate_time` first");
        let name = name.parse().unwrap();
        Self {
            name,
            addr: address(),
            dir: Scratch::new(),
            recorder: Arc::default(),
            node: None,
            active_credentials: None,
            external: None,
        }
    }

    fn settings(&self, token: Option<&JoinToken>) -> JoinSettings {
        JoinSettings {
            data_dir: self.dir.path().to_owned(),
            name: self.name.clone(),
            roles: roles(),
            addr: self.addr,
            zone: None,
            version: "0.1.0".to_owned(),
            timing: None,
            token: token.cloned(),
            external: self.external.clone(),
        }
    }

    fn init_settings(&self) -> InitSettings {
        InitSettings {
            level: Level::MAX,
            data_dir: self.dir.path().to_owned(),
            name: self.name.clone(),
            roles: roles(),
            addr: self.addr,
            zone: None,
            timing: TimingProfile::Lan,
            external: self.external.is_some(),
        }
    }

    /// Loads the credentials as the agent does.
    fn credentials(&self) -> Credentials {
        if let Some(external) = &self.external {
            return external.clone();
        }
        let dir = self.dir.path();
        let key = Zeroizing::new(files::node_key(dir).unwrap().pkcs8().to_vec());
        let presented = files::certificate(dir).unwrap().map(|chain| TlsIdentity { chain, key });
        Credentials::new(presented, Trust::Authorities(files::trusted(dir).unwrap())).unwrap()
    }

    async fn try_start(
        &mut self,
        live: &watch::Sender<BTreeSet<NodeName>>,
    ) -> Result<(), MemberStartError> {
        let identity = NodeIdentity::load(self.dir.path()).unwrap().unwrap();
        let credentials = self.credentials();
        self.active_credentials = Some(credentials.clone());
        let settings = MemberSettings {
            enrol: None,
            data_dir: self.dir.path().to_owned(),
            identity,
            addr: self.addr,
            credentials,
        };
        self.node = Some(
            ClusterMember::start(
                settings,
                self.recorder.clone(),
                live.subscribe(),
                CancellationToken::new(),
            )
            .await?,
        );
        live.send_modify(|live| {
            live.insert(self.name.clone());
        });
        Ok(())
    }

    fn node(&self) -> &RaftNode {
        self.member().raft()
    }

    fn member(&self) -> &ClusterMember {
        self.node.as_ref().expect("it runs")
    }

    async fn stop(&mut self) {
        self.node.take().expect("it runs").raft().shutdown().await;
    }

    /// Stops like a killed process, without a handover.
    async fn crash(&mut self) {
        self.node.take().expect("it runs").raft().crash().await;
    }
}

struct Cluster {
    members: Vec<Member>,
    /// The founder's token, valid for all roles.
    token: JoinToken,
    live: watch::Sender<BTreeSet<NodeName>>,
}

/// A request that any member may make.
const POSITION: raft::message::FetchState =
    raft::message::FetchState { snapshot: false, entry: None };

impl Cluster {
    /// Directors `n1` and up, and then real servers, of which those that can vote do.
    async fn with_servers(directors: usize, servers: usize) -> Self {
        let mut cluster = Self::with_nodes(directors).await;
        for n in directors + 1..=directors + servers {
            let server = cluster.real_server(&format!("r{n}")).await;
            cluster.members.push(server);
        }
        for member in cluster.running() {
            member.node().voters_settled(3, TIMEOUT).await;
        }
        cluster
    }

    /// Joins and starts a real server.
    async fn real_server(&self, name: &str) -> Member {
        let mut server = Member::new(name);
        let roles = Roles::new([Role::RealServer]).unwrap();
        self.join_with(JoinSettings { roles, ..server.settings(Some(&self.token)) }).await.unwrap();
        server.try_start(&self.live).await.unwrap();
        server
    }

    /// A founder named `n1` and `count - 1` joined nodes.
    async fn with_nodes(count: usize) -> Self {
        let mut founder = Member::new("n1");
        let live = watch::channel(BTreeSet::new()).0;
        let (token, _) = init(founder.init_settings()).await.unwrap().token.unwrap();
        founder.try_start(&live).await.unwrap();
        let mut cluster = Self { members: vec![founder], token, live };
        for n in 2..=count {
            let mut member = Member::new(&format!("n{n}"));
            cluster.join(&member).await.unwrap();
            member.try_start(&cluster.live).await.unwrap();
            cluster.members.push(member);
        }
        cluster
    }

    /// Joins with every running member as a seed.
    async fn join(&self, member: &Member) -> Result<NodeIdentity, JoinError> {
        self.join_with(member.settings(Some(&self.token))).await
    }

    async fn join_with(&self, settings: JoinSettings) -> Result<NodeIdentity, JoinError> {
        join(&self.seeds(), settings).await
    }

    fn seeds(&self) -> Vec<SocketAddr> {
        self.running().map(|member| member.addr).collect()
    }

    fn running(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.node.is_some())
    }

    /// Waits until every running member sees these voters and a quorum, and no joint configuration.
    async fn wait_for_voters(&self, ids: &[u64]) {
        let ids: BTreeSet<NodeId> = ids.iter().copied().map(NodeId).collect();
        for member in self.running() {
            let mut view = member.node().view();
            let seen =
                timeout(TIMEOUT, view.wait_for(|view| view.voters == ids && view.quorum)).await;
            if seen.is_err() {
                panic!(
                    "{}: not {ids:?} but {:?}",
                    member.name,
                    member.node().view().borrow().clone()
                );
            }
            member.node().voters_settled(ids.len(), TIMEOUT).await;
        }
    }

    /// Waits until the state of every running member satisfies `is_reached`.
    async fn wait_for_state(&self, is_reached: impl Fn(&ClusterState) -> bool) {
        for member in self.running() {
            let mut state = member.node().state();
            timeout(TIMEOUT, state.wait_for(|state| is_reached(state))).await.unwrap().unwrap();
        }
    }

    async fn restart(&mut self, index: usize) {
        self.members[index].try_start(&self.live).await.unwrap();
    }

    /// Waits until every running member has this configuration revision.
    async fn wait_for_revision(&self, revision: u64) {
        self.wait_for_state(|state| state.revision == revision).await;
    }

    /// Makes all members treat a node as long unreachable.
    async fn mark_unreachable(&self, name: &NodeName) {
        self.live.send_modify(|live| {
            live.remove(name);
        });
        for member in self.running() {
            member.member().admitter.clear_recent_admissions().await;
        }
    }

    /// Waits for a leader, since an election may be in progress.
    async fn leader(&self) -> usize {
        let leads = |member: &Member| {
            member.node.as_ref().is_some_and(|node| node.raft().is_leader_with_quorum())
        };
        let found = async {
            loop {
                match self.members.iter().position(leads) {
                    Some(leader) => break leader,
                    None => sleep(Duration::from_millis(20)).await,
                }
            }
        };
        timeout(TIMEOUT, found).await.expect("a leader is elected")
    }

    /// Makes `successor` the leader, and waits until every running member follows it.
    async fn transfer_leadership(&self, successor: NodeId) {
        let leader = self.members[self.leader().await].node();
        leader.openraft().trigger().transfer_leader(successor.0).await.unwrap();
        for member in self.running() {
            let mut view = member.node().view();
            let follows = view.wait_for(|view| view.leader == Some(successor) && view.quorum);
            timeout(TIMEOUT, follows).await.unwrap().unwrap();
        }
    }

    async fn follower(&self) -> &Member {
        let leader = self.leader().await;
        self.members
            .iter()
            .enumerate()
            .find(|(n, member)| *n != leader && member.node.is_some())
            .expect("there is a follower")
            .1
    }

    async fn stop(mut self) {
        for member in &mut self.members {
            if member.node.is_some() {
                member.stop().await;
            }
        }
    }
}

/// Serves requests on `listener` with these credentials, as a node of any behaviour would.
fn fake_node(
    listener: TcpListener,
    credentials: Credentials,
    handler: impl Fn(RpcRequest) -> RpcResponse + Send + Sync + 'static,
) {
    let handler = Arc::new(handler);
    tokio::spawn(async move {
        while let Ok((stream, _)) = stream::accept(&listener).await {
            let credentials = credentials.clone();
            let handler = handler.clone();
            tokio::spawn(async move {
                let (mut stream, _) = stream::accept_tls(stream, &credentials).await.ok()?;
                read_frame::<Hello>(&mut stream, MAX_HELLO_BYTES).await.ok()??;
                write_frame(&mut stream, &Accepted::Accepted, MAX_HELLO_BYTES).await.ok()?;
                while let Some(request) = read_frame(&mut stream, MAX_FRAME_BYTES).await.ok()? {
                    write_frame(&mut stream, &handler(request), MAX_FRAME_BYTES).await.ok()?;
                }
                Some(())
            });
        }
    });
}

/// A distinct configuration for each `n`.
fn rules(n: u8) -> RuleSet {
    let name: lvs_model::VipName = format!("vip-{n}").parse().unwrap();
    let group = lvs_model::VipGroup::new(
        name.clone(),
        "eth0",
        BTreeSet::from([std::net::IpAddr::from([10, 9, 9, n])]),
    );
    RuleSet { vips: BTreeMap::from([(name, group)]), ..RuleSet::default() }
}

fn packed(change: &Command) -> PackedCommand {
    PackedCommand::pack(change).unwrap()
}

fn apply(base: u64, n: u8) -> Command {
    Command::Apply { base_revision: Some(base), rules: rules(n).into() }
}

#[tokio::test(start_paused = true)]
async fn three_nodes_survive_losing_the_leader() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.follower().await.node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(1).await;
    let stale = cluster.follower().await.node().propose(apply(0, 2), TIMEOUT).await.unwrap_err();
    assert!(
        matches!(stale, ProposeError::Refused(CommandRefusal::Stale { base: 0, current: 1 })),
        "{stale}"
    );

    let leader = cluster.leader().await;
    cluster.members[leader].crash().await;
    let survivor = cluster.running().next().unwrap().node().clone();
    survivor.propose(apply(1, 2), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(2).await;

    // It returns and catches up.
    let live = cluster.live.clone();
    cluster.members[leader].try_start(&live).await.unwrap();
    cluster.wait_for_revision(2).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;

    // A graceful stop hands over leadership without an election timeout.
    let leader = cluster.leader().await;
    let term = cluster.members[leader].node().view().borrow().term;
    cluster.members[leader].stop().await;
    let views: Vec<_> =
        cluster.running().map(|member| member.node().view().borrow().clone()).collect();
    assert!(views.iter().any(|view| view.term > term && view.leader.is_some()), "{views:?}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn minority_has_no_quorum_and_commits_nothing() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    for n in (0..3).filter(|n| *n != leader) {
        cluster.members[n].crash().await;
    }
    let node = cluster.members[leader].node().clone();
    let mut view = node.view();
    timeout(TIMEOUT, view.wait_for(|view| !view.quorum)).await.unwrap().unwrap();
    assert!(!node.is_leader_with_quorum());
    let error = node.propose(apply(0, 1), Duration::from_millis(500)).await.unwrap_err();
    assert!(
        matches!(error, ProposeError::NoLeader { .. } | ProposeError::Unknown { .. }),
        "{error}"
    );
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn full_restart_restores_configuration() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[1].node().propose(apply(0, 7), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(1).await;
    for member in &mut cluster.members {
        member.crash().await;
    }
    // A single node has the configuration before any leader exists.
    let live = cluster.live.clone();
    cluster.members[2].try_start(&live).await.unwrap();
    assert_eq!(cluster.members[2].node().state().borrow().rules, rules(7));
    let mut view = cluster.members[2].node().view();
    assert!(timeout(TIMEOUT, view.wait_for(|view| view.loaded)).await.is_ok());
    assert!(!view.borrow().quorum);
    for n in [0, 1] {
        cluster.members[n].try_start(&live).await.unwrap();
    }
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[0].node().propose(apply(1, 8), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(2).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lagging_node_catches_up_by_snapshot() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let has = cluster.members[2].node().view().borrow().applied;
    cluster.members[2].crash().await;
    let leader = cluster.running().next().unwrap().node().clone();
    // A full run has enough changes for Raft to take a snapshot by itself.
    let (changes, forces_snapshot) = usual_or_full((10, true), (700, false));
    for n in 0..changes {
        leader.propose(apply(n, if n % 2 == 0 { 1 } else { 2 }), TIMEOUT).await.unwrap();
    }
    cluster.wait_for_revision(changes).await;
    // Once the missing entries are purged everywhere, only a snapshot can help.
    for member in cluster.running() {
        let raft = member.node().openraft();
        if forces_snapshot {
            raft.trigger().snapshot().await.unwrap();
            let taken = |metrics: &openraft::RaftMetrics<TypeConfig>| metrics.snapshot.is_some();
            raft.wait(Some(TIMEOUT)).metrics(taken, "there is a snapshot").await.unwrap();
            raft.trigger().purge_log(has + changes).await.unwrap();
        }
        let purged = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            metrics.purged.is_some_and(|id| id.index > has)
        };
        raft.wait(Some(TIMEOUT)).metrics(purged, "entries are purged").await.unwrap();
    }
    let live = cluster.live.clone();
    cluster.members[2].try_start(&live).await.unwrap();
    cluster.wait_for_revision(changes).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[2].crash().await;
    cluster.members[2].try_start(&live).await.unwrap();
    assert_eq!(cluster.members[2].node().state().borrow().revision, changes);
    cluster.stop().await;
}
