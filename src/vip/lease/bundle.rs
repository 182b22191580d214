//! Batched renewals: one request per voter renews all of a node's leases. Computes the batch id and
//! counts the responses.

use super::{majority_of_each, message::{BundleId, Life, Round}};
use lvs_model::LeaseMembership;
use lvs_base::clock::BootInstant;
use lvs_model::{NodeId, VipName, verdict::stable_hash};
use std::{collections::VecDeque, net::IpAddr, time::Duration};

/// A holder renews every ttl/4, and a request is useless after one ttl.
const MOST_OPEN: usize = 4;

/// Hashes a node's leases into a `BatchId`. Add them in order of group name.
#[derive(Clone, Debug, Default)]
pub struct BundleContent(Vec<u8>);

impl BundleContent {
    /// Adds a lease with the addresses that its holder requests.
    pub fn add<'a>(&mut self, group: &VipName, life: Life, addresses: impl Iterator<Item = &'a IpAddr>) {
        // The encoding is unambiguous: names contain no NUL, and the family tag gives an address's
        // length.
        self.0.extend(group.as_str().as_bytes());
        self.0.push(0);
        self.0.extend(life.to_be_bytes());
        for address in addresses {
            match address {
                IpAddr::V4(address) => self.0.extend([&[4][..], &address.octets()].concat()),
                IpAddr::V6(address) => self.0.extend([&[6][..], &address.octets()].concat()),
            }
        }
        self.0.push(0);
    }

    pub fn id(&self) -> BundleId {
        stable_hash(&self.0)
    }
}

/// A batch request that voters may still answer.
#[derive(Clone, Debug)]
struct Asked {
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
pub struct BundleRounds {
    open: VecDeque<Asked>,
    /// Remaining renewals to send per group because a voter did not recognise the batch.
    apart: u32,
    /// Current backoff, in renewals. Doubles with each unrecognised batch.
    next_apart: u32,
}

/// Backoff limit, in renewals. Keeps the cost low if a voter never recognises the batch.
const MOST_APART: u32 = 16;

impl BundleRounds {
    /// Discards the open requests. Call this when the voters change.
    pub fn clear(&mut self) {
        self.open.clear();
    }

    /// Returns true if the renewal that is now due may be batched. Counts the backoff down.
    pub fn may_ask(&mut self) -> bool {
        let may = self.apart == 0;
        self.apart = self.apart.saturating_sub(1);
        may
    }

    /// Opens a request. `now` must be read before it is sent.
    pub fn ask(&mut self, round: Round, ttl: Duration, now: BootInstant) {
        if self.open.back().is_some_and(|last| last.is_won && !last.is_unknown) {
            self.next_apart = 0;
        }
        let oldest = if self.open.len() >= MOST_OPEN { self.open.pop_front() } else { None };
        let mut renewed = oldest.map(|asked| asked.renewed).unwrap_or_default();
        renewed.clear();
        self.open.push_back(Asked { round, t0: now, ttl, renewed, is_won: false, is_unknown: false });
    }

    /// Counts a voter's renewal. Returns the request's send time and ttl when it first reaches a
    /// majority of every voter set.
    pub fn renewed(&mut self, by: NodeId, round: Round, membership: &LeaseMembership) -> Option<(BootInstant, Duration)> {
        let asked = self.open(round).filter(|asked| !asked.is_won)?;
        if !asked.renewed.contains(&by) {
            asked.renewed.push(by);
        }
        if !majority_of_each(&membership.voters, |voter| asked.renewed.contains(voter)) {
            return None;
        }
        asked.is_won = true;
        Some((asked.t0, asked.ttl))
    }

    /// Finds an open request. Ignores it if a later one is won, since that lease ends later.
    fn open(&mut self, round: Round) -> Option<&mut Asked> {
        let place = self.open.iter().position(|asked| asked.round == round)?;
        let is_over = self.open.iter().skip(place + 1).any(|later| later.is_won);
        self.open.get_mut(place).filter(|_| !is_over)
    }

    /// Handles `NotRenewed`: the next renewals go per group, so that the voter learns every lease.
    pub fn unknown(&mut self, round: Round) {
        let Some(asked) = self.open(round) else { return };
        if !std::mem::replace(&mut asked.is_unknown, true) {
            self.next_apart = (self.next_apart * 2).clamp(1, MOST_APART);
            self.apart = self.next_apart;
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

    fn id(leases: &[(&str, Life, &[&str])]) -> BundleId {
        let mut content = BundleContent::default();
        for (group, life, addresses) in leases {
            let addresses: Vec<IpAddr> = addresses.iter().map(|address| address.parse().unwrap()).collect();
            content.add(&group.parse().unwrap(), *life, addresses.iter());
        }
        content.id()
    }

    #[test]
    fn any_difference_changes_batch_id() {
        let some: [&[(&str, Life, &[&str])]; 7] = [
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
        let (mut rounds, joint) = (BundleRounds::default(), voters(&[&[1, 2, 3], &[1, 2, 3, 4]]));
        rounds.ask(7, TTL, at(0));
        rounds.ask(8, TTL, at(75));
        assert_eq!([1, 2, 2].map(|voter| rounds.renewed(NodeId(voter), 7, &joint)), [None; 3], "half of four is no majority");
        assert_eq!(rounds.renewed(NodeId(3), 7, &joint), Some((at(0), TTL)));
        assert_eq!(rounds.renewed(NodeId(4), 7, &joint), None, "already won");
        assert_eq!([1, 2, 4].map(|voter| rounds.renewed(NodeId(voter), 8, &joint)), [None, None, Some((at(75), TTL))]);
        assert_eq!([1, 2, 3].map(|voter| rounds.renewed(NodeId(voter), 7, &joint)), [None; 3], "a later round is won");
        rounds.ask(9, TTL, at(150));
        rounds.clear();
        assert_eq!([1, 2, 3].map(|voter| rounds.renewed(NodeId(voter), 9, &joint)), [None; 3], "the voters changed");
    }

    #[test]
    fn unrecognised_batch_backs_off() {
        let mut rounds = BundleRounds::default();
        let mut asked = Vec::new();
        for round in 0..80 {
            if rounds.may_ask() {
                asked.push(round);
                rounds.ask(round, TTL, at(75 * round));
                rounds.unknown(round);
                rounds.unknown(round);
            }
        }
        assert_eq!(asked, [0, 2, 5, 10, 19, 36, 53, 70]);
        let one = voters(&[&[1]]);
        let mut tries = (80..).filter(|_| rounds.may_ask());
        let round = tries.next().unwrap();
        drop(tries);
        rounds.ask(round, TTL, at(0));
        assert!(rounds.renewed(NodeId(1), round, &one).is_some());
        assert!(rounds.may_ask());
        rounds.ask(round + 1, TTL, at(75));
        rounds.unknown(round + 1);
        assert_eq!([rounds.may_ask(), rounds.may_ask()], [false, true], "a recognised batch resets the backoff");
    }
}
