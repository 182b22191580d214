//! Stateful gossip fuzzing: two honest nodes gossip while a third sends arbitrary messages to one.
//!
//! Invariants: chitchat never panics, each node restores its own state at the next upkeep, and its
//! peer has that state after a few rounds.

use super::{Outcome, Target, rejected, sample};
use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, ChitchatMessage, FailureDetectorConfig,
    Serializable, spawn_chitchat,
    transport::{Socket, Transport},
};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::testing::{
    GossipSender, LocalState, Validator, clear_node_state, craft, signature::StateAuthor,
};
use lvs_model::{NodeId, state::security::PeerKeys};
use lvs_transport::node_key::NodeKey;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::{mpsc, watch};

const CLUSTER: &str = "blue";
const NAMES: [&str; 3] = ["me", "a", "z"];
const ME: usize = 0;
const A: usize = 1;
const ATTACKER: usize = 2;
/// Maximum messages per input. All fit in a socket's queue.
const MAX_MESSAGES: usize = 32;
/// Rounds needed to converge. The first reveals which node is ahead, and the second resends the
/// state.
const ROUNDS: usize = 4;

pub fn targets() -> Vec<Target> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("the runtime starts");
    let key = NodeKey::generate();
    let apply = move |bytes: &[u8]| runtime.block_on(run_attack(bytes, &key));
    let mut applied = Target::new("gossip-exchange", seeds(), 1 << 16, apply);
    applied.memory = (400, 16 << 20);
    vec![applied]
}

fn id(node: usize) -> ChitchatId {
    ChitchatId::new(NAMES[node], 1, sample::addr(node as u8 + 1))
}

