//! The queue of events for one receiver. Pure.
//!
//! An event that waits for a retry holds back only later events with the same subject, so that "up"
//! never overtakes "down".

use super::{
    error::SendError,
    retry::{Pacer, Retry},
};
use crate::SendReport;
use lvs_model::{Event, EventKind};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// Maximum queue length. Beyond it, the oldest events are dropped, alarms last.
pub const CAPACITY: usize = 256;
/// In a longer queue, new alarms go first. A chat bot takes a minute for this many messages.
const BACKLOG: usize = 20;
/// An event that still fails this long after its first attempt is dropped.
const GIVE_UP: Duration = Duration::from_mins(10);

#[derive(Debug)]
struct QueuedEvent {
    event: Event,
    retry: Retry,
    first_attempt: Option<Duration>,
    /// The progress stays at this time while the event waits.
    done_unix_ms: u64,
}

impl QueuedEvent {
    fn is_alarm(&self) -> bool {
        self.event.kind.is_observed_independently()
    }
}

#[derive(Debug)]
pub(super) struct Queue {
    waiting: VecDeque<QueuedEvent>,
    pacer: Pacer,
    /// The time of the latest event that has left the queue.
    latest_unix_ms: u64,
    dropped: u64,
    outcomes: Vec<SendReport>,
}

impl Queue {
    pub(super) fn new(gap: Duration, done_unix_ms: u64) -> Self {
        Self {
            waiting: VecDeque::new(),
            pacer: Pacer::new(gap),
            latest_unix_ms: done_unix_ms,
            dropped: 0,
            outcomes: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, event: Event, now: Duration) {
        let mut done_unix_ms = event.unix_ms.saturating_sub(1);
        if event.kind.is_observed_independently() {
            // Alarms are queued again after any loss.
            let last = self.waiting.iter().rfind(|last| last.event.subject == event.subject);
            if last.is_some_and(|last| last.event.id == event.id) {
                return;
            }
            // An old alarm must not make a successor repeat the events since.
            done_unix_ms = done_unix_ms.max(self.latest_unix_ms);
            // A page about a fault that is over would only wake someone. Its end tells the story.
            if event.kind == EventKind::ConditionCleared && self.pacer.is_in_outage() {
                self.waiting.retain(|waiting| {
                    waiting.event.kind != EventKind::ConditionRaised
                        || waiting.event.subject != event.subject
                });
            }
            // The end of a partition changes alarms, and may have brought the receiver back.
            self.pacer.retry_outage(now);
        }
        if self.waiting.len() == CAPACITY {
            self.dropped += 1;
            let routine = self.waiting.iter().position(|waiting| !waiting.is_alarm());
            self.remove(routine.unwrap_or(0), SendReport::Dropped);
        }
        self.waiting.push_back(QueuedEvent {
            event,
            retry: Retry::at(now),
            first_attempt: None,
            done_unix_ms,
        });
    }

    /// Returns the position of the next event to send, and when it is due.
    pub(super) fn next(&self) -> Option<(usize, Duration)> {
        let mut subjects = BTreeSet::new();
        let heads = self
            .waiting
            .iter()
            .enumerate()
            .filter(|(_, waiting)| subjects.insert(&waiting.event.subject));
        let is_long = self.waiting.len() > BACKLOG;
        let is_urgent =
            |waiting: &QueuedEvent| is_long && waiting.is_alarm() && !waiting.retry.has_failed();
        heads
            .min_by_key(|(_, waiting)| (!is_urgent(waiting), waiting.retry.due))
            .map(|(at, waiting)| (at, self.pacer.earliest(waiting.retry)))
    }

    pub(super) fn event(&self, at: usize) -> &Event {
        &self.waiting[at].event
    }

    /// Records the result of sending the event at this position.
    pub(super) fn record(&mut self, at: usize, result: &Result<(), SendError>, now: Duration) {
        let Err(error) = result else {
            self.pacer.succeeded(now);
            return self.remove(at, SendReport::Answered);
        };
        let waiting = &mut self.waiting[at];
        waiting.retry = self.pacer.failed(waiting.retry, error, now);
        let is_refused = matches!(error, SendError::Refused(_));
        if is_refused || now >= *waiting.first_attempt.get_or_insert(now) + GIVE_UP {
            self.dropped += 1;
            self.remove(at, if is_refused { SendReport::Answered } else { SendReport::Dropped });
        }
    }

    /// Whether an event waits for a retry.
    pub(super) fn has_failures(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.retry.has_failed())
    }

    /// The time from which a restarted agent, or the next node, resumes.
    pub(super) fn done_unix_ms(&self) -> u64 {
        self.waiting.iter().map(|waiting| waiting.done_unix_ms).fold(self.latest_unix_ms, u64::min)
    }

    /// The number of events that were dropped since the last call.
    pub(super) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Returns the outcomes of the alarm events that have left the queue since the last call.
    pub(super) fn take_outcomes(&mut self) -> Vec<SendReport> {
        std::mem::take(&mut self.outcomes)
    }

