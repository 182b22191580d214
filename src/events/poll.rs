//! Combines the members' responses to a poll, believing each only as far as its role allows. Pure.
//!
//! A node trusts itself and the directors. Any other member may report what happened on its own
//! machine. What it saw of others is listed under its name, but never notified.

use crate::{AlarmReport, EventHistory, ProgressByReceiver, notifier::Progress};
use lvs_base::{allowance::Allowance, clock::BootInstant, text::characters::is_unsafe};
use lvs_model::{
    Event, EventKind, NodeName, NotifyTarget, short_digest,
    state::{ClusterState, Target},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

/// The number of an untrusted member's latest events that are kept.
const MAX_EVENTS: usize = 500;
const MAX_ID_CHARS: usize = 300;
/// After a burst of 100 events of an untrusted member, one is notified every 10 s.
const EVENT_COST: Duration = Duration::from_secs(10);
const EVENT_BURST: Duration = EVENT_COST.saturating_mul(100);

/// One member's response.
#[derive(Clone, Debug, Default)]
pub struct PollResponse {
    /// In time order.
    pub events: Vec<Event>,
    pub progress: ProgressByReceiver,
    pub alarms: AlarmReport,
}

/// The node that polls.
#[derive(Clone, Copy, Debug)]
pub struct Poller<'a> {
    pub me: &'a NodeName,
    pub state: &'a ClusterState,
    pub unix_ms: u64,
}

/// The believable part of all responses.
#[derive(Debug, Default)]
pub struct Poll {
    pub history: EventHistory,
    pub progress: BTreeMap<NodeName, ProgressByReceiver>,
    pub alarms: BTreeMap<NodeName, AlarmReport>,
    /// The IDs of the events from untrusted members.
    untrusted: BTreeSet<String>,
}

