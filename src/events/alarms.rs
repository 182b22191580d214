//! Alarms: the states that a pair of events starts and ends. Pure.
//!
//! An alarm is a critical condition, a warning or an unreachable member. It starts once it has
//! [lasted](Lasting). Each node keeps its own record in step with what it sees, also across restarts.

use lvs_base::lasting::Lasting;
use lvs_model::{Code, Condition, Event, EventKind, NodeName, Severity};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// After a start, conditions need this long to be detected again, and members to be heard.
const SETTLE: Duration = Duration::from_secs(10);
/// The last event of an alarm that this node does not see is remembered for a day.
const MEMORY_MS: u64 = 24 * 3600 * 1000;
/// A condition may outlast its cause by this long without paging, as a failed probe does.
const AFTERMATH: Duration = Duration::from_secs(5);

/// Identifies an alarm on all nodes: the family of its events, and their subject.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct AlarmKey(String);

impl AlarmKey {
    /// The alarm that an event starts or ends, if any.
    pub(crate) fn from_event(event: &Event) -> Option<Self> {
        event.kind.is_observed_independently().then(|| Self::new(event.kind, &event.subject))
    }

    fn new(kind: EventKind, subject: &str) -> Self {
        Self(format!("{} {subject}", kind.family()))
    }

    /// `None` for a note, and for a warning that has events of its own. Conditions that differ only
    /// in their node share an alarm.
    fn for_condition(condition: &Condition) -> Option<Self> {
        let kind = match condition.severity {
            Severity::Critical => EventKind::ConditionRaised,
            Severity::Warning if condition.own_events().is_none() => EventKind::WarningRaised,
            Severity::Warning | Severity::Info => return None,
        };
        Some(Self::new(kind, &condition.name()))
    }

    pub(crate) fn is_warning(&self) -> bool {
        self.0.starts_with("warning ")
    }

    /// The unreachable member, unless the alarm is a condition.
    pub(crate) fn member(&self) -> Option<NodeName> {
        self.0.strip_prefix("node ")?.parse().ok()
    }

    /// The kind of the event that starts or ends this alarm.
    pub(crate) fn kind(&self, is_raised: bool) -> EventKind {
        match (self.member(), is_raised) {
            (Some(_), true) => EventKind::NodeSilent,
            (Some(_), false) => EventKind::NodeHeard,
            (None, true) if self.is_warning() => EventKind::WarningRaised,
            (None, false) if self.is_warning() => EventKind::WarningCleared,
            (None, true) => EventKind::ConditionRaised,
            (None, false) => EventKind::ConditionCleared,
        }
    }

    /// An event that starts or ends this alarm.
    pub(crate) fn event(&self, is_raised: bool, text: &str, by: &NodeName, unix_ms: u64) -> Event {
        let kind = self.kind(is_raised);
        let subject = self.0.split_once(' ').unwrap_or_default().1;
        let id = format!("{by}-{unix_ms}-{kind}-{}", subject.replace(' ', "-"));
        Event::new(id, unix_ms, by, kind, subject, text)
    }

    /// The text of the end, if nothing more is known about the alarm.
    pub(crate) fn end_text(&self) -> &'static str {
        if self.member().is_some() { "is reachable again" } else { "resolved: it no longer holds" }
    }
}

/// Returns true if the event starts an alarm.
pub(crate) fn is_raise(event: &Event) -> bool {
    use EventKind::{ConditionRaised, NodeSilent, WarningRaised};
    matches!(event.kind, ConditionRaised | WarningRaised | NodeSilent)
}

/// The last of `events` for each alarm.
pub(crate) fn last_events(events: &[Event]) -> BTreeMap<AlarmKey, &Event> {
    events.iter().filter_map(|event| Some((AlarmKey::from_event(event)?, event))).collect()
}

