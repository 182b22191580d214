//! Drives an observer with scripted probe results and alarms on a fake clock.

use super::*;
use lvs_model::{Check, verdict::Finding};
use proptest::prelude::*;

fn assignment(interval: Duration) -> Assignment {
    let check = Check { interval, fall: 3, ..Check::of(CheckKind::Tcp) };
    let (weight, further) = (Weight(1), Vec::new());
    Assignment {
        address: "10.0.0.1:80".parse().unwrap(),
        fingerprint: 1,
        check: check.into(),
        position: 1,
        of: 3,
        node: None,
        in_path: None,
        weight,
        further,
    }
}

fn answer(grade: Grade, what: &str, took_ms: u64) -> ProbeResult {
    let what = match what.strip_prefix("timeout after ").and_then(|rest| rest.split_once(" ms")) {
        Some((ms, detail)) => Cause::Timeout { after_ms: ms.parse().unwrap(), detail: detail.to_owned() }.into(),
        None => what.into(),
    };
    ProbeResult { grade, what, weight: None, took: Duration::from_millis(took_ms) }
}

/// An observer and the elapsed time in milliseconds.
struct Bench {
    observer: Observer,
    start: BothClocks,
    ms: u64,
}

impl Bench {
    fn new() -> Self {
        let start =
            BothClocks { boot: BootInstant::from_boot(Duration::from_secs(900)), unix: Duration::from_secs(1_800_000_000) };
        Self { observer: Observer::new(assignment(Duration::from_secs(1)).into(), start), start, ms: 0 }
    }

    fn now(&self) -> BothClocks {
        let passed = Duration::from_millis(self.ms);
        BothClocks { boot: self.start.boot + passed, unix: self.start.unix + passed }
    }

    fn wait_ms(&self) -> Option<u64> {
        Some(u64::try_from((self.observer.deadline()? - self.now().boot).as_nanos().div_ceil(1_000_000)).unwrap())
    }

    /// Waits for the next probe, finishes it with `result`, and returns what is published as
    /// `state: reason`.
    fn probe(&mut self, answer: ProbeResult) -> Option<String> {
        self.ms += self.wait_ms().unwrap();
        assert_eq!(
            self.observer.step(ObserverEvent::Due, self.now()),
            [ObserverEffect::Probe { patience: self.observer.assignment().check.timeout, replaces: false }]
        );
        self.answer(answer)
    }

    fn answer(&mut self, answer: ProbeResult) -> Option<String> {
        match &self.observer.step(ObserverEvent::Answered(answer), self.now())[..] {
            [] => None,
            [ObserverEffect::Publish(told)] => Some(format!("{:?}: {}", told.seen, told.reason)),
            other => panic!("{other:?}"),
        }
    }

    fn good(&mut self) -> Option<String> {
        self.probe(answer(Grade::Passed, "200", 1))
    }

    fn bad(&mut self) -> Option<String> {
        self.probe(answer(Grade::Failed, "connection refused", 0))
    }
}

#[test]
fn first_probe_is_immediate_and_one_pass_is_up() {
    let mut bench = Bench::new();
    assert_eq!(bench.wait_ms(), Some(0));
    assert_eq!(bench.good().as_deref(), Some("Up: 200 in 1 ms"));
    assert!((500..=1500).contains(&bench.wait_ms().unwrap()));
}

#[test]
fn slow_failure_includes_its_duration() {
    let reason = |what, took_ms| answer(Grade::Failed, what, took_ms).reason();
    assert_eq!(reason("status 503", 99), "status 503");
    assert_eq!(reason("status 503", 812), "status 503 (after 812 ms)");
    let timeout = answer(Grade::Failed, "timeout after 500 ms in connect", 500);
    let of_path = ProbeResult { what: timeout.what.clone().labelled("/ready"), ..timeout };
    assert_eq!(of_path.reason(), "/ready: timeout after 500 ms in connect");
}

