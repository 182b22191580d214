//! Scheduling of probes, and the report.

use super::*;
use crate::vip_probe::{
    fixture::{START, failure, healthy, node},
    probers::duties,
};
use lvs_model::{Holding, Layer, Service, state::fixture::name};

fn plan(state: &ClusterState, view: &ClusterView) -> Plan {
    let me = name("d2");
    Plan::of(&me, state, view, duties(&me, state, view), Arc::new(Rosters::of(&state.rules)))
}

/// A tracker for `http` and the given number of unchecked copies of it.
fn tracker(copies: usize) -> Tracker {
    let (mut state, view) = healthy();
    for n in 0..copies {
        let copy = Service {
            name: name(&format!("s{n}")),
            check: None,
            ..Service::clone(&state.rules.services[&name("http")])
        };
        state.rules.services.insert(copy.name.clone(), copy.into());
    }
    let mut tracker = Tracker::default();
    tracker.replan(plan(&state, &view));
    tracker
}

fn probe(tracker: &mut Tracker, at_ms: u64, conclusion: Conclusion) -> bool {
    let now = START + Duration::from_millis(at_ms);
    let job = tracker.next(now).unwrap();
    tracker.finish(&job.key, job.serial, Some(conclusion), now)
}

fn failed() -> Conclusion {
    Conclusion::Failed(failure(Layer::Forwarding))
}

#[test]
fn rate_and_report_are_bounded() {
    assert_eq!(tracker(1).gap(), Some(Duration::from_millis(500)));
    let mut tracker = tracker(5000);
    assert_eq!((tracker.gap(), tracker.addresses().count()), (Some(SHORTEST_GAP), 4096));
    for _ in 0..4096 {
        probe(&mut tracker, 0, failed());
    }
    assert_eq!(tracker.report().failures.len(), MAX_REPORTED);
}

#[test]
fn repeated_pass_changes_nothing() {
    let mut tracker = tracker(0);
    assert_eq!([0, 1000].map(|at| probe(&mut tracker, at, Conclusion::Passed)), [true, false]);
    assert!(Bits::decode(&tracker.report().groups[&name("front")].passing).get(0));
}

#[test]
fn new_holder_discards_results_but_not_history() {
    let (state, mut view) = healthy();
    let mut tracker = tracker(0);
    probe(&mut tracker, 0, Conclusion::Passed);
    let job = tracker.next(START).unwrap();
    node(&mut view, "d1")
        .holding
        .insert(name("front"), Holding::Held { epoch: 9, since_unix_ms: 0 });
    tracker.replan(plan(&state, &view));
    assert!(!tracker.finish(&job.key, job.serial, Some(failed()), START));
    assert_eq!(tracker.report().groups[&name("front")].passing, "");
    assert!(tracker.next(START).unwrap().passed_before);
}

#[test]
fn probes_wait_for_the_holders_kernel() {
    let (state, mut view) = healthy();
    node(&mut view, "d1").revision = 0;
    let mut tracker = Tracker::default();
    tracker.replan(plan(&state, &view));
    assert_eq!(tracker.gap(), None);
}

#[test]
fn only_passes_after_the_fault_count_as_working() {
    let mut tracker = tracker(1);
    let working = |tracker: &Tracker| tracker.report().groups[&name("front")].working;
    probe(&mut tracker, 0, Conclusion::Passed);
    probe(&mut tracker, 500, failed());
    assert_eq!(working(&tracker), WorkingShare::Nothing);
    probe(&mut tracker, 1000, Conclusion::Passed);
    assert_eq!(working(&tracker), WorkingShare::Most);
}

#[test]
fn another_probers_failure_jumps_the_queue() {
    let mut tracker = tracker(9);
    tracker.alarms([name("s7")].into());
    assert_eq!(
        [(); 2].map(|()| tracker.next(START).unwrap().key.service.to_string()),
        ["s7", "http"]
    );
}