/// The alarms that one node sees now.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "SentAlarms", into = "SentAlarms")]
pub struct SeenAlarms {
    /// Each with the event that started it.
    pub(crate) raised: BTreeMap<AlarmKey, Event>,
    /// Those that only follow from another alarm.
    pub(crate) covered: BTreeSet<AlarmKey>,
    /// False after a start, while a condition may be missing only because it is not detected yet.
    pub(crate) is_settled: bool,
}

/// [`SeenAlarms`] between nodes. Releases before 0.6.0 would reject all of it if `raised` had an event
/// of a warning.
#[derive(Serialize, Deserialize)]
struct SentAlarms {
    raised: BTreeMap<AlarmKey, Event>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    warnings: BTreeMap<AlarmKey, Event>,
    #[serde(default)]
    covered: BTreeSet<AlarmKey>,
    is_settled: bool,
}

impl From<SeenAlarms> for SentAlarms {
    fn from(SeenAlarms { raised, covered, is_settled }: SeenAlarms) -> Self {
        let (warnings, raised) = raised.into_iter().partition(|(key, _)| key.is_warning());
        Self { raised, warnings, covered, is_settled }
    }
}

impl From<SentAlarms> for SeenAlarms {
    fn from(SentAlarms { mut raised, warnings, covered, is_settled }: SentAlarms) -> Self {
        raised.extend(warnings);
        Self { raised, covered, is_settled }
    }
}

/// The texts of the two events of an alarm.
#[derive(Clone, Debug)]
struct Texts {
    start: String,
    end: String,
}

/// The condition that another one follows from.
#[derive(Debug)]
struct Cover {
    cause: String,
    /// Set once the cause has ended.
    until: Option<Duration>,
}

/// Derives one node's alarm events from the difference between its record and what it sees.
#[derive(Debug)]
pub struct Alarms {
    me: NodeName,
    recorded: BTreeMap<AlarmKey, Event>,
    seen: BTreeMap<AlarmKey, Texts>,
    covered: BTreeMap<AlarmKey, Cover>,
    /// By severity and [`Condition::name`]. A critical condition counts as a warning too.
    conditions: Lasting<(Severity, String)>,
    silences: Lasting<NodeName>,
    /// For each member, the time from which its silence counts.
    expected: BTreeMap<NodeName, Duration>,
    /// The time from which a condition of an earlier run has ended, unless it is seen again.
    settled_at: Option<Duration>,
}

impl Alarms {
    /// Resumes from this node's `record`, which is in time order.
    pub fn new(me: NodeName, record: &[Event]) -> Self {
        let recorded = last_events(record).into_iter().map(|(key, last)| (key, last.clone()));
        Self {
            me,
            recorded: recorded.collect(),
            seen: BTreeMap::new(),
            covered: BTreeMap::new(),
            conditions: Lasting::default(),
            silences: Lasting::default(),
            expected: BTreeMap::new(),
            settled_at: None,
        }
    }

    /// Keeps those of the current `conditions` that have lasted, as those of an earlier run have if
    /// they are still raised. No other may reach a receiver or the log.
    pub fn retain_lasting(&mut self, conditions: &mut Vec<Condition>, now: Duration) {
        conditions.retain(|condition| condition.severity > Severity::Info);
        let keys = |condition: &Condition| {
            [Severity::Warning, condition.severity].map(|severity| (severity, condition.name()))
        };
        self.conditions.observe(conditions.iter().flat_map(keys).collect(), now);
        conditions.retain_mut(|condition| {
            let has_lasted = |condition: &Condition| {
                self.conditions.has_lasted(&(condition.severity, condition.name()))
                    || AlarmKey::for_condition(condition).is_some_and(|key| self.is_raised(&key))
            };
            if has_lasted(condition) {
                return true;
            }
            // A warning that has just become critical stays a warning meanwhile.
            condition.severity = Severity::Warning;
            let key = AlarmKey::for_condition(condition);
            key.is_some_and(|key| self.is_raised(&key))
        });
    }

    fn is_raised(&self, key: &AlarmKey) -> bool {
        self.recorded.get(key).is_some_and(is_raise)
    }

