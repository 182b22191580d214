//! The state that the relay's task shares with the requests of other directors, and with moves.

use super::{
    groups::Cached,
    relayed::{OpenEntries, Relayed},
    transits::GroupNames,
};
use lvs_base::clock::{BootClock, Clock};
use lvs_dataplane::kernel::{SyncEntry, SyncedConnection, io::RelayDaemons};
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
    /// The connections of served groups, until this director takes one over.
    waiting: OpenEntries,
    /// The persistence templates that the kernel has got.
    templates: OpenEntries,
    /// The entries of those whose client has another server now.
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
        let daemons = {
            let now = BootClock.now();
            let mut shared = self.shared();
            for entry in SyncEntry::all(entries) {
                let Some(group) = relayed.group_of(entry) else { continue };
                let connection = entry.connection();
                if relayed.served.contains(group) {
                    if !entry.has_options() {
                        shared.waiting.update(group, connection, now);
                    }
                    continue;
                }
                // A UDP flow is never active, but changes its server when that leaves the pool.
                if connection.protocol == Protocol::Udp && !connection.is_template() {
                    for_kernel.extend(entry.activated());
                }
                for_kernel.extend_from_slice(entry.bytes());
                shared.heard.insert(group.clone());
                // With anycast, each director chooses a client's server by itself.
                if connection.is_template()
                    && !entry.has_options()
                    && shared.templates.update(group, connection, now)
                    && state.rules.mode_of(group) != GroupMode::Anycast
                    && shared.moved.len() < MAX_MOVED_BYTES
                {
                    shared.moved.extend_from_slice(entry.bytes());
                    self.has_moved.notify_one();
                }
            }
            shared.daemons.clone()
        };
        match daemons {
            Some(daemons) if !for_kernel.is_empty() => daemons.write(&for_kernel).await,
            Some(_) | None => Ok(()),
        }
    }

    /// Waits for templates that need to be replaced in the kernel. Cancel-safe.
    pub async fn moved_templates(&self) -> Vec<u8> {
        self.has_moved.notified().await;
        take(&mut self.shared().moved)
    }

    /// Remembers the listed templates, and the connections that have to wait for a takeover.
    pub fn remember(&self, state: &Arc<ClusterState>, connections: &[SyncedConnection]) {
        let relayed = self.relayed(state);
        let now = BootClock.now();
        for connection in connections {
            let Some(group) = relayed.group_of_listed(connection) else { continue };
            if relayed.served.contains(group) {
                self.shared().waiting.update(group, connection.clone(), now);
            } else if connection.is_template() {
                self.shared().templates.update(group, connection.clone(), now);
            }
        }
    }

    pub fn take_waiting(&self, groups: &GroupNames) -> Vec<SyncedConnection> {
        self.shared().waiting.take(groups, BootClock.now())
    }

    pub fn prune(&self, state: &Arc<ClusterState>) {
        let relayed = self.relayed(state);
        let mut shared = self.shared();
        shared.waiting.prune(&relayed.served, BootClock.now());
        shared.templates.prune(&relayed.groups, BootClock.now());
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