    fn remove(&mut self, at: usize, outcome: fn(Event) -> SendReport) {
        let Some(QueuedEvent { event, .. }) = self.waiting.remove(at) else { return };
        self.latest_unix_ms = self.latest_unix_ms.max(event.unix_ms);
        if event.kind.is_observed_independently() {
            self.outcomes.push(outcome(event));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Events with these subjects, numbered from 1.
    fn queue(gap_s: u64, subjects: &[&str]) -> Queue {
        let mut queue = Queue::new(Duration::from_secs(gap_s), 0);
        for (n, subject) in (1..).zip(subjects) {
            let event = Event::new(
                n.to_string(),
                n,
                &"d1".parse().unwrap(),
                EventKind::ServerDown,
                subject,
                "is down",
            );
            queue.push(event, Duration::ZERO);
        }
        queue
    }

    /// Empties the queue. Returns each attempt as (event, second).
    fn drain(
        mut queue: Queue,
        receiver: impl Fn(u64, u64) -> Result<(), SendError>,
    ) -> Vec<(u64, u64)> {
        let mut attempts = Vec::new();
        while let Some((at, now)) = queue.next() {
            let attempt = (queue.event(at).unix_ms, now.as_secs());
            queue.record(at, &receiver(attempt.0, attempt.1), now);
            attempts.push(attempt);
        }
        attempts
    }

    #[test]
    fn alarm_overtakes_a_backlog() {
        let subjects: Vec<String> = (0..30).map(|n| format!("http/r{n}")).collect();
        let mut queue = queue(3, &subjects.iter().map(String::as_str).collect::<Vec<_>>());
        let node = "d1".parse().unwrap();
        let kind = EventKind::ConditionRaised;
        queue
            .push(Event::new("a".into(), 99, &node, kind, "service_down http", ""), Duration::ZERO);
        assert_eq!(drain(queue, |_, _| Ok(()))[0], (99, 0));
    }

    #[test]
    fn condition_that_ends_during_an_outage_is_not_raised() {
        let mut queue = queue(0, &[]);
        let node = "d1".parse().unwrap();
        let event = |n: u64, kind| Event::new(n.to_string(), n, &node, kind, "vip_unheld web", "");
        queue.push(event(1, EventKind::ConditionRaised), Duration::ZERO);
        queue.record(0, &Err(SendError::Unreachable(String::new())), Duration::ZERO);
        queue.push(event(2, EventKind::ConditionCleared), Duration::ZERO);
        assert_eq!(drain(queue, |_, _| Ok(())), [(2, 0)]);
    }

    fn retry_after(seconds: u64) -> Result<(), SendError> {
        Err(SendError::Temporary(String::new(), Duration::from_secs(seconds)))
    }

    #[test]
    fn failure_delays_only_the_same_subject() {
        let attempts = drain(queue(0, &["a", "b", "a", "c"]), |n, now| {
            if (n, now) == (1, 0) { retry_after(0) } else { Ok(()) }
        });
        assert_eq!(attempts, [(1, 0), (2, 0), (4, 0), (1, 1), (3, 1)]);
    }

    #[test]
    fn retry_after_pauses_the_receiver() {
        let limited = |_, now| if now < 30 { retry_after(30) } else { Ok(()) };
        let attempts = drain(queue(0, &["a", "b", "a", "c"]), limited);
        assert_eq!(attempts, [(1, 0), (2, 30), (4, 30), (1, 30), (3, 30)]);
    }

    #[test]
    fn several_failing_events_slow_the_receiver_down() {
        let failing = |_, now| if now < 3 { retry_after(0) } else { Ok(()) };
        let attempts = drain(queue(0, &["a", "b", "c", "d"]), failing);
        assert_eq!(attempts, [(1, 0), (2, 0), (3, 1), (4, 3), (1, 3), (2, 3), (3, 3)]);
    }

    #[test]
    fn outage_keeps_the_order() {
        let down =
            |_, now| if now < 5 { Err(SendError::Unreachable(String::new())) } else { Ok(()) };
        assert_eq!(drain(queue(0, &["a", "b"]), down), [(1, 0), (1, 1), (1, 3), (1, 7), (2, 7)]);
    }

    #[test]
    fn refusal_is_final_and_the_gap_is_kept() {
        assert_eq!(
            drain(queue(3, &["a", "a"]), |_, _| Err(SendError::Refused(String::new()))),
            [(1, 0), (2, 3)]
        );
    }

    #[test]
    fn event_is_given_up_after_ten_minutes() {
        assert_eq!(drain(queue(0, &["a"]), |_, _| retry_after(u64::MAX)), [(1, 0), (1, 600)]);
        assert_eq!(drain(queue(0, &["a"]), |_, _| retry_after(0)).last(), Some(&(1, 603)));
    }

    #[test]
    fn progress_stops_before_a_waiting_event() {
        let mut queue = queue(0, &["a", "b", "c"]);
        queue.record(0, &Ok(()), Duration::ZERO);
        queue.record(0, &retry_after(9), Duration::ZERO);
        queue.record(1, &Ok(()), Duration::ZERO);
        assert_eq!((queue.done_unix_ms(), queue.has_failures()), (1, true));
        queue.record(0, &Ok(()), Duration::from_secs(9));
        assert_eq!((queue.done_unix_ms(), queue.has_failures()), (3, false));
    }

    #[test]
    fn new_alarm_ends_the_backoff_and_waits_once() {
        let mut queue = queue(0, &["a"]);
        let now = Duration::from_secs(1);
        for _ in 0..9 {
            queue.record(0, &Err(SendError::Unreachable(String::new())), Duration::ZERO);
        }
        let alarm =
            Event { kind: EventKind::NodeHeard, subject: "b".to_owned(), ..queue.event(0).clone() };
        queue.push(alarm.clone(), now);
        queue.push(alarm, now);
        assert_eq!(drain(queue, |_, _| Ok(())), [(1, 1), (1, 1)]);
    }

    #[test]
    fn overflow_drops_the_oldest() {
        let mut queue = queue(0, &["a"; 300]);
        assert_eq!((queue.event(0).unix_ms, queue.take_dropped()), (45, 44));
    }
}
