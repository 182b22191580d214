//! Compact gossip for healthy servers: one bit per target, at its position in an index that all
//! nodes derive from the configuration.

use super::fingerprint::{StableHash, asked_if_checked};
use crate::state::{RuleSet, Target};
use std::collections::BTreeMap;

/// Bits per gossip entry. A whole block is resent when one bit changes.
pub const BLOCK_BITS: usize = 1024;

/// The checked targets of a rule set, in an order that is the same on every node.
///
/// The check fingerprint is part of each entry, so a bit can never be mistaken for a result of
/// another check or address.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Numbering {
    /// Hash of all entries, which identifies the index.
    id: u64,
    /// Sorted target hashes. With 16,384 targets the chance of a collision is about 1 in 10^11.
    targets: Vec<u64>,
}

impl Numbering {
    pub fn of(rules: &RuleSet) -> Self {
        let checked = rules.checked_targets();
        let mut targets: Vec<u64> =
            checked.map(|(target, service, server)| hash(&target, asked_if_checked(service, server))).collect();
        targets.sort_unstable();
        let id = targets.iter().fold(StableHash::default(), |id, target| id.and(&target.to_be_bytes())).mixed();
        Self { id, targets }
    }

    /// The identifier stored in [`UpBitmap::index_id`].
    pub const fn id(&self) -> u64 {
        self.id
    }

    pub fn len(&self) -> usize {
        self.targets.len()
    }

    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    fn place(&self, target: &Target, asked: u32) -> Option<usize> {
        self.targets.binary_search(&hash(target, asked)).ok()
    }
}

fn hash(target: &Target, asked: u32) -> u64 {
    let names = [target.service.as_str(), "/", target.server.as_str()];
    let asked = StableHash::default().and(&asked.to_be_bytes());
    names.iter().fold(asked, |hash, text| hash.and(text.as_bytes())).mixed()
}

/// The targets that a node finds up, without further details. Unreadable without the matching
/// index.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoundUp {
    /// The [`TargetIndex::id`] that the bits refer to, or 0 if there are no bits.
    pub numbering: u64,
    /// Blocks of [`BLOCK_BITS`] bits. All-zero blocks are omitted.
    pub blocks: BTreeMap<usize, Vec<u8>>,
}

impl FoundUp {
    /// Sets a target's bit. Returns false if the target is not in the index. All calls must use the
    /// same index.
    pub fn insert(&mut self, numbering: &Numbering, target: &Target, asked: u32) -> bool {
        let Some(place) = numbering.place(target, asked) else { return false };
        self.numbering = numbering.id;
        let block = self.blocks.entry(place / BLOCK_BITS).or_insert_with(|| vec![0; BLOCK_BITS / 8]);
        block[place % BLOCK_BITS / 8] |= 1 << (place % 8);
        true
    }

    /// Returns true if the bit of this target and fingerprint is set.
    pub fn has(&self, numbering: &Numbering, target: &Target, asked: u32) -> bool {
        let is_set = |place: usize| {
            let byte = self.blocks.get(&(place / BLOCK_BITS)).and_then(|block| block.get(place % BLOCK_BITS / 8));
            byte.is_some_and(|byte| (byte >> (place % 8)) & 1 == 1)
        };
        self.numbering == numbering.id && numbering.place(target, asked).is_some_and(is_set)
    }

    /// The number of bits set.
    pub fn count(&self) -> usize {
        self.blocks.values().flatten().map(|byte| byte.count_ones() as usize).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::fixture::{cluster, server_of, target};

    fn asked(rules: &RuleSet, server: &str) -> u32 {
        let service = &rules.services[&target("http", server).service];
        asked_if_checked(service, &service.servers[&target("http", server).server])
    }

    #[test]
    fn bit_identifies_target_and_check() {
        let rules = cluster().rules;
        let (numbering, r1, r2) = (Numbering::of(&rules), target("http", "r1"), target("http", "r2"));
        let mut found_up = FoundUp::default();
        assert!(found_up.insert(&numbering, &r1, asked(&rules, "r1")));
        assert!(!found_up.insert(&numbering, &r2, asked(&rules, "r2") + 1), "that check is not in the index");
        assert!(!found_up.insert(&numbering, &target("http", "r9"), asked(&rules, "r1")));
        assert!(found_up.has(&numbering, &r1, asked(&rules, "r1")));
        assert!(!found_up.has(&numbering, &r1, asked(&rules, "r1") + 1));
        assert!(!found_up.has(&numbering, &r2, asked(&rules, "r2")));
        assert_eq!(found_up.count(), 1);
    }

    #[test]
    fn other_index_reads_nothing_and_weights_keep_the_index() {
        let rules = cluster().rules;
        let (numbering, mut heavier, mut moved) = (Numbering::of(&rules), rules.clone(), rules.clone());
        server_of(&mut heavier, "r1").weight = crate::Weight(77);
        assert_eq!(Numbering::of(&heavier), numbering);
        server_of(&mut moved, "r2").port = Some(81);
        let (other, mut found_up) = (Numbering::of(&moved), FoundUp::default());
        assert!(found_up.insert(&numbering, &target("http", "r1"), asked(&rules, "r1")));
        assert!(!found_up.has(&other, &target("http", "r1"), asked(&rules, "r1")));
        assert!(!found_up.has(&Numbering::default(), &target("http", "r1"), asked(&rules, "r1")));
    }
}
