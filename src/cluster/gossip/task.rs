//! The gossip task: runs chitchat, publishes this node's state and maintains the cluster view.
//!
//! chitchat alone spreads a change within one or two intervals. Late health results are useless, so
//! each change is also pushed at once to a few live nodes, directors first.

use super::{
    io::transport::SealedUdp,
    keys,
    local_state::LocalState,
    node_state::Origin,
    node_states::{News, NodeStates},
    overgrown::Overgrown,
    peer_key::PeerKey,
    settings::GossipSettings,
    tuning::{config, kept, own_id},
    validation::Validation,
    view::{ClusterView, Incarnation, Memory, NodeState, NodeView},
};
use lvs_base::{rest::rest, clock::{BootClock, Clock}};
use lvs_transport::{datagram::{Kind, Seal}, parcel::Mailbox};
use lvs_model::{NodeName, Role, state::security::PeerKeys, verdict::Numberings};
use chitchat::{Chitchat, ChitchatHandle, ChitchatId, spawn_chitchat};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

mod inputs;
mod upkeep;

pub use inputs::GossipInputs;

/// Number of nodes to which a change is pushed. They spread it to the rest within an interval.
const FIRST_HEARERS: usize = 8;
/// Debounce for rebuilding the view: one datagram carries many keys, and each raises an event.
const GATHER: Duration = Duration::from_millis(2);
/// Interval for upkeep, and for contacting unreachable seeds once any peer is live.
const HOUSEKEEPING: Duration = Duration::from_secs(1);
/// Timeout for announcing a shutdown.
const LEAVE: Duration = Duration::from_millis(300);

/// Fatal gossip errors. The worker must be restarted.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// The socket could not be bound.
    #[error("gossip cannot start on {listen} (UDP): check that no other agent is running and that this machine has the address")]
    Start {
        listen: SocketAddr,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// chitchat exited.
    #[error("gossip stopped")]
    Stopped(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// An input channel was closed.
    #[error("the worker closed gossip's inputs")]
    Alone,
}

/// Runs gossip until `shutdown`, then announces the departure.
///
/// `view` is updated only when it changes, and always includes this node as live.
///
/// # Errors
/// [`GossipError`]; the caller should exit the process.
pub async fn run(
    settings: GossipSettings,
    inputs: GossipInputs,
    view: watch::Sender<Arc<ClusterView>>,
    mailbox: Mailbox,
    shutdown: CancellationToken,
) -> Result<(), GossipError> {
    let GossipInputs { mut seeds, mut speakers, mut word, mut numberings } = inputs;
    let first = speakers.borrow_and_update().clone();
    let mut gossip = Gossip::start(settings, first, view, mailbox).await?;
    gossip.numberings = numberings.borrow_and_update().clone();
    let news = Arc::new(Notify::new());
    let told = news.clone();
    let _subscription = gossip.handle.with_chitchat(|chitchat| subscribe(chitchat, told.clone())).await;
    // Fires after a round in which a node appeared, disappeared or changed. Also covers deletions,
    // which raise no events.
    let mut rounds = gossip.handle.with_chitchat(|chitchat| chitchat.live_nodes_watcher()).await;
    let stopped = gossip.handle.termination_watcher();
    tokio::pin!(stopped);
    let transport = gossip.transport.clone();
    let mut first_contact = ticker(gossip.settings.interval);
    let mut housekeeping = ticker(HOUSEKEEPING);
    // The time of the pending view rebuild, and the earliest time for the next one.
    let (mut gathering, mut rests_until) = (None::<Instant>, Instant::now());

    let current = word.borrow_and_update().clone();
    gossip.publish(&current).await;
    gossip.refresh().await;
    loop {
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => return gossip.leave().await,
            end = &mut stopped => return Err(stopped_because(end)),
            changed = word.changed() => {
                changed.map_err(|_| GossipError::Alone)?;
                let current = word.borrow_and_update().clone();
                gossip.publish(&current).await;
                gossip.refresh().await;
            }
            () = news.notified(), if gathering.is_none() => gathering = Some(rests_until.max(Instant::now() + GATHER)),
            Ok(()) = rounds.changed(), if gathering.is_none() => gathering = Some(rests_until.max(Instant::now())),
            () = sleep_until(gathering.unwrap_or(rests_until)), if gathering.is_some() => {
                gathering = None;
                gossip.refresh().await;
                rests_until = Instant::now() + rest(gossip.observations());
            }
            changed = speakers.changed() => {
                changed.map_err(|_| GossipError::Alone)?;
                let current = speakers.borrow_and_update().clone();
                gossip.listen_to(current);
                gossip.refresh().await;
            }
            changed = numberings.changed() => {
                changed.map_err(|_| GossipError::Alone)?;
                gossip.numberings = numberings.borrow_and_update().clone();
                gossip.shown = None;
                gossip.refresh().await;
            }
            changed = seeds.changed() => {
                changed.map_err(|_| GossipError::Alone)?;
                gossip.knock(&seeds.borrow_and_update());
            }
            () = transport.overtaken() => gossip.keep_count().await,
            _ = first_contact.tick(), if gossip.peers.is_empty() => gossip.knock(&seeds.borrow_and_update()),
            _ = housekeeping.tick() => {
                gossip.keep_count().await;
                gossip.knock(&seeds.borrow_and_update());
                gossip.refresh().await;
                gossip.report().await;
            }
        }
    }
}

