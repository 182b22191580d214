//! Tests with real gossip between nodes on loopback.

mod found_up;
mod lies;
mod measurement;
mod post;

use super::*;
use crate::gossip::Facts;
use lvs_model::{KeyId, Roles, Secret, state::{Target, security::KeyRing}, verdict::{Finding, Observation}};
use lvs_transport::node_key::NodeKey;
use lvs_model::NodeId;
use std::{
    net::{Ipv4Addr, UdpSocket},
    sync::{
        Mutex,
        atomic::{AtomicU16, Ordering},
    },
};
use tokio::task::JoinHandle;

/// Generous, for busy machines.
const PATIENCE: Duration = Duration::from_secs(20);

/// Uses a unique IP address, so that no other test takes the port before it is bound.
fn free_addr() -> SocketAddr {
    static GIVEN: AtomicU16 = AtomicU16::new(1);
    let [third, fourth] = GIVEN.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    UdpSocket::bind((Ipv4Addr::new(127, 4, third, fourth), 0)).unwrap().local_addr().unwrap()
}

fn word(addr: SocketAddr, revision: u64) -> NodeState {
    let facts = Facts {
        roles: Roles::new([Role::Director]).unwrap(),
        addr,
        version: "0.1.0".to_owned(),
        kernel: Vec::new(),
        holds: crate::gossip::KeyInventory::default(),
        withdrawn: false,
        lacks_scripts: false,
        build: Default::default(),
        replica: Default::default(),
    };
    NodeState {
        facts,
        observations: BTreeMap::new(),
        found_up: Default::default(),
        in_place: BTreeMap::new(),
        holding: BTreeMap::new(),
        obstacles: BTreeMap::new(),
        less_fit: BTreeMap::new(),
        moved_off: Default::default(),
        network: None,
        neighbours: Default::default(),
        vip_probes: Default::default(),
        conditions: Vec::new(),
        revision,
        informed: false,
    }
}

fn target(server: &str) -> Target {
    Target { service: "web".parse().unwrap(), server: server.parse().unwrap() }
}

fn seen(seen: Finding, since_unix_ms: u64) -> Observation {
    Observation { seen, reason: "connection refused".into(), weight: None, since_unix_ms, fingerprint: 1 }
}

/// A node's ID (the last byte of its name) and its key, stable across restarts.
fn key_of(name: &str) -> (NodeId, Arc<NodeKey>) {
    static KEYS: Mutex<BTreeMap<String, Arc<NodeKey>>> = Mutex::new(BTreeMap::new());
    let key = KEYS.lock().unwrap().entry(name.to_owned()).or_insert_with(|| Arc::new(NodeKey::generate())).clone();
    (NodeId(name.bytes().last().unwrap().into()), key)
}

fn keyring() -> KeyRing {
    KeyRing { primary: Some(KeyId(1)), keys: [(KeyId(1), Secret::new([7; 32]))].into(), ..KeyRing::default() }
}

fn speakers(nodes: &[(&str, SocketAddr)]) -> PeerKeys {
    let mut speakers = PeerKeys { keyring: keyring(), ..PeerKeys::default() };
    for (name, addr) in nodes {
        let (id, key) = key_of(name);
        speakers.members.insert(id, (*addr, key.public()));
        speakers.names.insert(name.parse().unwrap(), id);
    }
    speakers
}

fn settings(name: &str, cluster: &str, listen: SocketAddr, generation: u64, interval: Duration) -> GossipSettings {
    let (id, key) = key_of(name);
    GossipSettings { node: name.parse().unwrap(), id, cluster_id: cluster.to_owned(), listen, interval, generation, key }
}

struct Node {
    name: NodeName,
    word: watch::Sender<Arc<NodeState>>,
    seeds: watch::Sender<BTreeSet<SocketAddr>>,
    speakers: watch::Sender<Arc<PeerKeys>>,
    numberings: watch::Sender<Numberings>,
    view: watch::Receiver<Arc<ClusterView>>,
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), GossipError>>,
}

const INTERVAL: Duration = Duration::from_millis(50);

