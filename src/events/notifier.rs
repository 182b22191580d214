//! Decides which node sends to a receiver, and which events are new to it. Pure.
//!
//! Several nodes may have the same receiver in their agent.toml. One of them sends for as long as
//! it is reachable, and the others track its progress. If it fails, the first of them by name
//! resumes from there. A receiver with `every_node` has a different key on each node.
//! Directors never learn of other members' progress, so those members yield to them.

use super::{merge::MERGE_WINDOW_MS, seen::SeenEvents};
use lvs_model::{Event, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A node's delivery progress for one receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// Events up to this time were delivered, by this node or another.
    pub done_unix_ms: u64,
    /// True if this node is the sender.
    pub tells: bool,
}

/// A node's progress for each of its receivers, by [`lvs_model::NotifyTarget::key`].
pub type ProgressByReceiver = BTreeMap<String, Progress>;

/// This node's state for one receiver.
#[derive(Debug)]
pub struct Notifier {
    me: NodeName,
    key: String,
    /// Events up to this time are already delivered.
    begin_unix_ms: u64,
    /// The other nodes that have this receiver, as of their last response.
    others: BTreeMap<NodeName, PeerRole>,
    is_sending: bool,
    seen: SeenEvents,
}

/// The role of another node that has the same receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PeerRole {
    Standby,
    Sender,
}

impl Notifier {
    /// Creates the state. Events up to `begin_unix_ms` count as delivered.
    pub fn new(me: NodeName, key: String, begin_unix_ms: u64) -> Self {
        Self {
            me,
            key,
            begin_unix_ms,
            others: BTreeMap::new(),
            is_sending: false,
            seen: SeenEvents::default(),
        }
    }

    /// Returns the progress to report to other nodes. `done_unix_ms` is this node's own.
    pub fn progress(&self, done_unix_ms: u64) -> Progress {
        Progress { done_unix_ms: done_unix_ms.max(self.begin_unix_ms), tells: self.is_sending }
    }

    /// Whether this node sends to the receiver, as of the last call of [`Self::due`].
    pub fn is_sender(&self) -> bool {
        self.is_sending
    }

    /// Returns the start time for event queries. It looks back one merge window, so that late
    /// observations merge with an event that was already delivered.
    pub fn query_from_unix_ms(&self) -> u64 {
        self.begin_unix_ms.saturating_sub(MERGE_WINDOW_MS)
    }

