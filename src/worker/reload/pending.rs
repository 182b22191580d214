//! A start or a reload that has yet to put its files in force. Each worker inherits it from the
//! last, so a new worker is no start, and forgets none.

use super::{io::memory::GuardMemory, precedence::Occasion};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PendingLoad {
    /// Of a reload that found no quorum. A start has none.
    pub author: Option<String>,
    /// Of the cluster file at that time. Nobody has asked for a later edit, which may be incomplete.
    pub digest: Option<String>,
    /// The cluster's revision at the first attempt.
    pub revision: Option<u64>,
}

impl PendingLoad {
    /// What the last worker has left, or else a start with the cluster file of this `digest`.
    pub fn inherit(memory: &GuardMemory, digest: Option<String>) -> Option<Self> {
        match memory.read()?.as_str() {
            "" => Some(Self { digest, ..Self::default() }),
            json => serde_json::from_str(json).ok()?,
        }
    }

    pub fn bequeath(load: Option<&Self>, memory: &GuardMemory) {
        memory.write(&serde_json::to_string(&load).expect("strings and numbers always serialise"));
    }

    /// The occasion of an attempt at this revision.
    pub fn attempt(&mut self, revision: u64) -> Occasion {
        let since = *self.revision.get_or_insert(revision);
        if self.author.is_some() { Occasion::Retry(since) } else { Occasion::Start(since) }
    }
}
