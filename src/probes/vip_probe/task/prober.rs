//! Runs this node's probes at a bounded rate, and publishes their results.

use super::{
    inputs::{CachedRosters, ProbeInputs},
    on_demand::{self, OnDemandRequest, VipProber},
};
use crate::vip_probe::{
    diagnosis::{Conclusion, TICK},
    io::{host::ProbeHost, link::member_addresses, probe},
    probers::{Duties, duties},
    tracker::{EndpointKey, EndpointTracker, ProbePlan},
};
use lvs_base::{
    budget::CpuBudget,
    clock::{BootClock, Clock},
    tasks::{blocking, sleep_until_some},
};
use lvs_kernel::{Family, io::forget_former_holders};
use lvs_model::{NodeName, ProbeFailure, VipName, VipProbeReport, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Semaphore, mpsc},
    task::{AbortHandle, JoinSet},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent diagnoses, since each makes up to 20 attempts a second. Services with a long
/// interval have as many slots of their own.
const DIAGNOSES: usize = 4;
/// The least time between two plans. It grows with the time that planning takes.
const REPLAN: Duration = Duration::from_millis(200);
/// Interval for checking the bypass. A diagnosis takes longer, so a flushed ruleset raises no
/// alarm.
const UPKEEP: Duration = Duration::from_secs(1);
/// Stretches the time between probes. In step with a periodic client, they would always take the
/// same turns of a round robin, and leave that client the others.
const DRIFT: f64 = 1.07;
/// A job sends at most two. One that is dropped only delays the active director's evidence.
const SUSPICIONS_QUEUED: usize = 64;

/// The inputs that a plan depends on: the duties, the state, and where VIPs are not in place.
type Basis = (Duties, Arc<ClusterState>, Vec<(NodeName, VipName)>);

struct ProberTask {
    inputs: ProbeInputs,
    tracker: EndpointTracker,
    rosters: CachedRosters,
    basis: Option<Basis>,
    host: ProbeHost,
    families: BTreeSet<Family>,
    slots: Arc<Semaphore>,
    /// Separate, since a service with a long interval must not delay the others.
    slow_slots: Arc<Semaphore>,
    suspicions: mpsc::Sender<(EndpointKey, u64, ProbeFailure)>,
    jobs: JoinSet<(EndpointKey, u64, Option<Conclusion>)>,
    running: BTreeMap<u64, (EndpointKey, AbortHandle)>,
    replan_at: Instant,
    upkeep_at: Instant,
    last_job: Instant,
    publish_at: Option<Instant>,
}

/// Probes until `shutdown`, and serves the requests of `handle`.
pub async fn run_prober(inputs: ProbeInputs, handle: VipProber, shutdown: CancellationToken) {
    let (suspicions, mut suspected) = mpsc::channel(SUSPICIONS_QUEUED);
    let now = Instant::now();
    let mut prober = ProberTask {
        inputs,
        tracker: EndpointTracker::default(),
        rosters: CachedRosters::default(),
        basis: None,
        host: ProbeHost::default(),
        families: BTreeSet::new(),
        slots: Arc::new(Semaphore::new(DIAGNOSES)),
        slow_slots: Arc::new(Semaphore::new(DIAGNOSES)),
        suspicions,
        jobs: JoinSet::new(),
        running: BTreeMap::new(),
        replan_at: now,
        upkeep_at: now,
        last_job: now,
        publish_at: None,
    };
    let mut requests = handle.take_requests();
    let mut rounds = JoinSet::new();
    prober.replan().await;
    loop {
        let job_at = prober.tracker.gap().map(|gap| prober.last_job + gap.mul_f64(DRIFT));
        let upkeep_at = (job_at.is_some() || !prober.host.is_idle()).then_some(prober.upkeep_at);
        // Cancel-safe: each arm waits on a channel, a set of tasks or a fixed instant.
        tokio::select! {
            () = shutdown.cancelled() => break,
            () = prober.inputs.changed(prober.replan_at) => prober.replan().await,
            () = sleep_until_some(job_at) => prober.start_job(),
            () = sleep_until_some(upkeep_at) => prober.prepare(&BTreeSet::new()).await,
            () = sleep_until_some(prober.publish_at) => prober.publish(),
            Some((key, serial, failure)) = suspected.recv() => {
                prober.tracker.suspect(&key, serial, failure);
                prober.publish_soon();
            }
            Some(ended) = prober.jobs.join_next() => match ended {
                Ok((key, serial, conclusion)) => prober.finish(&key, serial, conclusion),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => {}
            },
            Some(request) = requests.recv() => drop(rounds.spawn(prober.round(request).await)),
            Some(_) = rounds.join_next() => {}
        }
    }
    prober.jobs.abort_all();
    prober.host.remove_bypasses(|_| true).await;
}

