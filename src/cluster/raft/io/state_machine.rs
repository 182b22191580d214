//! openraft's state machine: applies committed changes, publishes the state, and builds and
//! installs snapshots.

use super::{acting_state::ActingState, disk::StoredSnapshot, log_store::LogStore};
use crate::{
    raft::{
        message::MAX_SNAPSHOT_BYTES,
        types::{AppliedEntry, LogId, RaftLogEntry, SnapshotMeta, StoredMembership, TypeConfig},
    },
    rpc::PublishedState,
};
use futures_util::{Stream, TryStreamExt};
use lvs_base::{clock::process_cpu_us, tasks::blocking};
use lvs_model::{
    Event, NodeId,
    codec::{self, CodecError},
    packed,
    state::{ClusterState, Command, EventBaseline},
};
use openraft::{
    EntryPayload, OptionalSend,
    alias::SnapshotOf,
    entry::RaftEntry,
    storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot},
};
use ring::digest::{Context, SHA256};
use std::{
    io,
    sync::{Arc, Mutex},
};
use tokio::sync::{broadcast, watch};

/// The snapshot version at level 1. It rises with the level.
pub const VERSION: u16 = 14;
/// Capacity of the event channel, in chunks. Many are applied at once at startup; the oldest are
/// dropped.
const EVENT_CAPACITY: usize = 64;
/// Entries applied per publication. Each publication copies the state if a reader still holds the
/// last one.
const CHUNK: usize = 64;

/// True if this version can install the snapshot. Check first: openraft stops permanently on a bad
/// one.
pub fn is_readable(data: &[u8]) -> bool {
    decode(data).is_ok()
}

/// Encodes a snapshot at the state's own level.
pub fn encode(state: &ClusterState) -> Result<Vec<u8>, CodecError> {
    packed::pack_at(&(state.level.format(VERSION), state), state.level, MAX_SNAPSHOT_BYTES)
}

/// Decodes a snapshot of any supported level.
pub fn decode(data: &[u8]) -> io::Result<ClusterState> {
    let (version, state): (u16, ClusterState) =
        packed::unpack(data, MAX_SNAPSHOT_BYTES).map_err(io::Error::other)?;
    let level = packed::level_of(data);
    if version != level.format(VERSION) || state.level != level {
        return Err(io::Error::other(format!(
            "the snapshot is inconsistent: its header has level {level} and format {version}, and \
             its state has level {}",
            state.level
        )));
    }
    Ok(state)
}

/// The state with its log position and membership.
#[derive(Debug, Default)]
pub struct AppliedState {
    pub(in crate::raft) meta: SnapshotMeta,
    /// The last command that has changed the configuration or drains since the snapshot.
    pub(in crate::raft) last_change: Option<LogId>,
    /// The same for members, credentials and other settings of the cluster.
    pub(in crate::raft) last_administration: Option<LogId>,
    /// The end of that snapshot, which may hide a command. A recovery's own snapshot hides none.
    pub(in crate::raft) hidden_until: Option<LogId>,
    pub state: Arc<ClusterState>,
}

impl AppliedState {
    /// The last entry that may have changed the configuration or an override by a command.
    pub fn last_possible_change(&self) -> Option<u64> {
        self.last_change.or(self.hidden_until).map(|entry| entry.index)
    }

    /// The same for the other settings of the cluster.
    pub(in crate::raft) fn last_possible_administration(&self) -> Option<u64> {
        self.last_administration.or(self.hidden_until).map(|entry| entry.index)
    }

    /// The index of the last applied entry.
    pub fn index(&self) -> u64 {
        self.meta.last_log_id.map_or(0, |id| id.index)
    }

    /// Encodes the state as a snapshot. Fails if it is too long.
    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        encode(&self.state)
    }

    /// A hash of the state. Builds agree on it, since they encode the state alike at its level.
    pub fn hash(&self) -> Option<u64> {
        let mut hasher = io::BufWriter::new(Hasher(Context::new(&SHA256)));
        codec::write_at(&*self.state, self.state.level, &mut hasher).ok()?;
        let digest = hasher.into_inner().ok()?.0.finish();
        digest.as_ref().first_chunk().map(|bytes| u64::from_be_bytes(*bytes))
    }
}

