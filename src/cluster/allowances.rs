//! Limits the rate at which each of many peers may cause work.

use crate::io::BootClock;
use lvs_base::{
    allowance::Allowance,
    clock::{BootInstant, Clock},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Above this many peers, those without debt are forgotten.
const PRUNE_ABOVE: usize = 1024;

/// An [`Allowance`] per peer. Clones share state.
#[derive(Clone, Debug)]
pub(crate) struct Allowances<K> {
    burst: Duration,
    by_peer: Arc<Mutex<BTreeMap<K, Allowance>>>,
}

impl<K: Ord> Allowances<K> {
    pub fn new(burst: Duration) -> Self {
        Self { burst, by_peer: Arc::default() }
    }

    /// Charges `cost` to the peer and returns true, unless its burst is used up.
    pub fn spend(&self, peer: K, cost: Duration) -> bool {
        self.spend_at(peer, cost, BootClock.now())
    }

    pub fn spend_at(&self, peer: K, cost: Duration, now: BootInstant) -> bool {
        let mut by_peer = self.by_peer.lock().expect("the lock is not poisoned");
        if by_peer.len() > PRUNE_ABOVE {
            by_peer.retain(|_, allowance| !allowance.debt(now).is_zero());
        }
        by_peer.entry(peer).or_default().spend(cost, self.burst, now)
    }
}

/// Allows a few log lines per subject at once, and then one a minute.
#[derive(Clone, Debug)]
pub(crate) struct LogAllowances<K>(Allowances<K>);

impl<K: Ord> Default for LogAllowances<K> {
    fn default() -> Self {
        Self(Allowances::new(Duration::from_mins(5)))
    }
}

impl<K: Ord> LogAllowances<K> {
    pub fn is_due(&self, subject: K) -> bool {
        self.0.spend(subject, Duration::from_secs(60))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_are_limited_separately_and_forgotten() {
        let second = Duration::from_secs(1);
        let allowances = Allowances::new(second);
        let start = BootInstant::from_boot(second);
        assert!((0..=PRUNE_ABOVE).all(|peer| allowances.spend_at(peer, second, start)));
        assert!(!allowances.spend_at(0, second, start));
        assert!(allowances.spend_at(0, second, start + second));
        assert_eq!(allowances.by_peer.lock().unwrap().len(), 1);
    }
}