impl Node {
    fn start(settings: GossipSettings, seeds: &[SocketAddr], speakers: PeerKeys) -> Self {
        let (name, mailbox) = (settings.node.clone(), post::mailbox(&settings, &speakers));
        let (seeds, seeds_rx) = watch::channel(seeds.iter().copied().collect());
        let (speakers, speakers_rx) = watch::channel(Arc::new(speakers));
        let (word, word_rx) = watch::channel(Arc::new(word(settings.listen, settings.generation)));
        let (numberings, numberings_rx) = watch::channel(Numberings::default());
        let (shutdown, (view_tx, view)) = (CancellationToken::new(), watch::channel(Arc::default()));
        let inputs = GossipInputs { seeds: seeds_rx, speakers: speakers_rx, word: word_rx, numberings: numberings_rx };
        let task = tokio::spawn(run(settings, inputs, view_tx, mailbox, shutdown.clone()));
        Self { name, word, seeds, speakers, numberings, view, shutdown, task }
    }

    fn hears(&self, speakers: PeerKeys) {
        self.speakers.send_replace(Arc::new(speakers));
    }

    fn say(&self, change: impl FnOnce(&mut NodeState)) {
        self.word.send_modify(|word| change(Arc::make_mut(word)));
    }

    async fn sees(&mut self, what: &str, expected: impl Fn(&ClusterView) -> bool) {
        let waited = timeout(PATIENCE, self.view.wait_for(|view| expected(view))).await.map(|view| view.is_ok());
        assert_eq!(waited, Ok(true), "{} never saw {what}: {:?}", self.name, self.view.borrow());
    }

    /// Stops the node without a goodbye.
    fn kill(self) {
        self.task.abort();
    }
}

fn live(names: &str) -> impl Fn(&ClusterView) -> bool {
    let expected: BTreeSet<NodeName> = names.split_whitespace().map(|name| name.parse().unwrap()).collect();
    move |view| view.live() == expected
}

fn revision(view: &ClusterView, node: &str) -> Option<u64> {
    view.nodes.get(&node.parse::<NodeName>().unwrap()).map(|view| view.revision)
}

#[tokio::test]
async fn one_seed_connects_all_nodes() {
    let addrs = [free_addr(), free_addr(), free_addr()];
    let members: Vec<_> = ["a", "b", "c"].into_iter().zip(addrs).collect();
    let start = |(name, addr): &(&str, SocketAddr)| {
        Node::start(settings(name, "blue", *addr, 1, INTERVAL), &addrs[..1], speakers(&members))
    };
    let mut nodes: Vec<Node> = members.iter().map(start).collect();
    for node in &mut nodes {
        node.sees("all three", |view| live("a b c")(view) && view.nodes.values().all(|node| node.facts.is_some())).await;
    }
    nodes[2].say(|word| {
        word.observations.insert(target("r1"), seen(Finding::Down, 7));
        word.in_place.insert("front".parse().unwrap(), Err("no address".to_owned()));
    });
    let c: NodeName = "c".parse().unwrap();
    for node in &mut nodes {
        let said = |view: &ClusterView| {
            view.nodes[&c].observations.get(&target("r1")) == Some(&seen(Finding::Down, 7)) && view.nodes[&c].in_place.len() == 1
        };
        node.sees("c's observation", said).await;
    }
    nodes[2].say(|word| word.observations.clear());
    for node in &mut nodes {
        node.sees("that c's observation is gone", |view| view.nodes[&c].observations.is_empty()).await;
    }
}

#[tokio::test]
async fn dead_node_keeps_last_state_until_restart() {
    let (one, two) = (free_addr(), free_addr());
    let members = speakers(&[("a", one), ("b", two)]);
    let mut a = Node::start(settings("a", "blue", one, 1, INTERVAL), &[], members.clone());
    let b = Node::start(settings("b", "blue", two, 5, INTERVAL), &[one], members.clone());
    a.sees("b", |view| live("a b")(view) && revision(view, "b") == Some(5)).await;
    b.kill();
    a.sees("b's death", live("a")).await;
    assert_eq!(revision(&a.view.borrow(), "b"), Some(5));
    // The restarted node has no seeds, so `a` must contact it.
    let mut b = Node::start(settings("b", "blue", two, 6, INTERVAL), &[], members);
    a.seeds.send_replace([one, two].into());
    a.sees("b again", |view| live("a b")(view) && revision(view, "b") == Some(6)).await;
    b.sees("a", live("a b")).await;
}

