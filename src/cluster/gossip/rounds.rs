//! Decides when this node starts exchanges. Pure.
//!
//! Every exchange carries two digests with an entry per member, so rounds run only while there is
//! news to spread or to fetch.

use super::timing::Timing;
use lvs_base::clock::BootInstant;
use rand::{Rng, RngExt, seq::IndexedRandom};
use std::net::SocketAddr;

#[derive(Debug, Default)]
pub(super) struct GossipRounds {
    next: BootInstant,
    rest_at: BootInstant,
}

impl GossipRounds {
    /// A state or a node's liveness has changed, or a peer has other versions.
    pub fn on_news(&mut self, timing: Timing, now: BootInstant) {
        self.next = self.next.max(now);
        self.rest_at = now + timing.spreading();
    }

    pub fn deadline(&self) -> Option<BootInstant> {
        (self.next < self.rest_at).then_some(self.next)
    }

    /// Starts a round if one is due, and returns its number of exchanges.
    pub fn take_due(&mut self, timing: Timing, now: BootInstant) -> Option<usize> {
        self.deadline().filter(|due| *due <= now)?;
        let (gap, exchanges) = timing.round();
        self.next = now + gap;
        Some(exchanges)
    }
}

/// Chooses `count` live peers, and an unreachable one as often as there are such.
pub(super) fn partners(
    (live, unreachable): (&[SocketAddr], &[SocketAddr]),
    count: usize,
    random: &mut impl Rng,
) -> Vec<SocketAddr> {
    let attempts = if live.is_empty() {
        count
    } else {
        usize::from(random.random_range(0..=live.len()) < unreachable.len())
    };
    let chosen = live.sample(random, count);
    chosen.chain(unreachable.sample(random, attempts)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::liveness::tests::{INTERVAL, address, at, members};

    /// The exchanges of ten seconds, with news at the start.
    fn exchanges(size: usize) -> usize {
        let mut rounds = GossipRounds::default();
        let timing = Timing::new(INTERVAL, &members(size));
        rounds.on_news(timing, at(0));
        (0..10_000).filter_map(|ms| rounds.take_due(timing, at(ms))).sum()
    }

    #[test]
    fn rounds_rest_once_news_has_spread() {
        assert_eq!([5, 48, 240].map(exchanges), [9; 3]);
    }

    #[test]
    fn unreachable_members_are_tried_too() {
        let all = [0, 1, 2, 3, 4].map(address);
        let random = &mut rand::rng();
        let counts = [0, 1, 5].map(|live| partners(all.split_at(live), 3, random).len());
        assert_eq!(counts, [3, 2, 3]);
    }
}