#[test]
fn weight_is_kept_while_suspect() {
    let mut bench = Bench::new();
    let mut weight = |grade, what: &str, weight: Option<u16>| {
        bench.probe(ProbeResult { weight: weight.map(Weight), ..answer(grade, what, 1) });
        bench.observer.told.as_ref().and_then(|told| told.weight).map(|weight| weight.0)
    };
    assert_eq!(weight(Grade::Passed, "weight 9", Some(9)), Some(9));
    assert_eq!(weight(Grade::Failed, "exit 1", None), Some(9));
    assert_eq!(weight(Grade::Passed, "weight 3", Some(3)), Some(3));
    assert_eq!(weight(Grade::Passed, "exit 0", None), None);
}

#[test]
fn changed_file_is_read_at_once_even_when_down() {
    let mut bench = Bench::new();
    assert_eq!((bench.bad(), bench.bad()), (None, None));
    assert_eq!(bench.bad().as_deref(), Some("Down: connection refused"));
    bench.ms += 100;
    assert!(bench.wait_ms().unwrap() > 100);
    bench.observer.step(ObserverEvent::FileChanged, bench.now());
    assert_eq!(bench.wait_ms(), Some(0));
    bench.observer.assignment.check.kind = CheckKind::File { path: "/x".to_owned() };
    assert_eq!(bench.good().as_deref(), Some("Down: 200 in 1 ms"));
    assert_eq!(bench.wait_ms(), Some(100), "one more pass is needed for up");
    assert_eq!(bench.good().as_deref(), Some("Up: 200 in 1 ms"));
}

#[test]
fn initial_failure_is_confirmed_quickly() {
    let mut bench = Bench::new();
    assert_eq!((bench.bad(), bench.bad()), (None, None));
    assert_eq!(bench.bad().as_deref(), Some("Down: connection refused"));
    assert_eq!(bench.ms, 200);
}

#[test]
fn failure_is_suspect_at_once_and_down_after_retries() {
    let mut bench = Bench::new();
    bench.good();
    assert_eq!(bench.bad().as_deref(), Some("Suspect: connection refused"));
    let suspected = bench.ms;
    assert_eq!(bench.bad(), None);
    assert_eq!(bench.bad().as_deref(), Some("Down: connection refused"));
    assert_eq!(bench.ms - suspected, 200);
    // Recovery takes `rise` probes at the normal interval.
    assert_eq!(bench.good(), Some("Down: 200 in 1 ms".to_owned()));
    assert!(bench.wait_ms().unwrap() >= 500);
    assert_eq!(bench.good().as_deref(), Some("Up: 200 in 1 ms"));
}

#[test]
fn failed_probe_is_repeated_after_retry() {
    let mut bench = Bench::new();
    bench.observer.assignment.check.retry = Some(Duration::from_millis(20));
    bench.good();
    bench.bad();
    assert_eq!(bench.wait_ms(), Some(20));
    bench.bad();
    assert_eq!(bench.bad().as_deref(), Some("Down: connection refused"));
    assert!(bench.wait_ms().unwrap() >= 500);
}

#[test]
fn new_reason_is_published_but_new_latency_is_not() {
    let mut bench = Bench::new();
    assert!(bench.probe(answer(Grade::Passed, "200", 1)).is_some());
    assert_eq!(bench.probe(answer(Grade::Passed, "200", 30)), None);
    assert_eq!(bench.probe(answer(Grade::NotAsked, "not asked: no file descriptors", 0)), None);
    assert_eq!(bench.probe(answer(Grade::Passed, "204", 30)).as_deref(), Some("Up: 204 in 30 ms"));
}

