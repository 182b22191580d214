//! A holder's open rounds, and the membership that it uses for requests.

use super::{lessons::LAST_ROUND, message::Round, tally::{Asked, Tally}};
use lvs_model::LeaseMembership;
use lvs_base::clock::BootInstant;
use lvs_model::NodeId;
use std::collections::{BTreeSet, VecDeque};

/// A holder requests every ttl/4 and a round is useless after one ttl, so five can matter. Three
/// more allow for immediate retries after a membership or round hint.
const MAX_OPEN_ROUNDS: usize = 8;
/// Distance to skip past a voter's last round after the clock went back. Large enough to clear
/// every request still in flight.
const CATCH_UP_LEAP: Round = 1 << 20;

/// The open rounds of one holder. Grants for any other round are ignored.
#[derive(Clone, Debug)]
pub(super) struct Rounds {
    last: Round,
    asked_at: BootInstant,
    open: VecDeque<Tally>,
}

impl Rounds {
    /// The first round will be `first + 1`.
    pub fn new(first: Round) -> Self {
        Self { last: first.min(LAST_ROUND), asked_at: BootInstant::default(), open: VecDeque::new() }
    }

    /// Opens the next round. `now` becomes its `t0`, so it must be read before anything is sent.
    pub fn ask(&mut self, asked: Asked, membership: &LeaseMembership, now: BootInstant) -> &Tally {
        self.last = self.next();
        self.asked_at = now;
        if self.open.len() >= MAX_OPEN_ROUNDS {
            self.open.pop_front();
        }
        self.open.push_back(Tally::new(self.last, now, asked, membership));
        self.open.back().expect("just pushed")
    }

    /// Records a batch request. Its responses are counted elsewhere.
    pub fn asked_with_others(&mut self, round: Round, now: BootInstant) {
        (self.last, self.asked_at) = (self.last.max(round), now);
    }

    /// Send time of the last round.
    pub fn asked_at(&self) -> BootInstant {
        self.asked_at
    }

    /// The next round number, barring a catch-up.
    pub fn next(&self) -> Round {
        (self.last + 1).min(LAST_ROUND)
    }

    /// The last round number, open or not.
    pub fn last(&self) -> Round {
        self.last
    }

    pub fn find(&mut self, round: Round) -> Option<&mut Tally> {
        self.open.iter_mut().find(|tally| tally.round == round)
    }

    pub fn get(&self, round: Round) -> Option<&Tally> {
        self.open.iter().find(|tally| tally.round == round)
    }

    pub fn newest(&self) -> Option<&Tally> {
        self.open.back()
    }

    /// Drops the rounds before a won round, since their leases end earlier. The won round stays
    /// because its voters must get the `Release`.
    pub fn forget_before(&mut self, round: Round) {
        self.open.retain(|tally| tally.round >= round);
    }

    /// Skips past `last` if this guard has not reached that round, which means that the wall clock
    /// went back. Returns true if it skipped.
    pub fn catch_up(&mut self, last: Round) -> bool {
        let behind = last > self.last && last < LAST_ROUND;
        if behind {
            self.last = (last + CATCH_UP_LEAP).min(LAST_ROUND);
        }
        behind
    }

    /// All voters of the open rounds.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.open.iter().flat_map(Tally::voters).collect()
    }

    /// The voters of the open rounds that may have made a promise.
    pub fn possible_promisers(&self) -> BTreeSet<NodeId> {
        self.open.iter().flat_map(|tally| tally.voters().filter(|node| tally.may_hold_a_promise(*node))).collect()
    }

    /// Closes all rounds.
    pub fn declare_dead(&mut self) {
        self.open.clear();
    }
}

/// The membership for requests: the one reported by the worker or the one adopted from refusals,
/// whichever is newer.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownMembership {
    told: Option<LeaseMembership>,
    adopted: Option<Adopted>,
}

/// A membership adopted from refusals. It expires because it may never be committed; if it is real,
/// later refusals name it again.
#[derive(Clone, Debug)]
struct Adopted {
    membership: LeaseMembership,
    /// The adopted id with the voter sets of both memberships, the worker's first.
    with_told: LeaseMembership,
    lapses: BootInstant,
}

impl KnownMembership {
    /// Returns `None` until the worker has reported a membership.
    pub fn at(&self, now: BootInstant) -> Option<&LeaseMembership> {
        let told = self.told.as_ref()?;
        let adopted = self.adopted.as_ref().filter(|adopted| adopted.lapses > now && adopted.membership.id > told.id);
        Some(adopted.map_or(told, |adopted| &adopted.with_told))
    }

    /// Sets the worker's membership. An older one means that the log was truncated, which may also
    /// have removed the adopted one.
    pub fn tell(&mut self, membership: LeaseMembership) {
        if self.told.as_ref().is_some_and(|told| membership.id < told.id) {
            self.adopted = None;
        }
        if let Some(adopted) = &mut self.adopted {
            adopted.with_told = with_told(&membership, &adopted.membership);
        }
        self.told = Some(membership);
    }

    /// Adopts a membership from refusals. Returns true if it is newer than the current one.
    ///
    /// Until the worker confirms it, a majority of the worker's voter sets is also required, so
    /// that lying voters cannot replace those that have promised. Only the simulation turns
    /// `reported_counts` off.
    pub fn adopt(&mut self, membership: LeaseMembership, now: BootInstant, lapses: BootInstant, told_counts: bool) -> bool {
        let news = self.at(now).is_none_or(|known| membership.id > known.id);
        if news {
            let told = self.told.as_ref().filter(|_| told_counts);
            let with_told = told.map_or_else(|| membership.clone(), |told| with_told(told, &membership));
            self.adopted = Some(Adopted { membership, with_told, lapses });
        }
        news
    }
}

fn with_told(told: &LeaseMembership, adopted: &LeaseMembership) -> LeaseMembership {
    let mut both = adopted.clone();
    both.voters = told.voters.iter().filter(|set| !adopted.voters.contains(set)).chain(&adopted.voters).cloned().collect();
    both.addresses.extend(&told.addresses);
    both
}