impl Poller<'_> {
    fn trusts(&self, node: &NodeName) -> bool {
        node == self.me || self.state.is_director(node)
    }

    /// Reduces a response of `node` to what its role can say. Call this as each one arrives.
    pub fn restrict(&self, node: &NodeName, response: PollResponse) -> PollResponse {
        if self.trusts(node) {
            return response;
        }
        let PollResponse { events, mut progress, alarms } = response;
        let own = events.into_iter().rev().filter(|event| self.is_own(node, event));
        let mut events: Vec<Event> = own.take(MAX_EVENTS).map(|event| self.clean(event)).collect();
        events.reverse();
        // A director sends to its receivers, whatever other members claim to have sent.
        if self.state.is_director(self.me) {
            return PollResponse { events, ..PollResponse::default() };
        }
        for progress in progress.values_mut() {
            progress.done_unix_ms = progress.done_unix_ms.min(self.unix_ms);
        }
        let alarms = AlarmReport { ledgers: alarms.ledgers, ..AlarmReport::default() };
        PollResponse { events, progress, alarms }
    }

    /// Returns true if a member that is not a director can be the source of this event.
    fn is_own(&self, node: &NodeName, event: &Event) -> bool {
        event.node == *node
            && match event.kind {
                EventKind::DriftPutBack => event.subject == node.as_str(),
                EventKind::ServerMaintained => {
                    is_override(event) && self.runs(node, &event.subject) == Some(true)
                }
                // The directors have the events of the Raft log too.
                kind => kind.is_observed_independently(),
            }
    }

    fn runs(&self, node: &NodeName, subject: &str) -> Option<bool> {
        let (service, server) = subject.split_once('/')?;
        let target = Target { service: service.parse().ok()?, server: server.parse().ok()? };
        let (_, server) = self.state.rules.server(&target)?;
        Some(self.state.node_of(server)?.name == *node)
    }

    /// Rebuilds an event with printable text, no future time, and an ID that no other node uses.
    fn clean(&self, event: Event) -> Event {
        let Event { id, unix_ms, node, kind, subject, text, .. } = &event;
        let prefix = format!("{node}/{unix_ms}/");
        let is_reserved = id.starts_with(&prefix)
            || id.starts_with(&format!("{node}-{unix_ms}-"))
            || is_override(&event)
            || *kind == EventKind::LeaderElected && id.starts_with("leader/");
        let id = if is_reserved { "" } else { &prefix }.chars().chain(id.chars());
        let id = id.map(|c| if c.is_ascii_graphic() { c } else { '-' }).take(MAX_ID_CHARS);
        let [subject, text] = [subject, text].map(|text| text.replace(is_unsafe, " "));
        Event::new(id.collect(), self.unix_ms.min(*unix_ms), node, *kind, &subject, &text)
    }

    /// Merges the [restricted](Self::restrict) responses. `limit` is the number of events requested
    /// from each node.
    pub fn merge(
        &self,
        responses: impl IntoIterator<Item = (NodeName, Result<PollResponse, String>)>,
        limit: u32,
    ) -> Poll {
        let mut poll = Poll::default();
        let mut records = Vec::new();
        for (node, response) in responses {
            let events = response.map(|PollResponse { events, progress, alarms }| {
                if !self.trusts(&node) {
                    poll.untrusted.extend(events.iter().map(|event| event.id.clone()));
                }
                poll.progress.insert(node.clone(), progress);
                poll.alarms.insert(node.clone(), alarms);
                events
            });
            records.push((node, events));
        }
        poll.history = EventHistory::merge_responses(records, limit, |node| self.trusts(node));
        poll.history.hide_early_ends(poll.alarms.values().map(|report| &report.seen));
        poll
    }

    /// Drops the claims of those nodes to send to `target` that this node must not rely on.
    pub fn check_senders(&self, poll: &mut Poll, target: &NotifyTarget) {
        let key = target.key(self.me);
        for (node, progress) in poll.progress.iter_mut().filter(|(node, _)| *node != self.me) {
            let has_receiver = self.trusts(node) || progress.contains_key(&proof(target, node).0);
            if target.every_node || !has_receiver {
                progress.remove(&key);
                poll.alarms.entry(node.clone()).or_default().ledgers.remove(&key);
            }
        }
    }
}

/// Returns true if the event has the ID of a local override.
fn is_override(event: &Event) -> bool {
    event.kind == EventKind::ServerMaintained
        && event.id == format!("order/{}/{}", event.subject, event.unix_ms)
}

/// An extra entry for a node's progress, which shows that it knows a webhook's URL. Any member can
/// read the receiver's key from another's response, but this entry differs for each node.
pub fn proof(target: &NotifyTarget, node: &NodeName) -> (String, Progress) {
    let digest = short_digest(&format!("{node} has {}", target.receiver.identity()));
    (format!("proof {digest}"), Progress { done_unix_ms: 0, tells: false })
}

/// Keeps untrusted members from crowding others' events out of the receivers' queues.
#[derive(Debug, Default)]
pub struct EventQuota(BTreeMap<NodeName, (Allowance, VecDeque<String>)>);

impl EventQuota {
    /// Removes the events that must not be notified, or not yet.
    pub fn apply(&mut self, poll: &mut Poll, state: &ClusterState, now: BootInstant) {
        self.0.retain(|node, _| state.nodes.contains_key(node));
        poll.history.events.retain(|event| {
            !poll.untrusted.contains(&event.id)
                || !event.kind.is_observed_independently() && self.admits(event, now)
        });
    }

    fn admits(&mut self, event: &Event, now: BootInstant) -> bool {
        let (allowance, admitted) = self.0.entry(event.node.clone()).or_default();
        if admitted.contains(&event.id) {
            return true;
        }
        let is_admitted = allowance.spend(EVENT_COST, EVENT_BURST, now);
        if is_admitted {
            admitted.push_front(event.id.clone());
            admitted.truncate(MAX_EVENTS);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests;
