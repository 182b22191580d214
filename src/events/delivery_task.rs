//! Hands events to one receiver, one after the other, and tries again what fails.

use crate::{
    clock::{BootClock, Clock},
    health::io::{
        post::{PostError, post},
        script::ScriptRunner,
    },
    model::{Event, EventReceiver, NotifyTarget},
    repeats::Repeats,
};
use std::time::Duration;
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        watch,
    },
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

/// Events that wait for one receiver. Beyond that the oldest go.
pub const QUEUE: usize = 256;
/// An event that its receiver has not taken for so long is given up.
const GIVE_UP: Duration = Duration::from_secs(600);
/// The pause after the first failure, doubled after each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// How far a receiver has come.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Delivery {
    /// The time of the latest event that was handed over or given up, in Unix milliseconds; 0 before the first.
    pub done_unix_ms: u64,
    /// The reason why the last attempt failed.
    pub problem: Option<String>,
}

/// Hands over what comes by `queue`, until `shutdown`.
pub async fn run(
    target: NotifyTarget,
    mut queue: broadcast::Receiver<Event>,
    scripts: ScriptRunner,
    out: watch::Sender<Delivery>,
    shutdown: CancellationToken,
) {
    let mut failing = Repeats::default();
    let serving = async {
        loop {
            let event = match queue.recv().await {
                Ok(event) => event,
                Err(RecvError::Lagged(dropped)) => {
                    tracing::warn!(receiver = %target.receiver, dropped, "events were dropped that waited for their receiver");
                    continue;
                }
                Err(RecvError::Closed) => return std::future::pending().await,
            };
            hand_over(&target, &event, &scripts, &out, &mut failing).await;
            out.send_modify(|delivery| delivery.done_unix_ms = delivery.done_unix_ms.max(event.unix_ms));
        }
    };
    // What is under way is handed over again after the restart.
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = serving => {}
    }
}

/// Returns when the event was taken, or was given up.
async fn hand_over(
    target: &NotifyTarget,
    event: &Event,
    scripts: &ScriptRunner,
    out: &watch::Sender<Delivery>,
    failing: &mut Repeats<()>,
) {
    let (begun, mut pause) = (Instant::now(), FIRST_PAUSE);
    loop {
        let (why, is_final) = match attempt(target, event, scripts).await {
            Ok(()) => {
                if failing.over(&()) {
                    tracing::info!(receiver = %target.receiver, "events are taken again");
                }
                return out.send_modify(|delivery| delivery.problem = None);
            }
            Err(PostError::Refused(why)) => (why, true),
            Err(PostError::Later(why)) => (why, begun.elapsed() + pause > GIVE_UP),
        };
        if let Some(times) = failing.due(&(), &why, BootClock.now()) {
            tracing::warn!(receiver = %target.receiver, kind = %event.kind, subject = event.subject, why, times, "cannot tell of an event");
        }
        out.send_modify(|delivery| delivery.problem = Some(why.clone()));
        if is_final {
            return;
        }
        sleep(pause).await;
        pause = (pause * 2).min(LONGEST_PAUSE);
    }
}

async fn attempt(target: &NotifyTarget, event: &Event, scripts: &ScriptRunner) -> Result<(), PostError> {
    match &target.receiver {
        EventReceiver::Script(script) => scripts.tell(script, event, target.timeout).await.map_err(PostError::Later),
        EventReceiver::Webhook(webhook) => {
            let json = serde_json::to_string(event).expect("an event is texts and numbers");
            post(webhook, json, target.timeout).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{EventKind, Webhook};
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    fn event(n: u64) -> Event {
        Event::new(n.to_string(), n, &"d1".parse().unwrap(), EventKind::ServerDown, "http/r1", "is down")
    }

    /// Serves one request with this status, and says which event it brought.
    async fn serve(listener: &TcpListener, status: &str) -> String {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with('}') {
            let mut bytes = [0; 1000];
            let count = stream.read(&mut bytes).await.unwrap();
            request += std::str::from_utf8(&bytes[..count]).unwrap();
        }
        stream.write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await.unwrap();
        serde_json::from_str::<Event>(request.rsplit_once("\r\n\r\n").unwrap().1).unwrap().id
    }

    fn target(receiver: EventReceiver) -> NotifyTarget {
        NotifyTarget { receiver, kinds: Vec::new(), timeout: Duration::from_secs(10), every_node: false }
    }

    /// Where a web server listens that is to be told.
    async fn web_server() -> (TcpListener, NotifyTarget) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let webhook = Webhook { is_tls: false, host: "127.0.0.1".to_owned(), port, path: "/".to_owned(), ca: String::new() };
        (listener, target(EventReceiver::Webhook(webhook)))
    }

    #[tokio::test]
    async fn an_event_comes_again_until_it_is_taken_and_the_next_ones_wait() {
        let (listener, target) = web_server().await;
        let (events, queue) = broadcast::channel(QUEUE);
        let (out, mut seen) = watch::channel(Delivery::default());
        let shutdown = CancellationToken::new();
        let task = tokio::spawn(run(target, queue, ScriptRunner::off(), out, shutdown.clone()));
        for n in 1..=3 {
            events.send(event(n)).unwrap();
        }
        assert_eq!(serve(&listener, "503 Busy").await, "1");
        let troubled = seen.wait_for(|delivery| delivery.problem.is_some()).await.unwrap().clone();
        assert_eq!(troubled.done_unix_ms, 0);
        assert!(troubled.problem.unwrap().contains("status 503"));
        assert_eq!(serve(&listener, "200 OK").await, "1");
        assert_eq!(serve(&listener, "400 Bad Request").await, "2", "it is not sent again");
        assert_eq!(serve(&listener, "200 OK").await, "3");
        seen.wait_for(|delivery| *delivery == Delivery { done_unix_ms: 3, problem: None }).await.unwrap();
        shutdown.cancel();
        task.await.unwrap();
    }

    #[tokio::test]
    async fn the_latest_256_events_wait_and_older_ones_are_dropped() {
        let (listener, target) = web_server().await;
        let (events, queue) = broadcast::channel(QUEUE);
        for n in 1..=300 {
            events.send(event(n)).unwrap();
        }
        let out = watch::channel(Delivery::default()).0;
        tokio::spawn(run(target, queue, ScriptRunner::off(), out, CancellationToken::new()));
        assert_eq!(serve(&listener, "200 OK").await, "45");
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_that_is_not_taken_for_ten_minutes_is_given_up_and_the_next_one_has_as_long() {
        let (events, queue) = broadcast::channel(QUEUE);
        let (out, mut seen) = watch::channel(Delivery::default());
        for n in 1..=2 {
            events.send(event(n)).unwrap();
        }
        // Nobody runs scripts here.
        let target = target(EventReceiver::Script("tell".parse().unwrap()));
        tokio::spawn(run(target, queue, ScriptRunner::off(), out, CancellationToken::new()));
        for n in 1..=2 {
            let begun = Instant::now();
            seen.wait_for(|delivery| delivery.done_unix_ms == n).await.unwrap();
            // The last attempt is the one after which the next would come too late.
            let took = begun.elapsed();
            assert!((540..=600).contains(&took.as_secs()), "{took:?}");
        }
    }
}
