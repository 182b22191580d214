//! Starts and stops the systemd units of `[[resource]]` as VIP groups come and go.
//!
//! ```text
//!             held, and not about to be given up
//!   stopped ─────────────────────────────────────▶ starting, in order ──▶ running
//!      ▲                                               │ a unit fails        │ lost, or about
//!      ╰───────────── stopping, in reverse ◀───────────┴─────────────────────╯ to be given up
//! ```
//!
//! A planned move first calls [`Resources::pause`]. A move for lack of fitness waits because the
//! guard is not told until the units have stopped.

use super::resources::UnitStates;
use futures_util::future::join_all;
use lvs_base::tasks::send_if_changed;
use lvs_events::NotifyErrors;
use lvs_health::ScriptRunner;
use lvs_model::{Ownership, Resource, VipName};
use std::{collections::BTreeSet, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// Pause before starting the units again after a failure, if no other director took the group.
const RETRY: Duration = Duration::from_secs(10);
/// A director that failed to start a unit and lost the group stays a last resort for this long.
const PENALTY: Duration = Duration::from_secs(300);
/// If no fitter director takes the group within this time, the units are started again.
const YIELD_TIMEOUT: Duration = Duration::from_secs(10);
/// They then keep running for this long before the next attempt.
const YIELD_BACKOFF: Duration = Duration::from_secs(300);

/// The channels between this task and the rest of the worker. Clones share them.
#[derive(Clone, Default)]
pub struct Resources {
    pub states: watch::Sender<UnitStates>,
    /// Groups that the guard will give up once it knows this director's fitness.
    pub yielding: watch::Sender<BTreeSet<VipName>>,
    /// One entry for each [`Pause`]. `None` stands for all groups.
    pauses: watch::Sender<Vec<Option<VipName>>>,
}

/// Keeps units stopped until it is dropped. They start again if the group is still held then.
#[must_use]
pub struct Pause {
    pauses: watch::Sender<Vec<Option<VipName>>>,
    group: Option<VipName>,
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.pauses.send_modify(|pauses| {
            if let Some(at) = pauses.iter().position(|group| *group == self.group) {
                pauses.swap_remove(at);
            }
        });
    }
}

impl Resources {
    /// Stops the units of a group, or of all groups, and waits for that. Cancel-safe.
    pub async fn pause(&self, group: Option<&VipName>) -> Pause {
        self.pauses.send_modify(|pauses| pauses.push(group.cloned()));
        let pause = Pause { pauses: self.pauses.clone(), group: group.cloned() };
        let is_concerned = |vip: &VipName| group.is_none_or(|group| group.matches(vip));
        // The channel stays open, since `self` has a sender.
        let _ = self
            .states
            .subscribe()
            .wait_for(|states| !states.running.iter().any(is_concerned))
            .await;
        pause
    }
}

/// The result of starting a group's units.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Started {
    All,
    /// The group was lost meanwhile.
    Interrupted,
    Failed,
}

pub struct ResourcesTask {
    pub resources: Resources,
    pub ownership: watch::Receiver<Ownership>,
    pub scripts: ScriptRunner,
    /// Units that could not be stopped, for `status`.
    pub errors: watch::Sender<NotifyErrors>,
}

impl ResourcesTask {
    /// Runs until `shutdown`, and leaves the units as they are: this may be a worker restart.
    pub async fn run(self, configured: Vec<Resource>, shutdown: CancellationToken) {
        let all = join_all(configured.iter().map(|resource| self.follow(resource)));
        shutdown.run_until_cancelled(all).await;
        shutdown.cancelled().await;
    }

