//! Gossip's intervals. They stretch as the cluster grows, which keeps each node's traffic constant.

use super::trust::GossipPeers;
use std::time::Duration;

/// Clusters up to this size gossip at the full rate.
const FULL_RATE_MEMBERS: u32 = 16;
/// The exchanges that a node starts in each interval, at the full rate.
const EXCHANGES: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The interval of the timing profile: 100 ms with `lan`.
    pub interval: Duration,
    stretched: Duration,
}

impl Timing {
    pub fn new(interval: Duration, peers: &GossipPeers) -> Self {
        let members = u32::try_from(peers.keys.members.len()).unwrap_or(0).max(FULL_RATE_MEMBERS);
        let stretched = interval * members / FULL_RATE_MEMBERS;
        Self { interval, stretched }
    }

    /// The time between two rounds, and the exchanges of each.
    pub fn round(self) -> (Duration, usize) {
        if self.stretched == self.interval {
            (self.interval, EXCHANGES as usize)
        } else {
            (self.stretched / EXCHANGES, 1)
        }
    }

    /// Rounds go on for this long after the last news.
    pub fn spreading(self) -> Duration {
        self.stretched * 3
    }

    pub fn ping_period(self) -> Duration {
        self.stretched * 2
    }

    /// The time between pings to a node that is late.
    pub fn ping_retry(self) -> Duration {
        self.stretched / 2
    }

    /// A ping is evidence for this long.
    pub fn ping_lifetime(self) -> Duration {
        self.stretched * 3
    }

    /// A node that pings for this long without hearing anyone cannot receive.
    pub fn deaf_after(self) -> Duration {
        self.ping_lifetime() * 5
    }

    /// A node stays live for this long without evidence, while every node tries to reach it.
    pub fn grace(self) -> Duration {
        self.stretched * 2
    }
}
