//! Chooses the target index that this node publishes with, and keeps recent ones for reading other
//! nodes' bitmaps.

use super::found_up::Numbering;
use lvs_base::clock::BootInstant;
use std::{sync::Arc, time::Duration};

/// After this time, a configuration has reached every node that Raft reaches.
const SETTLED: Duration = Duration::from_secs(5);
/// Busy nodes may have skipped a configuration that lasted less than this, so its index is
/// discarded.
const BRIEF: Duration = Duration::from_secs(1);
/// Minimum lifetime of an index that this node publishes with. It exceeds `BRIEF` because nodes
/// that received the configuration later may have seen it as brief.
const LASTING: Duration = Duration::from_secs(2);
/// Number of indexes kept. Each takes at most 128 KiB.
const KEPT: usize = 16;

/// The indexes of recent configurations.
///
/// After a change, a node keeps publishing with the previous index until all others have the new
/// one. Targets missing from the old index are gossiped in full meanwhile. Nodes that are slightly
/// ahead or behind can therefore still read each other.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Numberings {
    /// The configuration revision of the newest index.
    revision: Option<u64>,
    /// Each index with its start time, newest last. Never empty.
    known: Vec<(BootInstant, Arc<Numbering>)>,
    /// Position in `known` of the index that this node publishes with.
    told: usize,
}

impl Default for Numberings {
    fn default() -> Self {
        Self { revision: None, known: vec![(BootInstant::from_boot(Duration::ZERO), Arc::default())], told: 0 }
    }
}

impl Numberings {
    /// Returns true if the newest index belongs to this revision.
    pub fn is_of(&self, revision: u64) -> bool {
        self.revision == Some(revision)
    }

    /// Records the index of the current configuration.
    pub fn note(&mut self, revision: u64, newest: Numbering, now: BootInstant) {
        self.revision = Some(revision);
        if self.is_newest(&newest) {
            return;
        }
        if self.told + 1 < self.known.len() {
            self.known.pop_if(|(since, _)| now < *since + BRIEF);
        }
        // The last change may have been reverted.
        if !self.is_newest(&newest) {
            self.known.push((now, Arc::new(newest)));
        }
        if self.known.len() > KEPT {
            self.known.remove(0);
            self.told = self.told.saturating_sub(1);
        }
    }

    fn is_newest(&self, numbering: &Numbering) -> bool {
        self.known.last().is_some_and(|(_, newest)| **newest == *numbering)
    }

    /// Switches to a newer index if one is due. Returns true if [`TargetIndexes::published`]
    /// changed.
    pub fn step(&mut self, now: BootInstant) -> bool {
        let former = self.told;
        self.told = if self.told().is_empty() {
            // Nothing was published with an empty index, so switch immediately.
            self.known.len() - 1
        } else {
            self.later().take_while(|(due, _)| *due <= now).last().map_or(former, |(_, place)| place)
        };
        self.told != former
    }

    /// Due time and position of each newer index that lasted long enough or is the newest.
    fn later(&self) -> impl Iterator<Item = (BootInstant, usize)> {
        let newer = self.known.iter().enumerate().skip(self.told + 1);
        let lasted = newer.filter(move |(place, (since, _))| {
            let end = self.known.get(place + 1).map(|(end, _)| *end);
            end.is_none_or(|end| end - *since >= LASTING)
        });
        lasted.map(|(place, (since, _))| (*since + SETTLED, place))
    }

    /// The next time at which [`TargetIndexes::step`] must run even without a change.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.later().next().map(|(due, _)| due)
    }

    /// The index that this node publishes with.
    pub fn told(&self) -> &Numbering {
        &self.known[self.told].1
    }

    /// Looks up the index that another node's bitmap refers to.
    pub fn named(&self, id: u64) -> Option<&Arc<Numbering>> {
        self.known.iter().map(|(_, known)| known).find(|known| known.id() == id && !known.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::fixture::{cluster, server_of};

    /// The index of a configuration in which r1 has this port.
    fn numbering(port: u16) -> Numbering {
        let mut rules = cluster().rules;
        server_of(&mut rules, "r1").port = Some(port);
        Numbering::of(&rules)
    }

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(100_000 + ms))
    }

    /// The state of a node that received these ports at these times.
    fn after(changes: &[(u16, u64)]) -> Numberings {
        let mut numberings = Numberings::default();
        for ((port, ms), revision) in changes.iter().zip(1..) {
            numberings.note(revision, numbering(*port), at(*ms));
            numberings.step(at(*ms));
        }
        numberings
    }

    #[test]
    fn new_index_is_published_after_propagation() {
        let mut numberings = after(&[(81, 0)]);
        assert_eq!(*numberings.told(), numbering(81), "a starting agent has no previous index");
        numberings.note(2, numbering(82), at(10_000));
        assert!(numberings.is_of(2) && !numberings.is_of(1));
        assert!(!numberings.step(at(14_999)) && *numberings.told() == numbering(81));
        assert!(numberings.named(numbering(82).id()).is_some(), "other nodes may be ahead");
        assert_eq!(numberings.deadline(), Some(at(15_000)));
        assert!(numberings.step(at(15_000)) && *numberings.told() == numbering(82));
        assert!(numberings.named(numbering(81).id()).is_some(), "other nodes may be behind");
        assert_eq!((numberings.deadline(), numberings.named(numbering(83).id())), (None, None));
    }

    #[test]
    fn frequent_changes_are_followed_with_a_delay() {
        let changes: Vec<(u16, u64)> = (0..30).map(|n| (100 + n, 2000 * u64::from(n))).collect();
        let (old, young) = (after(&changes), after(&changes[26..]));
        assert_eq!(*old.told(), numbering(126));
        assert_eq!(old.told(), young.told(), "a node that just started can read the others");
        assert_eq!(old.known.len(), KEPT);
    }

    #[test]
    fn brief_configuration_is_skipped() {
        let (all, skipped) = (after(&[(81, 0), (82, 9000), (83, 9100)]), after(&[(81, 0), (83, 9100)]));
        assert_eq!((all.deadline(), all.known.len()), (skipped.deadline(), skipped.known.len()));
        // A change that is reverted at once has no effect.
        assert_eq!(after(&[(81, 0), (82, 9000), (81, 9100)]).deadline(), None);
    }

    #[test]
    fn borderline_configuration_is_not_published() {
        // The second configuration lasted just over a second on one node and just under on the
        // other.
        let (mut one, other) = (after(&[(81, 0), (82, 9000), (83, 10_100)]), after(&[(81, 0), (82, 9200), (83, 10_100)]));
        for (ms, port) in [(14_000, 81), (15_099, 81), (15_100, 83)] {
            one.step(at(ms));
            assert_eq!(*one.told(), numbering(port), "after {ms} ms");
            assert!(other.named(one.told().id()).is_some());
            assert!(one.deadline().is_none_or(|due| due > at(ms)), "no deadline in the past");
        }
    }

    #[test]
    fn empty_index_is_never_used_for_reading() {
        assert_eq!(Numberings::default().named(Numbering::default().id()), None);
    }
}
