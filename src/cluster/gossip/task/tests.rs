//! Tests with real gossip between nodes on loopback.

mod bulk;
mod forgery;
mod measurement;
mod misbehaviour;
mod up_bitmap;

use super::*;
use crate::{gossip::NodeInfo, io::simulate_time};
use lvs_base::io::test_address::free_addr;
use lvs_model::{
    KeyId, Role, Roles, Secret,
    state::{
        Target,
        security::{KeyRing, PeerKeys},
    },
    verdict::{HealthState, Observation},
};
use lvs_transport::node_key::NodeKey;
use std::{
    net::UdpSocket,
    sync::{Mutex, atomic::Ordering},
};
use tokio::task::JoinHandle;

/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(20);

fn node_state(addr: SocketAddr, revision: u64) -> NodeState {
    let info = NodeInfo {
        roles: Roles::new([Role::Director]).unwrap(),
        addr,
        version: "0.1.0".to_owned(),
        kernel: Vec::new(),
        key_inventory: crate::gossip::KeyInventory::default(),
        withdrawn: false,
        lacks_scripts: false,
        unstarted_units: Default::default(),
        timing: None,
        build: Default::default(),
        replica: Default::default(),
    };
    NodeState {
        info,
        observations: BTreeMap::new(),
        up_bitmap: Default::default(),
        in_place: BTreeMap::new(),
        holding: BTreeMap::new(),
        hold_blockers: BTreeMap::new(),
        degraded: BTreeMap::new(),
        moved_off: Default::default(),
        claims: Default::default(),
        network: None,
        neighbours: Default::default(),
        vip_probes: Default::default(),
        announcements: Default::default(),
        conditions: Vec::new(),
        revision,
        informed: false,
        tracks: Default::default(),
        primaries: Default::default(),
    }
}

fn target(server: &str) -> Target {
    Target { service: "web".parse().unwrap(), server: server.parse().unwrap() }
}

fn observation(observation: HealthState, since_unix_ms: u64) -> Observation {
    Observation {
        state: observation,
        reason: "connection refused".into(),
        weight: None,
        since_unix_ms,
        fingerprint: 1,
    }
}

/// A node's ID (the last byte of its name) and its key, stable across restarts.
fn key_of(name: &str) -> (NodeId, Arc<NodeKey>) {
    static KEYS: Mutex<BTreeMap<String, Arc<NodeKey>>> = Mutex::new(BTreeMap::new());
    let key = KEYS
        .lock()
        .unwrap()
        .entry(name.to_owned())
        .or_insert_with(|| Arc::new(NodeKey::generate()))
        .clone();
    (NodeId(name.bytes().last().unwrap().into()), key)
}

fn keyring() -> KeyRing {
    KeyRing {
        primary: Some(KeyId(1)),
        keys: [(KeyId(1), Secret::new([7; 32]))].into(),
        ..KeyRing::default()
    }
}

fn peer_keys(nodes: &[(&str, SocketAddr)]) -> PeerKeys {
    let mut peer_keys = PeerKeys { keyring: keyring(), ..PeerKeys::default() };
    for (name, addr) in nodes {
        let (id, key) = key_of(name);
        peer_keys.members.insert(id, (*addr, key.public()));
        peer_keys.names.insert(name.parse().unwrap(), id);
    }
    peer_keys
}

/// All members are directors, except those whose names start with `r`.
fn with_roles(keys: PeerKeys) -> Arc<GossipPeers> {
    let directors = keys.names.keys().filter(|name| !name.as_str().starts_with('r'));
    Arc::new(GossipPeers { directors: directors.cloned().collect(), keys, max_keys: 100 })
}

fn settings(
    name: &str,
    cluster: &str,
    listen: SocketAddr,
    generation: u64,
    interval: Duration,
) -> GossipSettings {
    let (id, key) = key_of(name);
    GossipSettings {
        node: name.parse().unwrap(),
        id,
        cluster_id: cluster.to_owned(),
        listen,
        interval,
        generation,
        key,
        losses: Arc::default(),
    }
}

struct Node {
    name: NodeName,
    node_state: watch::Sender<Arc<NodeState>>,
    seeds: watch::Sender<BTreeSet<SocketAddr>>,
    peer_keys: watch::Sender<Arc<GossipPeers>>,
    target_indexes: watch::Sender<TargetIndexes>,
    view: watch::Receiver<Arc<ClusterView>>,
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), GossipError>>,
}

const INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    fn start(settings: GossipSettings, seeds: &[SocketAddr], peer_keys: PeerKeys) -> Self {
        let name = settings.node.clone();
        let queues = bulk::bulk_queues(&settings, &peer_keys);
        let (seeds, seeds_rx) = watch::channel(seeds.iter().copied().collect());
        let (peer_keys, peer_keys_rx) = watch::channel(with_roles(peer_keys));
        let (node_state, node_state_rx) =
            watch::channel(Arc::new(node_state(settings.listen, settings.generation)));
        let (target_indexes, target_indexes_rx) = watch::channel(TargetIndexes::default());
        let shutdown = CancellationToken::new();
        let (view_tx, view) = watch::channel(Arc::default());
        let inputs = GossipInputs {
            seeds: seeds_rx,
            peer_keys: peer_keys_rx,
            node_state: node_state_rx,
            target_indexes: target_indexes_rx,
        };
        let task = tokio::spawn(run(settings, inputs, view_tx, queues, shutdown.clone()));
        Self { name, node_state, seeds, peer_keys, target_indexes, view, shutdown, task }
    }

    fn set_peer_keys(&self, peer_keys: PeerKeys) {
        self.peer_keys.send_replace(with_roles(peer_keys));
    }

    fn update_state(&self, change: impl FnOnce(&mut NodeState)) {
        self.node_state.send_modify(|node_state| change(Arc::make_mut(node_state)));
    }

    async fn wait_for(&mut self, what: &str, expected: impl Fn(&ClusterView) -> bool) {
        let waited = timeout(TIMEOUT, self.view.wait_for(|view| expected(view)))
            .await
            .map(|view| view.is_ok());
        assert_eq!(waited, Ok(true), "{} never saw {what}: {:?}", self.name, self.view.borrow());
    }

    /// Stops the node without a goodbye.
    fn kill(self) {
        self.task.abort();
    }
}

fn live(names: &str) -> impl Fn(&ClusterView) -> bool {
    let expected: BTreeSet<NodeName> =
        names.split_whitespace().map(|name| name.parse().unwrap()).collect();
    move |view| view.live() == expected
}

fn revision(view: &ClusterView, node: &str) -> Option<u64> {
    view.nodes.get(&node.parse::<NodeName>().unwrap()).map(|view| view.revision)
}

