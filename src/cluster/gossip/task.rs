//! The gossip task: runs chitchat, publishes this node's state and maintains the cluster view.
//!
//! Rounds alone spread a change within one or two intervals. Late health results are useless, so
//! each change is also pushed at once to a few live nodes, directors first.

use super::{
    io::transport::{GossipTransport, PingQueues},
    keys,
    lateness::Lateness,
    liveness::{AgentId, GossipCounters, Liveness},
    local_state::LocalState,
    oversized::Oversized,
    peer_key::PeerKey,
    ping::Ping,
    rounds::{GossipRounds, partners},
    settings::GossipSettings,
    signature::StateAuthor,
    timing::Timing,
    trust::{GossipPeers, GossipTrust},
    tuning::{config, incarnation_retention, own_id},
    validation::{GossipSender, KEY_BYTES, Validator, clear_node_state},
    verified_states::{StateChange, VerifiedStates},
    view::{ClusterView, Incarnation, NodeState, NodeView, ViewBuilder},
};
use crate::io::{BootClock, BootTimer};
use chitchat::{Chitchat, ChitchatHandle, ChitchatId, Deserializable, Heartbeat, spawn_chitchat};
use lvs_base::{
    allowance::Allowance,
    clock::{BootInstant, Clock},
    debounce::debounce_interval,
};
use lvs_model::{NodeId, NodeName, verdict::TargetIndexes};
use lvs_transport::{
    bulk_message::BulkQueues,
    datagram::{DatagramCipher, DatagramKind},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

/// Number of nodes to which a change is pushed. They spread it to the rest within an interval.
const PUSH_FANOUT: usize = 8;
/// Number of peers that are asked for their state at once when they appear. Rounds find the others.
const GREETINGS: u32 = 8;
/// Debounce for rebuilding the view: one datagram carries many keys, and each raises an event.
const DEBOUNCE: Duration = Duration::from_millis(2);
/// Interval for upkeep. It may wait a little for a ping, which saves it a wake-up.
const HOUSEKEEPING: Duration = Duration::from_secs(1);
const HOUSEKEEPING_SLACK: Duration = Duration::from_millis(250);
/// Timeout for announcing a shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Debug)]
pub struct GossipInputs {
    /// Seed addresses. Unreachable seeds are contacted in turn, and reaching any member discovers
    /// all.
    pub seeds: watch::Receiver<BTreeSet<SocketAddr>>,
    /// The members, roles and keys. Only these nodes are accepted, and nothing is sent without a key.
    pub peer_keys: watch::Receiver<Arc<GossipPeers>>,
    /// The state to publish.
    pub node_state: watch::Receiver<Arc<NodeState>>,
    /// Needed to decode other nodes' bitmaps of healthy servers.
    pub target_indexes: watch::Receiver<TargetIndexes>,
}

/// Fatal gossip errors. The worker must be restarted.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// The socket could not be bound.
    #[error(
        "gossip cannot start on {listen} (UDP): check that no other agent is running and that \
         this machine has the address"
    )]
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
    InputsClosed,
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
    bulk_queues: BulkQueues,
    shutdown: CancellationToken,
) -> Result<(), GossipError> {
    let GossipInputs { mut seeds, mut peer_keys, mut node_state, mut target_indexes } = inputs;
    let first = peer_keys.borrow_and_update().clone();
    let mut gossip = Gossip::start(settings, first, view, bulk_queues).await?;
    gossip.target_indexes = target_indexes.borrow_and_update().clone();
    let key_events = Arc::new(Notify::new());
    let notify = key_events.clone();
    let _subscription =
        gossip.handle.with_chitchat(|chitchat| subscribe(chitchat, notify.clone())).await;
    let stopped = gossip.handle.termination_watcher();
    tokio::pin!(stopped);
    let transport = gossip.transport.clone();
    let timer_failed = |error: std::io::Error| GossipError::Stopped(error.into());
    let mut timer = BootTimer::new().map_err(timer_failed)?;
    gossip.seeds = seeds.borrow_and_update().clone();
    // The time of the pending view rebuild, and the earliest time for the next one.
    let mut rebuild_at = None::<Instant>;
    let mut not_before = Instant::now();

    let current = node_state.borrow_and_update().clone();
    gossip.publish(&current).await;
    gossip.refresh().await;
    loop {
        let deadline = gossip.run_due().await;
        // All arms are cancel-safe.
        tokio::select! {
            () = shutdown.cancelled() => return gossip.leave().await,
            end = &mut stopped => return Err(stopped_because(end)),
            changed = node_state.changed() => {
                changed.map_err(|_| GossipError::InputsClosed)?;
                let current = node_state.borrow_and_update().clone();
                gossip.publish(&current).await;
                gossip.refresh().await;
            }
            () = key_events.notified(), if rebuild_at.is_none() => {
                rebuild_at = Some(not_before.max(Instant::now() + DEBOUNCE));
            }
            () = sleep_until(rebuild_at.unwrap_or(not_before)), if rebuild_at.is_some() => {
                rebuild_at = None;
                gossip.refresh().await;
                not_before = Instant::now() + debounce_interval(gossip.max_observations());
            }
            changed = peer_keys.changed() => {
                changed.map_err(|_| GossipError::InputsClosed)?;
                let current = peer_keys.borrow_and_update().clone();
                gossip.update_peer_keys(current);
                gossip.refresh().await;
            }
            changed = target_indexes.changed() => {
                changed.map_err(|_| GossipError::InputsClosed)?;
                gossip.target_indexes = target_indexes.borrow_and_update().clone();
                gossip.last_view_inputs = None;
                gossip.refresh().await;
            }
            changed = seeds.changed() => {
                changed.map_err(|_| GossipError::InputsClosed)?;
                gossip.seeds = seeds.borrow_and_update().clone();
                gossip.contact_seed();
            }
            () = transport.overtaken() => gossip.sync_counters().await,
            Some(ping) = gossip.pings.inbox.recv() => gossip.on_ping(ping),
            waited = timer.until(Some(deadline)) => waited.map_err(timer_failed)?,
        }
        if gossip.lateness.record(deadline, BootClock.now()) {
            gossip.liveness.set_runs_late(gossip.lateness.runs_late());
            let current = node_state.borrow_and_update().clone();
            gossip.publish(&current).await;
            gossip.refresh().await;
        }
    }
}

