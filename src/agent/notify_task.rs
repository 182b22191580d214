//! Has the receivers of `[[notify]]` told of what happens in the cluster.

use super::{event_task::history, machine_task::Machine, projections};
use crate::{
    base::{errors::with_sources, io::durable},
    clock::{BootClock, Clock, unix_ms},
    config::AgentConfig,
    events::{self, Delivery, HandedOver, Notifier, QUEUE, Troubles},
    gossip::ClusterView,
    health::io::script::ScriptRunner,
    model::{Event, NotifyTarget},
    raft::RaftNode,
    tasks::{Tasks, send_news},
};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    sync::{broadcast, watch},
    task::spawn_blocking,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

/// How far this node has come, for the time after a restart.
const FILE: &str = "notified.json";
const MAX_FILE_BYTES: u64 = 64 << 10;
/// What happened longer ago is no news after a restart.
const OLDEST: Duration = Duration::from_secs(3600);
/// An event may come to be known so much later than it happened, while a node is not heard or its clock is behind.
const LATE: Duration = Duration::from_secs(600);
/// After a start the others are given so long to be heard: one of them may be the one that tells.
const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// What only another node knows is asked for so often, besides whenever something is seen to happen.
const ASK_EVERY: Duration = Duration::from_secs(30);
/// When something was seen to happen, the others are asked again after this time: by then whoever tells has told it, and should it fail, this node knows.
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// Between two rounds of questions: what happens at once is asked for together.
const GAP: Duration = Duration::from_millis(500);

/// One receiver, and how events get to it.
struct Receiver {
    target: NotifyTarget,
    notifier: Notifier,
    queue: broadcast::Sender<Event>,
    delivery: watch::Receiver<Delivery>,
}

/// Tells the receivers that agent.toml names.
pub struct Telling {
    pub config: Arc<AgentConfig>,
    pub machine: Machine,
    pub raft: RaftNode,
    pub scripts: ScriptRunner,
    /// How far this node has come, for the others.
    pub handed_over: watch::Sender<HandedOver>,
    /// What a person should know.
    pub problems: watch::Sender<Troubles>,
}

impl Telling {
    /// Tells until `shutdown`.
    pub async fn run(self, tasks: Tasks, shutdown: CancellationToken) {
        if self.config.notify.is_empty() {
            return shutdown.cancelled().await;
        }
        // Cancel-safe: what was not told is told after the next start.
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = self.tell(&tasks, &shutdown) => {}
        }
    }

    async fn tell(&self, tasks: &Tasks, shutdown: &CancellationToken) {
        let mut receivers = self.receivers(tasks, shutdown);
        // From the beginning the others know that this node has them, too.
        self.say(&receivers).await;
        let (mut written, mut view) = (self.machine.events.count(), self.machine.view.clone());
        let all_heard = |view: &Arc<ClusterView>| {
            self.machine.state.borrow().nodes.keys().all(|name| view.nodes.get(name).is_some_and(|node| node.live))
        };
        // A member that is off is not waited for any longer.
        let _ = timeout(HEARD_WITHIN, view.wait_for(all_heard)).await;
        let (mut reach, mut rest) = (OLDEST, ASK_EVERY);
        loop {
            let heard = view.borrow_and_update().clone();
            let (held, live) = (projections::held(&heard), heard.live());
            written.borrow_and_update();
            let begin = receivers.iter().map(|receiver| receiver.notifier.query_from_unix_ms()).min().unwrap_or_default();
            let late = unix_ms(BootClock.unix_now().saturating_sub(std::mem::replace(&mut reach, LATE)));
            let (history, said) = history(&self.machine, &self.raft, begin.max(late)).await;
            for Receiver { target, notifier, queue, .. } in &mut receivers {
                let due = notifier.due(&history.events, &said, &live);
                let is_meant =
                    |event: &Event| target.kinds.is_empty() || target.kinds.iter().any(|kinds| kinds.is_meant(event.kind));
                // The task that takes them lives as long as this one.
                due.into_iter().filter(is_meant).for_each(|event| drop(queue.send(event)));
            }
            sleep(GAP).await;
            let again = sleep_until(Instant::now() + rest);
            tokio::pin!(again);
            rest = loop {
                self.say(&receivers).await;
                let deliveries = receivers.iter_mut().map(|receiver| Box::pin(receiver.delivery.changed()));
                let delivered = futures_util::future::select_all(deliveries);
                // Watches keep what was not looked at, so that all arms are cancel-safe.
                tokio::select! {
                    () = &mut again => break ASK_EVERY,
                    _ = written.changed() => break ASK_AGAIN,
                    // A new holder has something to tell.
                    _ = view.wait_for(|view| projections::held(view) != held) => break ASK_AGAIN,
                    _ = delivered => {}
                }
            };
        }
    }

    fn receivers(&self, tasks: &Tasks, shutdown: &CancellationToken) -> Vec<Receiver> {
        let path = self.config.data_dir.join(FILE);
        let read = durable::read(&path, MAX_FILE_BYTES).unwrap_or_else(|error| {
            tracing::warn!(error = %with_sources(&error), "it is not known which events were told before this start");
            None
        });
        let known: HandedOver = read.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let now = BootClock.unix_now();
        let receiver = |target: &NotifyTarget| {
            let key = target.key(&self.machine.me);
            let begin =
                known.get(&key).map_or(unix_ms(now), |progress| progress.done_unix_ms).max(unix_ms(now.saturating_sub(OLDEST)));
            let (queue, events) = broadcast::channel(QUEUE);
            let (out, delivery) = watch::channel(Delivery { done_unix_ms: begin, problem: None });
            let handing = events::hand_over(target.clone(), events, self.scripts.clone(), out, shutdown.child_token());
            tasks.spawn("event receiver", shutdown, handing);
            let notifier = Notifier::new(self.machine.me.clone(), key, begin);
            Receiver { target: target.clone(), notifier, queue, delivery }
        };
        self.config.notify.iter().map(receiver).collect()
    }

    /// Says how far this node has come, and what is wrong.
    async fn say(&self, receivers: &[Receiver]) {
        let deliveries = receivers.iter().map(|receiver| (receiver, receiver.delivery.borrow().clone()));
        let (mut handed_over, mut problems) = (HandedOver::new(), Troubles::new());
        for (receiver, Delivery { done_unix_ms, problem }) in deliveries {
            handed_over.insert(receiver.target.key(&self.machine.me), receiver.notifier.progress(done_unix_ms));
            problems.extend(problem.map(|error| (receiver.target.receiver.to_string(), error)));
        }
        send_news(&self.problems, problems);
        if send_news(&self.handed_over, handed_over.clone()) {
            save(self.config.data_dir.join(FILE), &handed_over).await;
        }
    }
}

async fn save(path: PathBuf, handed_over: &HandedOver) {
    let text = serde_json::to_vec(handed_over).expect("texts and numbers");
    let written = spawn_blocking(move || durable::write(&path, &text)).await;
    if let Ok(Err(error)) = written {
        tracing::warn!(error = %with_sources(&error), "events may be told again after a restart");
    }
}