    async fn follow(&self, resource: &Resource) {
        let vip = &resource.vip;
        let mut ownership = self.ownership.clone();
        let (mut pauses, mut yielding) =
            (self.resources.pauses.subscribe(), self.resources.yielding.subscribe());
        // `None` until this worker has started or stopped the units.
        let mut are_running = None;
        let (mut failed_at, mut yielded_at) = (None::<Instant>, None::<Instant>);
        loop {
            let now = Instant::now();
            let is_within =
                |since: Option<Instant>, time| since.is_some_and(|since| now < since + time);
            let holding = ownership
                .borrow_and_update()
                .iter()
                .find(|(name, _)| name.matches(vip))
                .map(|(_, holding)| holding.is_held());
            let is_held = holding == Some(true);
            let is_paused = pauses
                .borrow_and_update()
                .iter()
                .any(|group| group.as_ref().is_none_or(|group| group.matches(vip)));
            let is_unfit = yielding.borrow_and_update().iter().any(|group| group.matches(vip));
            yielded_at =
                yielded_at.filter(|_| is_held && is_unfit && is_within(yielded_at, YIELD_BACKOFF));
            let yields = is_unfit && (yielded_at.is_none() || is_within(yielded_at, YIELD_TIMEOUT));
            if !is_held && !is_within(failed_at, PENALTY) {
                self.update(|states| states.failed.remove(vip));
            }
            let should_run = is_held && !is_paused && !yields && !is_within(failed_at, RETRY);
            // Until the cluster file has the group, the units are none of the agent's business.
            let is_unknown = holding.is_none() && are_running.is_none();
            if should_run && are_running != Some(true) {
                let stays = || {
                    self.ownership
                        .borrow()
                        .iter()
                        .any(|(name, holding)| name.matches(vip) && holding.is_held())
                };
                let started = self.start(resource, stays).await;
                failed_at = (started == Started::Failed).then(Instant::now);
                are_running = Some(started == Started::All);
                if started != Started::All {
                    self.stop(resource).await;
                }
                continue;
            }
            if !should_run && are_running != Some(false) && !is_unknown {
                self.stop(resource).await;
                are_running = Some(false);
                continue;
            }
            if yields && is_held {
                yielded_at.get_or_insert(now);
            }
            let deadlines = [
                (failed_at, RETRY),
                (failed_at, PENALTY),
                (yielded_at, YIELD_TIMEOUT),
                (yielded_at, YIELD_BACKOFF),
            ];
            let deadline = deadlines
                .into_iter()
                .filter_map(|(since, time)| Some(since? + time))
                .filter(|at| *at > now)
                .min();
            // All arms are cancel-safe.
            tokio::select! {
                changed = ownership.changed() => if changed.is_err() { return },
                _ = pauses.changed() => {}
                _ = yielding.changed() => {}
                () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {}
            }
        }
    }

    /// Starts the units in order, for as long as the group `stays`.
    async fn start(&self, resource: &Resource, stays: impl Fn() -> bool) -> Started {
        let vip = &resource.vip;
        self.update(|states| states.running.insert(vip.clone()));
        for unit in &resource.units {
            if !stays() {
                return Started::Interrupted;
            }
            if let Err(why) = self.scripts.control_unit(&unit.start(), resource.timeout).await {
                tracing::error!(%vip, %unit, why, "cannot start a unit; leaving the VIP group to other directors");
                let why = format!("unit {unit} did not start: {why}");
                self.update(|states| states.failed.insert(vip.clone(), why));
                return Started::Failed;
            }
            tracing::info!(%vip, %unit, "unit started");
        }
        self.update(|states| states.failed.remove(vip));
        Started::All
    }

    /// Stops the units in reverse order. One that fails delays the others only by its timeout.
    async fn stop(&self, resource: &Resource) {
        let vip = &resource.vip;
        for unit in resource.units.iter().rev() {
            let result = self.scripts.control_unit(&unit.stop(), resource.timeout).await;
            match &result {
                Ok(()) => tracing::info!(%vip, %unit, "unit stopped"),
                Err(why) => tracing::error!(%vip, %unit, why, "cannot stop a unit"),
            }
            self.errors.send_modify(|errors| {
                let name = format!("unit {unit}");
                match result {
                    Ok(()) => errors.remove(&name),
                    Err(why) => errors.insert(name, format!("did not stop: {why}")),
                };
            });
        }
        self.update(|states| states.running.remove(vip));
    }

    fn update<T>(&self, change: impl FnOnce(&mut UnitStates) -> T) {
        let mut states = self.resources.states.borrow().clone();
        change(&mut states);
        send_if_changed(&self.resources.states, states);
    }
}