#[tokio::test]
async fn stopping_node_says_goodbye() {
    let (one, two) = (free_addr(), free_addr());
    // The peer is a bare chitchat, so the test sees the goodbye itself and not the later timeout.
    let members = speakers(&[("a", one), ("b", two)]);
    let peer = settings("a", "blue", one, 1, INTERVAL);
    let seal = Seal::new(Kind::Gossip, "blue", peer.id, 1, peer.key.clone());
    seal.update(&members.keyring, &members.members);
    let mut validation = Validation::new(own_id(&peer), "blue".to_owned(), kept(&peer));
    validation.update(&members);
    let peer = spawn_chitchat(config(&peer), Vec::new(), &SealedUdp::new(seal, validation, INTERVAL)).await.unwrap();
    let goodbye = Arc::new(Notify::new());
    let told = goodbye.clone();
    peer.with_chitchat(|chitchat| {
        let told = told.clone();
        chitchat.subscribe_event(keys::BYE, move |_| told.notify_one()).forever();
    })
    .await;
    // The bare peer has no signed state, so it is absent from b's view.
    let mut b = Node::start(settings("b", "blue", two, 1, INTERVAL), &[one], members);
    b.sees("itself", live("b")).await;
    let b_id = ChitchatId::new("b", 1, two);
    timeout(PATIENCE, async {
        while peer.with_chitchat(|chitchat| chitchat.node_state(&b_id).is_none()).await {
            tokio::time::sleep(INTERVAL).await;
        }
    })
    .await
    .unwrap();
    b.shutdown.cancel();
    b.task.await.unwrap().unwrap();
    timeout(PATIENCE, goodbye.notified()).await.unwrap();
}

#[tokio::test]
async fn other_cluster_is_ignored() {
    let addrs = [free_addr(), free_addr(), free_addr()];
    // `x` has the same key ring and is wrongly registered as a member.
    let members = speakers(&[("a", addrs[0]), ("x", addrs[1]), ("c", addrs[2])]);
    let mut a = Node::start(settings("a", "blue", addrs[0], 1, INTERVAL), &addrs, members.clone());
    let mut x = Node::start(settings("x", "green", addrs[1], 1, INTERVAL), &addrs, members.clone());
    let mut c = Node::start(settings("c", "blue", addrs[2], 1, INTERVAL), &addrs, members);
    a.sees("c", live("a c")).await;
    c.sees("a", live("a c")).await;
    // Allow several rounds of contact attempts in both directions.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(live("x")(&x.view.borrow_and_update()) && x.view.borrow().nodes.len() == 1);
    assert!(live("a c")(&a.view.borrow()) && a.view.borrow().nodes.len() == 2);
}

#[tokio::test]
async fn view_follows_membership() {
    let addrs = [free_addr(), free_addr(), free_addr()];
    let [a, b, c] = [("a", addrs[0]), ("b", addrs[1]), ("c", addrs[2])];
    let start = |(name, addr): (&str, SocketAddr), members| {
        Node::start(settings(name, "blue", addr, 1, INTERVAL), &addrs, speakers(members))
    };
    let (mut one, mut two, mut three) = (start(a, &[a, b]), start(b, &[a, b]), start(c, &[a, b, c]));
    one.sees("b", live("a b")).await;
    for node in [&one, &two] {
        node.hears(speakers(&[a, b, c]));
    }
    for node in [&mut one, &mut two, &mut three] {
        node.sees("all three", live("a b c")).await;
    }
    for node in [&one, &two] {
        node.hears(speakers(&[a, b]));
    }
    for node in [&mut one, &mut two] {
        node.sees("that c is forgotten", |view| live("a b")(view) && view.nodes.len() == 2).await;
    }
    // The removed node keeps gossiping without effect, and loses all peers.
    three.say(|word| word.revision = 99);
    three.sees("no peers", live("c")).await;
    assert!(one.view.borrow().nodes.len() == 2 && two.view.borrow().nodes.len() == 2);
}