fn subscribe(chitchat: &Chitchat, key_events: Arc<Notify>) -> chitchat::ListenerHandle {
    chitchat.subscribe_event("", move |_| key_events.notify_one())
}

fn stopped_because(end: anyhow::Result<()>) -> GossipError {
    let reason = end.err().unwrap_or_else(|| anyhow::anyhow!("chitchat exited unexpectedly"));
    GossipError::Stopped(reason.into())
}

/// chitchat and the state kept around it.
struct Gossip {
    settings: GossipSettings,
    peer_keys: Arc<GossipPeers>,
    handle: ChitchatHandle,
    transport: GossipTransport,
    cipher: DatagramCipher,
    view: watch::Sender<Arc<ClusterView>>,
    view_builder: ViewBuilder,
    states: VerifiedStates,
    trust: GossipTrust,
    target_indexes: TargetIndexes,
    oversized: Oversized,
    liveness: Liveness,
    lateness: Lateness,
    pings: PingQueues,
    rounds: GossipRounds,
    /// Limits the exchanges with peers that have just appeared.
    greetings: Allowance,
    housekeeping_at: BootInstant,
    seeds: BTreeSet<SocketAddr>,
    local: LocalState,
    /// Peer incarnations in the last view and their liveness. `None` forces a rebuild.
    last_view_inputs: Option<BTreeMap<ChitchatId, bool>>,
    /// Addresses of live peers, and whether each is a director.
    peers: BTreeMap<SocketAddr, bool>,
    /// Number of pushes, used to rotate the recipients.
    pushes: usize,
    /// Number of seed contacts, used to rotate through the seeds.
    seed_contacts: usize,
}

