//! Tracks nodes whose gossip state keeps exceeding the size limit, for `status`.

use lvs_model::NodeName;
use std::collections::{BTreeMap, BTreeSet};

/// Consecutive polls before a node is reported. After a start, several members send the same data
/// at once, which briefly exceeds the limit.
const LOOKS: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Overgrown {
    /// A poll adds 2 for an oversized node and subtracts 1 otherwise, because a state that is
    /// repeatedly cleared fits for a moment each time.
    counts: BTreeMap<NodeName, u32>,
}

impl Overgrown {
    /// Records the nodes found oversized in one poll. Returns true if [`nodes`](Self::nodes)
    /// changed.
    pub fn look(&mut self, found: &BTreeSet<NodeName>) -> bool {
        let before: Vec<NodeName> = self.nodes().cloned().collect();
        self.counts.retain(|node, count| {
            *count -= u32::from(!found.contains(node));
            *count > 0
        });
        for node in found {
            let count = self.counts.entry(node.clone()).or_default();
            *count = (*count + 2).min(4 * LOOKS);
        }
        !self.nodes().eq(&before)
    }

    /// The persistently oversized nodes.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeName> {
        self.counts.iter().filter(|(_, count)| **count >= 2 * LOOKS).map(|(node, _)| node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_persistent_oversize_is_reported() {
        let (mut overgrown, found): (Overgrown, BTreeSet<NodeName>) = (Overgrown::default(), ["d1".parse().unwrap()].into());
        let news = |overgrown: &mut Overgrown, looks: &[bool]| {
            let none = BTreeSet::new();
            looks.iter().map(|is_found| overgrown.look(if *is_found { &found } else { &none })).collect::<Vec<_>>()
        };
        assert_eq!(news(&mut overgrown, &[true, true, true, true]), [false; 4]);
        assert_eq!(news(&mut overgrown, &[true, true]), [true, false]);
        assert!(overgrown.nodes().eq(&found));
        // The state fits on every second poll.
        assert_eq!(news(&mut overgrown, &[false, true, false, true, false, true]), [false; 6]);
        assert_eq!(news(&mut overgrown, &[false; 20]).into_iter().filter(|is_new| *is_new).count(), 1);
        assert_eq!(overgrown.nodes().count(), 0);
    }
}
