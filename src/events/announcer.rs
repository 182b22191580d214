//! Keeps one receiver's last message about each alarm in step with the cluster. Pure.
//!
//! Alarm events are not forwarded as they arrive, since nodes record them at different times, on
//! different clocks, or never. Each round compares the present alarms with a ledger of what the
//! receiver was told, and queues the difference.

mod ledger;
mod witnesses;

pub use ledger::AlarmLedger;

use crate::alarms::{AlarmKey, SeenAlarms, is_raise, last_events};
use ledger::DeliveryCertainty;
use lvs_model::{Event, EventKind, NodeName};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use witnesses::Witnesses;

/// Maximum alarms in the queue, which leaves room for other events. The rest follow later.
const MAX_QUEUED: usize = 64;
/// A former sender corrects its own message if the sender has not done so within this time.
const HANDOVER: Duration = Duration::from_secs(4);
/// A standby remembers for this long a message that no ledger has confirmed.
const STANDBY_MEMORY: Duration = Duration::from_hours(1);

/// The alarm state that a polled node sends with its events.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AlarmReport {
    pub seen: SeenAlarms,
    /// By [`lvs_model::NotifyTarget::key`].
    pub ledgers: BTreeMap<String, AlarmLedger>,
}

/// The result of one poll of the members.
pub struct PollRound<'a> {
    /// The reports of the nodes that responded, including this one.
    pub reports: &'a BTreeMap<NodeName, AlarmReport>,
    /// The recent history.
    pub events: &'a [Event],
    pub members: &'a BTreeSet<NodeName>,
    pub directors: &'a BTreeSet<NodeName>,
    pub live: &'a BTreeSet<NodeName>,
    /// Monotonic.
    pub now: Duration,
    pub unix_ms: u64,
}

impl PollRound<'_> {
    fn is_gone(&self, key: &AlarmKey) -> bool {
        key.member().is_some_and(|node| !self.members.contains(&node))
    }

    /// The ledgers that the nodes other than `me` keep for a receiver.
    fn other_ledgers(&self, me: &NodeName, receiver: &str) -> impl Iterator<Item = &AlarmLedger> {
        let others = self.reports.iter().filter(move |(node, _)| *node != me);
        others.filter_map(move |(_, report)| report.ledgers.get(receiver))
    }
}

/// The delivery result of queued alarm events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SendReport {
    /// The receiver accepted this event, or refused it for good.
    Answered(Event),
    /// The queue gave this event up.
    Dropped(Event),
    /// Unknown events were lost before they reached the queue, or with it.
    Lost,
}

/// What a round does about one alarm. [`Announcer::due`] has the table.
#[derive(Clone, Copy, Debug)]
enum AlarmStep {
    Nothing,
    Withhold,
    Send { is_raised: bool },
    StandBy { is_raised: bool, since: Duration },
}

/// This node's alarm state for one receiver.
#[derive(Debug)]
pub struct Announcer {
    me: NodeName,
    receiver: String,
    /// The kinds that the receiver wants.
    kinds: BTreeSet<EventKind>,
    ledger: AlarmLedger,
    witnesses: Witnesses,
    /// The messages that the sender may have sent since it last showed its ledger, and when they
    /// were last due. They count as queued if this node takes over.
    unconfirmed: BTreeMap<AlarmKey, (Event, Duration)>,
    /// The time at which each of this standby's own messages became outdated.
    outdated: BTreeMap<AlarmKey, Duration>,
    /// The last round found that a later one may have a message to send.
    expects_news: bool,
    /// Since the last round, a message has left the queue without settling its alarm.
    needs_retry: bool,
    /// False after a start, until this node has seen the ledger of a sender.
    is_current: bool,
}