impl Gossip {
    async fn start(
        settings: GossipSettings,
        peer_keys: Arc<GossipPeers>,
        view: watch::Sender<Arc<ClusterView>>,
        bulk_queues: BulkQueues,
    ) -> Result<Self, GossipError> {
        let GossipSettings { cluster_id, id, generation, key, .. } = &settings;
        let cipher =
            DatagramCipher::new(DatagramKind::Gossip, cluster_id, *id, *generation, key.clone());
        cipher.update(&peer_keys.keys.keyring, &peer_keys.keys.members);
        let mut validation =
            Validator::new(own_id(&settings), settings.cluster_id.clone(), incarnation_retention());
        validation.update(&peer_keys.keys);
        let transport = GossipTransport::new(cipher.clone(), validation, settings.interval)
            .with_losses(settings.losses.clone())
            .with_bulk_queues(*generation, bulk_queues);
        let pings = transport.ping_queues();
        let timing = Timing::new(settings.interval, &peer_keys);
        let liveness = Liveness::new((*id, *generation), &peer_keys, timing, BootClock.now());
        transport.limit_senders(non_directors(&peer_keys));
        let handle =
            spawn_chitchat(config(&settings), Vec::new(), &transport).await.map_err(|error| {
                GossipError::Start { listen: settings.listen, source: error.into() }
            })?;
        let (
            view_builder,
            states,
            target_indexes,
            oversized,
            local,
            last_view_inputs,
            peers,
            pushes,
            seed_contacts,
        ) = Default::default();
        Ok(Self {
            settings,
            peer_keys,
            handle,
            transport,
            cipher,
            view,
            view_builder,
            states,
            target_indexes,
            oversized,
            local,
            last_view_inputs,
            peers,
            trust: GossipTrust::default(),
            liveness,
            lateness: Lateness::default(),
            pings,
            rounds: GossipRounds::default(),
            greetings: Allowance::default(),
            housekeeping_at: BootInstant::default(),
            seeds: BTreeSet::new(),
            pushes,
            seed_contacts,
        })
    }

    fn timing(&self) -> Timing {
        Timing::new(self.settings.interval, &self.peer_keys)
    }

    /// Does the upkeep, the pings and the round that are due. Returns the time for the next call.
    async fn run_due(&mut self) -> BootInstant {
        let timing = self.timing();
        if self.housekeeping_at <= BootClock.now() {
            self.housekeeping().await;
        } else if self.rounds.deadline().is_some() {
            // Neither a heartbeat nor a new incarnation raises an event.
            self.read_counters(&*self.handle.chitchat().lock().await);
        }
        while let Ok(ping) = self.pings.inbox.try_recv() {
            self.on_ping(ping);
        }
        let now = BootClock.now();
        let step = self.liveness.step(now);
        for ping in step.pings {
            // A full queue counts as packet loss.
            let _ = self.pings.outbox.try_send(ping);
        }
        if step.has_changed {
            self.last_view_inputs = None;
            self.refresh().await;
        }
        if step.has_news {
            self.rounds.on_news(timing, now);
        }
        if let Some(exchanges) = self.rounds.take_due(timing, now) {
            self.round(exchanges).await;
        }
        let deadlines = step.deadline.into_iter().chain(self.rounds.deadline());
        deadlines.fold(self.housekeeping_at + HOUSEKEEPING_SLACK, Ord::min)
    }

    async fn housekeeping(&mut self) {
        self.housekeeping_at = BootClock.now() + HOUSEKEEPING;
        self.sync_counters().await;
        self.last_view_inputs.take_if(|_| self.trust.is_withholding());
        self.refresh().await;
        self.repair_states().await;
    }

    fn on_ping(&mut self, (from, ping): (GossipSender, Ping)) {
        let (gap, _) = self.timing().round();
        if let Some(peer) = self.liveness.on_ping(from, ping)
            && self.greetings.spend(gap, gap * GREETINGS, from.now)
        {
            self.exchange_now(peer);
        }
    }

    async fn round(&mut self, exchanges: usize) {
        // Members without pings judge this node by its heartbeat, which chitchat advances only for
        // the messages that it receives.
        self.handle
            .with_chitchat(|chitchat| {
                let own = chitchat.self_node_state();
                raise_heartbeat(own, u64::from(own.heartbeat()) + 1);
            })
            .await;
        let live: Vec<SocketAddr> = self.peers.keys().copied().collect();
        if live.is_empty() {
            self.contact_seed();
        }
        for peer in partners((&live, &self.unreachable()), exchanges, &mut rand::rng()) {
            self.exchange_now(peer);
        }
    }

