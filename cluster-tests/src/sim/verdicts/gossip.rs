//! Simulated gossip of health results. Messages are delayed, lost, reordered and resent.

use super::Millis;
use crate::sim::rng::SimRng;
use lvs_model::{
    NodeName,
    state::Target,
    verdict::{
        Observation, ObserverReport, ObserverReports, TargetIndex, TargetIndexes, UpBitmap, compact,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A member counts as dead after this long without a message.
const DEAD_AFTER: Millis = 3_000;

/// One member's real or claimed results.
pub(super) type Observations = BTreeMap<Target, Observation>;

/// A member's results, both in full and in gossip's compact form.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Report {
    pub all: Observations,
    records: Observations,
    found_up: UpBitmap,
}

impl Report {
    pub fn new(numbering: &TargetIndex, all: Observations) -> Self {
        let (words, found_up) = compact(all.clone(), numbering);
        Self { all, records: words, found_up }
    }
}

/// One gossip message.
#[derive(Clone, Debug)]
pub(super) struct Message {
    /// Increases with each change.
    pub version: u64,
    /// When it was last received.
    pub received_at: Millis,
    pub report: Arc<Report>,
}

/// The latest message from each member, including this one.
#[derive(Clone, Debug, Default)]
pub(super) struct GossipView {
    latest: BTreeMap<NodeName, Message>,
    /// Used to decode the bitmaps.
    pub numberings: TargetIndexes,
    /// Use full records instead of bitmaps.
    pub uses_full_records: bool,
}

impl GossipView {
    /// Stores a message unless a newer one is known. Returns true if it is new.
    pub fn receive(&mut self, from: &NodeName, message: Message) -> bool {
        let known = self.latest.get(from).map(|known| known.version);
        if known.is_some_and(|known| known > message.version) {
            return false;
        }
        let is_new = known != Some(message.version);
        self.latest.insert(from.clone(), message);
        is_new
    }

    /// The reports in the form that the agent uses.
    pub fn reports(&self, now: Millis) -> ObserverReports<'_> {
        let reports = self.latest.iter().map(|(name, message)| {
            let Report { all, records: words, found_up } = &*message.report;
            let numbering = self.numberings.get(found_up.index_id).map(|numbering| &**numbering);
            let (observations, found_up) = if self.uses_full_records {
                (all, None)
            } else {
                (words, Some((numbering, found_up)))
            };
            (
                name,
                ObserverReport { live: is_live(message, now), observations, up_bitmap: found_up },
            )
        });
        reports.collect()
    }

    /// The reachable members.
    pub fn live(&self, now: Millis) -> BTreeSet<NodeName> {
        self.latest
            .iter()
            .filter(|(_, message)| is_live(message, now))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// All messages, for falsification.
    pub fn all_mut(&mut self) -> impl Iterator<Item = &mut Message> {
        self.latest.values_mut()
    }
}

fn is_live(message: &Message, now: Millis) -> bool {
    now.saturating_sub(message.received_at) < DEAD_AFTER
}

/// A message in flight.
#[derive(Clone, Debug)]
pub(super) struct Arrival {
    /// The receiver's index.
    pub to: usize,
    pub from: NodeName,
    pub message: Message,
}

/// The network between members.
#[derive(Debug)]
pub(super) struct Gossip {
    /// Per mille of messages lost.
    pub loss: u64,
    /// The maximum delay.
    pub delay: Millis,
    in_flight: BTreeMap<Millis, Vec<Arrival>>,
}

impl Gossip {
    pub fn new() -> Self {
        Self { loss: 0, delay: 20, in_flight: BTreeMap::new() }
    }

    pub fn send(&mut self, sent: Arrival, now: Millis, rng: &mut SimRng) {
        if !rng.chance(self.loss) {
            self.in_flight.entry(now + 1 + rng.below(self.delay)).or_default().push(sent);
        }
    }

    /// Removes and returns the messages that have arrived by `now`.
    pub fn arrived(&mut self, now: Millis) -> Vec<Arrival> {
        let later = self.in_flight.split_off(&(now + 1));
        std::mem::replace(&mut self.in_flight, later).into_values().flatten().collect()
    }
}
