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
pub struct Backing(Arc<AtomicBool>);

impl Default for Backing {
    /// A newly elected leader has a quorum.
    fn default() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }
}

impl Backing {
    /// Sets the flag. Returns true if it changed.
    pub fn set(&self, is_backed: bool) -> bool {
        self.0.swap(is_backed, Ordering::Relaxed) != is_backed
    }

    pub fn is_backed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// True if a majority has recently acknowledged the leader, or it was elected too recently to tell.
pub fn is_backed(is_acknowledged: bool, led_for: Duration, timing: RaftTiming) -> bool {
    is_acknowledged || led_for <= timing.longest_silence(true)
}
