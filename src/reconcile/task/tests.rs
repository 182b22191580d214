//! Tests of the reconcile loop on the fake kernel, with a paused clock.

use super::*;
use crate::{
    claims::Claims,
    fixture::{cluster, dest, director, host, http, name, real_server, vip, vip_name},
    withdraw,
};
use lvs_kernel::{
    FakeDataPlane, IpvsStep, STOPPED, ServiceKey, SettingStep,
    sysctls::settings::{ARP_SILENCE, RESCHEDULING, SYNC_DAEMONS, Setting},
};
use lvs_model::{ConnectionSync, ForwardMethod, Protocol, state::ClusterState};
use std::{path::PathBuf, sync::Arc};
use tokio::task::JoinHandle;

mod input_changes;
mod rejected_steps;

/// Only a hang reaches this timeout.
const TIMEOUT: Duration = Duration::from_secs(20);

fn set(setting: &Setting) -> KernelStep {
    KernelStep::Setting(SettingStep::Set(setting.name.to_string(), setting.value.to_string()))
}

/// Follows tokio's paused clock.
struct PausedClock(tokio::time::Instant);

impl Clock for PausedClock {
    fn now(&self) -> BootInstant {
        BootInstant::from_boot(self.0.elapsed())
    }
}

/// A running reconciler with the other ends of its channels.
struct Rig {
    fake: FakeDataPlane,
    inputs: watch::Sender<ReconcileInputs>,
    state: watch::Sender<Arc<ClusterState>>,
    reports: watch::Receiver<ReconcileReport>,
    cancel: CancellationToken,
    task: JoinHandle<()>,
    dir: PathBuf,
}

