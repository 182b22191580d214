//! Keeps a node's gossip traffic constant as the cluster grows.
//!
//! Every exchange carries two digests with an entry per member, so at a fixed rate each node's
//! traffic and CPU time would grow with the cluster. Above [`FULL_RATE_MEMBERS`], a node therefore
//! starts only a proportional share of chitchat's exchanges. Pushes of its own changes are exempt,
//! so health results reach the directors as fast as in a small cluster. Heartbeats spread more
//! slowly, so a silent node stays live for a grace period.

use chitchat::ChitchatId;
use lvs_base::clock::BootInstant;
use lvs_model::state::security::PeerKeys;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Clusters up to this size gossip at chitchat's own rate.
const FULL_RATE_MEMBERS: u32 = 16;
/// The exchanges that chitchat starts in each round.
const EXCHANGES_PER_ROUND: u32 = 3;
/// The grace period, in gaps between two exchanges. A burst of pushes makes chitchat expect frequent
/// heartbeats, and it then suspected live nodes for up to 12 gaps at 150 members (`cluster-size`).
const GRACE_GAPS: u32 = 16;

/// The mean time between the exchanges that a node starts, or `None` if there is no limit.
pub(super) fn exchange_gap(peer_keys: &PeerKeys, interval: Duration) -> Option<Duration> {
    let members = u32::try_from(peer_keys.members.len()).ok()?;
    (peer_keys.limits_gossip_rate && members > FULL_RATE_MEMBERS)
        .then(|| interval * members / (FULL_RATE_MEMBERS * EXCHANGES_PER_ROUND))
}

/// Decides which of chitchat's SYNs are sent.
#[derive(Debug, Default)]
pub struct ExchangeLimit {
    gap: Option<Duration>,
    /// The earliest time of the next exchange.
    next: Option<BootInstant>,
    /// Peers whose next SYN is exempt.
    urgent: BTreeSet<SocketAddr>,
}

impl ExchangeLimit {
    pub fn set_gap(&mut self, gap: Option<Duration>) {
        self.gap = gap;
    }

    /// Exempts the next SYN to this peer.
    pub fn expedite(&mut self, peer: SocketAddr) {
        self.urgent.insert(peer);
    }

    /// Returns true if a SYN may be sent now. chitchat sends those of a round together, so the
    /// budget that has accrued during one `interval` is kept.
    pub fn admit(&mut self, peer: SocketAddr, interval: Duration, now: BootInstant) -> bool {
        let is_urgent = self.urgent.remove(&peer);
        let Some(gap) = self.gap.filter(|_| !is_urgent) else { return true };
        let next = self.next.unwrap_or(now);
        if next > now {
            return false;
        }
        let unused = now.saturating_since(next).saturating_sub(interval);
        self.next = Some(next + unused + gap);
        true
    }
}

/// Delays chitchat's failure detector, which expects heartbeats at the full rate.
#[derive(Debug, Default)]
pub(super) struct LivenessGrace {
    /// The incarnations that count as live, with the time at which chitchat began to suspect each.
    live: BTreeMap<ChitchatId, Option<BootInstant>>,
}

impl LivenessGrace {
    /// Keeps incarnations live that chitchat has suspected for less than the grace period.
    pub fn apply(
        &mut self,
        liveness: &mut BTreeMap<ChitchatId, bool>,
        gap: Option<Duration>,
        now: BootInstant,
    ) {
        let grace = gap.unwrap_or_default() * GRACE_GAPS;
        let before = std::mem::take(&mut self.live);
        for (id, is_live) in liveness {
            let suspected = before.get(id).filter(|_| !*is_live).map(|since| since.unwrap_or(now));
            *is_live |= suspected.is_some_and(|since| now.saturating_since(since) < grace);
            if *is_live {
                self.live.insert(id.clone(), suspected);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{NodeId, PublicKey};

    const INTERVAL: Duration = Duration::from_millis(100);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(5000 + ms))
    }

    fn addr(last: u8) -> SocketAddr {
        ([10, 0, 0, last], 7400).into()
    }

    fn gap(members: u8, limits_gossip_rate: bool) -> Option<Duration> {
        let members = (0..members).map(|n| (NodeId(n.into()), (addr(n), PublicKey([n; 32]))));
        let members = members.collect();
        exchange_gap(&PeerKeys { members, limits_gossip_rate, ..PeerKeys::default() }, INTERVAL)
    }

    /// The SYNs sent in 100 rounds.
    fn exchanges(gap: Option<Duration>) -> usize {
        let mut limit = ExchangeLimit::default();
        limit.set_gap(gap);
        let syns = (0..100).flat_map(|round| [1, 2, 3].map(|peer| (addr(peer), at(round * 100))));
        syns.filter(|(peer, now)| limit.admit(*peer, INTERVAL, *now)).count()
    }

    #[test]
    fn small_and_mixed_clusters_are_not_limited() {
        assert_eq!([gap(16, true), gap(150, false)], [None, None]);
        assert_eq!(exchanges(None), 300);
    }

    #[test]
    fn digest_entries_per_second_stay_constant() {
        for members in [20, 30, 80, 150, 250] {
            let entries = exchanges(gap(members, true)) * usize::from(members);
            assert!((4600..=5100).contains(&entries), "{members}: {entries}");
        }
    }

    #[test]
    fn a_push_is_exempt_once() {
        let mut limit = ExchangeLimit::default();
        limit.set_gap(gap(150, true));
        assert!(limit.admit(addr(1), INTERVAL, at(0)));
        limit.expedite(addr(2));
        let sent = [3, 2, 2].map(|peer| limit.admit(addr(peer), INTERVAL, at(1)));
        assert_eq!(sent, [false, true, false]);
    }

    #[test]
    fn a_suspected_node_stays_live_for_the_grace_period() {
        let id = ChitchatId::new("r1", 1, addr(1));
        let run = |gap, steps: &[(u64, bool)]| {
            let mut grace = LivenessGrace::default();
            let step = |&(ms, is_live)| {
                let mut liveness = BTreeMap::from([(id.clone(), is_live)]);
                grace.apply(&mut liveness, gap, at(ms));
                liveness[&id]
            };
            steps.iter().map(step).collect::<Vec<_>>()
        };
        let steps =
            [(0, false), (100, true), (200, false), (1799, false), (1800, false), (1900, false)];
        assert_eq!(run(Some(INTERVAL), &steps), [false, true, true, true, false, false]);
        assert_eq!(run(None, &steps), [false, true, false, false, false, false]);
    }
}
