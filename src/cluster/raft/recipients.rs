//! The recipients of the leader's next heartbeat.

use lvs_model::NodeId;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

/// Set by the heartbeat task and read by each peer's client. Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Recipients(Arc<Mutex<Option<BTreeSet<NodeId>>>>);

impl Recipients {
    /// Restricts heartbeats to these nodes; `None` means all.
    pub fn set(&self, recipients: Option<BTreeSet<NodeId>>) {
        *self.0.lock().expect("the lock is not poisoned") = recipients;
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.0
            .lock()
            .expect("the lock is not poisoned")
            .as_ref()
            .is_none_or(|recipients| recipients.contains(&id))
    }
}