    /// Returns the events to record, given the lasting conditions and whether each member is
    /// reachable. `now` is monotonic.
    pub fn update(
        &mut self,
        conditions: &[Condition],
        members: &BTreeMap<NodeName, bool>,
        now: Duration,
        unix_ms: u64,
    ) -> Vec<Event> {
        let is_settled = now >= *self.settled_at.get_or_insert(now + SETTLE);
        let mut seen = self.silent_members(members, now);
        let covered_before: BTreeSet<AlarmKey> = self.covered.keys().cloned().collect();
        self.update_covers(conditions, now);
        for condition in conditions {
            seen.extend(self.alarm(condition, is_settled));
            seen.extend(self.escalated_warning(condition));
        }
        let before = std::mem::replace(&mut self.seen, seen);
        let open = self.recorded.iter().filter(|(_, last)| is_raise(last));
        // A node that left or was removed has its own event, and is not reachable again.
        let ended = open.map(|(key, _)| key).filter(|key| match key.member() {
            Some(name) => members.get(&name) == Some(&true),
            None => !self.seen.contains_key(key) && (is_settled || before.contains_key(key)),
        });
        let ends =
            ended.map(|key| (key, false, before.get(key).map_or(key.end_text(), |of| &of.end)));
        // A restart repeats the conditions that still hold, for the log. A consequence that has
        // outlasted its cause starts again as a fault of its own.
        let started = self.seen.iter().filter(|(key, _)| {
            !self.is_raised(key)
                || key.member().is_none() && !before.contains_key(key)
                || covered_before.contains(key) && !self.covered.contains_key(key)
        });
        let starts = started.map(|(key, texts)| (key, true, texts.start.as_str()));
        let changes: Vec<(AlarmKey, Event)> = (ends.chain(starts))
            .map(|(key, is_raised, text)| {
                // Records are sorted by time, and the clock may have been set back.
                let after = self.recorded.get(key).map_or(0, |last| last.unix_ms.saturating_add(1));
                (key.clone(), key.event(is_raised, text, &self.me, unix_ms.max(after)))
            })
            .collect();
        self.recorded.extend(changes.iter().cloned());
        self.recorded.retain(|key, last| {
            let is_open = is_raise(last) && key.member().is_none_or(|of| members.contains_key(&of));
            is_open || unix_ms.saturating_sub(last.unix_ms) < MEMORY_MS
        });
        changes.into_iter().map(|(_, event)| event).collect()
    }

    /// Until it `is_settled`, this node warns only of its own faults: it has yet to hear the others.
    fn alarm(&self, condition: &Condition, is_settled: bool) -> Option<(AlarmKey, Texts)> {
        let key = AlarmKey::for_condition(condition)?;
        if key.is_warning() && !is_settled && condition.node.as_ref() != Some(&self.me) {
            return None;
        }
        // The advice for a consequence would lead away from its cause.
        let start = match self.covered.get(&key) {
            Some(Cover { cause, .. }) => format!("follows from {cause}: {}", condition.message),
            None => format!("{}: {condition}", condition.severity),
        };
        Some((key, Texts { start, end: format!("resolved: {}", condition.message) }))
    }

    /// A warning that has become critical is not resolved.
    fn escalated_warning(&self, condition: &Condition) -> Option<(AlarmKey, Texts)> {
        if condition.severity != Severity::Critical {
            return None;
        }
        let key = AlarmKey::new(EventKind::WarningRaised, &condition.name());
        let texts = self.seen.get(&key)?.clone();
        Some((key, texts))
    }

    /// Returns true if the condition of this event only follows from another.
    pub fn is_consequence(&self, event: &Event) -> bool {
        AlarmKey::from_event(event).is_some_and(|key| self.covered.contains_key(&key))
    }

