//! Batched renewals: one request per voter renews all of a node's leases. Computes the batch id and
//! counts the responses.

use super::{
    majority_of_each,
    message::{BatchId, HolderIncarnation, Round},
};
use lvs_base::clock::BootInstant;
use lvs_model::{LeaseMembership, NodeId, VipName, verdict::stable_hash};
use std::{collections::VecDeque, net::IpAddr, time::Duration};

/// A holder renews every ttl/4, and a request is useless after one ttl.
const MAX_OPEN_REQUESTS: usize = 4;

/// Hashes a node's leases into a `BatchId`. Add them in order of group name.
#[derive(Clone, Debug, Default)]
pub struct BatchHasher(Vec<u8>);

impl BatchHasher {
    /// Adds a lease with the addresses that its holder requests.
    pub fn add<'a>(
        &mut self,
        group: &VipName,
        incarnation: HolderIncarnation,
        addresses: impl Iterator<Item = &'a IpAddr>,
    ) {
        // The encoding is unambiguous: names contain no NUL, and the family tag gives an address's
        // length.
        self.0.extend(group.as_str().as_bytes());
        self.0.push(0);
        self.0.extend(incarnation.to_be_bytes());
        for address in addresses {
            match address {
                IpAddr::V4(address) => self.0.extend([&[4][..], &address.octets()].concat()),
                IpAddr::V6(address) => self.0.extend([&[6][..], &address.octets()].concat()),
            }
        }
        self.0.push(0);
    }

    pub fn id(&self) -> BatchId {
        stable_hash(&self.0)
    }
}

/// A batch request that voters may still answer.
#[derive(Clone, Debug)]
struct BatchRound {
    round: Round,
    t0: BootInstant,
    ttl: Duration,
    renewed: Vec<NodeId>,
    is_won: bool,
    /// A voter did not recognise the batch id.
    is_unknown: bool,
}

/// A node's open batch requests.
#[derive(Clone, Debug, Default)]
pub struct BatchRounds {
    open: VecDeque<BatchRound>,
    /// Remaining renewals to send per group because a voter did not recognise the batch.
    skips_left: u32,
    /// Current backoff, in renewals. Doubles with each unrecognised batch.
    backoff: u32,
}

/// Backoff limit, in renewals. Keeps the cost low if a voter never recognises the batch.
const MAX_BACKOFF: u32 = 16;

impl BatchRounds {
    /// Discards the open requests. Call this when the voters change.
    pub fn clear(&mut self) {
        self.open.clear();
    }

    /// Returns true if the renewal that is now due may be batched. Counts the backoff down.
    pub fn may_batch(&mut self) -> bool {
        let allowed = self.skips_left == 0;
        self.skips_left = self.skips_left.saturating_sub(1);
        allowed
    }

    /// Opens a request. `now` must be read before it is sent.
    pub fn start(&mut self, round: Round, ttl: Duration, now: BootInstant) {
        if self.open.back().is_some_and(|last| last.is_won && !last.is_unknown) {
            self.backoff = 0;
        }
        let oldest =
            if self.open.len() >= MAX_OPEN_REQUESTS { self.open.pop_front() } else { None };
        let mut renewed = oldest.map_or_default(|request| request.renewed);
        renewed.clear();
        self.open.push_back(BatchRound {
            round,
            t0: now,
            ttl,
            renewed,
            is_won: false,
            is_unknown: false,
        });
    }

    /// Counts a voter's renewal. Returns the request's send time and ttl when it first reaches a
    /// majority of every voter set.
    pub fn record_renewed(
        &mut self,
        by: NodeId,
        round: Round,
        membership: &LeaseMembership,
    ) -> Option<(BootInstant, Duration)> {
        let request = self.open(round).filter(|request| !request.is_won)?;
        if !request.renewed.contains(&by) {
            request.renewed.push(by);
        }
        if !majority_of_each(&membership.voters, |voter| request.renewed.contains(voter)) {
            return None;
        }
        request.is_won = true;
        Some((request.t0, request.ttl))
    }

    /// Finds an open request. Ignores it if a later one is won, since that lease ends later.
    fn open(&mut self, round: Round) -> Option<&mut BatchRound> {
        let place = self.open.iter().position(|request| request.round == round)?;
        let is_over = self.open.iter().skip(place + 1).any(|later| later.is_won);
        self.open.get_mut(place).filter(|_| !is_over)
    }