#[test]
fn unable_is_published_once_and_ignores_alarms() {
    let mut bench = Bench::new();
    bench.good();
    let unable = || answer(Grade::Unable, "there is no /etc/lvs-agent/checks/x", 0);
    assert_eq!(bench.probe(unable()).as_deref(), Some("Unable: there is no /etc/lvs-agent/checks/x"));
    assert_eq!(bench.probe(unable()), None);
    bench.observer.step(ObserverEvent::Alarm, bench.now());
    assert!(bench.wait_ms().unwrap() >= 500);
    assert_eq!(bench.good().as_deref(), Some("Up: 200 in 1 ms"));
}

#[test]
fn since_tracks_the_state_not_the_reason() {
    let mut bench = Bench::new();
    let told = |bench: &Bench| bench.observer.told.unwrap();
    bench.good();
    let first = told(&bench);
    assert!(bench.probe(answer(Grade::Passed, "204", 1)).is_some());
    assert_eq!(told(&bench).since_unix_ms, first.since_unix_ms);
    bench.bad();
    assert_eq!(told(&bench).seen, Finding::Suspect);
    assert_eq!(told(&bench).since_unix_ms, first.since_unix_ms + bench.ms);
}

#[test]
fn alarms_advance_the_next_probe_at_a_limited_rate() {
    let mut bench = Bench::new();
    bench.good();
    bench.ms += 300;
    bench.observer.step(ObserverEvent::Alarm, bench.now());
    assert_eq!(bench.wait_ms(), Some(0));
    assert_eq!(bench.good(), None);
    for _ in 0..50 {
        bench.observer.step(ObserverEvent::Alarm, bench.now());
    }
    assert_eq!(bench.wait_ms(), Some(100));
}

#[test]
fn alarm_during_a_probe_schedules_another() {
    let mut bench = Bench::new();
    bench.good();
    bench.ms += bench.wait_ms().unwrap();
    bench.observer.step(ObserverEvent::Due, bench.now());
    bench.observer.step(ObserverEvent::Alarm, bench.now());
    bench.ms += 30;
    bench.answer(answer(Grade::Passed, "200", 30));
    assert_eq!(bench.wait_ms(), Some(70));
}

#[test]
fn many_observers_probe_less_often_only_while_up() {
    let mut bench = Bench::new();
    bench.observer.assignment.of = 11;
    (0..2).for_each(|_| drop(bench.good()));
    assert_eq!(bench.wait_ms(), Some(2200));
    bench.ms += 300;
    bench.observer.step(ObserverEvent::Alarm, bench.now());
    assert_eq!(bench.wait_ms(), Some(0));
    assert_eq!(bench.bad().as_deref(), Some("Suspect: connection refused"));
    assert_eq!(bench.wait_ms(), Some(100));
    (0..3).for_each(|_| drop(bench.bad()));
    assert_eq!(bench.wait_ms(), Some(1000));
}

#[test]
fn alarm_is_ignored_while_down() {
    let mut bench = Bench::new();
    (0..3).for_each(|_| drop(bench.bad()));
    let before = bench.wait_ms();
    bench.observer.step(ObserverEvent::Alarm, bench.now());
    assert_eq!(bench.wait_ms(), before);
}

#[test]
fn timed_out_probe_is_repeated_at_once() {
    let mut bench = Bench::new();
    bench.good();
    bench.ms += bench.wait_ms().unwrap();
    bench.observer.step(ObserverEvent::Due, bench.now());
    bench.ms += 500;
    bench.answer(answer(Grade::Failed, "timeout after 500 ms in connect", 500));
    assert_eq!(bench.wait_ms(), Some(0));
}

#[test]
fn new_position_keeps_the_state() {
    let mut bench = Bench::new();
    bench.good();
    bench.bad();
    let moved = Assignment { position: 2, ..assignment(Duration::from_secs(1)) };
    bench.observer.reassign(moved.into(), bench.now());
    assert_eq!(bench.wait_ms(), Some(100));
    bench.bad();
    assert_eq!(bench.bad().as_deref(), Some("Down: connection refused"));
}

