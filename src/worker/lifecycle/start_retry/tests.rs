//! Tests of the retries of a member that cannot start.

use super::*;
use lvs_api::{AdminError, LeaveRequest};
use lvs_base::{io::test_clock, tasks::Tasks};
use lvs_transport::frame;
use lvs_vip::guard::protocol::ToGuard;
use std::{assert_matches, env, os::unix::net::UnixStream as StdUnixStream, process::Command};
use tokio::{net::UnixStream, sync::oneshot};

fn config(node: &str, address: &str) -> AgentConfig {
    let text = format!("node = \"{node}\"\nroles = [\"director\"]\naddress = \"{address}\"\n");
    AgentConfig::parse("agent.toml", &text, "d1").unwrap()
}

fn renamed() -> NotStarted {
    NotStarted::Member(MemberError::Renamed {
        config: "d9".parse().unwrap(),
        identity: "d1".parse().unwrap(),
    })
}

struct Fixture {
    config: AgentConfig,
    reread: Reread,
    stage: watch::Sender<Stage>,
    stop: CancellationToken,
    guard: GuardChannel,
    guard_end: UnixStream,
    requests: (mpsc::Sender<WorkerRequest>, mpsc::Receiver<WorkerRequest>),
}

/// A node named d9 whose agent.toml now contains `file`.
fn fixture(file: Option<AgentConfig>) -> Fixture {
    let (worker, guard) = StdUnixStream::pair().unwrap();
    guard.set_nonblocking(true).unwrap();
    Fixture {
        config: config("d9", "10.0.0.11"),
        reread: Box::new(move || file.clone()),
        stage: watch::channel(Stage::Outside).0,
        stop: CancellationToken::new(),
        guard: GuardChannel::serve(worker, &Tasks::default()).unwrap(),
        guard_end: UnixStream::from_std(guard).unwrap(),
        requests: mpsc::channel(1),
    }
}

