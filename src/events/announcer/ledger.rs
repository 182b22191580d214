//! Records the last message that any node sent to one receiver about each alarm. Pure.
//!
//! Nodes merge each other's ledgers. A version vector for each alarm shows whether one message
//! followed another, or whether two senders acted unaware of each other. No clock is compared.

use crate::alarms::{AlarmKey, is_raise};
use lvs_model::{Event, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Ended alarms are kept so that a returning node's older entries lose against them.
const MAX_ENDED: usize = 200;
/// Readers take an end that is younger than this for news about the present incident.
const RECENT_END_MS: u64 = 300_000;

/// The certainty that an entry's event is the receiver's last message, highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DeliveryCertainty {
    Delivered,
    /// It may not have arrived.
    Queued,
    /// The opposite may have arrived after it.
    Disputed,
}

/// The last message about one alarm.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct AlarmEntry {
    pub(super) event: Event,
    pub(super) status: DeliveryCertainty,
    /// The node that sent it.
    pub(super) by: NodeName,
    /// Events up to this time may have been sent, so their IDs are used up.
    pub(super) used_unix_ms: u64,
    pub(super) versions: BTreeMap<NodeName, u64>,
}

impl AlarmEntry {
    fn includes(&self, other: &Self) -> bool {
        other.versions.iter().all(|(node, version)| self.versions.get(node) >= Some(version))
    }

    fn merge(&mut self, other: &Self) {
        match (self.includes(other), other.includes(self)) {
            (true, false) => {}
            (false, true) => *self = other.clone(),
            _ => {
                let agree = self.event.kind == other.event.kind;
                self.status =
                    if agree { self.status.max(other.status) } else { DeliveryCertainty::Disputed };
                self.used_unix_ms = self.used_unix_ms.max(other.used_unix_ms);
                for (node, version) in &other.versions {
                    let known = self.versions.entry(node.clone()).or_default();
                    *known = (*known).max(*version);
                }
            }
        }
    }
}

/// One node's knowledge of one receiver. It is saved, and sent to the other nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredLedger", into = "StoredLedger")]
pub struct AlarmLedger {
    pub(super) told: BTreeMap<AlarmKey, AlarmEntry>,
    /// The last message about each alarm that is still in this node's queue.
    pub(super) queued: BTreeMap<AlarmKey, AlarmEntry>,
    pub(super) is_sender: bool,
    /// The alarms that were recorded but not sent, because they follow from another.
    pub(super) withheld: BTreeSet<AlarmKey>,
}

/// Releases before 0.6.0 would reject the whole ledger if its maps had an event of a warning.
#[derive(Serialize, Deserialize)]
struct StoredLedger {
    told: BTreeMap<AlarmKey, AlarmEntry>,
    queued: BTreeMap<AlarmKey, AlarmEntry>,
    is_sender: bool,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    withheld: BTreeSet<AlarmKey>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    told_warnings: BTreeMap<AlarmKey, AlarmEntry>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    queued_warnings: BTreeMap<AlarmKey, AlarmEntry>,
}

impl From<AlarmLedger> for StoredLedger {
    fn from(AlarmLedger { told, queued, is_sender, withheld }: AlarmLedger) -> Self {
        let (told_warnings, told) = told.into_iter().partition(|(key, _)| key.is_warning());
        let (queued_warnings, queued) = queued.into_iter().partition(|(key, _)| key.is_warning());
        Self { told, queued, is_sender, withheld, told_warnings, queued_warnings }
    }
}

impl From<StoredLedger> for AlarmLedger {
    fn from(stored: StoredLedger) -> Self {
        Self {
            told: stored.told.into_iter().chain(stored.told_warnings).collect(),
            queued: stored.queued.into_iter().chain(stored.queued_warnings).collect(),
            is_sender: stored.is_sender,
            withheld: stored.withheld,
        }
    }
}

impl AlarmLedger {
    pub fn is_empty(&self) -> bool {
        self.told.is_empty()
    }