impl ProberTask {
    async fn replan(&mut self) {
        let (state, view) = self.inputs.latest();
        let me = self.inputs.me.clone();
        let started = Instant::now();
        let duties = if state.rules.services.is_empty() {
            Duties::new()
        } else {
            duties(&me, &state, &view)
        };
        let places = view.nodes.iter().filter(|_| !duties.is_empty()).flat_map(|(node, peer)| {
            peer.in_place
                .iter()
                .filter(|(_, place)| place.is_err())
                .map(move |(vip, _)| (node.clone(), vip.clone()))
        });
        let places: Vec<_> = places.collect();
        let is_current = self.basis.as_ref().is_some_and(|(old_duties, old_state, old_places)| {
            *old_duties == duties && *old_places == places && Arc::ptr_eq(old_state, &state)
        });
        let mut moved = Vec::new();
        if !is_current {
            let before = self.basis.as_ref().map(|(duties, ..)| duties);
            moved.extend(duties.iter().filter_map(|(vip, duty)| {
                let old = before.and_then(|duties| duties.get(vip));
                let is_same = old.is_some_and(|old| old.holder == duty.holder);
                (!is_same).then(|| (vip.clone(), duty.holder.clone()))
            }));
            self.basis = Some((duties.clone(), state.clone(), places));
            // Real servers rarely probe, and need not hold rosters.
            let rosters = if duties.is_empty() && !state.is_director(&me) {
                Arc::default()
            } else {
                self.rosters.get(&state)
            };
            let me = me.clone();
            let view = view.clone();
            let is_large = !duties.is_empty() && state.rules.targets().nth(1000).is_some();
            let plan = move || ProbePlan::build(&me, &state, &view, duties, rosters);
            self.tracker.replan(if is_large { blocking(plan).await } else { plan() });
            self.running.retain(|serial, (key, job)| {
                let is_wanted = self.tracker.is_running(key, *serial);
                if !is_wanted {
                    job.abort();
                }
                is_wanted
            });
            self.publish();
        }
        self.tracker.alarms(
            view.others(&me)
                .flat_map(|(_, peer)| peer.vip_probes.failures.keys().cloned())
                .collect(),
        );
        self.replan_at =
            Instant::now() + REPLAN.max(CpuBudget::one_part_in(20).pause_after(started.elapsed()));
        if !is_current {
            let previous = std::mem::take(&mut self.families);
            self.families = self
                .tracker
                .addresses()
                .map(|address| Family::from_address(&address.ip()))
                .collect();
            if self.families != previous || self.host.is_idle() {
                self.prepare(&BTreeSet::new()).await;
            }
        }
        let state = self.inputs.state.borrow().clone();
        for (vip, holder) in moved {
            let (Some(group), Some(holder)) = (state.rules.vips.get(&vip), view.nodes.get(&holder))
            else {
                continue;
            };
            let own = holder.neighbours.lans.values().map(|lan| lan.mac);
            let macs: Vec<_> = own.chain(group.virtual_mac()).collect();
            let addresses = &self.host.origin.addresses;
            forget_former_holders(addresses, group.routable_addresses(), &macs).await;
        }
    }

    /// Gets the machine ready for the planned probes, and for `more` families.
    async fn prepare(&mut self, more: &BTreeSet<Family>) {
        let state = self.inputs.state.borrow().clone();
        let facts = self.inputs.host.borrow().clone();
        self.host.origin.cluster_address = state.nodes.get(&self.inputs.me).map(|me| me.addr.ip());
        self.host.origin.members = Arc::new(member_addresses(&state, &self.inputs.view.borrow()));
        self.host
            .prepare((&state, facts), state.is_director(&self.inputs.me), &(&self.families | more))
            .await;
        self.upkeep_at = Instant::now() + UPKEEP;
    }

    fn start_job(&mut self) {
        self.last_job = Instant::now();
        let Some(job) = self.tracker.next(BootClock.now()) else { return };
        let slots = if job.tick > TICK { &self.slow_slots } else { &self.slots };
        let origin = self.host.origin.clone();
        let slots = slots.clone();
        let suspicions = self.suspicions.clone();
        let key = job.key.clone();
        let serial = job.serial;
        let handle = self.jobs.spawn(async move {
            let suspect =
                |failure| drop(suspicions.try_send((job.key.clone(), job.serial, failure)));
            let conclusion = probe::run(&job, &origin, &slots, suspect).await;
            (job.key, job.serial, conclusion)
        });
        self.running.insert(serial, (key, handle));
    }

    fn finish(&mut self, key: &EndpointKey, serial: u64, conclusion: Option<Conclusion>) {
        self.running.remove(&serial);
        if self.tracker.finish(key, serial, conclusion, BootClock.now()) {
            self.publish_soon();
        }
    }

    /// Batches the results of many services, since every change in gossip costs every node.
    fn publish_soon(&mut self) {
        let delay = Duration::from_millis(self.tracker.addresses().take(500).count() as u64);
        self.publish_at.get_or_insert_with(|| Instant::now() + delay);
    }

    fn publish(&mut self) {
        self.publish_at = None;
        let VipProbeReport { groups, failures, partial, obstacles, .. } = self.tracker.report();
        self.inputs.report.send_if_modified(|report| {
            let changed = (&report.groups, &report.failures, &report.partial, &report.obstacles)
                != (&groups, &failures, &partial, &obstacles);
            report.partial = partial;
            report.groups = groups;
            report.failures = failures;
            report.obstacles = obstacles;
            changed
        });
    }

    async fn round(&mut self, request: OnDemandRequest) -> impl Future<Output = ()> + use<> {
        let me = self.inputs.me.clone();
        let state = self.inputs.state.borrow().clone();
        let view = self.inputs.view.borrow().clone();
        let mut jobs = blocking(move || on_demand::jobs(&me, &state, &view)).await;
        jobs.iter_mut().for_each(|(_, job)| job.passed_before = self.tracker.has_passed(&job.key));
        self.prepare(
            &jobs.iter().map(|(_, job)| Family::from_address(&job.endpoint.address.ip())).collect(),
        )
        .await;
        let origin = self.host.origin.clone();
        async move { drop(request.send(on_demand::run(jobs, origin).await)) }
    }
}
