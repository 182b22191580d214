//! One node's event record: two bounded halves. When the newer half is full, the older is
//! discarded. Pure.

use lvs_model::Event;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum size of one half as JSON lines: a few thousand events.
pub const HALF_BYTES: usize = 512 << 10;

/// Selects events from a node's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventQuery {
    pub since_unix_ms: u64,
    /// Return at most this many, keeping the latest.
    pub most: u32,
}

impl EventQuery {
    /// The whole record.
    pub const ALL: Self = Self { since_unix_ms: 0, most: u32::MAX };
}

/// Events in arrival order, without duplicates.
#[derive(Debug, Default)]
pub struct Record {
    older: Vec<Event>,
    newer: Vec<Event>,
    newer_bytes: usize,
    ids: BTreeSet<String>,
}

/// The file operation that persists an added event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordWrite {
    /// Append the line to the newer half.
    Append(String),
    /// Rename the newer half to the older one, and start a new file with the line.
    Rotate(String),
}

impl Record {
    /// Creates a record from the halves read from disk.
    pub fn from_halves(older: Vec<Event>, newer: Vec<Event>) -> Self {
        let newer_bytes = newer.iter().map(|event| line(event).len()).sum();
        let ids = older.iter().chain(&newer).map(|event| event.id.clone()).collect();
        Self { older, newer, newer_bytes, ids }
    }

    /// Adds an event and returns the write to perform. Returns `None` for a duplicate or an event
    /// that was already discarded: each start replays the latest log entries.
    pub fn add(&mut self, event: Event) -> Option<RecordWrite> {
        let is_discarded = self.older.first().is_some_and(|oldest| event.unix_ms < oldest.unix_ms);
        if is_discarded || !self.ids.insert(event.id.clone()) {
            return None;
        }
        let line = line(&event);
        let rotations = !self.newer.is_empty() && self.newer_bytes + line.len() > HALF_BYTES;
        if rotations {
            for discarded in std::mem::replace(&mut self.older, std::mem::take(&mut self.newer)) {
                self.ids.remove(&discarded.id);
            }
            self.newer_bytes = 0;
        }
        self.newer_bytes += line.len();
        self.newer.push(event);
        Some(if rotations { RecordWrite::Rotate(line) } else { RecordWrite::Append(line) })
    }

    /// Returns the matching events in time order.
    pub fn since(&self, query: EventQuery) -> Vec<Event> {
        let matching = self
            .older
            .iter()
            .chain(&self.newer)
            .filter(|event| event.unix_ms >= query.since_unix_ms);
        let mut matching: Vec<&Event> = matching.collect();
        matching.sort_by_key(|event| event.unix_ms);
        let most = usize::try_from(query.most).unwrap_or(usize::MAX);
        matching[matching.len().saturating_sub(most)..]
            .iter()
            .map(|event| (*event).clone())
            .collect()
    }
}

fn line(event: &Event) -> String {
    let mut line = serde_json::to_string(event).expect("an event is always serialisable");
    line.push('\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::EventKind;
    use std::assert_matches;

    fn event(n: u64) -> Event {
        let node = "d1".parse().unwrap();
        Event::new(format!("log/{n}/0"), n, &node, EventKind::ServerDown, "http/r1", "is down")
    }

    const ALL: EventQuery = EventQuery::ALL;

    #[test]
    fn events_are_deduplicated_and_sorted() {
        let mut record = Record::default();
        for n in [3, 1, 2] {
            let write = record.add(event(n));
            assert_matches!(write, Some(RecordWrite::Append(line)) if line.ends_with("}\n"));
        }
        assert_eq!(record.add(event(1)), None);
        assert_eq!(record.since(ALL), [event(1), event(2), event(3)]);
        assert_eq!(record.since(EventQuery { since_unix_ms: 2, ..ALL }), [event(2), event(3)]);
        assert_eq!(record.since(EventQuery { most: 1, ..ALL }), [event(3)]);
    }

    #[test]
    fn size_is_bounded_and_discarded_events_stay_out() {
        let mut record = Record::default();
        let rotations: Vec<u64> = (1..20_000)
            .filter(|n| matches!(record.add(event(*n)), Some(RecordWrite::Rotate(_))))
            .collect();
        assert!(rotations.len() > 2, "{rotations:?}");
        let kept = record.since(ALL);
        let bytes: usize = kept.iter().map(|event| line(event).len()).sum();
        assert!(bytes > HALF_BYTES && bytes <= 2 * HALF_BYTES);
        assert_eq!(record.ids.len(), kept.len());
        assert_eq!(kept.first(), Some(&event(rotations[rotations.len() - 2])));
        assert_eq!((record.add(event(1)), record.add(event(19_999))), (None, None));
    }

    #[test]
    fn loaded_record_rejects_known_events() {
        let mut record = Record::from_halves(vec![event(5)], vec![event(6)]);
        assert_eq!((record.add(event(6)), record.add(event(4))), (None, None));
        assert!(record.add(event(7)).is_some());
        assert_eq!(record.since(ALL), [event(5), event(6), event(7)]);
    }
}