fn ticker(period: Duration) -> tokio::time::Interval {
    let mut ticker = interval(period);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticker
}

fn subscribe(chitchat: &Chitchat, news: Arc<Notify>) -> chitchat::ListenerHandle {
    chitchat.subscribe_event("", move |_| news.notify_one())
}

fn stopped_because(end: anyhow::Result<()>) -> GossipError {
    let reason = end.err().unwrap_or_else(|| anyhow::anyhow!("chitchat exited unexpectedly"));
    GossipError::Stopped(reason.into())
}

/// chitchat and the state kept around it.
struct Gossip {
    settings: GossipSettings,
    speakers: Arc<PeerKeys>,
    handle: ChitchatHandle,
    transport: SealedUdp,
    seal: Seal,
    view: watch::Sender<Arc<ClusterView>>,
    memory: Memory,
    words: NodeStates,
    numberings: Numberings,
    overgrown: Overgrown,
    said: LocalState,
    /// Peer incarnations in the last view and their liveness. `None` forces a rebuild.
    shown: Option<BTreeMap<ChitchatId, bool>>,
    /// Addresses of live peers, and whether each is a director.
    peers: BTreeMap<SocketAddr, bool>,
    /// Number of pushes, used to rotate the recipients.
    told: usize,
    /// Number of seed contacts, used to rotate through the seeds.
    knocks: usize,
}

impl Gossip {
    async fn start(
        settings: GossipSettings,
        speakers: Arc<PeerKeys>,
        view: watch::Sender<Arc<ClusterView>>,
        mailbox: Mailbox,
    ) -> Result<Self, GossipError> {
        let GossipSettings { cluster_id, id, generation, key, .. } = &settings;
        let seal = Seal::new(Kind::Gossip, cluster_id, *id, *generation, key.clone());
        seal.update(&speakers.keyring, &speakers.members);
        let mut validation = Validation::new(own_id(&settings), settings.cluster_id.clone(), kept(&settings));
        validation.update(&speakers);
        let transport = SealedUdp::new(seal.clone(), validation, settings.interval).with_mailbox(*generation, mailbox);
        let handle = spawn_chitchat(config(&settings), Vec::new(), &transport)
            .await
            .map_err(|error| GossipError::Start { listen: settings.listen, source: error.into() })?;
        let (memory, words, numberings, overgrown, said, shown, peers, told, knocks) = Default::default();
        Ok(Self {
            settings,
            speakers,
            handle,
            transport,
            seal,
            view,
            memory,
            words,
            numberings,
            overgrown,
            said,
            shown,
            peers,
            told,
            knocks,
        })
    }

    /// Applies a new member list and key ring, and drops the state of nodes that are gone.
    fn listen_to(&mut self, speakers: Arc<PeerKeys>) {
        self.seal.update(&speakers.keyring, &speakers.members);
        self.transport.validation().update(&speakers);
        let before = std::mem::replace(&mut self.speakers, speakers);
        let (now, me) = (&self.speakers, &self.settings.node);
        let stays = |node: &NodeName| match (PeerKey::called(node.as_str(), &before), PeerKey::called(node.as_str(), now)) {
            (Some(before), Some(now)) => before.is_same_node(&now),
            (None, _) | (_, None) => false,
        };
        self.memory.keep(|node| node == me || stays(node));
        self.shown = None;
    }

    /// Publishes the node state and, if it changed, pushes it to a few peers.
    async fn publish(&mut self, word: &NodeState) {
        let (entries, too_long) = keys::entries(word);
        for key in too_long {
            tracing::warn!(key, limit_bytes = keys::MAX_VALUE_BYTES, "value is too long to be gossiped");
        }
        if entries != *self.said.entries() {
            self.say(entries).await;
            self.tell_some();
        }
    }

    async fn say(&mut self, entries: BTreeMap<String, String>) {
        let GossipSettings { cluster_id, id, generation, key, .. } = &self.settings;
        let shared = self.handle.chitchat();
        self.said.say(&mut *shared.lock().await, key, Origin { cluster_id, node: *id, generation: *generation }, entries);
        self.shown = None;
        self.keep_count().await;
    }

    fn tell_some(&mut self) {
        self.told = self.told.wrapping_add(1);
        for peer in first_hearers(&self.peers, self.told) {
            // Fails only if chitchat has exited, which the termination watcher reports.
            let _ = self.handle.gossip(peer);
        }
    }

    /// Contacts the next seed that is a member but not live.
    fn knock(&mut self, seeds: &BTreeSet<SocketAddr>) {
        let members = self.speakers.members.values().map(|(addr, _)| *addr);
        let silent =
            members.filter(|addr| seeds.contains(addr) && *addr != self.settings.listen && !self.peers.contains_key(addr));
        let silent: Vec<SocketAddr> = silent.collect();
        if silent.is_empty() {
            return;
        }
        self.knocks = self.knocks.wrapping_add(1);
        let _ = self.handle.gossip(silent[self.knocks % silent.len()]);
    }

