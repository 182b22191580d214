//! Tests in which the real server r1 responds to a poll with lies.

use super::*;
use crate::{Alarms, Announcer, Notifier, PollRound, SendReport, alarms::tests::down};
use lvs_config::AgentConfig;
use lvs_model::{
    Severity,
    state::fixture::{cluster, name},
};

const NOW_MS: u64 = 1_000_000;
const START: BootInstant = BootInstant::from_boot(Duration::from_secs(100));

fn poll(me: &str, responses: Vec<(&str, PollResponse)>) -> Poll {
    let me = name(me);
    let state = cluster();
    let poller = Poller { me: &me, state: &state, unix_ms: NOW_MS };
    let restricted = responses
        .into_iter()
        .map(|(node, response)| (name(node), Ok(poller.restrict(&name(node), response))));
    poller.merge(restricted, 10_000)
}

fn event(id: &str, node: &str, kind: EventKind, subject: &str) -> Event {
    Event::new(id.to_owned(), 50, &name(node), kind, subject, node)
}

fn events(events: impl IntoIterator<Item = Event>) -> PollResponse {
    PollResponse { events: events.into_iter().collect(), ..PollResponse::default() }
}

fn webhook() -> NotifyTarget {
    let text = "node = 'd1'\nroles = ['director']\naddress = '192.0.2.11'\n\
                [[notify]]\nurl = 'https://example.com/TOKEN'";
    AgentConfig::parse("agent.toml", text, "d1").unwrap().notify.remove(0)
}

/// The response of a node that has delivered everything, for all time.
fn sender(key: String, proof: Option<(String, Progress)>) -> PollResponse {
    let claim = (key, Progress { done_unix_ms: u64::MAX, tells: true });
    PollResponse { progress: [claim].into_iter().chain(proof).collect(), ..PollResponse::default() }
}

/// Returns true if `me` sends a new event to `target`, with r1 `live` or not.
fn sends(me: &str, target: &NotifyTarget, of_r1: PollResponse, live: &[&str]) -> bool {
    let mut poll = poll(me, vec![("r1", of_r1)]);
    let me = name(me);
    let state = cluster();
    Poller { me: &me, state: &state, unix_ms: NOW_MS }.check_senders(&mut poll, target);
    let new = Event { unix_ms: NOW_MS + 1, ..event("log/1", "d1", EventKind::ServerDown, "x") };
    let live = live.iter().map(|node| name(node)).collect();
    let mut notifier = Notifier::new(me.clone(), target.key(&me), 0);
    !notifier.due(&[new], &poll.progress, &live, |node| state.is_director(node)).is_empty()
}

#[test]
fn real_server_cannot_silence_a_directors_receiver() {
    let target = webhook();
    let r1 = name("r1");
    for key in [target.key(&r1), target.receiver.identity()] {
        assert!(sends("d1", &target, sender(key, Some(proof(&target, &r1))), &["r1"]));
    }
}

#[test]
fn real_servers_share_only_a_receiver_that_both_have() {
    let target = webhook();
    let r1 = name("r1");
    let r2 = name("r2");
    let claim = |target: &NotifyTarget, of| sender(target.key(&r2), Some(proof(target, of)));
    assert!(!sends("r2", &target, claim(&target, &r1), &["r1"]));
    assert!(sends("r2", &target, claim(&target, &r1), &[]), "a future time is cut to now");
    assert!(sends("r2", &target, claim(&target, &r2), &["r1"]), "a copied proof");
    let target = NotifyTarget { every_node: true, ..target };
    assert!(sends("r2", &target, claim(&target, &r1), &["r1"]));
}

#[test]
fn real_server_reports_only_its_own_events() {
    let own = [
        event("order/http/r1/50", "r1", EventKind::ServerMaintained, "http/r1"),
        event("r1/50/1", "r1", EventKind::DriftPutBack, "r1"),
    ];
    let mut claimed = own.to_vec();
    claimed.push(event("order/http/r2/50", "r1", EventKind::ServerMaintained, "http/r2"));
    for kind in EventKind::ALL {
        claimed.push(event(&format!("d1/50/{kind}"), "d1", *kind, "d1"));
        claimed.extend(
            (!kind.is_observed_independently())
                .then(|| event(&format!("r1/50/{kind}"), "r1", *kind, "d1")),
        );
    }
    assert_eq!(poll("d1", vec![("r1", events(claimed))]).history.events, own);
}

