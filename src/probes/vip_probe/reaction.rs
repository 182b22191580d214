//! Decides whether failing probes are this director's fault, so that it gives the VIP up. Pure.
//!
//! One step has two halves. [`Reaction::follow`] reads the probers' reports and chooses the services
//! whose clients are watched. The caller then takes a sample if one is due, and
//! [`Reaction::judge`] weighs the reports against those clients.

use super::{
    belief::Doubt,
    clients::FailureWatch,
    outcome::{Outcome, Outcomes},
    plan::{ProbeMode, Unprobed, endpoints},
    roster::Rosters,
    suspicion::{Situation, Suspicions},
};
use crate::neighbours::disagreement::groups_in_conflict;
use lvs_base::{budget::CpuBudget, clock::BootInstant};
use lvs_cluster::gossip::ClusterView;
use lvs_host::{ConnectionSample, Members, TableHistory};
use lvs_model::{
    HolderEvidence, NodeName, ProbeFailure, Service, ServiceName, Suspicion, VipName,
    state::ClusterState,
};
use lvs_reconcile::Decisions;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Time between samples of the clients while a failure is new.
const FAST: Duration = Duration::from_millis(250);
/// Time between later samples.
const STEADY: Duration = Duration::from_millis(500);
/// A firewall may keep probes out for good, so later samples must be cheap.
const BUDGET: CpuBudget = CpuBudget::one_part_in(20);
/// Time between checks of the back-offs.
const SLOW: Duration = Duration::from_secs(3);
/// The time that probers get to find this director again after an address conflict has ended.
const AFTER_CONFLICT: Duration = Duration::from_secs(10);

/// What one step looks at.
pub struct StepInput<'a> {
    pub me: &'a NodeName,
    pub state: &'a ClusterState,
    pub view: &'a ClusterView,
    pub rosters: &'a Arc<Rosters>,
    pub outcomes: &'a Outcomes<'a>,
}

/// This director's part of its report.
#[derive(Default)]
pub struct HolderJudgement {
    pub evidence: BTreeMap<ServiceName, HolderEvidence>,
    pub suspicions: BTreeMap<VipName, Suspicion>,
}

#[derive(Default)]
pub struct Reaction {
    /// The rosters that `passed` was last pruned for.
    pruned_for: Arc<Rosters>,
    /// The shapes of services that have passed, through any director.
    passed: BTreeSet<u64>,
    /// Failing services of the groups that it holds, by tenure.
    watches: BTreeMap<(ServiceName, u64), FailureWatch>,
    sampled_at: Option<BootInstant>,
    /// The CPU time of the last sample.
    cost: Duration,
    history: TableHistory,
    suspicions: Suspicions,
    /// The groups with a recent address conflict, and when it was last seen.
    conflicts: BTreeMap<VipName, BootInstant>,
}

impl Reaction {
    /// Returns whether a sample of the connection table is due.
    pub fn follow(&mut self, input: &StepInput<'_>, now: BootInstant) -> bool {
        let StepInput { state, view, rosters, outcomes, .. } = *input;
        if !Arc::ptr_eq(rosters, &self.pruned_for) {
            self.passed = &self.passed & &rosters.shapes();
            self.pruned_for = rosters.clone();
        }
        self.passed.extend(outcomes.passing_shapes());
        self.conflicts.retain(|_, seen| now < *seen + AFTER_CONFLICT);
        self.conflicts.extend(groups_in_conflict(state, view).into_iter().map(|vip| (vip, now)));
        self.update_watches(input);
        self.sample_due(now).is_some_and(|due| due <= now)
    }

    pub fn observe(&mut self, input: &StepInput<'_>, sample: ConnectionSample, cost: Duration) {
        let sample = self.history.date(sample);
        let members = Members::collect(input.state, input.view);
        self.watches.values_mut().for_each(|watch| watch.observe(&sample, &members));
        self.sampled_at = Some(sample.at);
        self.cost = cost;
    }

    /// The failures for which the firewall's rules are due to be read.
    pub fn untraced(&self, have_rules_changed: bool) -> Vec<(ServiceName, ProbeFailure)> {
        let mut untraced = Vec::new();
        for ((name, _), watch) in &self.watches {
            let failure = watch.untraced(have_rules_changed);
            untraced.extend(failure.map(|failure| (name.clone(), failure.clone())));
        }
        untraced
    }

    /// Records whether the firewall is certain to drop all clients of a service's failing port.
    pub fn set_port_closed(&mut self, service: &ServiceName, is_closed: bool) {
        for (_, watch) in self.watches.iter_mut().filter(|((name, _), _)| name == service) {
            watch.set_port_closed(is_closed);
        }
    }