    fn update_covers(&mut self, conditions: &[Condition], now: Duration) {
        let mut causes = BTreeMap::new();
        for condition in conditions {
            let Some(key) = AlarmKey::for_condition(condition) else { continue };
            // Conditions that share an alarm must all be covered.
            let cause = condition.covered_by.as_ref();
            let known = causes.entry(key).or_insert(cause);
            *known = known.and(cause);
        }
        let mut before = std::mem::take(&mut self.covered);
        for (key, cause) in causes {
            let cover = match cause {
                Some(cause) => Some(Cover { cause: cause.clone(), until: None }),
                None => (before.remove(&key))
                    .map(|cover| Cover { until: cover.until.or(Some(now + AFTERMATH)), ..cover })
                    .filter(|cover| cover.until > Some(now)),
            };
            self.covered.extend(cover.map(|cover| (key, cover)));
        }
    }

    fn silent_members(
        &mut self,
        members: &BTreeMap<NodeName, bool>,
        now: Duration,
    ) -> BTreeMap<AlarmKey, Texts> {
        self.expected.retain(|name, _| members.contains_key(name));
        let unreachable = members.iter().filter(|(_, is_reachable)| !**is_reachable);
        self.silences.observe(unreachable.map(|(name, _)| name.clone()).collect(), now);
        let mut silent = BTreeMap::new();
        for (name, is_reachable) in members {
            let expected = self.expected.entry(name.clone()).or_insert(now + SETTLE);
            if *is_reachable {
                *expected = now;
            } else if now >= *expected && self.silences.has_lasted(name) {
                let key = AlarmKey::new(EventKind::NodeSilent, name.as_str());
                let end = key.end_text().to_owned();
                silent.insert(key, Texts { start: "is unreachable".to_owned(), end });
            }
        }
        silent
    }

    /// The alarms of the last update, which happened at `now`.
    pub fn seen(&self, now: Duration) -> SeenAlarms {
        let raised = self.recorded.iter().filter(|(key, _)| self.seen.contains_key(key));
        SeenAlarms {
            raised: raised.map(|(key, event)| (key.clone(), event.clone())).collect(),
            covered: self.covered.keys().cloned().collect(),
            is_settled: self.is_settled(now),
        }
    }

    /// Those `conditions` of the last update that may become alerts. `None` after a start, while a
    /// condition may be present or missing only because this node has not caught up. Warnings
    /// with events of their own are not covered, since their receiver may not get the cause.
    pub fn confirmed(
        &self,
        mut conditions: Vec<Condition>,
        now: Duration,
    ) -> Option<Vec<Condition>> {
        conditions.retain(|condition| {
            !condition.is(Code::NodeUnreachable)
                || self.seen.contains_key(&AlarmKey::new(EventKind::NodeSilent, &condition.subject))
        });
        for condition in &mut conditions {
            let cover = AlarmKey::for_condition(condition).and_then(|key| self.covered.get(&key));
            condition.covered_by = cover.map(|cover| cover.cause.clone());
        }
        self.is_settled(now).then_some(conditions)
    }

    fn is_settled(&self, now: Duration) -> bool {
        self.settled_at.is_some_and(|at| now >= at)
    }

