//! Supervisor tests.

use super::*;

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_secs(100) + Duration::from_millis(millis))
}

/// Steps the supervisor to its next deadline.
fn wait(worker: &mut Supervisor) -> (u128, Vec<SupervisorEffect>) {
    let now = worker.deadline().unwrap();
    ((now - at(0)).as_millis(), worker.step(WorkerEvent::Tick, now))
}

/// A worker running since time 0.
fn running() -> Supervisor {
    let mut worker = Supervisor::new(at(0));
    assert_eq!(wait(&mut worker), (0, vec![SupervisorEffect::Start]));
    worker.step(WorkerEvent::Started, at(0));
    worker.step(WorkerEvent::Heartbeat, at(0));
    worker.step(WorkerEvent::Configured, at(0));
    worker
}

#[test]
fn backoff_doubles_and_resets_after_healthy_run() {
    let mut worker = running();
    let mut now = at(0);
    let mut pauses = Vec::new();
    for _ in 0..8 {
        worker.step(WorkerEvent::Exited, now);
        let due = worker.deadline().unwrap();
        pauses.push((due - now).as_millis());
        assert_eq!(worker.step(WorkerEvent::Tick, due), [SupervisorEffect::Start]);
        worker.step(WorkerEvent::Started, due);
        worker.step(WorkerEvent::Configured, due);
        now = due;
    }
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    now = now + HEALTHY_AFTER;
    worker.step(WorkerEvent::Exited, now);
    assert_eq!(worker.deadline(), Some(now + BACKOFF.first));
}

/// Times at which the node becomes the last resort, if the worker exits at 1 s and every restart
/// gives these events.
fn handed_over_if(every_start: &[WorkerEvent]) -> Vec<u128> {
    let mut worker = running();
    worker.step(WorkerEvent::Exited, at(1000));
    let mut handed_over = Vec::new();
    for _ in 0..20 {
        let (when, effects) = wait(&mut worker);
        if effects.contains(&SupervisorEffect::BecomeLastResort) {
            handed_over.push(when);
        }
        if effects.contains(&SupervisorEffect::Start) {
            let now = at(u64::try_from(when).unwrap());
            every_start.iter().for_each(|event| drop(worker.step(*event, now)));
        }
    }
    handed_over
}

#[test]
fn failed_starts_hand_over_once_after_grace() {
    assert_eq!(handed_over_if(&[WorkerEvent::StartFailed]), [11_000]);
}

#[test]
fn crash_loop_hands_over() {
    assert_eq!(
        handed_over_if(&[WorkerEvent::Started, WorkerEvent::Heartbeat, WorkerEvent::Exited]),
        [11_000]
    );
}

#[test]
fn timely_restart_keeps_vips() {
    let mut worker = running();
    worker.step(WorkerEvent::Exited, at(1000));
    assert_eq!(wait(&mut worker), (1100, vec![SupervisorEffect::Start]));
    worker.step(WorkerEvent::Started, at(1100));
    worker.step(WorkerEvent::Heartbeat, at(1500));
    worker.step(WorkerEvent::Configured, at(1500));
    assert_eq!(worker.deadline(), Some(at(1500) + HEARTBEAT_TIMEOUT));
}

#[test]
fn hung_worker_is_killed_and_restarted() {
    let mut worker = running();
    worker.step(WorkerEvent::Heartbeat, at(500));
    assert_eq!(wait(&mut worker), (8500, vec![SupervisorEffect::Kill("heartbeat timeout")]));
    assert_eq!(worker.step(WorkerEvent::ProtocolError, at(8501)), []);
    worker.step(WorkerEvent::Exited, at(8510));
    assert_eq!(wait(&mut worker), (8610, vec![SupervisorEffect::Start]));
}

