//! Runs the monitors: their timers, their CPU budget, and the posting of their results.

use super::{
    data_dir::DataDir,
    drift::RepeatedDrift,
    enrol_list::EnrolList,
    firewall::FirewallMonitor,
    ftp::FtpHelper,
    host_name::HostName,
    interfaces::InterfaceSettingsMonitor,
    io::KernelReader,
    keepalived::ReplacedKeepalived,
    marks::MarkRules,
    monitor::{Fact, Facts, Monitor, Readings},
    peers::PeerInterfaces,
    ports::PortMonitor,
    routing::{DefaultRouteMonitor, ReversePathFilter},
    stalls::Stalls,
    table_load::TableLoadMonitor,
    thresholds::ThresholdMonitor,
    tracks::Tracks,
};
use futures_util::{FutureExt, future::join_all};
use lvs_base::{
    budget::CpuBudget,
    clock::{BootClock, Clock},
    tasks::{send_if_changed, with_cpu_time},
};
use lvs_cluster::gossip::ClusterView;
use lvs_config::AgentConfig;
use lvs_health::TrackStates;
use lvs_host::{ConditionBoard, HostFacts};
use lvs_model::{Fault, Penalties, state::ClusterState};
use lvs_reconcile::ReconcileReport;
use std::{
    any::type_name,
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// The least time between two checks of one monitor, since its facts change in bursts.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The sources of [`Facts`].
#[derive(Clone)]
pub struct MonitorInputs {
    pub config: watch::Receiver<Arc<AgentConfig>>,
    pub state: watch::Receiver<Arc<ClusterState>>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub host: watch::Receiver<Arc<HostFacts>>,
    pub reconciled: watch::Receiver<ReconcileReport>,
    pub tracks: watch::Receiver<Arc<TrackStates>>,
}

impl MonitorInputs {
    fn facts(&mut self) -> Facts {
        let state = self.state.borrow_and_update().clone();
        let view = self.view.borrow_and_update().clone();
        let host = self.host.borrow_and_update().clone();
        let drift = self.reconciled.borrow_and_update().recent_drift.to_vec();
        let tracks = self.tracks.borrow_and_update().clone();
        Facts {
            now: BootClock.now(),
            config: self.config.borrow_and_update().clone(),
            state,
            view,
            host,
            drift,
            tracks,
        }
    }

    /// Cancel-safe.
    async fn changed(&mut self, facts: &[Fact]) {
        tokio::select! {
            Ok(()) = self.config.changed() => {}
            Ok(()) = self.state.changed(), if facts.contains(&Fact::State) => {}
            Ok(()) = self.view.changed(), if facts.contains(&Fact::View) => {}
            Ok(()) = self.host.changed(), if facts.contains(&Fact::Host) => {}
            Ok(()) = self.reconciled.changed(), if facts.contains(&Fact::Drift) => {}
            Ok(()) = self.tracks.changed(), if facts.contains(&Fact::Tracks) => {}
            // The member is stopping.
            else => pending().await,
        }
    }
}

/// Posts all monitors' faults on `board` and their penalties on `out`, until `shutdown`.
pub async fn run(
    inputs: MonitorInputs,
    board: ConditionBoard,
    out: watch::Sender<Penalties>,
    shutdown: CancellationToken,
) {
    let reader = KernelReader::default();
    let penalties = Mutex::default();
    let runner = MonitorRunner { inputs, board, out, reader, penalties, started: Instant::now() };
    let monitors = [
        runner.run::<InterfaceSettingsMonitor>().boxed(),
        runner.run::<PeerInterfaces>().boxed(),
        runner.run::<DefaultRouteMonitor>().boxed(),
        runner.run::<ReversePathFilter>().boxed(),
        runner.run::<Stalls>().boxed(),
        runner.run::<FirewallMonitor>().boxed(),
        runner.run::<MarkRules>().boxed(),
        runner.run::<ThresholdMonitor>().boxed(),
        runner.run::<FtpHelper>().boxed(),
        runner.run::<TableLoadMonitor>().boxed(),
        runner.run::<RepeatedDrift>().boxed(),
        runner.run::<ReplacedKeepalived>().boxed(),
        runner.run::<Tracks>().boxed(),
        runner.run::<PortMonitor>().boxed(),
        runner.run::<DataDir>().boxed(),
        runner.run::<HostName>().boxed(),
        runner.run::<EnrolList>().boxed(),
    ];
    // Monitors only read, so they can be cancelled anywhere.
    shutdown.run_until_cancelled(join_all(monitors)).await;
}

struct MonitorRunner {
    inputs: MonitorInputs,
    board: ConditionBoard,
    out: watch::Sender<Penalties>,
    reader: KernelReader,
    /// By monitor.
    penalties: Mutex<BTreeMap<&'static str, Penalties>>,
    started: Instant,
}

impl MonitorRunner {
    async fn run<M: Monitor>(&self) {
        let mut monitor = M::default();
        let mut inputs = self.inputs.clone();
        loop {
            let checking = self.check(&mut monitor, inputs.facts());
            let ((applies, cost_elsewhere), cost) = with_cpu_time(checking).await;
            let pause = CpuBudget::BACKGROUND.pause_after(cost + cost_elsewhere);
            let rested_at = Instant::now() + pause.max(DEBOUNCE);
            match M::PERIOD.filter(|_| applies) {
                Some(period) => sleep_until(next_tick(self.started, period, rested_at)).await,
                None => {
                    inputs.changed(M::FOLLOWS).await;
                    sleep_until(rested_at).await;
                }
            }
        }
    }

    /// Returns whether the monitor applies, and the CPU time of its readings on other threads.
    async fn check<M: Monitor>(&self, monitor: &mut M, facts: Facts) -> (bool, Duration) {
        if !M::applies(&facts) {
            *monitor = M::default();
            self.post::<M>(Vec::new(), Vec::new());
            return (false, Duration::ZERO);
        }
        let mut readings = Readings::default();
        let mut made = Vec::new();
        let mut cost = Duration::ZERO;
        while let Some(next) =
            monitor.needs(&facts, &readings).into_iter().find(|reading| !made.contains(reading))
        {
            cost += self.reader.read(&next, &facts, &mut readings).await;
            made.push(next);
        }
        let faults = monitor.check(&facts, &readings);
        self.post::<M>(faults, monitor.penalties(&facts));
        (true, cost)
    }

    fn post<M: Monitor>(&self, faults: Vec<Fault>, penalties: Penalties) {
        let mut all = self.penalties.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(type_name::<M>(), penalties);
        send_if_changed(&self.out, all.values().flatten().cloned().collect());
        self.board.set(type_name::<M>(), faults);
    }
}

/// The first multiple of `period` after `not_before`. Monitors therefore wake up together, and can
/// share readings.
fn next_tick(started: Instant, period: Duration, not_before: Instant) -> Instant {
    let ticks = (not_before - started).as_millis() / period.as_millis() + 1;
    started + period * u32::try_from(ticks).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