struct Hasher(Context);

impl io::Write for Hasher {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// openraft with this state machine.
pub type OpenRaft = openraft::Raft<TypeConfig, StateMachine>;

/// Gets the old state and the one that is about to replace it. It may block.
type ReplacementHook = Arc<dyn Fn(&AppliedState, &ClusterState) + Send + Sync>;

/// The replicated state and its snapshots.
pub struct StateMachine {
    applied: Option<LogId>,
    last_change: Option<LogId>,
    last_administration: Option<LogId>,
    hidden_until: Option<LogId>,
    membership: StoredMembership,
    state: Arc<ClusterState>,
    acting: ActingState,
    publish: watch::Sender<PublishedState>,
    positioned: watch::Sender<Arc<AppliedState>>,
    events: broadcast::Sender<Arc<Vec<Event>>>,
    snapshots: Snapshots,
    on_replacement: Option<ReplacementHook>,
}

/// Saves snapshots to disk and caches the newest.
#[derive(Clone)]
struct Snapshots {
    log: LogStore,
    newest: Arc<Mutex<Option<StoredSnapshot>>>,
}

impl Snapshots {
    async fn save(&self, snapshot: StoredSnapshot) -> io::Result<()> {
        self.log.save_snapshot(&snapshot).await?;
        let mut newest = self.newest.lock().expect("the lock is not poisoned");
        let older = newest
            .as_ref()
            .is_none_or(|newest| newest.meta.last_log_id <= snapshot.meta.last_log_id);
        if older {
            *newest = Some(snapshot);
        }
        Ok(())
    }
}

impl StateMachine {
    /// Starts with an empty state. openraft then installs the stored snapshot and applies the
    /// committed entries.
    pub fn new(
        log: LogStore,
        stored: Option<StoredSnapshot>,
    ) -> (Self, watch::Receiver<PublishedState>) {
        let (publish, published) = watch::channel(PublishedState::default());
        let (events, _) = broadcast::channel(EVENT_CAPACITY);
        let snapshots = Snapshots { log, newest: Arc::new(Mutex::new(stored)) };
        let membership = StoredMembership::default();
        (
            Self {
                applied: None,
                last_change: None,
                last_administration: None,
                hidden_until: None,
                membership,
                state: Arc::default(),
                acting: ActingState::default(),
                publish,
                positioned: watch::Sender::default(),
                events,
                snapshots,
                on_replacement: None,
            },
            published,
        )
    }

    /// Calls `hook` before a snapshot replaces the state.
    pub(in crate::raft) fn on_replacement(
        self,
        hook: impl Fn(&AppliedState, &ClusterState) + Send + Sync + 'static,
    ) -> Self {
        Self { on_replacement: Some(Arc::new(hook)), ..self }
    }

    /// A separate channel for the one task that must run first after a change. Tasks run in the
    /// order in which they are woken, and a shared `watch` wakes its receivers in any order.
    pub(in crate::raft) fn acting_state(&self) -> ActingState {
        self.acting.clone()
    }

    /// The state with its log position.
    pub fn positioned_state(&self) -> watch::Receiver<Arc<AppliedState>> {
        self.positioned.subscribe()
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Events from entries applied from now on. A slow receiver misses the oldest.
    pub fn events(&self) -> broadcast::Receiver<Arc<Vec<Event>>> {
        self.events.subscribe()
    }

    /// Applies an entry and appends its events to `events`.
    fn apply_entry(
        &mut self,
        entry: RaftLogEntry,
        events: &mut Vec<Event>,
    ) -> Result<AppliedEntry, CodecError> {
        let id = entry.log_id();
        self.applied = Some(id);
        let before = self.state.revision;
        let result = match entry.payload {
            EntryPayload::Blank => Ok(None),
            EntryPayload::Normal(packed) => {
                let written = packed.command()?;
                let change = written.plain();
                self.note_change(&change, id);
                let before = EventBaseline::capture(&self.state, &change).with_reason_of(&written);
                let state = Arc::make_mut(&mut self.state);
                let result = match packed.origin() {
                    Some(origin) => state.apply_from(origin, &written),
                    None => state.apply(&written),
                };
                if let (Ok(_), Some(origin)) = (&result, packed.origin()) {
                    events.extend(before.events(&self.state, id.index, origin));
                }
                tracing::debug!(
                    index = id.index,
                    %change,
                    refused = ?result.as_ref().err(),
                    cpu_us = process_cpu_us(),
                    "change applied"
                );
                result
            }
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(id), membership);
                Ok(None)
            }
        };
        let revision = self.state.revision;
        Ok(AppliedEntry { index: id.index, revision, changed: revision != before, result })
    }

