//! The flag in a leader's messages that says whether it has a quorum.

use super::timing::RaftTiming;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Set by the heartbeat task and read by each peer's client. Clones share state.
#[derive(Clone, Debug)]
pub struct QuorumFlag(Arc<AtomicBool>);

impl Default for QuorumFlag {
    /// A newly elected leader has a quorum.
    fn default() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }
}

impl QuorumFlag {
    /// Sets the flag. Returns true if it changed.
    pub fn set(&self, has_quorum: bool) -> bool {
        self.0.swap(has_quorum, Ordering::Relaxed) != has_quorum
    }

    pub fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// True if a majority has recently acknowledged the leader, or it was elected too recently to tell.
pub fn has_quorum(is_acknowledged: bool, led_for: Duration, timing: RaftTiming) -> bool {
    is_acknowledged || led_for <= timing.contact_timeout(true)
}