impl Announcer {
    /// Resumes from the `saved` ledger. `record` has this node's earlier events, which a node
    /// without a ledger may have sent.
    pub fn new(
        (me, receiver): (NodeName, String),
        kinds: BTreeSet<EventKind>,
        saved: AlarmLedger,
        record: &[Event],
        unix_ms: u64,
    ) -> Self {
        let unconfirmed = (last_events(record).into_iter())
            .filter(|(key, last)| is_raise(last) && !saved.has_told(key, true))
            .filter(|(key, _)| !saved.withheld.contains(key))
            .map(|(key, last)| (key, (last.clone(), Duration::ZERO)))
            .collect();
        let mut announcer = Self {
            me,
            receiver,
            kinds,
            ledger: AlarmLedger { is_sender: false, ..saved },
            witnesses: Witnesses::default(),
            unconfirmed,
            outdated: BTreeMap::new(),
            expects_news: false,
            needs_retry: false,
            is_current: false,
        };
        announcer.record(SendReport::Lost, unix_ms);
        announcer
    }

    /// The ledger to share, and to save before the result of [`Self::due`] is queued.
    pub fn ledger(&self) -> &AlarmLedger {
        &self.ledger
    }

    /// Returns true if a message may become due without any event on this node.
    pub fn is_waiting(&self) -> bool {
        self.expects_news || self.needs_retry
    }

    /// Returns the events to queue. Each alarm takes the step of the first row that applies.
    ///
    /// | the alarm | this node | step |
    /// |---|---|---|
    /// | its state is not known yet | any | nothing |
    /// | its state is told or queued | any | nothing |
    /// | it follows from another, and silence misleads nobody | any | withhold |
    /// | its message is outdated | is the sender, or has it in its queue | send |
    /// | its message has been outdated for `HANDOVER` | sent that message | send |
    /// | its message is outdated | any other | stand by |
    pub fn due(&mut self, round: &PollRound<'_>, is_sender: bool) -> Vec<Event> {
        // Nobody would clear the alarms of a node that has left.
        let is_member = round.members.contains(&self.me);
        self.learn(round, is_sender && is_member);
        (self.ledger.withheld)
            .retain(|key| self.witnesses.is_raised(key, round.live, round.now).is_none());
        let raised = self.witnesses.raised();
        let history = last_events(round.events);
        let keys: BTreeSet<AlarmKey> = (raised.keys().chain(self.ledger.told.keys()))
            .filter(|key| is_member && self.wants(key) && !round.is_gone(key))
            .cloned()
            .collect();
        let must_watch =
            keys.iter().any(|key| self.must_watch(key, raised.contains_key(key), round));

        let mut due = Vec::new();
        let mut outdated = BTreeMap::new();
        for key in keys {
            let last = history.get(&key).copied();
            let last = last.filter(|event| !self.witnesses.is_covered_on(&event.node, &key));
            let known = [last, raised.get(&key)];
            match self.step(&key, round) {
                AlarmStep::Nothing => {}
                AlarmStep::Withhold => {
                    self.ledger.withheld.insert(key);
                }
                AlarmStep::Send { is_raised } => {
                    let event = self.message(&key, is_raised, known, round.unix_ms);
                    due.extend(self.queue(key, event, round.unix_ms));
                }
                AlarmStep::StandBy { is_raised, since } => {
                    let event = self.message(&key, is_raised, known, round.unix_ms);
                    outdated.insert(key.clone(), since);
                    self.unconfirmed.insert(key, (event, round.now));
                }
            }
        }
        self.ledger.forget_old(|key| round.is_gone(key));

        // The sender may be unable to deliver a message, and step aside.
        let may_take_over = !outdated.is_empty() && round.directors.contains(&self.me);
        self.outdated = outdated;
        self.expects_news = must_watch || may_take_over || self.awaits_peers(round);
        self.needs_retry = false;
        due
    }

    /// Records what became of queued events.
    pub fn record(&mut self, outcome: SendReport, unix_ms: u64) {
        self.needs_retry |= match outcome {
            SendReport::Answered(event) => {
                self.dequeue(event, DeliveryCertainty::Delivered, unix_ms)
            }
            SendReport::Dropped(event) => self.dequeue(event, DeliveryCertainty::Queued, unix_ms),
            SendReport::Lost => self.dequeue_all(unix_ms),
        };
    }

