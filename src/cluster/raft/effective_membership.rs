//! Tracks the effective membership: the last one in the log, or else the snapshot's.

use super::types::{LogId, StoredMembership};
use std::collections::BTreeMap;

/// The memberships in the log and the snapshot.
#[derive(Clone, Debug, Default)]
pub struct StoredMemberships {
    in_log: BTreeMap<u64, StoredMembership>,
    in_snapshot: StoredMembership,
    snapshot_end: Option<LogId>,
    mark_reported: Option<StoredMembership>,
}

impl StoredMemberships {
    /// Records an appended membership entry.
    pub fn append(&mut self, index: u64, membership: StoredMembership) {
        self.in_log.insert(index, membership);
    }

    /// Drops entries from `first` on.
    pub fn truncate_from(&mut self, first: u64) {
        self.in_log.split_off(&first);
    }

    /// Records a new snapshot that ends at `end`.
    pub fn snapshot(&mut self, end: Option<LogId>, membership: StoredMembership) {
        self.in_snapshot = membership;
        self.snapshot_end = end;
    }

    /// Drops entries up to `last`, which a snapshot covers.
    pub fn purge_to(&mut self, last: u64) {
        self.in_log = self.in_log.split_off(&last.saturating_add(1));
    }

    /// The effective membership, if it has not been sent to the guard yet.
    pub fn unreported(&self) -> Option<StoredMembership> {
        let effective = self.effective();
        (self.mark_reported.as_ref() != Some(effective)).then(|| effective.clone())
    }

    /// Records that `membership` was sent to the guard.
    pub fn mark_reported(&mut self, membership: StoredMembership) {
        self.mark_reported = Some(membership);
    }

    /// The effective membership. The snapshot takes precedence for the indexes that it covers,
    /// where the log may hold an uncommitted entry.
    pub fn effective(&self) -> &StoredMembership {
        let after_snapshot =
            self.snapshot_end.as_ref().map_or(0, |end| end.index.saturating_add(1));
        self.in_log
            .range(after_snapshot..)
            .next_back()
            .map_or(&self.in_snapshot, |(_, membership)| membership)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::{Membership, testing::log_id};

    fn stored(index: u64, voters: &[u64]) -> StoredMembership {
        let voters = voters.iter().copied().collect();
        StoredMembership::new(Some(id(index)), Membership::new_with_defaults(vec![voters], []))
    }

    fn id(index: u64) -> LogId {
        log_id::<super::super::types::TypeConfig>(1, 1, index)
    }

    #[test]
    fn last_membership_applies_and_truncation_reverts() {
        let mut memberships = StoredMemberships::default();
        assert_eq!(memberships.effective(), &StoredMembership::default());
        memberships.append(3, stored(3, &[1]));
        memberships.append(5, stored(5, &[1, 2]));
        assert_eq!(memberships.effective(), &stored(5, &[1, 2]));
        memberships.truncate_from(5);
        assert_eq!(memberships.effective(), &stored(3, &[1]));
        memberships.truncate_from(0);
        assert_eq!(memberships.effective(), &StoredMembership::default());
    }

    #[test]
    fn snapshot_applies_until_the_log_passes_it() {
        let mut memberships = StoredMemberships::default();
        memberships.append(5, stored(5, &[1, 9]));
        memberships.snapshot(Some(id(10)), stored(7, &[1, 2, 3]));
        assert_eq!(
            memberships.effective(),
            &stored(7, &[1, 2, 3]),
            "the snapshot overrides entries that it covers"
        );
        memberships.append(11, stored(11, &[1, 2]));
        assert_eq!(memberships.effective(), &stored(11, &[1, 2]));
        memberships.truncate_from(11);
        assert_eq!(memberships.effective(), &stored(7, &[1, 2, 3]));
    }

    #[test]
    fn purge_keeps_effective_membership() {
        let mut memberships = StoredMemberships::default();
        memberships.append(5, stored(5, &[1, 2]));
        memberships.snapshot(Some(id(6)), stored(5, &[1, 2]));
        memberships.append(8, stored(8, &[1]));
        memberships.purge_to(6);
        assert_eq!(memberships.effective(), &stored(8, &[1]));
    }
}
