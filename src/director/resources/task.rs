//! Starts, monitors and stops the systemd units of `[[resource]]` as VIP groups come and go.
//!
//! A planned move first calls [`Resources::pause`]. A move for lack of fitness waits because the
//! guard is not told until the units have stopped.

use super::{Started, UnitAction, UnitInput, UnitStates, UnitSupervisor, monitor::UnitMonitor};
use futures_util::future::join;
use lvs_base::{
    clock::{BootClock, Clock},
    io::follow::for_each_item,
    tasks::send_if_changed,
};
use lvs_config::AgentConfig;
use lvs_events::NotifyErrors;
use lvs_health::ScriptRunner;
use lvs_model::{Ownership, Resource, VipName};
use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// The interval for asking systemd about running units, and the timeout for its answer.
const RUNNING_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before the second look at a unit that was stopped. A restart stays inactive only for
/// a moment.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);
/// The interval for stopped units, unless they have failed.
const STOPPED_INTERVAL: Duration = Duration::from_secs(10);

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

pub struct ResourcesTask {
    pub resources: Resources,
    pub ownership: watch::Receiver<Ownership>,
    pub scripts: ScriptRunner,
    /// Units that could not be stopped, or run on a standby, for `status`.
    pub errors: watch::Sender<NotifyErrors>,
}

impl ResourcesTask {
    /// Runs until `shutdown`, and leaves the units as they are: this may be a worker restart.
    pub async fn run(self, config: watch::Receiver<Arc<AgentConfig>>, shutdown: CancellationToken) {
        let all = for_each_item(
            config,
            |config| config.resources.clone(),
            |resource| self.follow(resource),
            |resource, remaining| self.retire(resource, remaining),
            &shutdown,
        );
        shutdown.run_until_cancelled(all).await;
    }

    /// Forgets a table that a reload has removed or edited. Its units stay as they are, since
    /// stopping them would end their connections.
    fn retire(&self, resource: &Resource, remaining: &[Resource]) {
        let vip = &resource.vip;
        self.report_running_units(resource, &[]);
        for unit in &resource.units {
            if !remaining.iter().any(|kept| kept.units.contains(unit)) {
                tracing::warn!(%vip, %unit, "unit no longer follows its VIP group; it is left as it is");
                self.errors
                    .send_if_modified(|errors| errors.remove(&format!("unit {unit}")).is_some());
            }
        }
        if !remaining.iter().any(|kept| kept.vip == *vip) {
            self.update(|states| {
                states.running.remove(vip);
                states.started.remove(vip);
                states.failed.remove(vip);
            });
        }
    }

    async fn follow(&self, resource: Resource) {
        let resource = &resource;
        let vip = &resource.vip;
        let mut group = GroupWatch {
            vip,
            ownership: self.ownership.clone(),
            pauses: self.resources.pauses.subscribe(),
            yielding: self.resources.yielding.subscribe(),
        };
        let mut supervisor = UnitSupervisor::default();
        let mut monitors = Vec::<UnitMonitor>::new();
        let mut asked_at = Instant::now();
        // The reason why the stopped units could not start.
        let mut unstartable: Option<String> = None;
        loop {
            let situation = group.situation();
            let now = BootClock.now();
            let action = supervisor.next(situation, now);
            if !supervisor.has_failed() {
                self.update(|states| match &unstartable {
                    Some(why) => states.failed.insert(vip.clone(), why.clone()),
                    None => states.failed.remove(vip),
                });
            }
            let is_running = supervisor.is_running();
            let interval = if is_running && monitors.iter().any(|monitor| monitor.has_stopped) {
                CONFIRM_INTERVAL
            } else if !is_running && !supervisor.has_failed() {
                STOPPED_INTERVAL
            } else {
                RUNNING_INTERVAL
            };
            match action {
                UnitAction::Start => {
                    self.report_running_units(resource, &[]);
                    let started = self.start(resource, &mut group, situation).await;
                    supervisor.started(started, BootClock.now());
                    monitors = Vec::new();
                    unstartable = None;
                    asked_at = Instant::now();
                }
                UnitAction::Stop => self.stop(resource).await,
                // All arms are cancel-safe.
                UnitAction::Wait(until) => tokio::select! {
                    () = group.changed() => {}
                    () = sleep(until.unwrap_or(now) - now), if until.is_some() => {}
                    fault = self.poll(resource, &mut monitors, is_running, asked_at + interval) => {
                        asked_at = Instant::now();
                        let is_standby = situation.is_held == Some(false);
                        self.report_running_units(resource, if is_standby { &monitors } else { &[] });
                        if monitors.iter().all(|monitor| monitor.is_active) {
                            supervisor.forget_failure();
                        }
                        match fault {
                            Some(why) if is_running => {
                                tracing::error!(%vip, why, "a unit has died; leaving the VIP group to other directors");
                                self.update(|states| states.failed.insert(vip.clone(), why));
                                supervisor.started(Started::Failed, BootClock.now());
                            }
                            fault => unstartable = fault,
                        }
                    }
                },
            }
        }
    }