    /// `rotation` is the reconciler's.
    pub fn judge(
        &mut self,
        input: &StepInput<'_>,
        rotation: &Decisions,
        now: BootInstant,
    ) -> HolderJudgement {
        let mut evidence = BTreeMap::new();
        let mut situations = BTreeMap::new();
        for ((name, _), watch) in &self.watches {
            let service = input.state.rules.services.get(name);
            let Some((service, seen)) = service.zip(watch.result()) else { continue };
            let mut weights =
                rotation.for_service(name).iter().filter_map(|it| it.presence.weight());
            let found = HolderEvidence {
                passed_before: self.has_passed(input, service),
                is_pool_empty: weights.all(|weight| weight.0 == 0),
                ..seen
            };
            evidence.insert(name.clone(), found);
            if let Some(failing) = self.blame(input, service, found) {
                situations.entry(service.vip.clone()).or_insert(failing);
            }
        }
        for (vip, service) in self.suspicions.groups() {
            situations.entry(vip.clone()).or_insert_with(|| retest(input, vip, service));
        }
        for (vip, situation) in situations {
            self.suspicions.step(&vip, situation, now);
        }
        HolderJudgement {
            evidence,
            suspicions: self.suspicions.report(input.me, input.state, input.view),
        }
    }

    /// The time at which the next step must run even if nothing changes.
    pub fn deadline(&self, now: BootInstant) -> Option<BootInstant> {
        self.sample_due(now).or_else(|| self.suspicions.is_backing_off().then(|| now + SLOW))
    }

    fn update_watches(&mut self, input: &StepInput<'_>) {
        let StepInput { me, outcomes, .. } = *input;
        let mut previous = std::mem::take(&mut self.watches);
        for service in outcomes.suspect_services() {
            let own = outcomes.holder(&service.vip).filter(|claim| claim.node == me);
            let Some((claim, first)) = own.zip(outcomes.failures(service).next()) else { continue };
            let key = (service.name.clone(), claim.tenure());
            let mut watch = previous.remove(&key).unwrap_or_default();
            let alike = outcomes.failures(service).filter(|other| other.address == first.address);
            watch.follow(alike.cloned().collect());
            self.watches.insert(key, watch);
        }
        if self.watches.is_empty() {
            self.history = TableHistory::default();
        }
    }

    /// Returns [`Situation::Failing`] if the service fails, and another director might do better.
    fn blame(
        &self,
        input: &StepInput<'_>,
        service: &Service,
        found: HolderEvidence,
    ) -> Option<Situation> {
        let Outcome::Failing(confirmed) = input.outcomes.with_evidence(service, Some(found)) else {
            return None;
        };
        // A probe that reaches another machine says nothing about this director, and the conflict
        // would follow the VIP to the next one.
        let is_misdirected = !found.probes_arrive && self.conflicts.contains_key(&service.vip);
        (confirmed.blames_holder(input.state) && !is_misdirected)
            .then(|| Situation::Failing(service.name.clone(), confirmed.working))
    }

    fn has_passed(&self, input: &StepInput<'_>, service: &Service) -> bool {
        input.rosters.find(service).is_some_and(|(_, _, shape)| self.passed.contains(&shape))
    }

    fn sample_due(&self, now: BootInstant) -> Option<BootInstant> {
        self.watches.values().next()?;
        let is_urgent = self.watches.values().any(FailureWatch::is_new);
        let pause = if is_urgent { FAST } else { STEADY.max(BUDGET.pause_after(self.cost)) };
        Some(self.sampled_at.map_or(now, |at| at + pause))
    }
}

/// The situation of a group in which this director is suspected because of `service`.
fn retest(input: &StepInput<'_>, vip: &VipName, service: &ServiceName) -> Situation {
    let StepInput { me, state, view, outcomes, .. } = *input;
    let service = state.rules.services.get(service);
    let Some(service) = service.filter(|service| service.vip == *vip) else {
        return Situation::Cleared;
    };
    if endpoints(state, view, service, ProbeMode::Continuous)
        .is_err_and(Unprobed::is_by_configuration)
    {
        return Situation::Cleared;
    }
    // Gossip may briefly show two holders, or none, so this asks only about this director.
    if !view.holds(me, vip) {
        let holder = outcomes.holder(vip).and_then(|holder| view.nodes.get(holder.node));
        let holder_fails = holder.is_some_and(|it| it.vip_probes.suspicions.contains_key(vip));
        return Situation::Standby { holder_fails };
    }
    match outcomes.for_service(service) {
        Outcome::Passing(_)
        | Outcome::Doubtful(_, Doubt::ClientsServed | Doubt::TurnedAway | Doubt::Disputed) => {
            Situation::Cleared
        }
        _ => Situation::Holding,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::healthy;
    use lvs_model::{
        Thresholds,
        state::fixture::{name, service},
    };

    fn situation(state: &ClusterState, view: &ClusterView) -> Situation {
        let rosters = &Arc::new(Rosters::from_rules(&state.rules));
        let outcomes = &Outcomes::new(state, view, rosters);
        let input = StepInput { me: &name("d1"), state, view, rosters, outcomes };
        retest(&input, &name("front"), &name("http"))
    }

    #[test]
    fn service_that_loses_its_probes_clears_the_suspicion() {
        let (mut state, view) = healthy();
        assert_eq!(situation(&state, &view), Situation::Holding);
        for server in service(&mut state.rules).servers.values_mut() {
            server.thresholds = Thresholds { upper: 100, lower: 0 };
        }
        assert_eq!(situation(&state, &view), Situation::Cleared);
    }
}
