//! Limits concurrent use per source, so that one source cannot starve the others.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Usage counts by source, shared between clones. Idle sources take no memory.
#[derive(Clone, Debug)]
pub struct PerSource<K> {
    counts: Arc<Mutex<BTreeMap<K, usize>>>,
    limit: usize,
}

/// One unit of a source's quota, released on drop.
#[derive(Debug)]
pub struct SourcePermit<K: Ord> {
    counts: Arc<Mutex<BTreeMap<K, usize>>>,
    source: K,
}

impl<K: Ord + Copy> PerSource<K> {
    /// Allows each source `limit` permits at a time.
    pub fn new(limit: usize) -> Self {
        Self { counts: Arc::default(), limit }
    }

    /// Takes a permit, unless the source is at its limit.
    pub fn try_acquire(&self, source: K) -> Option<SourcePermit<K>> {
        let mut counts = lock(&self.counts);
        let count = counts.get(&source).copied().unwrap_or_default();
        if count >= self.limit {
            return None;
        }
        counts.insert(source, count + 1);
        Some(SourcePermit { counts: self.counts.clone(), source })
    }

    /// The number of sources that hold a permit.
    #[cfg(any(test, feature = "testing"))]
    pub fn sources(&self) -> usize {
        lock(&self.counts).len()
    }
}

impl<K: Ord> Drop for SourcePermit<K> {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        match counts.get_mut(&self.source) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(&self.source)),
        }
    }
}

fn lock<K>(counts: &Mutex<BTreeMap<K, usize>>) -> MutexGuard<'_, BTreeMap<K, usize>> {
    counts.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_released_on_drop() {
        let per_source = PerSource::new(2);
        let first = per_source.try_acquire(1);
        let second = per_source.try_acquire(1);
        assert!(first.is_some() && second.is_some() && per_source.try_acquire(1).is_none());
        let other = per_source.try_acquire(2);
        assert!(other.is_some());
        drop(first);
        assert!(per_source.try_acquire(1).is_some());
        drop((second, other));
        assert_eq!(per_source.sources(), 0);
    }
}