    /// Returns true if the receiver may still lack the event's state, and no later event is queued.
    fn dequeue(&mut self, event: Event, status: DeliveryCertainty, unix_ms: u64) -> bool {
        let Some(key) = AlarmKey::from_event(&event) else { return false };
        let is_raised = is_raise(&event);
        match self.ledger.queued.remove(&key) {
            Some(later) if later.event.id != event.id => {
                self.ledger.queued.insert(key, later);
                return false;
            }
            // It follows only what was known when it was queued.
            Some(mut entry) => {
                let version = self.ledger.next_version(&key, &self.me, unix_ms);
                entry.versions.insert(self.me.clone(), version);
                entry.status = status;
                self.ledger.merge(&key, &entry);
            }
            None => drop(self.ledger.write(
                &key,
                (event, DeliveryCertainty::Disputed),
                &self.me,
                unix_ms,
            )),
        }
        !self.ledger.has_told(&key, is_raised)
    }

    /// Returns true if any event was queued.
    fn dequeue_all(&mut self, unix_ms: u64) -> bool {
        let had_events = !self.ledger.queued.is_empty();
        for (key, entry) in std::mem::take(&mut self.ledger.queued) {
            self.ledger.write(&key, (entry.event, DeliveryCertainty::Queued), &self.me, unix_ms);
        }
        had_events
    }

    fn step(&self, key: &AlarmKey, round: &PollRound<'_>) -> AlarmStep {
        let Some(is_raised) = self.witnesses.is_raised(key, round.live, round.now) else {
            return AlarmStep::Nothing;
        };
        let since = self.outdated.get(key).copied().unwrap_or(round.now);
        let is_overdue = round.now >= since + HANDOVER;
        if self.is_told_or_queued(key, is_raised) {
            AlarmStep::Nothing
        } else if self.may_withhold(key, round) {
            AlarmStep::Withhold
        } else if self.is_on_duty(key) || is_overdue && self.is_author(key, round) {
            AlarmStep::Send { is_raised }
        } else {
            AlarmStep::StandBy { is_raised, since }
        }
    }

    /// Returns true if the receiver has this state once the queue is empty.
    fn is_told_or_queued(&self, key: &AlarmKey, is_raised: bool) -> bool {
        match self.ledger.queued.get(key) {
            Some(entry) => is_raise(&entry.event) == is_raised,
            None => self.ledger.has_told(key, is_raised),
        }
    }

    fn may_withhold(&self, key: &AlarmKey, round: &PollRound<'_>) -> bool {
        let may_be_under_way =
            self.ledger.queued.contains_key(key) || self.unconfirmed.contains_key(key);
        self.witnesses.is_covered(key)
            && !may_be_under_way
            && self.ledger.may_withhold(key, round.unix_ms)
    }

    /// A former sender stays on duty for the alarms in its queue.
    fn is_on_duty(&self, key: &AlarmKey) -> bool {
        self.ledger.is_sender || self.ledger.queued.contains_key(key)
    }

    /// Returns true if this node sent the last message, and may have to correct it.
    fn is_author(&self, key: &AlarmKey, round: &PollRound<'_>) -> bool {
        // The sender settles a message that may not have arrived, if it reads this ledger.
        let is_settled_by_sender =
            |status| status == DeliveryCertainty::Queued && round.directors.contains(&self.me);
        (self.ledger.told.get(key))
            .is_some_and(|entry| entry.by == self.me && !is_settled_by_sender(entry.status))
    }

    /// Returns true if this node answers for an alarm, and the receiver or the cluster differs from
    /// what it sees. No event on this node marks the end of an alarm that it does not see.
    fn must_watch(&self, key: &AlarmKey, is_seen_anywhere: bool, round: &PollRound<'_>) -> bool {
        let own = round.reports.get(&self.me);
        let is_seen_here = own.is_some_and(|report| report.seen.raised.contains_key(key));
        let all_agree =
            is_seen_anywhere == is_seen_here && self.is_told_or_queued(key, is_seen_here);
        !all_agree && (self.is_on_duty(key) || self.is_author(key, round))
    }

