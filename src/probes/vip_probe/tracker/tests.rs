//! Scheduling of probes, and the report.

use super::*;
use crate::vip_probe::{
    fixture::{START, failure, healthy, node},
    probers::duties,
};
use lvs_model::{Holding, Layer, Service, state::fixture::name};

fn plan(state: &ClusterState, view: &ClusterView) -> ProbePlan {
    let me = name("d2");
    ProbePlan::build(
        &me,
        state,
        view,
        duties(&me, state, view),
        Arc::new(Rosters::from_rules(&state.rules)),
    )
}

/// A tracker for `http` and the given number of unchecked copies of it.
fn tracker(copies: usize) -> EndpointTracker {
    let (mut state, view) = healthy();
    for n in 0..copies {
        let copy = Service {
            name: name(&format!("s{n}")),
            check: None,
            ..Service::clone(&state.rules.services[&name("http")])
        };
        state.rules.services.insert(copy.name.clone(), copy.into());
    }
    let mut tracker = EndpointTracker::default();
    tracker.replan(plan(&state, &view));
    tracker
}

fn probe(tracker: &mut EndpointTracker, at_ms: u64, conclusion: Conclusion) -> bool {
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
    let mut tracker = EndpointTracker::default();
    tracker.replan(plan(&state, &view));
    assert_eq!(tracker.gap(), None);
}

#[test]
fn only_passes_after_the_fault_count_as_working() {
    let mut tracker = tracker(1);
    let working = |tracker: &EndpointTracker| tracker.report().groups[&name("front")].working;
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

/// The seconds in which a probe starts. Each ends at once, as `conclude` says.
fn starts(
    tracker: &mut EndpointTracker,
    seconds: std::ops::Range<u64>,
    conclude: impl Fn(&Job) -> Option<Conclusion>,
) -> Vec<u64> {
    let starts = |second: &u64| {
        let now = START + Duration::from_secs(*second);
        let job = tracker.next(now);
        job.map(|job| tracker.finish(&job.key, job.serial, conclude(&job), now)).is_some()
    };
    seconds.filter(starts).collect()
}

fn passes(_: &Job) -> Option<Conclusion> {
    Some(Conclusion::Passed)
}

#[test]
fn probes_and_confirmations_follow_the_checks_interval() {
    let (mut state, view) = healthy();
    let http = lvs_model::state::fixture::service(&mut state.rules);
    http.check.as_mut().unwrap().interval = Duration::from_secs(30);
    let mut tracker = EndpointTracker::default();
    tracker.replan(plan(&state, &view));
    assert_eq!(starts(&mut tracker, 0..70, passes), [0, 30, 60]);
    assert_eq!(tracker.next(START + Duration::from_secs(90)).unwrap().tick, Duration::from_secs(3));
}

#[test]
fn limited_probe_keeps_its_pace() {
    let throttled = |_: &Job| Some(Conclusion::Throttled { has_passed: true });
    assert_eq!(starts(&mut tracker(0), 0..5, throttled), [0, 1, 2, 3, 4]);
}

#[test]
fn prober_without_arp_reply_withdraws_its_failure() {
    let mut tracker = tracker(0);
    probe(&mut tracker, 0, failed());
    probe(&mut tracker, 1000, Conclusion::Unable(ProbeObstacle::NoRoute));
    assert!(tracker.report().failures.is_empty() && tracker.next(START).unwrap().was_cut_off);
}