    /// Returns true if the receiver is known to be in this state.
    pub(super) fn has_told(&self, key: &AlarmKey, is_raised: bool) -> bool {
        self.told.get(key).map_or(!is_raised, |entry| {
            entry.status == DeliveryCertainty::Delivered && is_raise(&entry.event) == is_raised
        })
    }

    /// Returns true unless silence about an alarm would leave the receiver with a wrong last word.
    pub(super) fn may_withhold(&self, key: &AlarmKey, unix_ms: u64) -> bool {
        let is_old =
            |entry: &AlarmEntry| unix_ms.saturating_sub(entry.event.unix_ms) > RECENT_END_MS;
        self.has_told(key, false) && self.told.get(key).is_none_or(is_old)
    }

    /// Doubts every raise, since a node whose ledger is unknown may have cleared it.
    pub(super) fn dispute_raises(&mut self, me: &NodeName, unix_ms: u64) {
        for (key, entry) in self.told.clone().into_iter().filter(|(_, of)| is_raise(&of.event)) {
            self.write(&key, (entry.event, DeliveryCertainty::Disputed), me, unix_ms);
        }
    }

    pub(super) fn merge(&mut self, key: &AlarmKey, other: &AlarmEntry) {
        self.told.entry(key.clone()).or_insert_with(|| other.clone()).merge(other);
    }

    /// Adopts the entries of a sender that does not read this ledger, and whose versions would
    /// therefore dispute this node's for ever. An own message that may contradict them stays.
    pub(super) fn follow(&mut self, sender: &Self, me: &NodeName) {
        for (key, theirs) in &sender.told {
            let is_own = self.told.get(key).is_some_and(|entry| entry.by == *me);
            let agrees = self.has_told(key, is_raise(&theirs.event));
            if !self.queued.contains_key(key) && (!is_own || agrees) {
                self.told.insert(key.clone(), theirs.clone());
            }
        }
    }

    /// The next version of an entry. It starts at the time, in case this node has lost its ledger.
    pub(super) fn next_version(&self, key: &AlarmKey, me: &NodeName, unix_ms: u64) -> u64 {
        let last = self.told.get(key).and_then(|entry| entry.versions.get(me));
        last.map_or(0, |version| version.saturating_add(1)).max(unix_ms)
    }

    /// Replaces the entry of an alarm by one that follows everything known about it.
    pub(super) fn write(
        &mut self,
        key: &AlarmKey,
        (event, status): (Event, DeliveryCertainty),
        me: &NodeName,
        unix_ms: u64,
    ) -> AlarmEntry {
        let version = self.next_version(key, me, unix_ms);
        let (used, mut versions) =
            self.told.remove(key).map_or_default(|old| (old.used_unix_ms, old.versions));
        versions.insert(me.clone(), version);
        let used_unix_ms = used.max(event.unix_ms);
        let entry = AlarmEntry { event, status, by: me.clone(), used_unix_ms, versions };
        self.told.insert(key.clone(), entry.clone());
        entry
    }

    /// Bounds the entries that have ended, or whose subject `is_gone`.
    pub(super) fn forget_old(&mut self, is_gone: impl Fn(&AlarmKey) -> bool) {
        let mut ended: Vec<(u64, AlarmKey)> = (self.told.iter())
            .filter(|(key, _)| self.has_told(key, false) || is_gone(key))
            .map(|(key, entry)| (entry.used_unix_ms, key.clone()))
            .collect();
        ended.sort();
        for (_, key) in ended.iter().rev().skip(MAX_ENDED) {
            self.told.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{EventKind, state::fixture::name};

    #[test]
    fn earlier_releases_can_read_a_ledger_with_warnings() {
        let me = name("d1");
        let event = Event::new("1".into(), 1, &me, EventKind::WarningRaised, "slow_disk d1", "");
        let mut ledger = AlarmLedger::default();
        ledger.write(
            &AlarmKey::from_event(&event).unwrap(),
            (event, DeliveryCertainty::Delivered),
            &me,
            1,
        );
        let stored = serde_json::to_value(&ledger).unwrap();
        assert_eq!(stored["told"], serde_json::json!({}));
        assert_eq!(serde_json::from_value::<AlarmLedger>(stored).unwrap(), ledger);
    }
}