fn number(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

/// The clock stands still throughout.
fn sender(node: usize) -> GossipSender {
    GossipSender {
        node: number(node),
        session: 1,
        now: BootInstant::from_boot(Duration::from_secs(9)),
    }
}

/// Delivers the attacker's length-prefixed messages to `me`, in order.
async fn run_attack(bytes: &[u8], key: &NodeKey) -> Outcome {
    let mut me = Node::start(ME).await;
    let mut a = Node::start(A).await;
    me.update("7", key).await;
    a.update("7", key).await;
    exchange(&mut me, &mut a).await;
    let mut answers = Vec::new();
    let mut rest = bytes;
    let mut messages = 0;
    while let Some((length, more)) = rest.split_first_chunk::<2>() {
        let length = usize::from(u16::from_le_bytes(*length)).min(more.len());
        let (body, more) = more.split_at(length);
        rest = more;
        answers.extend(me.receive(ATTACKER, body).await);
        messages += 1;
        // Interleave an honest update.
        if messages == 1 {
            a.update("8", key).await;
        }
        if messages == MAX_MESSAGES {
            break;
        }
    }
    me.outbox.lock().expect("not poisoned").clear();
    for _ in 0..ROUNDS {
        exchange(&mut me, &mut a).await;
        me.upkeep(&a, key).await;
        a.upkeep(&me, key).await;
    }
    me.update("9", key).await;
    a.update("9", key).await;
    exchange(&mut me, &mut a).await;
    assert_eq!(me.copy_of(&a).await, a.entries(), "this node's copy of a's state");
    assert_eq!(a.copy_of(&me).await, me.entries(), "a's copy of this node's state");
    assert!(
        me.handle.with_chitchat(|chitchat| chitchat.node_states().len()).await < 1000,
        "too many node generations"
    );
    for node in [me, a] {
        node.handle.shutdown().await.expect("clean shutdown");
    }
    if answers.is_empty() { Outcome::Accepted } else { rejected(&answers.join(", ")) }
}

/// Gossips in both directions until neither has more to send.
async fn exchange(one: &mut Node, other: &mut Node) {
    one.gossip_with(other).await;
    other.gossip_with(one).await;
}

struct Node {
    index: usize,
    handle: ChitchatHandle,
    validation: Validator,
    local_state: LocalState,
    inbox: mpsc::Sender<(SocketAddr, ChitchatMessage)>,
    /// Messages delivered, and messages fully processed.
    delivered: usize,
    done: watch::Receiver<usize>,
    outbox: Outbox,
}

type Outbox = Arc<Mutex<Vec<(SocketAddr, Vec<u8>)>>>;

impl Node {
    async fn start(index: usize) -> Self {
        let (ear, heard) = mpsc::channel(MAX_MESSAGES);
        let (progress, done) = watch::channel(0);
        let outbox = Outbox::default();
        let socket = FakeSocket { incoming: heard, taken: 0, progress, outbox: outbox.clone() };
        let handle =
            spawn_chitchat(config(index), Vec::new(), &FakeTransport(Mutex::new(Some(socket))))
                .await
                .expect("the fake transport opens");
        let mut validation = Validator::new(id(index), CLUSTER.to_owned(), Duration::from_mins(5));
        let mut peer_keys = PeerKeys::default();
        for (index, name) in NAMES.iter().enumerate() {
            peer_keys
                .members
                .insert(number(index), (id(index).gossip_advertise_addr, sample::node().key));
            peer_keys.names.insert(sample::name(name), number(index));
        }
        validation.update(&peer_keys);
        Self {
            index,
            handle,
            validation,
            local_state: LocalState::default(),
            inbox: ear,
            delivered: 0,
            done,
            outbox,
        }
    }

    fn entries(&self) -> BTreeMap<String, String> {
        self.local_state.entries().clone()
    }

    /// Changes one key and replaces another.
    async fn update(&mut self, revision: &str, key: &NodeKey) {
        let more = format!("obs/http/r{revision}");
        self.publish(
            [("rev".to_owned(), revision.to_owned()), (more, "up".to_owned())].into(),
            key,
        )
        .await;
    }

    async fn publish(&mut self, entries: BTreeMap<String, String>, key: &NodeKey) {
        let origin = StateAuthor { cluster_id: CLUSTER, node: number(self.index), generation: 1 };
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        self.local_state.publish(&mut chitchat, key, origin, entries);
        let heartbeat = chitchat.self_node_state().heartbeat();
        self.validation.set_own_counters(self.local_state.version(), heartbeat.into());
    }

    /// Delivers a message, and returns the reasons why any part of it was rejected.
    async fn receive(&mut self, by: usize, body: &[u8]) -> Vec<String> {
        match self.validation.validate(sender(by), body) {
            Ok(heard) => {
                let from = id(by).gossip_advertise_addr;
                self.inbox.send((from, heard.message)).await.expect("the socket is open");
                self.delivered += 1;
                let given = self.delivered;
                self.done.wait_for(|done| *done >= given).await.expect("chitchat panicked");
                heard.dropped.into_iter().map(|why| why.to_string()).collect()
            }
            Err(why) => vec![why.to_string()],
        }
    }

    async fn gossip_with(&mut self, other: &mut Self) {
        self.handle.gossip(id(other.index).gossip_advertise_addr).expect("chitchat runs");
        while self.outbox.lock().expect("not poisoned").is_empty() {
            tokio::task::yield_now().await;
        }
        loop {
            let mut quiet = true;
            for turn in [true, false] {
                let (from_node, to_node) =
                    if turn { (&mut *self, &mut *other) } else { (&mut *other, &mut *self) };
                let said = std::mem::take(&mut *from_node.outbox.lock().expect("not poisoned"));
                let ear = id(to_node.index).gossip_advertise_addr;
                for (_, body) in said.into_iter().filter(|(to, _)| *to == ear) {
                    to_node.receive(from_node.index, &body).await;
                    quiet = false;
                }
            }
            if quiet {
                return;
            }
        }
    }

    /// Mirrors the gossip task's upkeep: repairs the local state, and refetches a peer's state if
    /// it is wrong.
    async fn upkeep(&mut self, other: &Self, key: &NodeKey) {
        let entries = self.entries();
        if !self.handle.with_chitchat(|chitchat| self.local_state.is_intact(chitchat)).await {
            self.publish(entries, key).await;
        }
        if self.copy_of(other).await != other.entries() {
            self.validation.distrust(&id(other.index));
            self.handle
                .with_chitchat(|chitchat| clear_node_state(chitchat, &id(other.index)))
                .await;
        }
    }

    async fn copy_of(&self, other: &Self) -> BTreeMap<String, String> {
        let id = id(other.index);
        let read = |chitchat: &mut chitchat::Chitchat| {
            let entries = chitchat.node_state(&id).into_iter().flat_map(|state| state.key_values());
            entries
                .filter(|(key, _)| *key != "sig")
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect()
        };
        self.handle.with_chitchat(read).await
    }
}

fn config(index: usize) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: id(index),
        cluster_id: CLUSTER.to_owned(),
        // Rounds are triggered manually.
        gossip_interval: Duration::from_hours(1),
        listen_addr: id(index).gossip_advertise_addr,
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::ZERO,
        catchup_callback: None,
        extra_liveness_predicate: None,
    }
}