    /// Returns the events to deliver now, given the progress `reported` by the nodes that responded
    /// and the `live` nodes. Alarms are left to the [`crate::Announcer`].
    pub fn due(
        &mut self,
        events: &[Event],
        reported: &BTreeMap<NodeName, ProgressByReceiver>,
        live: &BTreeSet<NodeName>,
        is_director: impl Fn(&NodeName) -> bool,
    ) -> Vec<Event> {
        let was_sending = self.is_sending;
        let mut furthest = 0;
        for (node, progress_by_receiver) in reported.iter().filter(|(node, _)| **node != self.me) {
            match progress_by_receiver.get(&self.key) {
                Some(Progress { done_unix_ms, tells }) => {
                    furthest = furthest.max(*done_unix_ms);
                    let role = if *tells { PeerRole::Sender } else { PeerRole::Standby };
                    self.others.insert(node.clone(), role);
                }
                None => drop(self.others.remove(node)),
            }
        }
        // A reachable node that did not respond this time keeps its role.
        let mut rivals = self.others.iter().filter(|(node, _)| live.contains(*node));
        self.is_sending = !rivals.any(|(node, peer)| match peer {
            // After a partition, both nodes may be senders. A director wins, then the first name.
            PeerRole::Sender => {
                !was_sending || (!is_director(node), node) < (!is_director(&self.me), &self.me)
            }
            PeerRole::Standby => !was_sending && *node < self.me,
        });
        // While this node is the sender, the others only echo its progress.
        if !(was_sending && self.is_sending) {
            self.begin_unix_ms = self.begin_unix_ms.max(furthest);
        }
        if !self.is_sending {
            return Vec::new();
        }
        let is_due = |event: &&Event| {
            event.unix_ms > self.begin_unix_ms && !event.kind.is_observed_independently()
        };
        let after: Vec<Event> = events.iter().filter(is_due).cloned().collect();
        self.seen.filter_new(&after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{EventKind, state::fixture::name};

    fn event(unix_ms: u64) -> Event {
        Event::new(
            unix_ms.to_string(),
            unix_ms,
            &name("r1"),
            EventKind::ServerDown,
            "http/r1",
            "is down",
        )
    }

    /// Builds responses: for each node with the receiver, its progress and whether it sends.
    fn reported(nodes: &[(&str, Option<(u64, bool)>)]) -> BTreeMap<NodeName, ProgressByReceiver> {
        let progress = |(done_unix_ms, tells): &(u64, bool)| Progress {
            done_unix_ms: *done_unix_ms,
            tells: *tells,
        };
        let response = |at: &Option<(u64, bool)>| {
            at.iter().map(|at| ("script page".to_owned(), progress(at))).collect()
        };
        nodes.iter().map(|(node, at)| (name(node), response(at))).collect()
    }

    fn live(nodes: &[&str]) -> BTreeSet<NodeName> {
        nodes.iter().map(|node| name(node)).collect()
    }

    fn notifier(me: &str) -> Notifier {
        Notifier::new(name(me), "script page".to_owned(), 10)
    }

    #[test]
    fn sole_sender_delivers_each_event_once() {
        let mut d2 = notifier("d2");
        let all = live(&["d1", "d2"]);
        let others = reported(&[("d1", None), ("d2", Some((10, false)))]);
        assert_eq!(d2.due(&[event(9), event(10), event(12)], &others, &all, |_| true), [event(12)]);
        assert_eq!(
            d2.due(&[event(11), event(12), event(13)], &others, &all, |_| true),
            [event(11), event(13)]
        );
    }

    #[test]
    fn standby_resumes_after_the_sender_fails() {
        let mut d1 = notifier("d1");
        let mut d2 = notifier("d2");
        let both = live(&["d1", "d2"]);
        let alone = live(&["d2"]);
        let all = [event(11), event(12)];
        assert_eq!(d2.due(&all, &reported(&[("d1", Some((11, true)))]), &both, |_| true), []);
        // d1 has just died: it does not respond, but still counts as live.
        assert_eq!(d2.due(&all, &reported(&[]), &both, |_| true), []);
        assert_eq!(d2.due(&all, &reported(&[]), &alone, |_| true), [event(12)]);
        assert_eq!(d2.progress(12), Progress { done_unix_ms: 12, tells: true });
        assert_eq!(d1.due(&all, &reported(&[("d2", Some((12, true)))]), &both, |_| true), []);
        assert_eq!(d1.progress(0), Progress { done_unix_ms: 12, tells: false });
        assert_eq!(
            d2.due(&[event(12), event(13)], &reported(&[("d1", Some((12, false)))]), &both, |_| {
                true
            }),
            [event(13)]
        );
    }

    #[test]
    fn first_by_name_wins_between_two_senders() {
        let mut d1 = notifier("d1");
        let mut d2 = notifier("d2");
        let both = live(&["d1", "d2"]);
        assert_eq!(d1.due(&[event(11)], &reported(&[]), &live(&["d1"]), |_| true), [event(11)]);
        assert_eq!(d2.due(&[event(11)], &reported(&[]), &live(&["d2"]), |_| true), [event(11)]);
        assert_eq!(
            d1.due(&[event(12)], &reported(&[("d2", Some((11, true)))]), &both, |_| true),
            [event(12)]
        );
        assert_eq!(
            d2.due(&[event(12)], &reported(&[("d1", Some((11, true)))]), &both, |_| true),
            []
        );
    }

    #[test]
    fn node_without_the_receiver_loses_its_role() {
        let mut d2 = notifier("d2");
        let both = live(&["d1", "d2"]);
        assert_eq!(
            d2.due(&[event(12)], &reported(&[("d1", Some((11, true)))]), &both, |_| true),
            []
        );
        assert_eq!(d2.due(&[event(12)], &reported(&[("d1", None)]), &both, |_| true), [event(12)]);
    }

    #[test]
    fn echoed_progress_does_not_skip_late_events() {
        let mut d1 = notifier("d1");
        let both = live(&["d1", "d2"]);
        assert_eq!(
            d1.due(&[event(12)], &reported(&[("d2", Some((10, false)))]), &both, |_| true),
            [event(12)]
        );
        assert_eq!(
            d1.due(&[event(11), event(12)], &reported(&[("d2", Some((12, false)))]), &both, |_| {
                true
            }),
            [event(11)]
        );
    }

    #[test]
    fn real_server_yields_to_a_director_with_a_later_name() {
        let mut a1 = notifier("a1");
        let both = live(&["a1", "d1"]);
        let is_director = |node: &NodeName| node.as_str() == "d1";
        assert_eq!(a1.due(&[event(11)], &reported(&[]), &both, is_director), [event(11)]);
        assert_eq!(
            a1.due(&[event(12)], &reported(&[("d1", Some((11, true)))]), &both, is_director),
            []
        );
    }
}
