//! A director's reaction to failing probes: it gathers evidence, and gives the VIP up.

use super::inputs::{CachedRosters, ProbeInputs};
use crate::{
    neighbours::disagreement::groups_in_conflict,
    served::{Sampler, member_addresses},
    vip_probe::{
        clients::{ClientWatch, Filter},
        outcome::{Doubt, Outcome, Outcomes},
        plan::{ProbeMode, endpoints},
        roster::Rosters,
        suspicion::{Situation, Suspicions},
    },
};
use lvs_base::{
    clock::{BootClock, Clock},
    debounce::debounce_interval,
    tasks::sleep_until_some,
};
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::reconcile::ReconcileReport;
use lvs_model::{
    HolderEvidence, Listener, Service, ServiceName, VipName, WorkingShare, state::ClusterState,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Debounce interval for changes of the view.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Time between samples of the clients while a failure is new.
const FAST: Duration = Duration::from_millis(250);
/// Time between later samples. The connection table is read only if someone has tried to connect.
const STEADY: Duration = Duration::from_millis(500);
/// Time between checks of the back-offs, and between readings of the table in any case.
const SLOW: Duration = Duration::from_secs(3);
/// The time that probers get to find this director again after an address conflict has ended.
const AFTER_CONFLICT: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Director {
    rosters: CachedRosters,
    /// The rosters that `passed` was last pruned for.
    pruned_for: Arc<Rosters>,
    /// The shapes of services that have passed, through any director.
    passed: BTreeSet<u64>,
    /// Failing and limited services of the groups that it holds, by tenure.
    watches: BTreeMap<(ServiceName, u64), ClientWatch>,
    sampler: Sampler,
    sampled_at: Option<Instant>,
    table_read_at: Option<Instant>,
    suspicions: Suspicions,
    /// The groups with a recent address conflict, and when it was last seen.
    conflicts: BTreeMap<VipName, Instant>,
}

/// Runs until `shutdown`. Idle on nodes that are not directors.
pub async fn run_holder(
    mut inputs: ProbeInputs,
    reconciled: watch::Receiver<ReconcileReport>,
    shutdown: CancellationToken,
) {
    let mut director = Director::default();
    loop {
        let (state, view) = inputs.latest();
        if state.is_director(&inputs.me) {
            director.step(&inputs, &state, &view, &reconciled).await;
        } else {
            director = Director::default();
            publish(&inputs, BTreeMap::new(), &director.suspicions, &state, &view);
        }
        let now = Instant::now();
        let due = director
            .sample_due()
            .or_else(|| director.suspicions.groups().next().map(|_| now + SLOW));
        let not_before = now + DEBOUNCE + debounce_interval(state.rules.services.len() * 10);
        // Cancel-safe: a change that is not taken stays, and the instants are fixed.
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = inputs.changed(not_before) => {}
            () = sleep_until_some(due) => {}
        }
    }
}

impl Director {
    async fn step(
        &mut self,
        inputs: &ProbeInputs,
        state: &ClusterState,
        view: &ClusterView,
        reconciled: &watch::Receiver<ReconcileReport>,
    ) {
        let rosters = self.rosters.of(state);
        if !Arc::ptr_eq(&rosters, &self.pruned_for) {
            self.passed = &self.passed & &rosters.shapes();
            self.pruned_for = rosters.clone();
        }
        let now = Instant::now();
        self.conflicts.retain(|_, seen| now < *seen + AFTER_CONFLICT);
        self.conflicts.extend(groups_in_conflict(state, view).into_iter().map(|vip| (vip, now)));
        let outcomes = Outcomes::new(state, view, &rosters);
        self.passed.extend(outcomes.passing_shapes());
        let tenure = |vip: &VipName| {
            outcomes
                .holder(vip)
                .filter(|holder| *holder.node == inputs.me)
                .map(|holder| holder.tenure())
        };
        let suspects = outcomes
            .suspect_services()
            .into_iter()
            .chain(outcomes.limited_services().into_iter().map(|(service, _)| service));
        let suspects: BTreeMap<_, _> = suspects
            .filter_map(|service| Some(((service.name.clone(), tenure(&service.vip)?), service)))
            .collect();
        let has_passed = |passed: &BTreeSet<u64>, service: &Service| {
            rosters.find(service).is_some_and(|(_, _, shape)| passed.contains(&shape))
        };
        let mut previous = std::mem::take(&mut self.watches);
        for (key, service) in &suspects {
            let failing = filter(state, &outcomes, service, has_passed(&self.passed, service));
            let watch = match previous.remove(key) {
                Some(mut watch) => {
                    watch.set_filter(failing, BootClock.now());
                    Some(watch)
                }
                None => {
                    failing.or_else(|| first_endpoint(state, view, &key.0)).map(ClientWatch::new)
                }
            };
            self.watches.extend(watch.map(|watch| (key.clone(), watch)));
        }
        self.sample(state, view).await;
        let (mut evidence, mut failing) =
            (BTreeMap::new(), BTreeMap::<&VipName, (ServiceName, WorkingShare)>::new());
        for (key, service) in &suspects {
            let Some(seen) = self.watches.get(key).and_then(|watch| watch.result(BootClock.now()))
            else {
                continue;
            };
            let report = reconciled.borrow();
            let mut weights = report
                .decisions
                .for_service(&service.name)
                .iter()
                .filter_map(|decision| decision.presence.weight());
            let is_pool_empty = weights.all(|weight| weight.0 == 0);
            let passed_before = has_passed(&self.passed, service);
            let found = HolderEvidence { passed_before, is_pool_empty, ..seen };
            evidence.insert(service.name.clone(), found);
            if let Outcome::Failing(confirmed) = outcomes.with_evidence(service, Some(found))
                && confirmed.blames_holder(state)
                // A probe that reaches another machine says nothing about this director, and the
                // conflict would follow the VIP to the next one.
                && (seen.probes_arrive || !self.conflicts.contains_key(&service.vip))
            {
                failing
                    .entry(&service.vip)
                    .or_insert_with(|| (service.name.clone(), confirmed.working));
            }
        }
        let mut situations: BTreeMap<VipName, Situation> = BTreeMap::new();
        for (vip, service) in self.suspicions.groups() {
            let service = state
                .rules
                .services
                .get(service)
                .filter(|service| service.vip == *vip && !service.no_vip_probe);
            let situation = match service.map(|service| outcomes.of(service)) {
                None => Situation::Cleared,
                // Gossip may briefly show two holders, or none.
                Some(_) if !view.holds(&inputs.me, vip) => {
                    let holder =
                        outcomes.holder(vip).and_then(|holder| view.nodes.get(holder.node));
                    Situation::Standby {
                        holder_fails: holder
                            .is_some_and(|holder| holder.vip_probes.suspicions.contains_key(vip)),
                    }
                }
                Some(
                    Outcome::Passing(_)
                    | Outcome::Doubtful(
                        _,
                        Doubt::ClientsServed
                        | Doubt::SingledOut
                        | Doubt::TurnedAway
                        | Doubt::Disputed,
                    ),
                ) => Situation::Cleared,
                Some(_) => Situation::Holding,
            };
            situations.insert(vip.clone(), situation);
        }
        situations.extend(
            failing.into_iter().map(|(vip, (service, working))| {
                (vip.clone(), Situation::Failing(service, working))
            }),
        );
        for (vip, situation) in situations {
            self.suspicions.step(&vip, situation, BootClock.now());
        }
        publish(inputs, evidence, &self.suspicions, state, view);
    }