    /// Rebuilds the view if an input changed, and sends it if it differs.
    async fn refresh(&mut self) {
        let shared = self.handle.chitchat();
        let (known, changed) = self.read_changed(&*shared.lock().await);
        if !changed && self.shown.as_ref() == Some(&known) {
            return;
        }
        self.peers = known.iter().filter(|(_, live)| **live).filter_map(|(id, _)| self.peer(id)).collect();
        let (node, generation) = (self.settings.node.clone(), self.settings.generation);
        let (words, numberings) = (&self.words, &self.numberings);
        let read = |view: &NodeView| NodeView { numbering: numberings.named(view.found_up.numbering).cloned(), ..view.clone() };
        let own = Incarnation { node, generation, view: read(self.said.view()) };
        let others = known.iter().filter_map(|(id, live)| {
            let mut view = read(words.good(id)?);
            view.live &= *live;
            Some(Incarnation { node: id.node_id.parse().ok()?, generation: id.generation_id, view })
        });
        let mut view = self.memory.view(std::iter::once(own).chain(others), BootClock.now());
        for node in self.overgrown.nodes() {
            view.nodes.entry(node.clone()).or_default().is_overgrown = true;
        }
        self.shown = Some(known);
        self.view.send_if_modified(|last| {
            let differs = **last != view;
            if differs {
                log_changes(last, &view);
                *last = Arc::new(view);
            }
            differs
        });
    }

    /// The largest number of observations published by any node.
    fn observations(&self) -> usize {
        let told = |node: &NodeView| node.observations.len() + node.found_up.count();
        self.view.borrow().nodes.values().map(told).max().unwrap_or_default()
    }

    /// Verifies changed node states and drops vanished ones. Returns all peer incarnations with
    /// their liveness, and whether any state changed.
    fn read_changed(&mut self, chitchat: &Chitchat) -> (BTreeMap<ChitchatId, bool>, bool) {
        let live: BTreeSet<&ChitchatId> = chitchat.live_nodes().collect();
        let states = chitchat.node_states();
        self.words.retain(|id| states.contains_key(id));
        let (mut known, mut changed) = (BTreeMap::new(), false);
        for (id, state) in states.iter().filter(|(id, _)| *id.node_id != *self.settings.node.as_str()) {
            let news = self.words.look(&self.settings.cluster_id, &self.speakers, id, state);
            changed |= news != News::Nothing;
            if let News::First(Some(key)) = news {
                tracing::warn!(node = %id.node_id, key, "unknown gossip key, possibly from a newer version");
            }
            known.insert(id.clone(), live.contains(id));
        }
        (known, changed)
    }

    /// A peer's registered address (not the gossiped one) and whether it is a director.
    fn peer(&self, id: &ChitchatId) -> Option<(SocketAddr, bool)> {
        let speaker = PeerKey::called(&id.node_id, &self.speakers)?;
        let facts = self.words.good(id).and_then(|view| view.facts.as_ref());
        Some((speaker.addr, facts.is_some_and(|facts| facts.roles.has(Role::Director))))
    }

    /// Announces the shutdown, so that peers need not wait for their failure detectors.
    async fn leave(mut self) -> Result<(), GossipError> {
        let interval = self.settings.interval;
        let goodbye = async move {
            let mut entries = self.said.entries().clone();
            entries.insert(keys::BYE.to_owned(), String::new());
            self.say(entries).await;
            self.tell_some();
            // Peers take the delta only after a round trip, for which one interval is enough. Their
            // next round repeats it.
            tokio::time::sleep(interval.min(LEAVE / 2)).await;
            self.handle.shutdown().await
        };
        match timeout(LEAVE, goodbye).await {
            Ok(end) => end.map_err(|error| GossipError::Stopped(error.into())),
            // The process exits anyway, and failure detectors will notice.
            Err(_) => Ok(()),
        }
    }
}

/// Chooses push recipients: directors first, because they eject servers and lead Raft, and
/// round-robin within each group.
fn first_hearers(peers: &BTreeMap<SocketAddr, bool>, turn: usize) -> Vec<SocketAddr> {
    let rotated = |director: bool| {
        let group: Vec<SocketAddr> = peers.iter().filter(|(_, is)| **is == director).map(|(addr, _)| *addr).collect();
        let start = if group.is_empty() { 0 } else { turn % group.len() };
        group.clone().into_iter().cycle().skip(start).take(group.len())
    };
    rotated(true).chain(rotated(false)).take(FIRST_HEARERS).collect()
}

fn log_changes(before: &ClusterView, after: &ClusterView) {
    for (node, view) in &after.nodes {
        let was = before.nodes.get(node).is_some_and(|view| view.live);
        match (was, view.live) {
            (false, true) => tracing::info!(%node, "node is reachable"),
            (true, false) => tracing::info!(%node, "node is unreachable"),
            (true, true) | (false, false) => {}
        }
    }
}

#[cfg(test)]
mod tests;