impl Rig {
    fn new(test: &str, fake: &FakeDataPlane, inputs: ReconcileInputs) -> Self {
        let dir =
            std::env::temp_dir().join(format!("lvs-agent-task-{test}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        Self::restart(dir, fake, inputs)
    }

    /// Starts a reconciler on an existing data directory.
    fn restart(dir: PathBuf, fake: &FakeDataPlane, inputs: ReconcileInputs) -> Self {
        let clock = PausedClock(tokio::time::Instant::now());
        let (state, state_rx) = watch::channel(inputs.state.clone());
        let (inputs, inputs_rx) = watch::channel(inputs);
        let source = InputSource::new(inputs_rx, state_rx);
        let (report_tx, reports) = watch::channel(ReconcileReport::default());
        let cancel = CancellationToken::new();
        let owned = Owned::open(&dir).unwrap();
        let task = tokio::spawn(run(fake.clone(), owned, source, report_tx, clock, cancel.clone()));
        Self { fake: fake.clone(), inputs, state, reports, cancel, task, dir }
    }

    async fn until(&mut self, wanted: impl FnMut(&ReconcileReport) -> bool) -> ReconcileReport {
        let found = tokio::time::timeout(TIMEOUT, self.reports.wait_for(wanted)).await;
        found.unwrap_or_else(|_| panic!("timed out waiting for a report")).unwrap().clone()
    }

    /// Waits for `times` more full reads or drift checks.
    async fn reads(&self, times: u64) {
        let reads = || self.fake.full_reads() + self.fake.drift_checks();
        let enough = reads() + times;
        while reads() < enough {
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Changes the state and the dispatched inputs together.
    fn change_state(&self, change: impl FnOnce(&mut ClusterState)) {
        self.state.send_modify(|state| change(Arc::make_mut(state)));
        self.inputs.send_modify(|inputs| inputs.state = self.state.borrow().clone());
    }

    async fn stop(self) -> PathBuf {
        self.cancel.cancel();
        self.task.await.unwrap();
        self.dir
    }
}

/// Marks all servers down, with a floor of 0.
fn empty_pool(state: &mut ClusterState) {
    state.verdicts.values_mut().for_each(|verdict| verdict.0 = lvs_model::state::Verdict::Down);
    state
        .rules
        .services
        .values_mut()
        .for_each(|service| service.when_down.floor = Some(lvs_model::Floor::Servers(0)));
}

fn pool(fake: &FakeDataPlane) -> usize {
    fake.state().services.get(&http()).map_or(0, |service| service.dests.len())
}

#[tokio::test(start_paused = true)]
async fn does_nothing_until_the_state_is_loaded() {
    let fake = FakeDataPlane::default();
    let rig = Rig::new("unloaded", &fake, ReconcileInputs { loaded: false, ..director() });
    sleep(Duration::from_millis(50)).await;
    rig.inputs.send_modify(|inputs| {
        inputs.loaded = true;
        Arc::make_mut(&mut inputs.state).cluster_id.clear();
    });
    sleep(Duration::from_millis(50)).await;
    assert_eq!((fake.full_reads(), fake.take_executed()), (0, vec![]));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn configuration_and_changes_reach_the_kernel() {
    let fake = FakeDataPlane::default();
    let mut rig = Rig::new("rules", &fake, director());
    let report = rig.until(|report| report.ready).await;
    assert_eq!(
        (
            report.applied_revision,
            report.error,
            report.last_step_count,
            report.decisions.iter().count()
        ),
        (4, None, 5, 3)
    );
    fake.take_executed();
    let was = fake.state().services.remove(&http()).unwrap().dests;
    rig.change_state(empty_pool);
    rig.until(|report| report.last_step_count == 3).await;
    assert_eq!(
        fake.take_executed(),
        [21, 22, 23].map(|number| KernelStep::Ipvs(IpvsStep::RemoveDest(
            http(),
            dest(number),
            was[&dest(number)]
        )))
    );
    rig.stop().await;
    assert_eq!(fake.state().services.len(), 1, "stopping leaves the kernel as it is");
}

#[tokio::test(start_paused = true)]
async fn matching_kernel_is_adopted_without_steps() {
    let fake = FakeDataPlane::default();
    let mut first = Rig::new("adopt", &fake, director());
    first.until(|report| report.ready).await;
    let dir = first.stop().await;
    fake.take_executed();
    let unreported = ReconcileInputs { vips_ready: Arc::default(), ..director() };
    let mut second = Rig::restart(dir, &fake, unreported);
    let report = second.until(|report| report.ready).await;
    assert_eq!((fake.take_executed(), report.drift_count), (vec![], 0));
    second.stop().await;
}

#[tokio::test(start_paused = true)]
async fn hidden_fault_is_reported_while_it_lasts() {
    let fake = FakeDataPlane::default();
    fake.set_hidden_fault(Some("new connections may hang"));
    let mut rig = Rig::new("hidden", &fake, director());
    let report = rig.until(|report| report.ready).await;
    assert_eq!(report.hidden_fault.as_deref(), Some("new connections may hang"));
    assert_eq!(report.error, None, "nothing is retried");
    fake.set_hidden_fault(None);
    rig.change_state(|state| state.revision += 1);
    rig.until(|report| report.hidden_fault.is_none()).await;
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn drift_is_reverted_and_foreign_services_stay() {
    let fake = FakeDataPlane::default();
    let foreign = ServiceKey::Address { protocol: Protocol::Tcp, address: host(200), port: 80 };
    let mut rig = Rig::new("drift", &fake, director());
    rig.until(|report| report.ready).await;
    let settled = fake.state();
    fake.edit(|kernel| {
        let ours = kernel.services.get_mut(&http()).unwrap();
        ours.options.scheduler = "sh".to_owned();
        ours.dests.remove(&dest(21));
        ours.dests.get_mut(&dest(22)).unwrap().weight = 999;
        let copy = ours.clone();
        ours.dests.insert(dest(66), copy.dests[&dest(23)]);
        kernel.services.insert(foreign, copy);
        kernel.settings.insert(RESCHEDULING[0].name.to_string(), "0".to_owned());
    });
    let report = rig.until(|report| report.drift_count == 1).await;
    assert_eq!((report.last_step_count, report.foreign, report.error), (5, vec![foreign], None));
    let mut now = fake.state();
    assert!(now.services.remove(&foreign).is_some());
    assert_eq!(now, settled);
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn slow_kernel_uses_drift_checks() {
    let fake = FakeDataPlane::default();
    fake.set_read_delay(Duration::from_millis(100));
    let mut rig = Rig::new("slow", &fake, director());
    rig.until(|report| report.ready).await;
    let wait_for_checks = |wanted: u64| {
        let fake = fake.clone();
        async move {
            while fake.drift_checks() < wanted {
                sleep(Duration::from_millis(10)).await;
            }
        }
    };
    wait_for_checks(1).await;
    let reads = fake.full_reads();
    wait_for_checks(3).await;
    assert_eq!(fake.full_reads(), reads, "nothing had changed");
    fake.edit(|kernel| {
        kernel.services.get_mut(&http()).unwrap().dests.remove(&dest(21)).unwrap();
    });
    rig.until(|report| report.drift_count == 1).await;
    assert_eq!((pool(&fake), fake.full_reads()), (3, reads), "only the changed entries are read");
    // Input changes never wait for the next full read.
    rig.change_state(empty_pool);
    rig.until(|report| report.last_step_count == 3).await;
    assert_eq!(pool(&fake), 0);
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn group_is_left_alone_once_its_last_service_is_cleaned_up() {
    let fake = FakeDataPlane::default();
    let original = fake.state().settings;
    let mut rig = Rig::new("vip-only", &fake, director());
    rig.until(|report| report.ready).await;
    let service = fake.state().services[&http()].clone();
    let dir = rig.stop().await;
    let mut state = cluster();
    state.rules.services.clear();
    state.revision += 1;
    let mut rig =
        Rig::restart(dir, &fake, ReconcileInputs { state: Arc::new(state), ..director() });
    rig.until(|report| report.applied_revision == 5).await;
    assert_eq!((fake.state().services.len(), fake.state().settings), (0, original));
    fake.edit(|kernel| {
        kernel.services.insert(http(), service);
    });
    let report = rig.until(|report| report.foreign == [http()]).await;
    assert_eq!((report.drift_count, fake.state().services.len()), (0, 1));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn vip_removed_while_stopped_is_cleaned_up() {
    let fake = FakeDataPlane::default();
    let mut rig = Rig::new("left", &fake, director());
    rig.until(|report| report.ready).await;
    let dir = rig.stop().await;
    let mut state = cluster();
    state.rules = lvs_model::state::RuleSet::default().into();
    state.revision += 1;
    let mut rig =
        Rig::restart(dir.clone(), &fake, ReconcileInputs { state: Arc::new(state), ..director() });
    rig.until(|report| report.applied_revision == 5).await;
    assert_eq!(fake.state().services.len(), 0);
    // The address is no longer claimed.
    assert_eq!(Owned::open(&dir).unwrap().claims(), &Claims::default());
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn former_director_restores_ipvs_settings() {
    let fake = FakeDataPlane::default();
    let mut rig = Rig::new("demoted", &fake, director());
    rig.until(|report| report.ready).await;
    assert!(
        fake.state().satisfies(&RESCHEDULING)
            && !FakeDataPlane::default().state().satisfies(&RESCHEDULING)
    );
    rig.inputs.send_modify(|inputs| inputs.roles = crate::fixture::roles(&[Role::RealServer]));
    rig.until(|report| !report.ready).await;
    assert_eq!(fake.state(), FakeDataPlane::default().state());
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn ip_forward_is_on_only_for_nat() {
    let fake = FakeDataPlane::default();
    let names = [
        "net/ipv4/ip_forward",
        "net/ipv4/conf/all/send_redirects",
        "net/ipv4/conf/eth0/send_redirects",
    ];
    fake.edit(|kernel| {
        kernel.networks.insert((director().address, 24), "eth0".to_owned());
        kernel.settings.extend(
            names
                .into_iter()
                .zip(["0", "1", "1"])
                .map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
    });
    let mut rig = Rig::new("translating", &fake, director());
    rig.until(|report| report.ready).await;
    for (revision, forward, values) in
        [(5, ForwardMethod::Nat, ["1", "0", "0"]), (6, ForwardMethod::Dr, ["0", "1", "1"])]
    {
        rig.change_state(|state| {
            state.revision = revision;
            for service in state.rules.services.values_mut() {
                service.servers.values_mut().for_each(|server| server.forward = forward);
            }
        });
        rig.until(|report| report.applied_revision == revision).await;
        let settings = fake.state().settings;
        assert_eq!(names.map(|name| settings[name].as_str()), values, "{forward}");
    }
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn read_only_sysctls_are_reported_but_not_fatal() {
    let fake = FakeDataPlane::default();
    fake.fail_steps(vec![set(&RESCHEDULING[0])]);
    let mut rig = Rig::new("read-only", &fake, director());
    let report = rig.until(|report| report.error.is_some()).await;
    assert!(report.ready && pool(&fake) == 3, "{report:?}");
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn real_server_reports_ready_only_when_it_is() {
    let fake = FakeDataPlane::default();
    fake.fail_steps(vec![set(&ARP_SILENCE[0])]);
    let mut rig = Rig::new("in-place", &fake, real_server());
    let report = rig.until(|report| report.error.is_some()).await;
    let reason = report.vips_ready[&vip_name()].clone().unwrap_err();
    assert!(reason.contains("arp_ignore"), "{reason}");
    assert!(fake.state().lo_addresses.is_empty(), "the server would have answered ARP for the VIP");
    fake.fail_steps(vec![]);
    let report = rig.until(|report| report.error.is_none()).await;
    assert_eq!((report.vips_ready, report.ready), ([(vip_name(), Ok(()))].into(), false));
    assert_eq!(fake.state().lo_addresses, [vip()].into());
    rig.change_state(|state| {
        state.rules.services.clear();
        state.revision += 1;
    });
    let report = rig.until(|report| report.applied_revision == 5).await;
    assert_eq!((report.vips_ready.len(), fake.state()), (0, FakeDataPlane::default().state()));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_persistent_failures_end_readiness() {
    let fake = FakeDataPlane::default();
    let mut rig = Rig::new("failing", &fake, director());
    rig.until(|report| report.ready).await;
    let options = fake.state().services[&http()].options.clone();
    fake.fail_steps(vec![KernelStep::Ipvs(IpvsStep::EditService(http(), options))]);
    fake.edit(|kernel| {
        let ours = kernel.services.get_mut(&http()).unwrap();
        ours.options.flags = 1;
        ours.dests.clear();
    });
    let report = rig.until(|report| report.error.is_some()).await;
    assert!(report.ready);
    assert_eq!(pool(&fake), 3);
    assert!(report.unprogrammed.is_empty(), "losing one race with a manual edit is not a fault");
    let report = rig.until(|report| !report.ready).await;
    let group = &report.unprogrammed[&vip_name()];
    assert_eq!((group.failed, group.services), (1, 1));
    fake.fail_steps(vec![]);
    let report = rig.until(|report| report.ready).await;
    assert_eq!((report.error, report.unprogrammed.len()), (None, 0));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn read_errors_are_reported_and_keep_readiness() {
    let fake = FakeDataPlane::default();
    fake.set_fail_reads(true);
    let mut rig = Rig::new("blind", &fake, director());
    assert!(!rig.until(|report| report.error.is_some()).await.ready);
    fake.set_fail_reads(false);
    assert!(rig.until(|report| report.error.is_none()).await.ready);
    fake.set_fail_reads(true);
    assert!(rig.until(|report| report.error.is_some()).await.ready);
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn server_that_cannot_read_its_kernel_is_not_ready() {
    let fake = FakeDataPlane::default();
    fake.set_fail_reads(true);
    let mut rig = Rig::new("blind-server", &fake, real_server());
    assert!(rig.until(|report| report.error.is_some()).await.vips_ready.is_empty());
    rig.until(|report| report.vips_ready.values().any(Result::is_err)).await;
    fake.set_fail_reads(false);
    rig.until(|report| report.vips_ready.values().all(Result::is_ok)).await;
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn ipvs_is_needed_only_with_services() {
    let mut inputs = director();
    let rules = inputs.state.rules.clone();
    Arc::make_mut(&mut inputs.state).rules.services.clear();
    let mut rig = Rig::new("no-ipvs", &FakeDataPlane::without_ipvs(), inputs);
    rig.until(|report| report.ready && report.error.is_none()).await;
    rig.change_state(|state| state.rules = rules);
    let report = rig.until(|report| !report.ready).await;
    assert!(report.error.is_some_and(|error| error.contains("IPVS is not available")));
    rig.stop().await;
}

#[tokio::test(start_paused = true)]
async fn withdraw_removes_only_our_state() {
    let fake = FakeDataPlane::default();
    let foreign = ServiceKey::Address { protocol: Protocol::Tcp, address: host(200), port: 80 };
    let both = crate::fixture::roles(&[Role::Director, Role::RealServer]);
    let holding = lvs_model::Holding::Held { epoch: 1, since_unix_ms: 0 };
    let inputs = ReconcileInputs {
        roles: both,
        ownership: [(name("web"), holding)].into(),
        address: host(21),
        ..director()
    };
    let mut rig = Rig::new("leave", &fake, inputs);
    rig.until(|report| report.ready).await;
    let dir = rig.stop().await;
    fake.edit(|kernel| {
        let copy = kernel.services[&http()].clone();
        kernel.services.insert(foreign, copy);
        kernel.lo_addresses.insert(host(200));
    });
    let mut owned = Owned::open(&dir).unwrap();
    fake.fail_steps(vec![KernelStep::Ipvs(IpvsStep::RemoveService(http()))]);
    let error = withdraw(&mut fake.clone(), &mut owned).await.unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("could not remove 1 of the agent's kernel entries: cannot remove service"),
        "{error}"
    );
    fake.fail_steps(vec![]);
    withdraw(&mut fake.clone(), &mut owned).await.unwrap();
    let left = fake.state();
    assert_eq!(left.services.keys().copied().collect::<Vec<_>>(), [foreign]);
    assert_eq!(left.lo_addresses, [host(200)].into());
    assert_eq!(
        left.settings,
        FakeDataPlane::default().state().settings,
        "the original settings are restored"
    );
    assert_eq!(Owned::open(&dir).unwrap().claims(), &Claims::default());
}

#[tokio::test(start_paused = true)]
async fn sync_daemon_starts_are_last_and_counted() {
    let fake = FakeDataPlane::default();
    fake.edit(|kernel| {
        kernel.settings.extend(SYNC_DAEMONS.map(|daemon| (daemon.to_owned(), STOPPED.to_owned())));
        kernel.networks.insert((director().address, 24), "eth0".to_owned());
    });
    let mut rig = Rig::new("sync", &fake, director());
    rig.until(|report| report.ready).await;
    fake.take_executed();
    rig.change_state(|state| {
        state.revision += 1;
        state.rules.ipvs.sync = Some(ConnectionSync::default());
    });
    assert_eq!(rig.until(|report| report.applied_revision == 5).await.sync_starts, 1);
    assert!(fake.take_executed().last().is_some_and(KernelStep::starts_backup_daemon));
    fake.edit(|kernel| {
        drop(kernel.settings.insert(SYNC_DAEMONS[1].to_owned(), STOPPED.to_owned()))
    });
    let report = rig.until(|report| report.sync_starts == 2).await;
    assert_eq!(
        (report.drift_count, report.recent_drift.len()),
        (1, 1),
        "a stopped daemon is drift"
    );
    rig.stop().await;
}
