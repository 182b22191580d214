//! Tests of the events that commands produce.

use super::*;
use crate::{
    Role, Weight,
    state::{
        RuleSet,
        fixture::{cluster, joined, joining, name, server_of, verdict_change, web},
    },
};

/// Applies a command issued on d1 and returns the kind, subject and text of its events.
fn events_of(state: &mut ClusterState, command: &Command) -> Vec<(EventKind, String, String)> {
    let plain = command.plain();
    let before = EventBaseline::capture(state, &plain).with_reason_of(command);
    state.apply(command).unwrap();
    let origin = Origin { node: name("d1"), unix_ms: 5 };
    let events = before.events(state, 7, &origin);
    assert!(
        events
            .iter()
            .enumerate()
            .all(|(n, event)| event.id == format!("log/000000000007/{n:02}") && event.unix_ms == 5)
    );
    events.into_iter().map(|event| (event.kind, event.subject, event.text)).collect()
}

fn one(kind: EventKind, subject: &str, text: &str) -> Vec<(EventKind, String, String)> {
    vec![(kind, subject.to_owned(), text.to_owned())]
}

#[test]
fn only_verdict_changes_produce_events() {
    let mut state = cluster();
    let verdict = |to, why| Command::Verdicts(vec![verdict_change("http", "r1", to, why)]);
    assert_eq!(events_of(&mut state, &verdict(Verdict::Up, "all")), []);
    let down = one(EventKind::ServerDown, "http/r1", "is down (d1 refused)");
    assert_eq!(events_of(&mut state, &verdict(Verdict::Down, "d1 refused")), down);
    assert_eq!(
        events_of(&mut state, &verdict(Verdict::Down, "d1 refused")),
        [],
        "it was proposed twice"
    );
    assert_eq!(
        events_of(&mut state, &verdict(Verdict::Up, "all")),
        one(EventKind::ServerUp, "http/r1", "is up (all)")
    );
    let unknown =
        Command::Verdicts(vec![verdict_change("http", "r9", Verdict::Down, "gone from the rules")]);
    assert_eq!(events_of(&mut state, &unknown), []);
}

#[test]
fn mass_failure_is_summarised() {
    let mut state = cluster();
    let mut rules = web();
    let template = server_of(&mut rules, "r1").clone();
    let servers: Vec<String> = (0..80).map(|n| format!("s{n}")).collect();
    for server in &servers {
        let server = crate::RealServer { name: name(server), ..template.clone() };
        rules.services.get_mut(&name("http")).unwrap().servers.insert(server.name.clone(), server);
    }
    events_of(&mut state, &Command::Apply { base_revision: None, rules: rules.into() });
    let down =
        servers.iter().map(|server| verdict_change("http", server, Verdict::Down, "no answer"));
    let events_of = events_of(&mut state, &Command::Verdicts(down.collect()));
    assert_eq!(events_of.len(), MAX_SERVER_EVENTS + 1);
    assert_eq!(
        events_of[MAX_SERVER_EVENTS..],
        one(EventKind::ServerDown, "30 more servers", "are down at the same time")
    );
}

#[test]
fn config_change_reports_revision_and_summary() {
    let mut state = cluster();
    let mut rules = web();
    server_of(&mut rules, "r1").weight = Weight(9);
    let apply =
        |rules: &RuleSet| Command::Apply { base_revision: None, rules: rules.clone().into() };
    let event = one(EventKind::RulesApplied, "revision 2", "applied on d1: changed server http/r1");
    assert_eq!(events_of(&mut state, &apply(&rules)), event);
    assert_eq!(events_of(&mut state, &apply(&rules)), [], "the same again");
}

#[test]
fn repeated_drain_produces_one_event() {
    let mut state = cluster();
    let drain = Command::Maintenance {
        of: "r1".parse().unwrap(),
        change: MaintenanceChange::Drain,
        at_unix_s: 1,
    };
    let event = one(EventKind::ServerMaintained, "r1", "drained by an administrator on d1");
    assert_eq!(events_of(&mut state, &drain), event);
    assert_eq!(events_of(&mut state, &drain), [], "it is drained already");
}

#[test]
fn events_show_the_reason() {
    let mut state = ClusterState { level: crate::Level::MAX, ..cluster() };
    let reason = Some("new disk".to_owned());
    let claim = crate::Claim { author: "ann".to_owned(), node: name("d1"), reason };
    let server = |change| Command::Maintenance { of: "r1".parse().unwrap(), change, at_unix_s: 1 };
    let node = Command::NodeMaintenance { name: name("d2"), on: true, force: false, at_unix_s: 1 };
    for command in [server(MaintenanceChange::Drain), server(MaintenanceChange::Enable), node] {
        let command = command.guarded(None, Some(claim.clone()));
        let (_, _, text) = events_of(&mut state, &command).remove(0);
        assert!(text.ends_with("; \"new disk\""), "{text}");
    }
}

#[test]
fn node_maintenance_produces_one_event_each_way() {
    let mut state = cluster();
    let change = |on| Command::NodeMaintenance { name: name("d2"), on, force: false, at_unix_s: 1 };
    let on = "entered maintenance: it holds no VIPs and gets no new connections (requested on d1)";
    assert_eq!(events_of(&mut state, &change(true)), one(EventKind::NodeMaintained, "d2", on));
    assert_eq!(events_of(&mut state, &change(true)), []);
    let off = "is back in service (requested on d1)";
    assert_eq!(events_of(&mut state, &change(false)), one(EventKind::NodeMaintained, "d2", off));
}

#[test]
fn membership_changes_produce_events() {
    let mut state = cluster();
    let event = one(EventKind::NodeJoined, "r3", "has joined, as real-server at 192.0.2.23:7420");
    assert_eq!(events_of(&mut state, &joined("r3", 23, Role::RealServer)), event);
    let again = one(
        EventKind::NodeJoined,
        "r3",
        "has joined again, with an empty disk, as real-server at 192.0.2.23:7420",
    );
    assert_eq!(events_of(&mut state, &joined("r3", 23, Role::RealServer)), again);
    let moved =
        Command::NodeJoined(Joining { keeps_id: true, ..joining("r3", 24, Role::RealServer) });
    let event =
        one(EventKind::NodeChanged, "r3", "is now at 192.0.2.24:7420 (was 192.0.2.23:7420)");
    assert_eq!(events_of(&mut state, &moved), event);
    let roles = Command::NodeRoles {
        name: name("r3"),
        roles: crate::Roles::new([Role::Director]).unwrap(),
    };
    let event = one(EventKind::NodeChanged, "r3", "is now director (was real-server)");
    assert_eq!(events_of(&mut state, &roles), event);
    let event = one(EventKind::NodeRemoved, "r3", "was removed by an administrator on d1");
    assert_eq!(events_of(&mut state, &Command::NodeRemoved(name("r3"))), event);
    assert_eq!(
        events_of(&mut state, &Command::NodeLeft(name("r2"))),
        one(EventKind::NodeLeft, "r2", "has left the cluster")
    );
}
