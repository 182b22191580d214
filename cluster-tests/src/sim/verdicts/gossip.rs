//! Simulated gossip of health results. Messages are delayed, lost, reordered and resent.

use super::Millis;
use crate::sim::dice::Dice;
use lvs_model::{verdict::{in_short, FoundUp, Numbering, Numberings, Observation, ObserverReport, ObserverReports}, NodeName, state::Target};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A member counts as dead after this long without a message.
const SILENT_AFTER: Millis = 3_000;

/// One member's real or claimed results.
pub(super) type Observations = BTreeMap<Target, Observation>;

/// A member's results, both in full and in gossip's compact form.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Said {
    pub all: Observations,
    words: Observations,
    found_up: FoundUp,
}

impl Said {
    pub fn by(numbering: &Numbering, all: Observations) -> Self {
        let (words, found_up) = in_short(all.clone(), numbering);
        Self { all, words, found_up }
    }
}

/// One gossip message.
#[derive(Clone, Debug)]
pub(super) struct Word {
    /// Increases with each change.
    pub version: u64,
    /// When it was last received.
    pub heard: Millis,
    pub said: Arc<Said>,
}

/// The latest message from each member, including this one.
#[derive(Clone, Debug, Default)]
pub(super) struct Words {
    heard: BTreeMap<NodeName, Word>,
    /// Used to decode the bitmaps.
    pub numberings: Numberings,
    /// Use full records instead of bitmaps.
    pub is_spelt_out: bool,
}

impl Words {
    /// Stores a message unless a newer one is known. Returns true if it is new.
    pub fn hear(&mut self, from: &NodeName, word: Word) -> bool {
        let known = self.heard.get(from).map(|known| known.version);
        if known.is_some_and(|known| known > word.version) {
            return false;
        }
        let is_new = known != Some(word.version);
        self.heard.insert(from.clone(), word);
        is_new
    }

    /// The reports in the form that the agent uses.
    pub fn reports(&self, now: Millis) -> ObserverReports<'_> {
        let reports = self.heard.iter().map(|(name, word)| {
            let Said { all, words, found_up } = &*word.said;
            let numbering = self.numberings.named(found_up.numbering).map(|numbering| &**numbering);
            let (observations, found_up) = if self.is_spelt_out { (all, None) } else { (words, Some((numbering, found_up))) };
            (name, ObserverReport { live: is_live(word, now), observations, found_up })
        });
        reports.collect()
    }

    /// The reachable members.
    pub fn live(&self, now: Millis) -> BTreeSet<NodeName> {
        self.heard.iter().filter(|(_, word)| is_live(word, now)).map(|(name, _)| name.clone()).collect()
    }

    /// All messages, for falsification.
    pub fn all_mut(&mut self) -> impl Iterator<Item = &mut Word> {
        self.heard.values_mut()
    }
}

fn is_live(word: &Word, now: Millis) -> bool {
    now.saturating_sub(word.heard) < SILENT_AFTER
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    /// The receiver's index.
    pub to: usize,
    pub from: NodeName,
    pub word: Word,
}

/// The network between members.
#[derive(Debug)]
pub(super) struct Gossip {
    /// Per mille of messages lost.
    pub loss: u64,
    /// The maximum delay.
    pub delay: Millis,
    under_way: BTreeMap<Millis, Vec<Arrival>>,
}

impl Gossip {
    pub fn new() -> Self {
        Self { loss: 0, delay: 20, under_way: BTreeMap::new() }
    }

    pub fn send(&mut self, sent: Arrival, now: Millis, dice: &mut Dice) {
        if !dice.chance(self.loss) {
            self.under_way.entry(now + 1 + dice.below(self.delay)).or_default().push(sent);
        }
    }

    /// Removes and returns the messages that have arrived by `now`.
    pub fn arrived(&mut self, now: Millis) -> Vec<Arrival> {
        let later = self.under_way.split_off(&(now + 1));
        std::mem::replace(&mut self.under_way, later).into_values().flatten().collect()
    }
}