#[tokio::test]
async fn key_rotation_keeps_all_nodes_live() {
    let addrs = [free_addr(), free_addr()];
    let members = [("a", addrs[0]), ("b", addrs[1])];
    let start =
        |(name, addr): &(&str, SocketAddr)| Node::start(settings(name, "blue", *addr, 1, INTERVAL), &addrs, speakers(&members));
    let mut nodes: Vec<Node> = members.iter().map(start).collect();
    for node in &mut nodes {
        node.sees("both", live("a b")).await;
    }
    let secret = |id: u16| (KeyId(id), Secret::new([u8::try_from(id).unwrap(); 32]));
    let first = keyring().keys[&KeyId(1)].clone();
    let both: BTreeMap<_, _> = [(KeyId(1), first), secret(2)].into();
    let rings = [(1, both.clone()), (2, both), (2, [secret(2)].into())];
    for (round, (primary, keys)) in (2..).zip(rings) {
        for turn in [0, 1] {
            let ring = KeyRing { primary: Some(KeyId(primary)), keys: keys.clone(), ..KeyRing::default() };
            nodes[turn].hears(PeerKeys { keyring: ring, ..speakers(&members) });
            nodes[turn].say(|word| word.revision = round);
            let (told, teller) = (1 - turn, ["a", "b"][turn]);
            nodes[told].sees("the new revision", |view| revision(view, teller) == Some(round)).await;
            assert!(live("a b")(&nodes[told].view.borrow()));
        }
    }
}

#[tokio::test]
async fn impersonated_state_is_ignored() {
    let (one, two, liar_at) = (free_addr(), free_addr(), free_addr());
    let members = speakers(&[("a", one), ("b", two), ("z", liar_at)]);
    let mut a = Node::start(settings("a", "blue", one, 1, INTERVAL), &[two, liar_at], members.clone());
    let mut b = Node::start(settings("b", "blue", two, 1, INTERVAL), &[one, liar_at], members.clone());
    a.sees("b", live("a b")).await;
    b.sees("a", live("a b")).await;
    // Publish under b's name, signed with the attacker's key.
    let mut liar = settings("z", "blue", liar_at, 1, INTERVAL);
    let seal = Seal::new(Kind::Gossip, "blue", liar.id, 1, liar.key.clone());
    seal.update(&members.keyring, &members.members);
    (liar.node, liar.generation) = ("b".parse().unwrap(), 2);
    let mut validation = Validation::new(own_id(&liar), "blue".to_owned(), kept(&liar));
    validation.update(&members);
    let chitchat = spawn_chitchat(config(&liar), Vec::new(), &SealedUdp::new(seal, validation, INTERVAL)).await.unwrap();
    let origin = Origin { cluster_id: "blue", node: key_of("b").0, generation: 2 };
    let (lies, _) = keys::entries(&word(liar_at, 66));
    chitchat.with_chitchat(|chitchat| LocalState::default().say(chitchat, &liar.key, origin, lies.clone())).await;
    let forged = ChitchatId::new("b", 2, liar_at);
    for to in [one, two] {
        chitchat.gossip(to).unwrap();
    }
    // Allow several rounds for the forgery to spread.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(chitchat.with_chitchat(|chitchat| chitchat.node_states().len()).await > 1, "it does gossip as {forged:?}");
    assert_eq!(revision(&a.view.borrow(), "b"), Some(1));
    assert_eq!(revision(&b.view.borrow(), "b"), Some(1));
    assert!(live("a b")(&a.view.borrow()));
}

#[tokio::test]
async fn bind_error_names_the_address() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap();
    let error =
        Node::start(settings("a", "blue", listen, 1, INTERVAL), &[], PeerKeys::default()).task.await.unwrap().unwrap_err();
    assert!(error.to_string().contains(&listen.to_string()), "{error}");
}

#[test]
fn push_prefers_directors_and_rotates() {
    let addr = |i: u8| SocketAddr::from(([10, 0, 0, i], 7400));
    let peers: BTreeMap<SocketAddr, bool> = (1..=20).map(|i| (addr(i), i > 18)).collect();
    let mut told = BTreeSet::new();
    for turn in 0..18 {
        let hearers = first_hearers(&peers, turn);
        assert_eq!(hearers.len(), FIRST_HEARERS);
        assert_eq!(hearers[..2].iter().collect::<BTreeSet<_>>(), [addr(19), addr(20)].iter().collect());
        told.extend(hearers);
    }
    assert_eq!(told.len(), 20);
    assert_eq!(first_hearers(&BTreeMap::new(), 3), []);
}
