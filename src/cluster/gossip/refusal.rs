//! Reasons for withholding a gossip message, or part of one, from chitchat.

use lvs_base::{clock::BootInstant, repeats::Repeat};

/// Reasons up to [`Refusal::Cluster`] reject the whole message, which no correct node would send.
/// The others drop only the claims about one node, which the sender may have relayed in good faith.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("malformed or truncated message")]
    Layout,
    #[error("malformed message part")]
    Part,
    #[error("decompression failed or exceeded the size limit")]
    Packing,
    /// A counter is close to overflowing.
    #[error("a version or heartbeat is out of range")]
    Number,
    #[error("versions are out of order")]
    Order,
    #[error("a node is listed twice")]
    Twice,
    #[error("invalid key or value")]
    Text,
    #[error("gossip from another cluster")]
    Cluster,
    #[error("too many incarnations of a node")]
    Crowd,
    #[error("a version or heartbeat is far ahead of the node's own")]
    Ahead,
    /// Accepting the GC version would skip deletions that have not happened yet.
    #[error("the garbage collection version is ahead of the node's own")]
    Collected,
    #[error("a node's state exceeds the size limit")]
    Flood,
}

const REASONS: usize = Refusal::Flood as usize + 1;

/// Counts rejections and throttles logging them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Refusals {
    counts: [u64; REASONS],
    lines: [Repeat; REASONS],
}

impl Refusals {
    /// The count for one reason.
    pub fn of(&self, why: Refusal) -> u64 {
        self.counts[why as usize]
    }

    /// Counts a rejection. Returns the total if it should be logged now, at most once a minute.
    pub fn count(&mut self, why: Refusal, now: BootInstant) -> Option<u64> {
        let count = &mut self.counts[why as usize];
        *count = count.saturating_add(1);
        self.lines[why as usize].due(now).map(|_| *count)
    }
}