/// A transport with a single fake socket.
struct FakeTransport(Mutex<Option<FakeSocket>>);

#[async_trait::async_trait]
impl Transport for FakeTransport {
    async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(
            self.0.lock().expect("not poisoned").take().expect("chitchat opens one socket"),
        ))
    }
}

struct FakeSocket {
    incoming: mpsc::Receiver<(SocketAddr, ChitchatMessage)>,
    taken: usize,
    progress: watch::Sender<usize>,
    outbox: Outbox,
}

#[async_trait::async_trait]
impl Socket for FakeSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        let mut body = Vec::new();
        message.serialize(&mut body);
        self.outbox.lock().expect("not poisoned").push((to, body));
        Ok(())
    }

    /// Calling `recv` implies that all earlier messages have been processed.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        self.progress.send_replace(self.taken);
        let message =
            self.incoming.recv().await.ok_or_else(|| anyhow::anyhow!("channel closed"))?;
        self.taken += 1;
        Ok(message)
    }
}

fn framed(messages: &[Vec<u8>]) -> Vec<u8> {
    let length = |body: &Vec<u8>| u16::try_from(body.len()).expect("a short sample").to_le_bytes();
    messages.iter().flat_map(|body| length(body).into_iter().chain(body.iter().copied())).collect()
}

/// Everything that an attacker can send without being rejected.
fn seeds() -> Vec<Vec<u8>> {
    let me = &id(ME);
    let a = &id(A);
    let z = &id(ATTACKER);
    let ask = craft::syn(CLUSTER, &craft::digest(&[]));
    let hello = craft::syn(CLUSTER, &craft::digest(&[(z, 5, 0, 2), (a, 5, 0, 3), (me, 5, 0, 3)]));
    let set = craft::set;
    let deleted = craft::deleted;
    let node = craft::node;
    let highest = craft::max_version;
    let own = craft::ack(&[node(z, 0, 0), set("rev", "7", 1), set("sig", "1 x", 2)]);
    let ahead = craft::ack(&[
        node(a, 0, 0),
        highest(40),
        node(me, 0, 0),
        set("rev", "66", 50),
        deleted("sig", 51),
    ]);
    let reset = craft::ack(&[node(a, 3, 0), set("junk", "1", 1), set("sig", "1 x", 3)]);
    let mixed = craft::syn_ack(
        &craft::digest(&[(a, 500, 0, 4)]),
        &[node(a, 0, 3), set("obs/http/r9", "up", 4)],
    );
    [
        vec![ask.clone()],
        vec![hello.clone(), own, ask.clone()],
        vec![hello.clone(), ahead],
        vec![hello, mixed, reset, ask],
    ]
    .map(|messages| framed(&messages))
    .to_vec()
}