#[test]
fn real_server_cannot_replace_a_directors_event() {
    let real = [
        event("log/7", "d2", EventKind::ServerDown, "http/r2"),
        event("d2-50-x", "d2", EventKind::ConditionRaised, "vip_unheld front"),
    ];
    let forged = [
        event("log/7", "r1", EventKind::DriftPutBack, "r1"),
        event("x", "r1", EventKind::ConditionRaised, "vip_unheld front"),
    ];
    let earlier = forged.map(|event| Event { unix_ms: 49, ..event });
    let all = poll("d1", vec![("r1", events(earlier)), ("d2", events(real))]).history.events;
    let all: Vec<_> =
        all.iter().map(|of| (of.id.as_str(), of.text.as_str(), of.seen_by.len())).collect();
    assert_eq!(all, [("r1/49/log/7", "r1", 0), ("d2-50-x", "d2", 2), ("log/7", "d2", 0)]);
}

#[test]
fn real_servers_event_is_printable_and_not_in_the_future() {
    let forged = Event {
        id: "a\r\nBcc: x".to_owned(),
        unix_ms: 9 * NOW_MS,
        text: "\x1b[2J\u{202e}".repeat(1000),
        seen_by: [name("d1")].into(),
        epoch: Some(9),
        ..event("", "r1", EventKind::NodeSilent, "d2")
    };
    let id = "r1/9000000/a--Bcc:-x".to_owned();
    let text = " [2J ".repeat(200);
    let clean = Event::new(id, NOW_MS, &name("r1"), EventKind::NodeSilent, "d2", &text);
    assert_eq!(poll("d1", vec![("r1", events([forged]))]).history.events, [clean]);
}

#[test]
fn real_server_cannot_crowd_out_notifications() {
    let mut quota = EventQuota::default();
    let mut admitted = |ids: std::ops::Range<u32>, now| {
        let flood = ids.map(|n| event(&format!("r1/50/{n}"), "r1", EventKind::DriftPutBack, "r1"));
        let flood = flood.chain([event("r1/50/a", "r1", EventKind::NodeSilent, "d2")]);
        let real = events([event("log/7", "r1", EventKind::NodeJoined, "r1")]);
        let mut poll = poll("d1", vec![("r1", events(flood)), ("d2", real)]);
        assert_eq!(poll.history.events.len(), MAX_EVENTS + 1);
        quota.apply(&mut poll, &cluster(), now);
        assert_eq!(poll.history.events[0].id, "log/7");
        poll.history.events.len() - 1
    };
    assert_eq!(admitted(0..2000, START), 100);
    assert_eq!(admitted(0..2000, START + EVENT_COST), 101, "the rest follow slowly");
    assert_eq!(admitted(2000..4000, START + EVENT_COST), 0);
}

/// The report of a node that sees this service down.
fn seeing(node: &str, service: &str) -> AlarmReport {
    let mut alarms = Alarms::new(name(node), &[]);
    alarms.update(&[down(service, Severity::Critical, "")], &BTreeMap::new(), Duration::ZERO, 50);
    AlarmReport { seen: alarms.seen(Duration::ZERO), ..AlarmReport::default() }
}

/// The alarms that a sender announces within ten seconds, and its ledger afterwards.
fn announced(me: &str, reports: &[(&str, AlarmReport)]) -> (Vec<String>, crate::AlarmLedger) {
    let response =
        |alarms: &AlarmReport| PollResponse { alarms: alarms.clone(), ..PollResponse::default() };
    let poll = poll(me, reports.iter().map(|(node, alarms)| (*node, response(alarms))).collect());
    let kinds = EventKind::ALL.iter().copied().collect();
    let members = cluster().nodes.keys().cloned().collect();
    let mut announcer =
        Announcer::new((name(me), "hook".to_owned()), kinds, Default::default(), &[], NOW_MS);
    let mut subjects = Vec::new();
    let directors = &BTreeSet::new();
    for now in [0, 3, 6, 9].map(Duration::from_secs) {
        let reports = &poll.alarms;
        let members = &members;
        let round = PollRound {
            reports,
            events: &[],
            members,
            directors,
            live: members,
            now,
            unix_ms: NOW_MS,
        };
        for event in announcer.due(&round, true) {
            subjects.push(event.subject.clone());
            announcer.record(SendReport::Answered(event), NOW_MS);
        }
    }
    (subjects, announcer.ledger().clone())
}

#[test]
fn real_server_cannot_raise_or_suppress_an_alarm() {
    let (_, delivered) = announced("r1", &[("r1", seeing("r1", "http"))]);
    let lie =
        AlarmReport { ledgers: [("hook".to_owned(), delivered)].into(), ..seeing("r1", "dns") };
    let (subjects, _) = announced("d1", &[("d1", seeing("d1", "http")), ("r1", lie)]);
    assert_eq!(subjects, ["service_down http"]);
}