#[test]
fn heartbeat_timeout_doubles_after_each_hang() {
    let mut worker = running();
    let mut now = at(0);
    let mut timeouts = Vec::new();
    for _ in 0..6 {
        let due = worker.deadline().unwrap();
        timeouts.push((due - now).as_secs());
        assert_eq!(
            worker.step(WorkerEvent::Tick, due),
            [SupervisorEffect::Kill("heartbeat timeout")]
        );
        worker.step(WorkerEvent::Exited, due);
        now = worker.deadline().unwrap();
        assert_eq!(worker.step(WorkerEvent::Tick, now), [SupervisorEffect::Start]);
        for event in [WorkerEvent::Started, WorkerEvent::Heartbeat, WorkerEvent::Configured] {
            worker.step(event, now);
        }
    }
    assert_eq!(timeouts, [8, 16, 32, 64, 128, 128]);
    now = now + RESET_TIMEOUT_AFTER;
    worker.step(WorkerEvent::Heartbeat, now);
    assert_eq!(worker.deadline(), Some(now + HEARTBEAT_TIMEOUT));
}

#[test]
fn liveness_ends_after_timeout_plus_grace() {
    let limit = u64::try_from((HEARTBEAT_TIMEOUT + WORKER_GRACE).as_millis()).unwrap();
    let mut worker = running();
    assert!(worker.has_served());
    worker.step(WorkerEvent::Exited, at(0));
    assert!(worker.is_worker_alive(at(limit - 1)) && !worker.is_worker_alive(at(limit)));
    worker.step(WorkerEvent::Tick, at(limit));
    worker.step(WorkerEvent::Started, at(limit));
    assert!(!worker.is_worker_alive(at(limit)), "no message yet");
    worker.step(WorkerEvent::Heartbeat, at(limit));
    assert!(worker.is_worker_alive(at(limit)));
    worker.step(WorkerEvent::Stop, at(limit));
    assert!(worker.is_worker_alive(at(10 * limit)), "the service manager has its own stop timeout");
}

#[test]
fn stop_escalates_to_kill() {
    let mut worker = running();
    assert_eq!(worker.step(WorkerEvent::Stop, at(0)), [SupervisorEffect::RequestStop]);
    assert_eq!(wait(&mut worker), (3000, vec![SupervisorEffect::Kill("shutdown timeout")]));
    assert!(!worker.is_gone());
    worker.step(WorkerEvent::Exited, at(3001));
    assert!(worker.is_gone());
    assert_eq!(worker.deadline(), None);
}

#[test]
fn cooperative_worker_is_not_killed() {
    let mut worker = running();
    worker.step(WorkerEvent::Stop, at(0));
    worker.step(WorkerEvent::Exited, at(200));
    assert!(worker.is_gone());
}

#[test]
fn stop_during_backoff_starts_no_worker() {
    let mut worker = running();
    worker.step(WorkerEvent::Exited, at(1000));
    assert_eq!(worker.step(WorkerEvent::Stop, at(1001)), []);
    assert!(worker.is_gone());
}

#[test]
fn starved_worker_is_spared_but_gives_way_if_it_stays_silent() {
    let start = BootInstant::from_boot(Duration::from_secs(100));
    let mut supervisor = Supervisor::new(start);
    for event in [WorkerEvent::Tick, WorkerEvent::Started, WorkerEvent::Configured] {
        supervisor.step(event, start);
    }
    let mut now = start;
    for _ in 0..2 {
        now = now + HEARTBEAT_TIMEOUT;
        assert!(supervisor.misses_heartbeat(now));
        supervisor.step(WorkerEvent::KeptWaiting, now);
        assert_eq!(supervisor.step(WorkerEvent::Tick, now), []);
    }
    now = start + HEARTBEAT_TIMEOUT + WORKER_GRACE;
    assert_eq!(supervisor.step(WorkerEvent::Tick, now), [SupervisorEffect::BecomeLastResort]);
    assert_eq!(supervisor.step(WorkerEvent::Heartbeat, now), [SupervisorEffect::BecomeHealthy]);
}
