//! The state that the relay's task shares with the requests of other directors, and with moves.

use super::{
    groups::Cached,
    relayed::{OpenEntries, Relayed},
    transits::GroupNames,
};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use lvs_kernel::{ConnectionList, SyncEntry, SyncedConnection, io::RelayDaemons};
use lvs_model::{GroupMode, NodeName, Protocol, state::ClusterState};
use std::{
    io,
    mem::take,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::Notify;

/// Room for the templates of 100,000 clients that change their server within a second.
const MAX_MOVED_BYTES: usize = 4 << 20;

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Relay {
    me: NodeName,
    shared: Arc<Mutex<Shared>>,
    has_moved: Arc<Notify>,
}

#[derive(Default)]
struct Shared {
    /// `None` while the relay does not run.
    daemons: Option<Arc<RelayDaemons>>,
    relayed: Cached<Relayed>,
    open: OpenEntries,
    /// The entries of templates whose client has another server now.
    moved: Vec<u8>,
    /// The groups whose entries have reached this kernel.
    heard: GroupNames,
}

impl Relay {
    pub fn new(me: NodeName) -> Self {
        Self { me, shared: Arc::default(), has_moved: Arc::default() }
    }

    /// Starts afresh, with these daemons or with none.
    pub fn reset(&self, daemons: Option<Arc<RelayDaemons>>) {
        *self.shared() = Shared { daemons, ..Shared::default() };
    }

    /// The connections that it covers. There are none while it does not run.
    pub fn relayed(&self, state: &Arc<ClusterState>) -> Arc<Relayed> {
        let mut shared = self.shared();
        if shared.daemons.is_none() {
            return Arc::default();
        }
        shared.relayed.get(state, || Relayed::new(state, &self.me)).clone()
    }

    /// Returns true if it is known to keep the kernel's entries of these groups up to date.
    pub fn delivers(&self, groups: &GroupNames) -> bool {
        groups.is_subset(&self.shared().heard)
    }

    /// Takes another director's entries.
    pub async fn receive(&self, state: &Arc<ClusterState>, entries: &[u8]) -> io::Result<()> {
        let relayed = self.relayed(state);
        let mut for_kernel = Vec::with_capacity(entries.len());
        let Some(daemons) = self.shared().daemons.clone() else { return Ok(()) };
        let now = BootClock.now();
        for entry in SyncEntry::all(entries) {
            let connection = entry.connection();
            let address = entry.table_address();
            let Some(group) = relayed.movable.group_of(address, &connection) else { continue };
            let is_udp_flow = connection.protocol == Protocol::Udp && !connection.is_template();
            let mut shared = self.shared();
            let has_moved = !entry.has_options()
                && relayed.keeps(group, &connection)
                && shared.open.update(group, connection, now);
            if relayed.served.contains(group) {
                continue;
            }
            // A UDP flow is never active, but changes its server when that leaves the pool.
            if is_udp_flow {
                for_kernel.extend(entry.activated());
            }
            for_kernel.extend_from_slice(entry.bytes());
            shared.heard.insert(group.clone());
            // With anycast, each director chooses a client's server by itself.
            if has_moved
                && state.rules.mode_of(group) != GroupMode::Anycast
                && shared.moved.len() < MAX_MOVED_BYTES
            {
                shared.moved.extend_from_slice(entry.bytes());
                self.has_moved.notify_one();
            }
        }
        daemons.write(&for_kernel).await
    }

    /// Waits for templates that need to be replaced in the kernel. Cancel-safe.
    pub async fn moved_templates(&self) -> Vec<u8> {
        self.has_moved.notified().await;
        take(&mut self.shared().moved)
    }

    /// Remembers the listed templates, and the connections that have to wait for a takeover.
    pub async fn remember(
        &self,
        state: &Arc<ClusterState>,
        list: ConnectionList,
    ) -> ConnectionList {
        let relay = self.clone();
        let relayed = self.relayed(state);
        blocking(move || {
            let now = BootClock.now();
            for entry in &list.entries {
                let group = relayed.movable.group_of(entry.ends[1].ip(), entry);
                if let Some(group) = group.filter(|group| relayed.keeps(group, entry)) {
                    relay.shared().open.update(group, entry.clone(), now);
                }
            }
            list
        })
        .await
    }

    pub fn take_waiting(
        &self,
        state: &Arc<ClusterState>,
        groups: &GroupNames,
    ) -> Vec<SyncedConnection> {
        let served = groups & &self.relayed(state).served;
        self.shared().open.take(&served, BootClock.now())
    }

    pub fn prune(&self, relayed: &Relayed) {
        self.shared().open.prune(relayed, BootClock.now());
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