    fn note_change(&mut self, change: &Command, id: LogId) {
        match change {
            Command::Revise(revise) if !revise.note.is_by_command() => {}
            Command::Apply { .. }
            | Command::Edit { .. }
            | Command::Revise(_)
            | Command::Maintenance { .. }
            | Command::MaintenanceOfSeveral { .. }
            | Command::NodeLabels { .. }
            | Command::NodeMaintenance { .. } => self.last_change = Some(id),
            Command::Verdicts(_)
            | Command::DrainsEnded { .. }
            | Command::DrainsCut(_)
            | Command::ServerExpired(_)
            | Command::FileRecorded { .. } => {}
            _ => self.last_administration = Some(id),
        }
    }

    fn publish(&self) {
        self.acting.set_committed(&self.state);
        let applied = self.applied.as_ref().map_or(0, |id| id.index);
        let voters = self.membership.membership().voter_ids().map(NodeId).collect();
        self.publish.send_replace(PublishedState { state: self.state.clone(), applied, voters });
        self.positioned.send_replace(Arc::new(AppliedState {
            meta: self.meta(),
            last_change: self.last_change,
            last_administration: self.last_administration,
            hidden_until: self.hidden_until,
            state: self.state.clone(),
        }));
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = StateSnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunks = entries.try_ready_chunks(CHUNK);
        while let Some(chunk) = chunks.try_next().await.map_err(|error| error.1)? {
            let mut results = Vec::with_capacity(chunk.len());
            let mut events = Vec::new();
            for (entry, responder) in chunk {
                results.push((
                    self.apply_entry(entry, &mut events).map_err(io::Error::other)?,
                    responder,
                ));
            }
            // Publish before responding and before sending events, so that the kernel is updated
            // first.
            self.publish();
            if !events.is_empty() {
                // There may be no receiver.
                let _ = self.events.send(Arc::new(events));
            }
            for (result, responder) in results {
                if let Some(responder) = responder {
                    responder.send(result);
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateSnapshotBuilder {
        StateSnapshotBuilder {
            meta: self.meta(),
            state: self.state.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: Vec<u8>,
    ) -> Result<(), io::Error> {
        let state = Arc::new(decode(&data)?.deduplicated());
        if let Some(hook) = self.on_replacement.clone() {
            let old = self.positioned.borrow().clone();
            let new = state.clone();
            blocking(move || hook(&old, &new)).await;
        }
        self.snapshots.save(StoredSnapshot { meta: meta.clone(), data }).await?;
        self.applied = meta.last_log_id;
        self.last_change = None;
        self.last_administration = None;
        // A recovery's snapshot ends with its membership.
        self.hidden_until =
            meta.last_log_id.filter(|end| Some(*end) != *meta.last_membership.log_id());
        self.membership = meta.last_membership.clone();
        self.state = state;
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, Vec<u8>>>, io::Error> {
        let newest = self.snapshots.newest.lock().expect("the lock is not poisoned").clone();
        Ok(newest.map(|snapshot| Snapshot { meta: snapshot.meta, snapshot: snapshot.data }))
    }
}

/// Builds a snapshot of a state.
pub struct StateSnapshotBuilder {
    meta: SnapshotMeta,
    state: Arc<ClusterState>,
    snapshots: Snapshots,
}

impl RaftSnapshotBuilder<TypeConfig> for StateSnapshotBuilder {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, Vec<u8>>, io::Error> {
        let data = encode(&self.state).map_err(io::Error::other)?;
        self.snapshots.save(StoredSnapshot { meta: self.meta.clone(), data: data.clone() }).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: data })
    }
}