    /// Returns true for a sender that lacks a reachable member's report, or that sees another node
    /// still sending.
    fn awaits_peers(&self, round: &PollRound<'_>) -> bool {
        let mut reachable = round.live.intersection(round.members);
        let lacks_report = reachable.any(|node| !round.reports.contains_key(node));
        let is_sending = |other: &AlarmLedger| other.is_sender || !other.queued.is_empty();
        self.ledger.is_sender
            && (lacks_report || round.other_ledgers(&self.me, &self.receiver).any(is_sending))
    }

    /// Takes in the other nodes' reports, and this node's role.
    fn learn(&mut self, round: &PollRound<'_>, is_sender: bool) {
        let seen = round.reports.iter().map(|(node, report)| (node, &report.seen));
        self.witnesses.update(&self.me, seen, round.live, round.now);
        for other in round.other_ledgers(&self.me, &self.receiver) {
            other.told.iter().for_each(|(key, entry)| self.ledger.merge(key, entry));
            if other.is_sender {
                self.unconfirmed.clear();
                self.is_current = true;
            }
        }
        if !round.directors.contains(&self.me) {
            let directors = round.directors.iter().filter_map(|node| round.reports.get(node));
            let ledgers = directors.filter_map(|report| report.ledgers.get(&self.receiver));
            for sender in ledgers.filter(|ledger| ledger.is_sender) {
                self.ledger.follow(sender, &self.me);
            }
        }
        self.unconfirmed.retain(|_, (_, at)| round.now < *at + STANDBY_MEMORY);
        self.ledger.is_sender = is_sender;
        if is_sender {
            // A director that is gone may have been the sender while this node was down.
            let is_heard = |node| round.reports.contains_key(node);
            if !std::mem::replace(&mut self.is_current, true)
                && !round.directors.iter().all(is_heard)
            {
                self.ledger.dispute_raises(&self.me, round.unix_ms);
            }
            for (key, (event, _)) in std::mem::take(&mut self.unconfirmed) {
                if self.wants(&key) {
                    self.ledger.write(
                        &key,
                        (event, DeliveryCertainty::Queued),
                        &self.me,
                        round.unix_ms,
                    );
                }
            }
        }
    }

    fn wants(&self, key: &AlarmKey) -> bool {
        [true, false].into_iter().any(|is_raised| self.kinds.contains(&key.kind(is_raised)))
    }

    /// The event that tells the receiver this state: one of the `known` ones if possible. Receivers
    /// may drop a repeated ID, so an ID is repeated only if nothing was sent after it.
    fn message(
        &self,
        key: &AlarmKey,
        is_raised: bool,
        known: [Option<&Event>; 2],
        unix_ms: u64,
    ) -> Event {
        let told = self.ledger.told.get(key);
        let known = || known.into_iter().flatten().filter(|event| is_raise(event) == is_raised);
        let unused = known().find(|of| told.is_none_or(|told| of.unix_ms > told.used_unix_ms));
        let repeated = told
            .filter(|told| {
                told.status == DeliveryCertainty::Queued && is_raise(&told.event) == is_raised
            })
            .map(|told| &told.event);
        repeated.or(unused).cloned().unwrap_or_else(|| {
            let text = known().next().map_or(key.end_text(), |event| &event.text);
            let event = key.event(is_raised, text, &self.me, unix_ms);
            let version = self.ledger.next_version(key, &self.me, unix_ms);
            Event { id: format!("{}-{version}", event.id), ..event }
        })
    }

    /// Returns the event if it is to be queued now.
    fn queue(&mut self, key: AlarmKey, event: Event, unix_ms: u64) -> Option<Event> {
        if !self.kinds.contains(&event.kind) {
            self.ledger.queued.remove(&key);
            self.ledger.write(&key, (event, DeliveryCertainty::Delivered), &self.me, unix_ms);
            return None;
        }
        if self.ledger.queued.len() >= MAX_QUEUED && !self.ledger.queued.contains_key(&key) {
            return None;
        }
        let entry =
            self.ledger.write(&key, (event.clone(), DeliveryCertainty::Queued), &self.me, unix_ms);
        self.ledger.queued.insert(key, entry);
        Some(event)
    }
}

#[cfg(test)]
mod tests;