    /// Asks systemd about the units at the time `due`, and returns the first fault. Cancel-safe.
    async fn poll(
        &self,
        resource: &Resource,
        monitors: &mut Vec<UnitMonitor>,
        should_run: bool,
        due: Instant,
    ) -> Option<String> {
        sleep_until(due).await;
        let mut shown = Vec::new();
        for unit in &resource.units {
            shown.push(self.scripts.show_unit(&unit.show(), RUNNING_INTERVAL).await);
        }
        monitors.resize(shown.len(), UnitMonitor::default());
        resource.units.iter().zip(monitors).zip(shown).find_map(|((unit, monitor), shown)| {
            let fault = monitor.observe(&shown.unwrap_or_default(), should_run)?;
            Some(format!("unit {unit} {fault}"))
        })
    }

    /// Reports a unit that `monitors` find active. It is not stopped, because a package's upgrade
    /// may have started it to migrate its data.
    fn report_running_units(&self, resource: &Resource, monitors: &[UnitMonitor]) {
        let name = format!("a standby of VIP group {}", resource.vip);
        let stray = resource.units.iter().zip(monitors).find(|(_, monitor)| monitor.is_active);
        let error =
            stray.map(|(unit, _)| format!("runs {unit} too: run `systemctl stop {unit}` there"));
        self.errors.send_if_modified(|errors| {
            let before = match &error {
                Some(error) => errors.insert(name, error.clone()),
                None => errors.remove(&name),
            };
            before != error
        });
    }

    /// Starts the units in order, for as long as they are wanted. `begun` is the present situation.
    async fn start(
        &self,
        resource: &Resource,
        group: &mut GroupWatch<'_>,
        begun: UnitInput,
    ) -> Started {
        let vip = &resource.vip;
        self.update(|states| states.running.insert(vip.clone()));
        for unit in &resource.units {
            let start = unit.start();
            let stop = unit.stop();
            if group.situation().interrupts(begun) {
                return Started::Interrupted;
            }
            let mut starting = pin!(self.scripts.control_unit(&start, resource.timeout));
            let interrupted = async {
                while !group.situation().interrupts(begun) {
                    group.changed().await;
                }
            };
            // The start is awaited in either arm, and `interrupted` is cancel-safe.
            let result = tokio::select! {
                result = &mut starting => result,
                () = interrupted => {
                    // A stop cancels systemd's start job. It may overtake that job, so the regular
                    // stop still follows, and reports any error.
                    tracing::info!(%vip, %unit, "cancelling the start of a unit");
                    let _ = join(starting, self.scripts.control_unit(&stop, resource.timeout)).await;
                    return Started::Interrupted;
                }
            };
            if let Err(why) = result {
                tracing::error!(%vip, %unit, why, "cannot start a unit; leaving the VIP group to other directors");
                let why = format!("unit {unit} did not start: {why}");
                self.update(|states| states.failed.insert(vip.clone(), why));
                return Started::Failed;
            }
            tracing::info!(%vip, %unit, "unit started");
        }
        self.update(|states| states.started.insert(vip.clone()));
        Started::All
    }

    /// Stops the units in reverse order. One that fails delays the others only by its timeout.
    async fn stop(&self, resource: &Resource) {
        let vip = &resource.vip;
        self.update(|states| states.started.remove(vip));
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

/// The channels that tell the situation of one VIP group.
struct GroupWatch<'a> {
    vip: &'a VipName,
    ownership: watch::Receiver<Ownership>,
    pauses: watch::Receiver<Vec<Option<VipName>>>,
    yielding: watch::Receiver<BTreeSet<VipName>>,
}

impl GroupWatch<'_> {
    fn situation(&mut self) -> UnitInput {
        let is_it = |group: &VipName| group.matches(self.vip);
        let is_held = |ownership: &Ownership| {
            ownership.iter().find(|(group, _)| is_it(group)).map(|(_, holding)| holding.is_held())
        };
        let is_paused = |group: &Option<VipName>| group.as_ref().is_none_or(is_it);
        UnitInput {
            is_held: is_held(&self.ownership.borrow_and_update()),
            is_paused: self.pauses.borrow_and_update().iter().any(is_paused),
            is_unfit: self.yielding.borrow_and_update().iter().any(is_it),
        }
    }

    /// Waits until the situation may have changed. Cancel-safe.
    async fn changed(&mut self) {
        // All arms are cancel-safe. The task has senders for the last two.
        tokio::select! {
            Ok(()) = self.ownership.changed() => {}
            _ = self.pauses.changed() => {}
            _ = self.yielding.changed() => {}
        }
    }
}
