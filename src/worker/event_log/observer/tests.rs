//! Tests of which observations become events.

use super::*;
use lvs_model::{
    Holding, Weight,
    state::fixture::{name, target},
};
use lvs_reconcile::{Class, Decision, OutReason, Presence};

fn texts(events: &[Event]) -> Vec<String> {
    events.iter().map(|event| format!("{} {} {}", event.kind, event.subject, event.text)).collect()
}

fn held(epoch: u64, since_unix_ms: u64) -> Ownership {
    [(name("front"), Holding::Held { epoch, since_unix_ms })].into()
}

fn not_held() -> Ownership {
    [(name("front"), Holding::NotHeld)].into()
}

fn view(nodes: &[(&str, bool, Ownership)]) -> ClusterView {
    let node = |(node, live, holding): &(&str, bool, Ownership)| {
        (name(node), NodeView { live: *live, holding: holding.clone(), ..NodeView::default() })
    };
    ClusterView { nodes: nodes.iter().map(node).collect() }
}

#[test]
fn release_names_its_reason_and_epoch() {
    let mut detector = EventDetector::new(name("d2"));
    let mut now = view(&[("d2", true, not_held())]);
    let blockers = &mut now.nodes.get_mut(&name("d2")).unwrap().hold_blockers;
    blockers.insert(name("front"), "eth0 has no carrier".to_owned());
    assert_eq!(detector.on_ownership(&held(4, 100), &now, 101), []);
    let events = detector.on_ownership(&not_held(), &now, 103);
    assert_eq!(texts(&events), ["vip-released front d2 released it (eth0 has no carrier)"]);
    assert_eq!(events[0].epoch, Some(4));
    assert_eq!(detector.on_ownership(&not_held(), &now, 104), [], "nothing has changed");
}

#[test]
fn lasting_local_decisions_become_events() {
    let report = |presence, own: Option<bool>| {
        let target = target("http", "r1");
        let reason = "why".to_owned();
        ReconcileReport {
            own_decisions: own.map(|is_in| (target.clone(), is_in)).into_iter().collect(),
            decisions: [Decision {
                reason: reason.into(),
                ..Decision::new(target, Class::Healthy, presence)
            }]
            .into_iter()
            .collect(),
            ..ReconcileReport::default()
        }
    };
    let left_out = report(Presence::Out(OutReason::PathFault("refused".to_owned())), Some(false));
    let back = report(Presence::In { weight: Weight(1) }, None);
    let down = report(Presence::Out(OutReason::Down("votes".to_owned())), None);
    let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
    let mut detector = EventDetector::new(name("d2"));
    assert_eq!(
        detector.on_report(&left_out, at(10), 1),
        [],
        "the cluster may reach the same decision"
    );
    assert_eq!(detector.next_due(at(11)), Some(Duration::from_secs(2)));
    assert_eq!(detector.on_report(&back, at(12), 1), []);
    let mut lasts = |from| {
        assert_eq!(detector.on_report(&left_out, at(from), 1), []);
        assert_eq!(
            texts(&detector.on_report(&left_out, at(from + 3), 1)),
            ["server-left-out http/r1 d2 took it out of rotation locally: why"]
        );
        assert_eq!(
            (detector.on_report(&left_out, at(from + 4), 1).len(), detector.next_due(at(from + 4))),
            (0, None)
        );
        let then = if from == 20 { &back } else { &down };
        texts(&detector.on_report(then, at(from + 5), 1))
    };
    assert_eq!(lasts(20), ["server-taken-in http/r1 d2 put it back in rotation locally: why"]);
    assert_eq!(lasts(30), [""; 0], "the cluster's verdict is the event");
}

#[test]
fn repeated_drift_is_reported_once_a_minute() {
    let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
    let mut detector = EventDetector::new(name("d2"));
    let drift =
        |last| [Drift { step: "add r1".to_owned(), found: "nothing".to_owned(), times: 9, last }];
    let events: Vec<String> = (100..170)
        .flat_map(|second| texts(&detector.drift_repeats(&drift(at(second)), at(second), 1)))
        .collect();
    let first =
        "drift-put-back d2 reverted another program's change to the kernel (found nothing): add r1";
    let later = "drift-put-back d2 reverted another program's change to the kernel 60 times \
        (found nothing): add r1";
    assert_eq!(events, [first, later]);
    assert_eq!(detector.drift_repeats(&drift(at(169)), at(300), 1), [], "it was already reported");
}

#[test]
fn election_is_reported_once_per_term() {
    let mut detector = EventDetector::new(name("d2"));
    let events: Vec<Event> = [None, Some(4), Some(4), None, Some(4), Some(6)]
        .into_iter()
        .filter_map(|term| detector.on_leadership(term, 1))
        .collect();
    assert_eq!(
        texts(&events),
        [
            "leader-elected d2 became Raft leader in term 4",
            "leader-elected d2 became Raft leader in term 6"
        ]
    );
}

#[test]
fn lasting_fault_of_a_standby_is_reported_with_its_end() {
    let mut detector = EventDetector::new(name("d2"));
    detector.on_ownership(&not_held(), &view(&[]), 0);
    let mut step = |second, why: Option<&str>| {
        let blockers = why.map(|why| (name("front"), why.to_owned())).into_iter().collect();
        let now = BootInstant::from_boot(Duration::from_secs(second));
        texts(&detector.on_blockers(&blockers, now, 0)).concat()
    };
    assert_eq!([step(0, Some("brief")), step(0, None), step(5, Some("down"))], [""; 3]);
    assert_eq!(step(6, Some("down")), "vip-fault front d2 cannot take it over (FAULT): down");
    assert_eq!(step(7, Some("down")), "");
    assert_eq!(step(8, None), "vip-fault-ended front d2 is no longer in FAULT");
}
