//! Limits on inbound connections: in total, per source, and on a source's failures.

use lvs_base::{host::host_near, per_source::{PerSource, Share}, rate_limit::RateLimit, clock::{BootClock, BootInstant, Clock}};
use std::{
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Concurrent connections from non-voting members. These are short, and a rejected member retries.
const MEMBERS: usize = 256;
/// Concurrent connections from voters: four from each of five, doubled during a leader change and
/// doubled again during a voter change.
const VOTERS: usize = 64;
/// Concurrent unauthenticated connections per address class. Separate slots keep non-members from
/// crowding out members, and members from crowding out voters.
const UNPROVEN: usize = 64;
/// Unauthenticated connections per source, so that one machine cannot crowd out the rest.
const UNPROVEN_PER_SOURCE: usize = 16;
/// Minimum interval between warnings about exceeded limits.
const SAID_EVERY: Duration = Duration::from_secs(10);

/// The kind of node that a source address belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressClass {
    Voters,
    Members,
    Strangers,
}

/// The key by which connections are counted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum ConnectionSource {
    Member(IpAddr),
    Stranger(IpAddr),
}

/// Connection and failure counts for the RPC port. Clones share state.
#[derive(Clone)]
pub struct ConnectionLimits {
    inner: Arc<Inner>,
}

struct Inner {
    /// This node's listen address.
    own: IpAddr,
    voters: Arc<Semaphore>,
    members: Arc<Semaphore>,
    voting: Arc<Semaphore>,
    known: Arc<Semaphore>,
    unknown: Arc<Semaphore>,
    by_source: PerSource<ConnectionSource>,
    failures: Mutex<RateLimit>,
    said: Mutex<Option<BootInstant>>,
}

/// A connection's slot, released on drop.
pub struct ConnectionSlot {
    limits: ConnectionLimits,
    source: ConnectionSource,
    unproven: Option<(OwnedSemaphorePermit, Share<ConnectionSource>)>,
    member: Option<OwnedSemaphorePermit>,
}