    /// The addresses of the members that are not live.
    fn unreachable(&self) -> Vec<SocketAddr> {
        let members = self.peer_keys.keys.members.values().map(|(addr, _)| *addr);
        members.filter(|at| *at != self.settings.listen && !self.peers.contains_key(at)).collect()
    }

    fn read_counters(&mut self, chitchat: &Chitchat) {
        let others = chitchat.node_states().iter().filter_map(|(id, state)| {
            let agent = agent(id, &self.peer_keys).filter(|(node, _)| *node != self.settings.id)?;
            let version = state.max_version();
            let runs_late = state.get(keys::LATE).is_some();
            Some((agent, GossipCounters { version, runs_late }))
        });
        self.liveness.set_counters(self.local.version(), others);
    }

    /// Applies a new member list and key ring, and drops the state of nodes that are gone.
    fn update_peer_keys(&mut self, peer_keys: Arc<GossipPeers>) {
        self.cipher.update(&peer_keys.keys.keyring, &peer_keys.keys.members);
        self.transport.validator().update(&peer_keys.keys);
        self.transport.limit_senders(non_directors(&peer_keys));
        let before = std::mem::replace(&mut self.peer_keys, peer_keys);
        self.liveness.set_members(self.settings.id, &self.peer_keys, self.timing());
        let now = &self.peer_keys;
        let me = &self.settings.node;
        let stays = |node: &NodeName| match (
            PeerKey::by_name(node.as_str(), &before.keys),
            PeerKey::by_name(node.as_str(), &now.keys),
        ) {
            (Some(before), Some(now)) => before.is_same_node(&now),
            (None, _) | (_, None) => false,
        };
        self.view_builder.retain(|node| node == me || stays(node));
        self.trust.retain(stays);
        self.last_view_inputs = None;
    }

    /// Publishes the node state and, if it changed, pushes it to a few peers.
    async fn publish(&mut self, node_state: &NodeState) {
        let (mut entries, too_long) = keys::entries(node_state);
        entries.extend(self.lateness.runs_late().then(|| (keys::LATE.to_owned(), String::new())));
        for key in too_long {
            tracing::warn!(
                key,
                limit_bytes = keys::MAX_VALUE_BYTES,
                "value is too long to be gossiped"
            );
        }
        if entries != *self.local.entries() {
            self.publish_entries(entries).await;
            self.push_to_peers();
        }
    }

    async fn publish_entries(&mut self, entries: BTreeMap<String, String>) {
        let GossipSettings { cluster_id, id, generation, key, .. } = &self.settings;
        let shared = self.handle.chitchat();
        self.local.publish(
            &mut *shared.lock().await,
            key,
            StateAuthor { cluster_id, node: *id, generation: *generation },
            entries,
        );
        self.last_view_inputs = None;
        self.sync_counters().await;
    }

    fn push_to_peers(&mut self) {
        self.pushes = self.pushes.wrapping_add(1);
        for peer in push_targets(&self.peers, self.pushes) {
            self.exchange_now(peer);
        }
    }

    fn exchange_now(&self, peer: SocketAddr) {
        // Fails only if chitchat has exited, which the termination watcher reports.
        let _ = self.handle.gossip(peer);
    }

    /// Contacts the next seed that is a member but not live.
    fn contact_seed(&mut self) {
        let mut unreachable = self.unreachable();
        unreachable.retain(|addr| self.seeds.contains(addr));
        if unreachable.is_empty() {
            return;
        }
        self.seed_contacts = self.seed_contacts.wrapping_add(1);
        self.exchange_now(unreachable[self.seed_contacts % unreachable.len()]);
    }