proptest! {
    #[test]
    fn observer_never_stalls_or_floods(script in prop::collection::vec((0_u8..5, 0_u64..400), 1..80)) {
        let mut bench = Bench::new();
        let mut probes: Vec<u64> = Vec::new();
        for (what, ms) in script {
            bench.ms += ms.min(bench.wait_ms().unwrap_or(u64::MAX));
            let event = match what {
                0 => ObserverEvent::Alarm,
                1 => ObserverEvent::Answered(answer(Grade::Passed, "200", 1)),
                2 => ObserverEvent::Answered(answer(Grade::Failed, "refused", 1)),
                _ => ObserverEvent::Due,
            };
            if bench.observer.step(event, bench.now()).iter().any(|effect| matches!(effect, ObserverEffect::Probe { .. })) {
                probes.push(bench.ms);
            }
            if what == 4 {
                let place = Assignment { position: (ms % 3) as usize, ..assignment(Duration::from_secs(1)) };
                bench.observer.reassign(place.into(), bench.now());
            }
            prop_assert!(bench.wait_ms().is_none_or(|wait| wait <= 1500));
        }
        prop_assert!(probes.windows(2).all(|pair| pair[1] - pair[0] >= 100), "{probes:?}");
    }
}

#[test]
fn alarm_during_a_slow_probe_starts_a_second() {
    let mut bench = Bench::new();
    bench.good();
    bench.ms += bench.wait_ms().unwrap();
    bench.observer.step(ObserverEvent::Due, bench.now());
    bench.ms += 150;
    let alarm = |bench: &mut Bench| bench.observer.step(ObserverEvent::Alarm, bench.now()).len();
    assert_eq!((alarm(&mut bench), alarm(&mut bench)), (1, 0));
    let silence = || answer(Grade::Failed, "timeout after 500 ms in connect", 500);
    bench.ms += 350;
    assert_eq!(bench.answer(silence()).as_deref(), Some("Suspect: timeout after 500 ms in connect"));
    assert_eq!(bench.wait_ms(), None);
    bench.ms += 150;
    assert_eq!(bench.answer(silence()), None);
    assert_eq!(bench.wait_ms(), Some(0));
}

#[test]
fn one_failure_suffices_after_node_is_unreachable() {
    let mut bench = Bench::new();
    let silent = |bench: &mut Bench| bench.observer.step(ObserverEvent::NodeSilent, bench.now());
    assert_eq!(silent(&mut bench), []);
    bench.good();
    let hasty = ObserverEffect::Probe { patience: bench.observer.assignment().check.timeout / 5, replaces: true };
    assert_eq!(silent(&mut bench), std::slice::from_ref(&hasty));
    // Only the agent had stopped.
    assert_eq!(bench.answer(answer(Grade::Passed, "200", 1)), None);
    assert_eq!(bench.bad().as_deref(), Some("Suspect: connection refused"));
    assert_eq!(silent(&mut bench), [hasty]);
    assert_eq!(bench.answer(answer(Grade::Failed, "timeout after 100 ms", 100)).as_deref(), Some("Down: timeout after 100 ms"));
    assert_eq!(silent(&mut bench), []);
}

#[test]
fn timeout_and_retry_above_the_interval_never_overlap_probes() {
    let (mut bench, mut slow) = (Bench::new(), assignment(Duration::from_secs(1)));
    (slow.check.timeout, slow.check.retry) = (Duration::from_secs(5), Some(Duration::from_secs(8)));
    bench.observer = Observer::new(slow.into(), bench.start);
    bench.good();
    bench.good();
    bench.ms += bench.wait_ms().unwrap();
    bench.observer.step(ObserverEvent::Due, bench.now());
    bench.ms += 5000;
    assert_eq!(bench.observer.step(ObserverEvent::Due, bench.now()), []);
    bench.answer(answer(Grade::Failed, "timeout after 5000 ms", 5000));
    assert_eq!(bench.wait_ms(), Some(3000), "the retry counts from the start of the probe");
}