#[tokio::test(start_paused = true)]
async fn one_seed_connects_all_nodes() {
    let _time = simulate_time();
    let addrs = [free_addr(), free_addr(), free_addr()];
    let members: Vec<_> = ["a", "b", "c"].into_iter().zip(addrs).collect();
    let start = |(name, addr): &(&str, SocketAddr)| {
        Node::start(settings(name, "blue", *addr, 1, INTERVAL), &addrs[..1], peer_keys(&members))
    };
    let mut nodes: Vec<Node> = members.iter().map(start).collect();
    for node in &mut nodes {
        node.wait_for("all three", |view| {
            live("a b c")(view) && view.nodes.values().all(|node| node.info.is_some())
        })
        .await;
    }
    nodes[2].update_state(|node_state| {
        node_state.observations.insert(target("r1"), observation(HealthState::Down, 7));
        node_state.in_place.insert("front".parse().unwrap(), Err("no address".to_owned()));
    });
    let c: NodeName = "c".parse().unwrap();
    for node in &mut nodes {
        let has_observation = |view: &ClusterView| {
            view.nodes[&c].observations.get(&target("r1"))
                == Some(&observation(HealthState::Down, 7))
                && view.nodes[&c].in_place.len() == 1
        };
        node.wait_for("c's observation", has_observation).await;
    }
    nodes[2].update_state(|node_state| node_state.observations.clear());
    for node in &mut nodes {
        node.wait_for("that c's observation is gone", |view| {
            view.nodes[&c].observations.is_empty()
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn dead_node_keeps_last_state_until_restart() {
    let _time = simulate_time();
    let one = free_addr();
    let two = free_addr();
    let members = peer_keys(&[("a", one), ("b", two)]);
    let mut a = Node::start(settings("a", "blue", one, 1, INTERVAL), &[], members.clone());
    let b = Node::start(settings("b", "blue", two, 5, INTERVAL), &[one], members.clone());
    a.wait_for("b", |view| live("a b")(view) && revision(view, "b") == Some(5)).await;
    b.kill();
    a.wait_for("b's death", live("a")).await;
    assert_eq!(revision(&a.view.borrow(), "b"), Some(5));
    // The restarted node has no seeds, so `a` must contact it.
    let mut b = Node::start(settings("b", "blue", two, 6, INTERVAL), &[], members);
    a.seeds.send_replace([one, two].into());
    a.wait_for("b again", |view| live("a b")(view) && revision(view, "b") == Some(6)).await;
    b.wait_for("a", live("a b")).await;
}

#[tokio::test(start_paused = true)]
async fn stopping_node_says_goodbye() {
    let _time = simulate_time();
    let one = free_addr();
    let two = free_addr();
    // The peer is a bare chitchat, so the test sees the goodbye itself and not the later timeout.
    let members = peer_keys(&[("a", one), ("b", two)]);
    let peer = settings("a", "blue", one, 1, INTERVAL);
    let seal = DatagramCipher::new(DatagramKind::Gossip, "blue", peer.id, 1, peer.key.clone());
    seal.update(&members.keyring, &members.members);
    let mut validation = Validator::new(own_id(&peer), "blue".to_owned(), incarnation_retention());
    validation.update(&members);
    let peer = spawn_chitchat(
        chitchat::ChitchatConfig { gossip_interval: INTERVAL, ..config(&peer) },
        Vec::new(),
        &GossipTransport::new(seal, validation, INTERVAL),
    )
    .await
    .unwrap();
    let goodbye = Arc::new(Notify::new());
    let notified = goodbye.clone();
    peer.with_chitchat(|chitchat| {
        let notified = notified.clone();
        chitchat.subscribe_event(keys::BYE, move |_| notified.notify_one()).forever();
    })
    .await;
    // The bare peer has no signed state, so it is absent from b's view, and b may stop before it
    // pushes to it. With a longer interval, b lingers for several of the peer's rounds.
    let mut b = Node::start(settings("b", "blue", two, 1, 3 * INTERVAL), &[one], members);
    b.wait_for("itself", live("b")).await;
    let b_id = ChitchatId::new("b", 1, two);
    timeout(TIMEOUT, async {
        while peer.with_chitchat(|chitchat| chitchat.node_state(&b_id).is_none()).await {
            tokio::time::sleep(INTERVAL).await;
        }
    })
    .await
    .unwrap();
    b.shutdown.cancel();
    b.task.await.unwrap().unwrap();
    timeout(TIMEOUT, goodbye.notified()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn other_cluster_is_ignored() {
    let _time = simulate_time();
    let addrs = [free_addr(), free_addr(), free_addr()];
    // `x` has the same key ring and is wrongly registered as a member.
    let members = peer_keys(&[("a", addrs[0]), ("x", addrs[1]), ("c", addrs[2])]);
    let mut a = Node::start(settings("a", "blue", addrs[0], 1, INTERVAL), &addrs, members.clone());
    let mut x = Node::start(settings("x", "green", addrs[1], 1, INTERVAL), &addrs, members.clone());
    let mut c = Node::start(settings("c", "blue", addrs[2], 1, INTERVAL), &addrs, members);
    a.wait_for("c", live("a c")).await;
    c.wait_for("a", live("a c")).await;
    // Allow several rounds of contact attempts in both directions.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(live("x")(&x.view.borrow_and_update()) && x.view.borrow().nodes.len() == 1);
    assert!(live("a c")(&a.view.borrow()) && a.view.borrow().nodes.len() == 2);
}

#[tokio::test(start_paused = true)]
async fn view_follows_membership() {
    let _time = simulate_time();
    let addrs = [free_addr(), free_addr(), free_addr()];
    let [a, b, c] = [("a", addrs[0]), ("b", addrs[1]), ("c", addrs[2])];
    let start = |(name, addr): (&str, SocketAddr), members| {
        Node::start(settings(name, "blue", addr, 1, INTERVAL), &addrs, peer_keys(members))
    };
    let pair = [a, b];
    let mut one = start(a, &pair);
    let mut two = start(b, &pair);
    let all = [a, b, c];
    let mut three = start(c, &all);
    one.wait_for("b", live("a b")).await;
    for node in [&one, &two] {
        node.set_peer_keys(peer_keys(&[a, b, c]));
    }
    for node in [&mut one, &mut two, &mut three] {
        node.wait_for("all three", live("a b c")).await;
    }
    for node in [&one, &two] {
        node.set_peer_keys(peer_keys(&[a, b]));
    }
    for node in [&mut one, &mut two] {
        node.wait_for("that c is forgotten", |view| live("a b")(view) && view.nodes.len() == 2)
            .await;
    }
    // The removed node keeps gossiping without effect, and loses all peers.
    three.update_state(|node_state| node_state.revision = 99);
    three.wait_for("no peers", live("c")).await;
    assert!(one.view.borrow().nodes.len() == 2 && two.view.borrow().nodes.len() == 2);
}

#[tokio::test(start_paused = true)]
async fn key_rotation_keeps_all_nodes_live() {
    let _time = simulate_time();
    let addrs = [free_addr(), free_addr()];
    let members = [("a", addrs[0]), ("b", addrs[1])];
    let start = |(name, addr): &(&str, SocketAddr)| {
        Node::start(settings(name, "blue", *addr, 1, INTERVAL), &addrs, peer_keys(&members))
    };
    let mut nodes: Vec<Node> = members.iter().map(start).collect();
    for node in &mut nodes {
        node.wait_for("both", live("a b")).await;
    }
    let secret = |id: u16| (KeyId(id), Secret::new([u8::try_from(id).unwrap(); 32]));
    let first = keyring().keys[&KeyId(1)].clone();
    let both: BTreeMap<_, _> = [(KeyId(1), first), secret(2)].into();
    let rings = [(1, both.clone()), (2, both), (2, [secret(2)].into())];
    for (round, (primary, keys)) in (2..).zip(rings) {
        for turn in [0, 1] {
            let ring =
                KeyRing { primary: Some(KeyId(primary)), keys: keys.clone(), ..KeyRing::default() };
            nodes[turn].set_peer_keys(PeerKeys { keyring: ring, ..peer_keys(&members) });
            nodes[turn].update_state(|node_state| node_state.revision = round);
            let notified = 1 - turn;
            let publisher = ["a", "b"][turn];
            nodes[notified]
                .wait_for("the new revision", |view| revision(view, publisher) == Some(round))
                .await;
            assert!(live("a b")(&nodes[notified].view.borrow()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn impersonated_state_is_ignored() {
    let _time = simulate_time();
    let one = free_addr();
    let two = free_addr();
    let attacker_addr = free_addr();
    let members = peer_keys(&[("a", one), ("b", two), ("z", attacker_addr)]);
    let mut a = Node::start(
        settings("a", "blue", one, 1, INTERVAL),
        &[two, attacker_addr],
        members.clone(),
    );
    let mut b = Node::start(
        settings("b", "blue", two, 1, INTERVAL),
        &[one, attacker_addr],
        members.clone(),
    );
    a.wait_for("b", live("a b")).await;
    b.wait_for("a", live("a b")).await;
    // Publish under b's name, signed with the attacker's key.
    let mut attacker = settings("z", "blue", attacker_addr, 1, INTERVAL);
    let seal =
        DatagramCipher::new(DatagramKind::Gossip, "blue", attacker.id, 1, attacker.key.clone());
    seal.update(&members.keyring, &members.members);
    attacker.node = "b".parse().unwrap();
    attacker.generation = 2;
    let mut validation =
        Validator::new(own_id(&attacker), "blue".to_owned(), incarnation_retention());
    validation.update(&members);
    let chitchat = spawn_chitchat(
        chitchat::ChitchatConfig { gossip_interval: INTERVAL, ..config(&attacker) },
        Vec::new(),
        &GossipTransport::new(seal, validation, INTERVAL),
    )
    .await
    .unwrap();
    let origin = StateAuthor { cluster_id: "blue", node: key_of("b").0, generation: 2 };
    let (forged_entries, _) = keys::entries(&node_state(attacker_addr, 66));
    chitchat
        .with_chitchat(|chitchat| {
            LocalState::default().publish(chitchat, &attacker.key, origin, forged_entries.clone())
        })
        .await;
    let forged = ChitchatId::new("b", 2, attacker_addr);
    for to in [one, two] {
        chitchat.gossip(to).unwrap();
    }
    // Allow several rounds for the forgery to spread.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(
        chitchat.with_chitchat(|chitchat| chitchat.node_states().len()).await > 1,
        "it does gossip as {forged:?}"
    );
    assert_eq!(revision(&a.view.borrow(), "b"), Some(1));
    assert_eq!(revision(&b.view.borrow(), "b"), Some(1));
    assert!(live("a b")(&a.view.borrow()));
}

#[tokio::test(start_paused = true)]
async fn bind_error_names_the_address() {
    let _time = simulate_time();
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap();
    let error = Node::start(settings("a", "blue", listen, 1, INTERVAL), &[], PeerKeys::default())
        .task
        .await
        .unwrap()
        .unwrap_err();
    assert!(error.to_string().contains(&listen.to_string()), "{error}");
}

#[test]
fn push_prefers_directors_and_rotates() {
    let addr = |i: u8| SocketAddr::from(([10, 0, 0, i], 7400));
    let peers: BTreeMap<SocketAddr, bool> = (1..=20).map(|i| (addr(i), i > 18)).collect();
    let mut notified = BTreeSet::new();
    for turn in 0..18 {
        let targets = push_targets(&peers, turn);
        assert_eq!(targets.len(), PUSH_FANOUT);
        assert_eq!(
            targets[..2].iter().collect::<BTreeSet<_>>(),
            [addr(19), addr(20)].iter().collect()
        );
        notified.extend(targets);
    }
    assert_eq!(notified.len(), 20);
    assert_eq!(push_targets(&BTreeMap::new(), 3), []);
}