    /// Rebuilds the view if an input changed, and sends it if it differs.
    async fn refresh(&mut self) {
        let shared = self.handle.chitchat();
        let (known, changed) = self.read_changed(&*shared.lock().await);
        if !changed && self.last_view_inputs.as_ref() == Some(&known) {
            return;
        }
        self.transport.validator().set_held(known.keys().cloned().collect());
        self.peers =
            known.iter().filter(|(_, live)| **live).filter_map(|(id, _)| self.peer(id)).collect();
        let node = self.settings.node.clone();
        let generation = self.settings.generation;
        let states = &self.states;
        let target_indexes = &self.target_indexes;
        let read = |view: &NodeView| NodeView {
            target_index: target_indexes.get(view.up_bitmap.index_id).cloned(),
            ..view.clone()
        };
        let own = Incarnation { node, generation, view: read(self.local.view()) };
        let others = known.iter().filter_map(|(id, live)| {
            let mut view = read(states.verified(id)?);
            view.live &= *live;
            view.is_direct = view.live && self.liveness.is_direct(agent(id, &self.peer_keys)?.0);
            Some(Incarnation { node: id.node_id.parse().ok()?, generation: id.generation_id, view })
        });
        let mut view = self.view_builder.view(std::iter::once(own).chain(others), BootClock.now());
        self.trust.filter(
            &mut view,
            &self.settings.node,
            &self.peer_keys.directors,
            BootClock.now(),
        );
        for node in self.oversized.nodes() {
            view.nodes.entry(node.clone()).or_default().is_oversized = true;
        }
        self.last_view_inputs = Some(known);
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
    fn max_observations(&self) -> usize {
        let count = |node: &NodeView| node.observations.len() + node.up_bitmap.count();
        self.view.borrow().nodes.values().map(count).max().unwrap_or_default()
    }

    /// Verifies changed node states and drops vanished ones. Returns all peer incarnations with
    /// their liveness, and whether any state changed.
    fn read_changed(&mut self, chitchat: &Chitchat) -> (BTreeMap<ChitchatId, bool>, bool) {
        self.read_counters(chitchat);
        let states = chitchat.node_states();
        self.states.retain(|id| states.contains_key(id));
        let mut known = BTreeMap::new();
        let mut changed = false;
        for (id, state) in
            states.iter().filter(|(id, _)| *id.node_id != *self.settings.node.as_str())
        {
            known.insert(id.clone(), is_live(id, &self.peer_keys, &self.liveness));
            let GossipPeers { keys, directors, max_keys, .. } = &*self.peer_keys;
            let limited = id
                .node_id
                .parse()
                .ok()
                .filter(|name| keys.names.contains_key(name) && !directors.contains(name));
            let max_keys = if limited.is_some() { *max_keys } else { keys::MAX_KEYS };
            // A skipped state is read by a later refresh, so the last change is never lost.
            if let Some(name) = limited
                && self.states.is_new(id, state)
                && !self.trust.may_read(name, || size(state), BootClock.now())
            {
                continue;
            }
            let change = self.states.poll(&self.settings.cluster_id, keys, (id, state), max_keys);
            changed |= change != StateChange::Unchanged;
            if let StateChange::First(Some(key)) = change {
                tracing::warn!(
                    node = %id.node_id,
                    key,
                    "unknown gossip key, possibly from a newer version"
                );
            }
        }
        (known, changed)
    }

    /// A peer's registered address (not the gossiped one) and whether it is a director.
    fn peer(&self, id: &ChitchatId) -> Option<(SocketAddr, bool)> {
        let peer_key = PeerKey::by_name(&id.node_id, &self.peer_keys.keys)?;
        Some((peer_key.addr, self.peer_keys.directors.contains(&id.node_id.parse().ok()?)))
    }

    /// Announces the shutdown, so that peers need not wait for their failure detectors.
    async fn leave(mut self) -> Result<(), GossipError> {
        let interval = self.settings.interval;
        let goodbye = async move {
            let mut entries = self.local.entries().clone();
            entries.insert(keys::BYE.to_owned(), String::new());
            self.publish_entries(entries).await;
            self.push_to_peers();
            // Peers take the delta only after a round trip, for which one interval is enough. Their
            // next round repeats it.
            tokio::time::sleep(interval.min(LEAVE_TIMEOUT / 2)).await;
            self.handle.shutdown().await
        };
        match timeout(LEAVE_TIMEOUT, goodbye).await {
            Ok(end) => end.map_err(|error| GossipError::Stopped(error.into())),
            // The process exits anyway, and failure detectors will notice.
            Err(_) => Ok(()),
        }
    }

    /// Republishes this node's state if it was overwritten, and refetches states that stay
    /// unverifiable.
    async fn repair_states(&mut self) {
        if !self.handle.with_chitchat(|chitchat| self.local.is_intact(chitchat)).await {
            tracing::warn!("another member overwrote this node's gossip state, republishing it");
            self.publish_entries(self.local.entries().clone()).await;
        }
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        for id in self.states.overdue(|id| is_live(id, &self.peer_keys, &self.liveness)) {
            tracing::warn!(
                node = %id.node_id,
                "a node's gossip state has had no valid signature for a while, keeping the last \
                 valid one"
            );
            self.transport.validator().distrust(&id);
            clear_node_state(&mut chitchat, &id);
            self.exchange_now(id.gossip_advertise_addr);
        }
        self.enforce_size_limits(&mut chitchat);
    }

    /// Measures each node's state and clears those above the size limit.
    fn enforce_size_limits(&mut self, chitchat: &mut Chitchat) {
        let mut validation = self.transport.validator();
        let mut held = BTreeMap::<String, usize>::new();
        let mut oversized = Vec::new();
        let share = validation.state_budget();
        for (id, state) in chitchat.node_states() {
            let size = size(state);
            if size > share && *id.node_id != *self.settings.node.as_str() {
                oversized.push(id.clone());
            }
            *held.entry(id.node_id.to_string()).or_default() += size;
        }
        let found: BTreeSet<NodeName> =
            validation.record_sizes(&held).iter().filter_map(|name| name.parse().ok()).collect();
        drop(validation);
        if self.oversized.poll(&found) {
            self.last_view_inputs = None;
        }
        for id in oversized {
            tracing::warn!(
                node = %id.node_id,
                "a node's gossip state exceeds the size limit, fetching it again"
            );
            clear_node_state(chitchat, &id);
        }
    }

    /// Gives the validator this node's counters, and advances the heartbeat if peers report a
    /// higher one.
    async fn sync_counters(&mut self) {
        let shared = self.handle.chitchat();
        let mut chitchat = shared.lock().await;
        let mut validation = self.transport.validator();
        let own = chitchat.self_node_state();
        if let Some(heartbeat) = validation.overtaken() {
            raise_heartbeat(own, heartbeat);
        }
        validation.set_own_counters(self.local.version(), own.heartbeat().into());
    }
}

fn raise_heartbeat(own: &mut chitchat::NodeState, count: u64) {
    if let Ok(heartbeat) = Heartbeat::deserialize(&mut &count.to_le_bytes()[..]) {
        own.try_set_heartbeat(heartbeat);
    }
}

/// `None` if the node is not a member.
fn agent(id: &ChitchatId, peers: &GossipPeers) -> Option<AgentId> {
    Some((PeerKey::by_name(&id.node_id, &peers.keys)?.id, id.generation_id))
}

fn is_live(id: &ChitchatId, peers: &GossipPeers, liveness: &Liveness) -> bool {
    agent(id, peers).is_some_and(|agent| liveness.is_live(agent))
}

/// The bytes that chitchat holds for a state.
fn size(state: &chitchat::NodeState) -> usize {
    let entries = state.key_values_including_deleted();
    entries.map(|(key, entry)| key.len() + entry.value.len() + KEY_BYTES).sum()
}

fn non_directors(peers: &GossipPeers) -> impl Iterator<Item = NodeId> {
    peers.keys.names.iter().filter(|(name, _)| !peers.directors.contains(*name)).map(|(_, id)| *id)
}

/// Chooses push recipients: directors first, because they eject servers and lead Raft, and
/// round-robin within each group.
fn push_targets(peers: &BTreeMap<SocketAddr, bool>, turn: usize) -> Vec<SocketAddr> {
    let rotated = |director: bool| {
        let group: Vec<SocketAddr> =
            peers.iter().filter(|(_, is)| **is == director).map(|(addr, _)| *addr).collect();
        let start = if group.is_empty() { 0 } else { turn % group.len() };
        group.clone().into_iter().cycle().skip(start).take(group.len())
    };
    rotated(true).chain(rotated(false)).take(PUSH_FANOUT).collect()
}

fn log_changes(before: &ClusterView, after: &ClusterView) {
    for (node, view) in &after.nodes {
        let was = before.nodes.get(node).is_some_and(|view| view.live);
        match (was, view.live) {
            (false, true) => tracing::info!(%node, "node is reachable"),
            (true, false) => tracing::warn!(%node, "node is unreachable"),
            (true, true) | (false, false) => {}
        }
    }
}

#[cfg(test)]
mod tests;