    /// Handles `NotRenewed`: the next renewals go per group, so that the voter learns every lease.
    pub fn record_not_renewed(&mut self, round: Round) {
        let Some(request) = self.open(round) else { return };
        if !std::mem::replace(&mut request.is_unknown, true) {
            self.backoff = (self.backoff * 2).clamp(1, MAX_BACKOFF);
            self.skips_left = self.backoff;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    const TTL: Duration = Duration::from_millis(300);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(ms))
    }

    fn voters(sets: &[&[u64]]) -> LeaseMembership {
        let voters = sets.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect();
        LeaseMembership { voters, ..LeaseMembership::default() }
    }

    fn id(leases: &[(&str, HolderIncarnation, &[&str])]) -> BatchId {
        let mut content = BatchHasher::default();
        for (group, incarnation, addresses) in leases {
            let addresses: Vec<IpAddr> =
                addresses.iter().map(|address| address.parse().unwrap()).collect();
            content.add(&group.parse().unwrap(), *incarnation, addresses.iter());
        }
        content.id()
    }

    #[test]
    fn any_difference_changes_batch_id() {
        let some: [&[(&str, HolderIncarnation, &[&str])]; 7] = [
            &[],
            &[("a", 1, &["192.0.2.1", "192.0.2.2"])],
            &[("a", 2, &["192.0.2.1", "192.0.2.2"])],
            &[("a", 1, &["192.0.2.1"])],
            &[("a", 1, &["192.0.2.1"]), ("b", 1, &["192.0.2.2"])],
            &[("a", 1, &["192.0.2.1"]), ("b", 1, &[])],
            &[("a", 1, &["2001:db8::1"])],
        ];
        assert_eq!(some.map(id).into_iter().collect::<BTreeSet<_>>().len(), some.len());
        assert_eq!(id(some[4]), id(some[4]));
    }

    #[test]
    fn joint_majority_renews_once_from_send_time() {
        let mut rounds = BatchRounds::default();
        let joint = voters(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        rounds.start(7, TTL, at(0));
        rounds.start(8, TTL, at(75));
        assert_eq!(
            [1, 2, 2].map(|voter| rounds.record_renewed(NodeId(voter), 7, &joint)),
            [None; 3],
            "half of four is no majority"
        );
        assert_eq!(rounds.record_renewed(NodeId(3), 7, &joint), Some((at(0), TTL)));
        assert_eq!(rounds.record_renewed(NodeId(4), 7, &joint), None, "already won");
        assert_eq!(
            [1, 2, 4].map(|voter| rounds.record_renewed(NodeId(voter), 8, &joint)),
            [None, None, Some((at(75), TTL))]
        );
        assert_eq!(
            [1, 2, 3].map(|voter| rounds.record_renewed(NodeId(voter), 7, &joint)),
            [None; 3],
            "a later round is won"
        );
        rounds.start(9, TTL, at(150));
        rounds.clear();
        assert_eq!(
            [1, 2, 3].map(|voter| rounds.record_renewed(NodeId(voter), 9, &joint)),
            [None; 3],
            "the voters changed"
        );
    }

    #[test]
    fn unrecognised_batch_backs_off() {
        let mut rounds = BatchRounds::default();
        let mut request = Vec::new();
        for round in 0..80 {
            if rounds.may_batch() {
                request.push(round);
                rounds.start(round, TTL, at(75 * round));
                rounds.record_not_renewed(round);
                rounds.record_not_renewed(round);
            }
        }
        assert_eq!(request, [0, 2, 5, 10, 19, 36, 53, 70]);
        let one = voters(&[&[1]]);
        let mut tries = (80..).filter(|_| rounds.may_batch());
        let round = tries.next().unwrap();
        drop(tries);
        rounds.start(round, TTL, at(0));
        assert!(rounds.record_renewed(NodeId(1), round, &one).is_some());
        assert!(rounds.may_batch());
        rounds.start(round + 1, TTL, at(75));
        rounds.record_not_renewed(round + 1);
        assert_eq!(
            [rounds.may_batch(), rounds.may_batch()],
            [false, true],
            "a recognised batch resets the backoff"
        );
    }
}