    /// The time until an update may have events even if its input is the same.
    pub fn next_due(&self, now: Duration) -> Option<Duration> {
        let uncovered = self.covered.values().filter_map(|cover| cover.until.as_ref());
        let deadlines = self.expected.values().chain(&self.settled_at).chain(uncovered);
        let waits = deadlines.filter(|at| **at > now).map(|at| at.saturating_sub(now));
        waits.chain(self.conditions.next_due()).chain(self.silences.next_due()).min()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use lvs_model::{Scope, state::fixture::name};

    pub(crate) fn down(service: &str, severity: Severity, message: &str) -> Condition {
        Condition {
            code: "service_down".to_owned(),
            severity,
            scope: Scope::Service,
            subject: service.to_owned(),
            node: None,
            since_unix_ms: 1,
            message: message.to_owned(),
            fix: "repair it".to_owned(),
            advice: false,
            covered_by: None,
        }
    }

    #[test]
    fn critical_condition_is_announced_once_and_cleared_once() {
        let mut alarms = Alarms::new(name("d1"), &[]);
        let mut texts = |condition| {
            let events = alarms.update(&[condition], &BTreeMap::new(), Duration::ZERO, 5);
            events.into_iter().map(|event| event.text).collect::<Vec<_>>()
        };
        assert_eq!(texts(down("http", Severity::Warning, "a")), [""; 0]);
        assert_eq!(texts(down("http", Severity::Critical, "b")), ["critical: b: repair it"]);
        assert_eq!(texts(down("http", Severity::Critical, "c")), [""; 0]);
        assert_eq!(
            texts(down("dns", Severity::Critical, "d")),
            ["resolved: c", "critical: d: repair it"]
        );
    }

    #[test]
    fn warning_has_events_and_outlasts_its_escalation() {
        let mut alarms = Alarms::new(name("d1"), &[]);
        let mut lines = |second, condition: Option<Condition>| {
            let now = Duration::from_secs(second);
            let events = alarms.update(condition.as_slice(), &BTreeMap::new(), now, second);
            events.iter().map(|event| format!("{} {}", event.kind, event.text)).collect::<Vec<_>>()
        };
        let warning = down("http", Severity::Warning, "a");
        let own = Condition { node: Some(name("d1")), ..warning.clone() };
        assert_eq!(lines(0, Some(warning.clone())), [""; 0], "it has just started");
        assert_eq!(lines(1, Some(own)), ["warning-raised warning: a: repair it"]);
        let critical = down("http", Severity::Critical, "b");
        assert_eq!(lines(11, Some(critical)), ["condition-raised critical: b: repair it"]);
        assert_eq!(lines(12, Some(warning.clone())), ["condition-cleared resolved: b"]);
        assert_eq!(lines(13, None), ["warning-cleared resolved: a"]);
        let server_down = Condition { code: Code::ServerDown.name().to_owned(), ..warning };
        assert_eq!(lines(14, Some(server_down)), [""; 0], "it has `server-down`");
    }

    /// The kinds of the events in each second, in which the condition has that severity.
    fn kinds(alarms: &mut Alarms, severities: &[Severity]) -> Vec<(u64, EventKind)> {
        let mut kinds = Vec::new();
        for (second, severity) in (0..).zip(severities) {
            let now = Duration::from_secs(second);
            let own = Condition { node: Some(name("d1")), ..down("http", *severity, "a") };
            let mut conditions = vec![own];
            alarms.retain_lasting(&mut conditions, now);
            let events = alarms.update(&conditions, &BTreeMap::new(), now, second);
            kinds.extend(events.iter().map(|event| (second, event.kind)));
        }
        kinds
    }

    #[test]
    fn condition_is_raised_only_once_it_has_lasted() {
        use {EventKind::*, Severity::*};
        let raised =
            |history: &[&[Severity]]| kinds(&mut Alarms::new(name("d1"), &[]), &history.concat());
        assert_eq!(raised(&[&[Critical; 4], &[Info; 9]]), []);
        let twice: &[&[Severity]] = &[&[Critical; 3], &[Info; 9], &[Critical; 3], &[Info]];
        assert_eq!(raised(twice), [(14, ConditionRaised), (15, ConditionCleared)]);
        assert_eq!(raised(&[&[Warning; 6], &[Critical; 2], &[Warning]]), [(5, WarningRaised)]);
        assert_eq!(
            raised(&[&[Warning; 6], &[Critical; 6]]),
            [(5, WarningRaised), (11, ConditionRaised)]
        );
    }

    #[test]
    fn restart_does_not_wait_for_what_is_still_raised() {
        let key = AlarmKey::new(EventKind::ConditionRaised, "service_down http");
        let mut alarms = Alarms::new(name("d1"), &[key.event(true, "a", &name("d1"), 0)]);
        let history = [&[Severity::Info; 8][..], &[Severity::Critical; 9]].concat();
        assert_eq!(kinds(&mut alarms, &history), [(8, EventKind::ConditionRaised)]);
    }

    #[test]
    fn earlier_releases_can_read_a_report_with_warnings() {
        let mut alarms = Alarms::new(name("d1"), &[]);
        let warning = Condition { node: Some(name("d1")), ..down("dns", Severity::Warning, "a") };
        let conditions = [warning, down("http", Severity::Critical, "b")];
        alarms.update(&conditions, &BTreeMap::new(), Duration::ZERO, 5);
        let seen = alarms.seen(Duration::ZERO);
        let sent = serde_json::to_value(&seen).unwrap();
        assert!(!sent["raised"].to_string().contains("warning-raised"));
        assert_eq!(seen.raised.len(), 2);
        assert_eq!(serde_json::from_value::<SeenAlarms>(sent).unwrap(), seen);
    }

    #[test]
    fn consequence_names_its_cause_until_it_outlasts_it() {
        let mut alarms = Alarms::new(name("d1"), &[]);
        let mut texts = |second, cause: Option<&str>| {
            let covered_by = cause.map(str::to_owned);
            let condition = Condition { covered_by, ..down("http", Severity::Critical, "a") };
            let now = Duration::from_secs(second);
            let events = alarms.update(&[condition], &BTreeMap::new(), now, second);
            events.into_iter().map(|event| event.text).collect::<Vec<_>>()
        };
        assert_eq!(texts(0, Some("vip_unheld web")), ["follows from vip_unheld web: a"]);
        assert_eq!(texts(1, None), [""; 0]);
        assert_eq!(texts(6, None), ["critical: a: repair it"]);
        assert_eq!(texts(7, None), [""; 0]);
    }

    #[test]
    fn alerts_wait_for_a_start_to_settle_and_for_new_members() {
        let mut alarms = Alarms::new(name("d1"), &[]);
        let mut subjects = |second, silent: &[&str]| {
            let unreachable = |node: &&str| Condition {
                code: Code::NodeUnreachable.name().to_owned(),
                ..down(node, Severity::Warning, "")
            };
            let mut conditions = vec![down("http", Severity::Critical, "")];
            conditions.extend(silent.iter().map(unreachable));
            let members = silent.iter().map(|node| (name(node), false)).collect();
            let now = Duration::from_secs(second);
            alarms.update(&conditions, &members, now, second);
            let confirmed = alarms.confirmed(conditions, now)?;
            Some(confirmed.into_iter().map(|of| of.subject).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(subjects(0, &["d2", "r1"]), None);
        assert_eq!(subjects(9, &["r1"]), None);
        assert_eq!(subjects(10, &["r1"]).as_deref(), Some("http r1"));
        assert_eq!(subjects(11, &["r1", "r2"]).as_deref(), Some("http r1"), "r2 has just joined");
        assert_eq!(subjects(21, &["r1", "r2"]).as_deref(), Some("http r1 r2"));
    }

    #[test]
    fn only_members_are_silent_and_new_ones_get_time() {
        let mut alarms = Alarms::new(name("d2"), &[]);
        let mut texts = |second, members: &[(&str, bool)]| {
            let members = members.iter().map(|(node, is_live)| (name(node), *is_live)).collect();
            let events = alarms.update(&[], &members, Duration::from_secs(second), second);
            events.iter().map(|of| format!("{} {}", of.subject, of.text)).collect::<Vec<_>>()
        };
        assert_eq!(texts(0, &[("d1", true), ("r1", false), ("r9", true)]), [""; 0]);
        assert_eq!(texts(1, &[("d1", false), ("r1", false)]), [""; 0]);
        assert_eq!(texts(6, &[("d1", false), ("r1", false)]), ["d1 is unreachable"]);
        assert_eq!(texts(7, &[("d1", true), ("r1", false)]), ["d1 is reachable again"]);
        assert_eq!(texts(10, &[("r1", false)]), ["r1 is unreachable"]);
        assert_eq!(texts(11, &[]), [""; 0], "r1 was removed");
        assert_eq!(texts(12, &[("r1", true)]), ["r1 is reachable again"]);
    }
}