impl ConnectionLimits {
    /// `own` is this node's listen address.
    pub fn new(own: IpAddr) -> Self {
        let inner = Inner {
            own,
            voters: Arc::new(Semaphore::new(VOTERS)),
            members: Arc::new(Semaphore::new(MEMBERS)),
            voting: Arc::new(Semaphore::new(UNPROVEN)),
            known: Arc::new(Semaphore::new(UNPROVEN)),
            unknown: Arc::new(Semaphore::new(UNPROVEN)),
            by_source: PerSource::new(UNPROVEN_PER_SOURCE),
            failures: Mutex::default(),
            said: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Reserves a slot for a new connection. `None` means that it must be closed.
    pub fn enter(&self, source: IpAddr, whose: AddressClass) -> Option<ConnectionSlot> {
        // Members are counted per address, not per IPv6 network.
        let (source, slots) = match whose {
            AddressClass::Voters => (ConnectionSource::Member(source.to_canonical()), &self.inner.voting),
            AddressClass::Members => (ConnectionSource::Member(source.to_canonical()), &self.inner.known),
            AddressClass::Strangers => (ConnectionSource::Stranger(self.host(source)), &self.inner.unknown),
        };
        let unproven = slots.clone().try_acquire_owned().ok().zip(self.inner.by_source.take(source));
        if unproven.is_none() {
            self.say_full(source);
        }
        Some(ConnectionSlot { limits: self.clone(), source, unproven: Some(unproven?), member: None })
    }

    /// The remaining penalty of a source that has failed too often.
    pub fn wait(&self, source: IpAddr) -> Option<Duration> {
        lock(&self.inner.failures).wait(self.host(source), BootClock.now())
    }

    /// Records a failure. Returns true if it should be logged.
    pub fn failed(&self, source: IpAddr) -> bool {
        lock(&self.inner.failures).failed(self.host(source), BootClock.now())
    }

    fn host(&self, source: IpAddr) -> IpAddr {
        host_near(self.inner.own, source)
    }

    fn say_full(&self, source: ConnectionSource) {
        let now = BootClock.now();
        let mut said = lock(&self.inner.said);
        if said.is_none_or(|said| now.saturating_since(said) >= SAID_EVERY) {
            *said = Some(now);
            let (ConnectionSource::Member(from) | ConnectionSource::Stranger(from)) = source;
            tracing::warn!(%from, "raft connection closed: too many are open");
        }
    }
}

impl ConnectionSlot {
    /// Moves an authenticated connection to a voter or member slot. Returns false if none is free.
    pub fn prove(&mut self, votes: bool) -> bool {
        let Inner { voters, members, .. } = self.limits.inner.as_ref();
        let slots = if votes { voters } else { members };
        self.member = slots.clone().try_acquire_owned().ok();
        if self.member.is_none() {
            self.limits.say_full(self.source);
            return false;
        }
        self.unproven = None;
        true
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the lock is not poisoned")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> ConnectionLimits {
        ConnectionLimits::new("2001:db8::11".parse().unwrap())
    }

    fn member(n: u16) -> IpAddr {
        let [high, low] = n.to_be_bytes();
        IpAddr::from([10, 0, high, low])
    }

    #[test]
    fn per_source_limit_is_enforced_and_released() {
        let limits = limits();
        let (greedy, other) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        let enter = |from| limits.enter(from, AddressClass::Strangers);
        let mut slots: Vec<ConnectionSlot> = (0..UNPROVEN_PER_SOURCE).map(|_| enter(greedy).unwrap()).collect();
        assert!(enter(greedy).is_none());
        assert!(enter(other).is_some());
        assert!(slots[0].prove(false), "authentication frees the source's slot");
        slots.push(enter(greedy).unwrap());
        assert!(enter(greedy).is_none());
        drop(slots);
        assert!(enter(greedy).is_some());
        assert!(limits.inner.by_source.sources() == 0);
    }

    #[test]
    fn ipv6_failures_do_not_block_neighbours() {
        let limits = limits();
        let waits = |source: &str| limits.wait(source.parse().unwrap()).is_some();
        for n in 0..20 {
            limits.failed(format!("2001:db8:0:1::{n}").parse().unwrap());
            limits.failed("2001:db8::66".parse().unwrap());
        }
        assert!(waits("2001:db8:0:1::ffff") && !waits("2001:db8:0:2::1"), "remote hosts are counted by /64");
        assert!(waits("2001:db8::66") && !waits("2001:db8::12"));
    }

    #[test]
    fn non_members_have_a_separate_limit() {
        let limits = limits();
        let sources = (0..UNPROVEN as u8).map(|n| IpAddr::from([192, 0, 2, n]));
        let slots: Vec<ConnectionSlot> = sources.map(|source| limits.enter(source, AddressClass::Strangers).unwrap()).collect();
        let late = IpAddr::from([198, 51, 100, 1]);
        assert!(limits.enter(late, AddressClass::Strangers).is_none());
        assert!(limits.enter(late, AddressClass::Members).is_some(), "a member's address has other slots");
        drop(slots);
        assert!(limits.enter(late, AddressClass::Strangers).is_some());
    }

    #[test]
    fn members_cannot_crowd_out_voters() {
        let limits = limits();
        let arrive = |n: u16, whose| limits.enter(member(n), whose);
        let proven: Vec<ConnectionSlot> = (0..300)
            .filter_map(|n| {
                let mut slot = arrive(n, AddressClass::Members)?;
                slot.prove(false).then_some(slot)
            })
            .collect();
        assert_eq!(proven.len(), MEMBERS);
        // As many again connect and never authenticate.
        let silent: Vec<ConnectionSlot> = (0..300).filter_map(|n| arrive(n, AddressClass::Members)).collect();
        assert_eq!(silent.len(), UNPROVEN);
        let from_voters: Vec<ConnectionSlot> = (0..5 * 4)
            .map(|n| {
                let mut slot = arrive(1000 + n % 5, AddressClass::Voters).expect("a voter's address has slots of its own");
                assert!(slot.prove(true), "voter {} is shut out", n % 5);
                slot
            })
            .collect();
        assert_eq!(from_voters.len(), 20);
        let mut learner = arrive(1000, AddressClass::Voters).unwrap();
        assert!(!learner.prove(false), "a non-voter at a voter's address gets no voter slot");
    }
}