    /// Shows the watches a sample, if one is due.
    async fn sample(&mut self, state: &ClusterState, view: &ClusterView) {
        let Some(due) = self.sample_due() else {
            self.sampler = Sampler::default();
            return;
        };
        let now = Instant::now();
        if due > now {
            return;
        }
        let is_forced = self.is_urgent() || self.table_read_at.is_none_or(|at| now >= at + SLOW);
        let ports = self.watches.values().map(ClientWatch::port).collect();
        if let Some(sample) = self.sampler.sample(ports, is_forced).await {
            let members = member_addresses(state, view);
            self.watches.values_mut().for_each(|watch| watch.observe(&sample, &members));
            self.table_read_at = Some(now);
        }
        self.sampled_at = Some(Instant::now());
    }

    fn is_urgent(&self) -> bool {
        self.watches.values().any(|watch| watch.is_young(BootClock.now()))
    }

    fn sample_due(&self) -> Option<Instant> {
        self.watches.values().next()?;
        let pause = if self.is_urgent() { FAST } else { STEADY };
        Some(self.sampled_at.map_or_else(Instant::now, |at| at + pause))
    }
}

fn publish(
    inputs: &ProbeInputs,
    evidence: BTreeMap<ServiceName, HolderEvidence>,
    own: &Suspicions,
    state: &ClusterState,
    view: &ClusterView,
) {
    let suspicions = own.report(&inputs.me, state, view);
    inputs.report.send_if_modified(|report| {
        let changed = (&report.evidence, &report.suspicions) != (&evidence, &suspicions);
        (report.evidence, report.suspicions) = (evidence, suspicions);
        changed
    });
}

fn filter(
    state: &ClusterState,
    outcomes: &Outcomes<'_>,
    service: &Service,
    has_passed: bool,
) -> Option<Filter> {
    let failure = outcomes.failures(service).next()?;
    // The table does not show marks, so other ports can be credited to a service only if it is
    // the group's one service without a list of ports.
    let any_port_but = (service.listener.first_port().is_none() && !has_passed).then(|| {
        let others = state
            .rules
            .services
            .values()
            .filter(|other| other.vip == service.vip && other.name != service.name);
        let mut taken = BTreeSet::new();
        for other in others {
            match &other.listener {
                Listener::Ports(_, ports) if !ports.is_all() => taken.extend(ports.iter()),
                Listener::Ports(..) | Listener::Mark(_) => return None,
            }
        }
        Some(taken)
    });
    let alike = outcomes.failures(service).filter(|other| other.address == failure.address);
    Some(Filter {
        address: failure.address,
        protocol: failure.protocol,
        failures: alike.cloned().collect(),
        any_port_but: any_port_but.flatten(),
    })
}

/// The filter for a service whose probe was limited before this director held it.
fn first_endpoint(state: &ClusterState, view: &ClusterView, name: &ServiceName) -> Option<Filter> {
    let all =
        endpoints(state, view, state.rules.services.get(name)?, ProbeMode::Continuous).ok()?;
    let (address, protocol) = all.first().map(|first| (first.address, first.protocol))?;
    Some(Filter { address, protocol, failures: Vec::new(), any_port_but: None })
}