/// The next message to the guard, skipping heartbeats.
async fn next_message(guard_end: &mut UnixStream) -> ToGuard {
    loop {
        match frame::read_frame(guard_end, lvs_vip::guard::protocol::MAX_FRAME_BYTES)
            .await
            .unwrap()
            .unwrap()
        {
            ToGuard::Beat => {}
            other => return other,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn reports_reason_and_backs_off_to_five_seconds() {
    let mut fixture = fixture(None);
    let Fixture {
        config,
        reread,
        stage,
        stop,
        guard,
        guard_end,
        requests: (requests_tx, requests_rx),
    } = &mut fixture;
    let seen = stage.subscribe();
    let mut waiting = StartRetry::new(config, reread, stage, stop);
    let (reply, answer) = oneshot::channel();
    requests_tx
        .send(WorkerRequest::Leave { how: LeaveRequest { force: true, confirmed: true }, reply })
        .await
        .unwrap_or_else(|_| panic!("the queue has room"));
    let mut pauses = Vec::new();
    for _ in 0..6 {
        let begun = Instant::now();
        assert_eq!(
            waiting.wait(renamed(), guard, requests_rx, &watch::channel(false).0).await.unwrap(),
            Next::Retry
        );
        pauses.push(begun.elapsed().as_millis());
    }
    assert_eq!(pauses, [500, 1000, 2000, 4000, 5000, 5000]);
    let Stage::NotStarted(why) = seen.borrow().clone() else {
        panic!("the member should not have started")
    };
    assert!(why.contains("set `node = \"d1\"`"), "{why}");
    assert_eq!(answer.await.unwrap(), Err(AdminError::NotStarted(why.clone())));
    assert_eq!(next_message(guard_end).await, ToGuard::NotStarted(Some(why)));
    // The same reason is sent once; a new one is sent again.
    let gone = NotStarted::Address("10.0.0.11".parse().unwrap());
    let text = gone.to_string();
    assert_eq!(
        waiting.wait(gone, guard, requests_rx, &watch::channel(false).0).await.unwrap(),
        Next::Retry
    );
    assert_eq!(next_message(guard_end).await, ToGuard::NotStarted(Some(text)));
}

#[tokio::test(start_paused = true)]
async fn missing_address_is_polled_at_a_fixed_rate() {
    let mut fixture = fixture(None);
    let Fixture {
        config, reread, stage, stop, guard, requests: (_requests_tx, requests_rx), ..
    } = &mut fixture;
    let mut waiting = StartRetry::new(config, reread, stage, stop);
    let begun = Instant::now();
    for _ in 0..4 {
        let why = NotStarted::Address("10.0.0.11".parse().unwrap());
        assert_eq!(
            waiting.wait(why, guard, requests_rx, &watch::channel(false).0).await.unwrap(),
            Next::Retry
        );
    }
    assert_eq!(begun.elapsed(), Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn reload_retries_at_once_and_stop_exits() {
    let mut fixture = fixture(None);
    let Fixture {
        config, reread, stage, stop, guard, requests: (_requests_tx, requests_rx), ..
    } = &mut fixture;
    let mut waiting = StartRetry::new(config, reread, stage, stop);
    let begun = Instant::now();
    guard.reload.notify_one();
    assert_eq!(
        waiting.wait(renamed(), guard, requests_rx, &watch::channel(false).0).await.unwrap(),
        Next::Retry
    );
    stop.cancel();
    assert_eq!(
        waiting.wait(renamed(), guard, requests_rx, &watch::channel(false).0).await.unwrap(),
        Next::Exit
    );
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn config_change_restarts_worker_unless_address_changed() {
    for (file, next) in [
        (config("d1", "10.0.0.11"), Next::Exit),
        (config("d9", "10.0.0.11"), Next::Retry),
        (config("d1", "10.0.0.12"), Next::Retry),
    ] {
        let mut fixture = fixture(Some(file));
        let Fixture {
            config,
            reread,
            stage,
            stop,
            guard,
            requests: (_requests_tx, requests_rx),
            ..
        } = &mut fixture;
        assert_eq!(
            StartRetry::new(config, reread, stage, stop)
                .wait(renamed(), guard, requests_rx, &watch::channel(false).0)
                .await
                .unwrap(),
            next
        );
    }
}

#[tokio::test]
async fn lost_guard_is_fatal() {
    let mut fixture = fixture(None);
    let Fixture {
        config, reread, stage, stop, guard, requests: (_requests_tx, requests_rx), ..
    } = &mut fixture;
    let gone = NotStarted::Member(MemberError::Guard(GuardGone));
    let error = StartRetry::new(config, reread, stage, stop)
        .wait(gone, guard, requests_rx, &watch::channel(false).0)
        .await
        .unwrap_err();
    assert_eq!(error.to_string(), GuardGone.to_string());
}

/// A withdrawal reads IPVS and deletes the agent's links, so this test starts itself again in an
/// empty network namespace.
#[test]
#[ignore = "needs root"]
fn withdraw_works_before_the_member_starts() {
    const ISOLATED: &str = "LVS_TEST_ISOLATED";
    if env::var_os(ISOLATED).is_some() {
        return withdraw_while_waiting();
    }
    let mut child = Command::new("unshare");
    child.arg("--net").arg(env::current_exe().unwrap()).env(ISOLATED, "1");
    child.args(["--ignored", "withdraw_works_before_the_member_starts"]);
    let output = child.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn withdraw_while_waiting() {
    let _clock = test_clock::stop();
    let mut fixture = fixture(None);
    let dir = lvs_base::io::scratch::Scratch::new();
    fixture.config.data_dir = dir.path().to_owned();
    let Fixture {
        config,
        reread,
        stage,
        stop,
        guard,
        guard_end,
        requests: (requests_tx, requests_rx),
    } = &mut fixture;
    let withdrawn = watch::channel(false).0;
    let (reply, answer) = oneshot::channel();
    requests_tx.send(WorkerRequest::Withdraw { reply }).await.unwrap();
    let mut waiting = StartRetry::new(config, reread, stage, stop);
    let talk = async {
        assert_matches!(next_message(guard_end).await, ToGuard::NotStarted(Some(_)));
        assert_eq!(next_message(guard_end).await, ToGuard::Withdraw);
        let limit = lvs_vip::guard::protocol::MAX_FRAME_BYTES;
        frame::write_frame(guard_end, &lvs_vip::guard::protocol::ToWorker::Released, limit)
            .await
            .unwrap();
        let answer = answer.await.unwrap().unwrap();
        assert!(answer.withdrawn && answer.changes == 0, "{answer:?}");
        tokio::time::advance(BACKOFF.longest).await;
    };
    let (next, ()) = tokio::join!(waiting.wait(renamed(), guard, requests_rx, &withdrawn), talk);
    assert_eq!(next.unwrap(), Next::Retry);
    assert!(*withdrawn.borrow(), "a member that starts later is withdrawn");
}

#[tokio::test(start_paused = true)]
async fn restart_request_exits_while_waiting() {
    let _clock = test_clock::stop();
    let mut fixture = fixture(None);
    let Fixture {
        config, reread, stage, stop, guard, requests: (requests_tx, requests_rx), ..
    } = &mut fixture;
    let (reply, answer) = oneshot::channel();
    requests_tx.send(WorkerRequest::RestartWorker(reply)).await.unwrap();
    let next = StartRetry::new(config, reread, stage, stop)
        .wait(renamed(), guard, requests_rx, &watch::channel(false).0)
        .await;
    assert_eq!((next.unwrap(), answer.await.unwrap()), (Next::Exit, Ok(())));
}
