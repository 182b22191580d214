//! Collects the cluster's events for the receivers of `[[notify]]`, and saves their progress.

use super::history_task::history;
use crate::{dispatch::projections, machine::Machine};
use futures_util::FutureExt;
use lvs_base::{
    clock::{BootClock, Clock, unix_ms},
    errors::with_sources,
    io::durable,
    tasks::{Tasks, blocking, send_if_changed},
};
use lvs_cluster::{gossip::ClusterView, raft::RaftNode};
use lvs_events::{
    Notifier, ProgressByReceiver,
    delivery::{
        Alert, AlertInputs, Delivery, Duty, NotifyFailed, QUEUE_CAPACITY, Sender, deliver_alerts,
        deliver_events,
    },
};
use lvs_health::ScriptRunner;
use lvs_model::{Condition, Event, NotifyTarget, config::AgentConfig, public_key};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::{broadcast, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

/// Holds a [`ProgressByReceiver`].
const PROGRESS_FILE: &str = "notified.json";
/// Holds the [`OpenAlerts`].
const ALERTS_FILE: &str = "alerts.json";
const MAX_FILE_BYTES: u64 = 32 << 20;
/// Older events are not sent after a restart.
const MAX_EVENT_AGE: Duration = Duration::from_secs(3600);
/// An event may arrive this late if its node was unreachable or its clock is behind.
const MAX_EVENT_DELAY: Duration = Duration::from_secs(600);
/// After a start, wait this long for the other members: one of them may be the sender.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// The other members are polled this often, and whenever something happens here.
const POLL: Duration = Duration::from_secs(30);
/// A second poll follows a start or an event, so that a standby learns the sender's progress.
const POLL_AGAIN: Duration = Duration::from_secs(2);
/// The minimum pause between two polls.
const MIN_POLL_GAP: Duration = Duration::from_millis(500);

/// The alerts that this node has fired and not resolved, by the key of their receiver.
type OpenAlerts = BTreeMap<String, Vec<Alert>>;

/// One receiver, and the channels of its task.
struct Receiver {
    target: NotifyTarget,
    key: String,
    notifier: Notifier,
    feed: Feed,
    delivery: watch::Receiver<Delivery>,
}

enum Feed {
    Events(broadcast::Sender<Event>),
    Alerts(watch::Sender<Option<Duty>>),
}

/// The task that drives the receivers of agent.toml.
pub struct Notifications {
    pub config: Arc<AgentConfig>,
    pub cluster_id: String,
    pub machine: Machine,
    pub raft: RaftNode,
    pub scripts: ScriptRunner,
    /// The conditions of `status`, once they are known.
    pub conditions: watch::Receiver<Option<Vec<Condition>>>,
    /// This node's progress, for the other members.
    pub handed_over: watch::Sender<ProgressByReceiver>,
}

impl Notifications {
    /// Runs until `shutdown`. Anything undelivered is sent after the next start.
    pub async fn run(self, tasks: Tasks, shutdown: CancellationToken) {
        if self.config.notify.is_empty() {
            // An earlier release may have left a webhook's token in the file.
            self.save(PROGRESS_FILE, &ProgressByReceiver::new()).await;
            return shutdown.cancelled().await;
        }
        shutdown.run_until_cancelled(self.poll(&tasks, &shutdown)).await;
    }

    async fn poll(&self, tasks: &Tasks, shutdown: &CancellationToken) {
        let mut saved_alerts: OpenAlerts = self.load(ALERTS_FILE);
        let progress: ProgressByReceiver = self.load(PROGRESS_FILE);
        let progress =
            progress.into_iter().map(|(key, progress)| (public_key(key), progress)).collect();
        let start = |target| self.start(target, &progress, &saved_alerts, tasks, shutdown);
        let mut receivers: Vec<Receiver> = self.config.notify.iter().map(start).collect();
        // The other members learn at once that this node has these receivers too.
        self.publish(&receivers, &mut saved_alerts).await;
        let (mut written, mut view) = (self.machine.events.count(), self.machine.view.clone());
        let all_reachable = |view: &Arc<ClusterView>| {
            self.machine
                .state
                .borrow()
                .nodes
                .keys()
                .all(|name| view.nodes.get(name).is_some_and(|node| node.live))
        };
        let _ = timeout(PEER_TIMEOUT, view.wait_for(all_reachable)).await;
        let (mut lookback, mut pause) = (MAX_EVENT_AGE, POLL_AGAIN);
        loop {
            let snapshot = view.borrow_and_update().clone();
            let (held, live) = (projections::held(&snapshot), snapshot.live());
            written.borrow_and_update();
            let begin = receivers
                .iter()
                .map(|receiver| receiver.notifier.query_from_unix_ms())
                .min()
                .unwrap_or_default();
            let late = unix_ms(
                BootClock
                    .unix_now()
                    .saturating_sub(std::mem::replace(&mut lookback, MAX_EVENT_DELAY)),
            );
            let (history, answers) = history(&self.machine, &self.raft, begin.max(late)).await;
            for Receiver { target, notifier, feed, .. } in &mut receivers {
                let due = notifier.due(&history.events, &answers, &live);
                match feed {
                    // The receiving task lives as long as this one.
                    Feed::Events(queue) => {
                        due.into_iter()
                            .filter(|event| target.wants(event.kind))
                            .for_each(|event| drop(queue.send(event)));
                    }
                    Feed::Alerts(duty) => {
                        let recent = history
                            .events
                            .iter()
                            .filter(|event| event.unix_ms >= notifier.query_from_unix_ms());
                        let momentary = Alert::from_events(target, &self.cluster_id, recent);
                        send_if_changed(
                            duty,
                            Some(Duty { is_sender: notifier.is_sender(), momentary }),
                        );
                    }
                }
            }
            sleep(MIN_POLL_GAP).await;
            let again = sleep_until(Instant::now() + pause);
            tokio::pin!(again);
            pause = loop {
                self.publish(&receivers, &mut saved_alerts).await;
                let deliveries =
                    receivers.iter_mut().map(|receiver| Box::pin(receiver.delivery.changed()));
                let delivered = futures_util::future::select_all(deliveries);
                // All arms are cancel-safe, since a watch keeps unseen changes.
                tokio::select! {
                    () = &mut again => break POLL,
                    _ = written.changed() => break POLL_AGAIN,
                    // A new holder has recorded an event.
                    _ = view.wait_for(|view| projections::held(view) != held) => break POLL_AGAIN,
                    _ = delivered => {}
                }
            };
        }
    }

    /// Starts the task of one receiver, resuming where the last run stopped.
    fn start(
        &self,
        target: &NotifyTarget,
        progress: &ProgressByReceiver,
        open: &OpenAlerts,
        tasks: &Tasks,
        shutdown: &CancellationToken,
    ) -> Receiver {
        let (key, now) = (target.key(&self.machine.me), BootClock.unix_now());
        let begin = progress
            .get(&key)
            .map_or(unix_ms(now), |saved| saved.done_unix_ms)
            .max(unix_ms(now.saturating_sub(MAX_EVENT_AGE)));
        let open = open.get(&key).cloned().unwrap_or_default();
        let (out, delivery) = watch::channel(Delivery { done_unix_ms: begin, open, problem: None });
        let (feed, task) =
            match Sender::new(&target.receiver, &self.scripts, self.config.address.ip()) {
                Sender::Events(sender) => {
                    let (queue, events) = broadcast::channel(QUEUE_CAPACITY);
                    (
                        Feed::Events(queue),
                        deliver_events(target.clone(), sender, events, out).boxed(),
                    )
                }
                Sender::Alerts(sender) => {
                    let (feed, duty) = watch::channel(None);
                    let inputs = AlertInputs {
                        cluster: self.cluster_id.clone(),
                        conditions: self.conditions.clone(),
                        duty,
                    };
                    (
                        Feed::Alerts(feed),
                        deliver_alerts(target.clone(), sender, inputs, out).boxed(),
                    )
                }
            };
        tasks.spawn(
            "event receiver",
            shutdown,
            shutdown.child_token().run_until_cancelled_owned(task).map(drop),
        );
        let notifier = Notifier::new(self.machine.me.clone(), key.clone(), begin);
        Receiver { target: target.clone(), key, notifier, feed, delivery }
    }

    /// Posts failures, and shares and saves the progress.
    async fn publish(&self, receivers: &[Receiver], saved_alerts: &mut OpenAlerts) {
        let (mut handed_over, mut alerts, mut problems) =
            (ProgressByReceiver::new(), OpenAlerts::new(), Vec::new());
        for Receiver { target, key, notifier, delivery, .. } in receivers {
            let Delivery { done_unix_ms, open, problem } = delivery.borrow().clone();
            handed_over.insert(key.clone(), notifier.progress(done_unix_ms));
            alerts.extend((!open.is_empty()).then(|| (key.clone(), open)));
            problems.extend(problem.map(|error| NotifyFailed {
                number: target.number,
                receiver: target.receiver.to_string(),
                error,
            }));
        }
        self.machine.conditions.set("notifications", problems);
        if send_if_changed(&self.handed_over, handed_over.clone()) {
            self.save(PROGRESS_FILE, &handed_over).await;
        }
        if alerts != *saved_alerts {
            self.save(ALERTS_FILE, &alerts).await;
            *saved_alerts = alerts;
        }
    }

    fn load<T: DeserializeOwned + Default>(&self, file: &str) -> T {
        let read = durable::read(&self.config.data_dir.join(file), MAX_FILE_BYTES).unwrap_or_else(
            |error| {
                tracing::warn!(error = %with_sources(&error), "cannot read the notification state");
                None
            },
        );
        read.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    /// An empty map needs no file.
    async fn save<V: Serialize>(&self, file: &str, content: &BTreeMap<String, V>) {
        let path = self.config.data_dir.join(file);
        let json = (!content.is_empty())
            .then(|| serde_json::to_vec(content).expect("strings and numbers always serialise"));
        let saved = blocking(move || {
            json.map_or_else(|| durable::remove(&path), |json| durable::write(&path, &json))
        })
        .await;
        if let Err(error) = saved {
            tracing::warn!(error = %with_sources(&error), "cannot save the notification state");
        }
    }
}
