//! Tracks the IPVS services of each VIP group that could not be programmed. No I/O.

use super::desired::Desired;
use crate::kernel::{IpvsStep, ServiceKey, Step, StepFailure};
use lvs_model::{Listener, Service, VipName, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

/// Consecutive failed passes before a service counts against the director. Losing one race with a
/// manual edit must not move a VIP.
const PERSISTENT_AFTER: u32 = 3;

/// Consecutive failed passes per IPVS service.
#[derive(Default)]
pub struct FailingServices(BTreeMap<ServiceKey, u32>);

impl FailingServices {
    /// Records the failures of a pass.
    pub fn record(&mut self, failures: &[StepFailure]) {
        let previous = take(&mut self.0);
        let failed =
            failures.iter().filter_map(|failure| failure.step.ipvs()).map(IpvsStep::service);
        self.0 = failed
            .map(|key| (*key, previous.get(key).map_or(1, |passes| passes.saturating_add(1))))
            .collect();
    }

    /// Returns true if the failure's service has failed often enough to count.
    pub fn is_persistent(&self, failure: &StepFailure) -> bool {
        let passes = failure.step.ipvs().and_then(|step| self.0.get(step.service()));
        passes.is_some_and(|passes| *passes >= PERSISTENT_AFTER)
    }
}

/// A VIP group with services that could not be programmed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unprogrammed {
    /// The number of its IPVS services that differ from the desired state.
    pub failed: usize,
    /// The total number of its IPVS services, one per address and service.
    pub services: usize,
    /// The first failure.
    pub why: String,
}

/// Groups the failures by VIP group. Ignores services that could not be removed, since they harm no
/// client.
pub fn unprogrammed<'a>(
    state: &ClusterState,
    wanted: &Desired,
    failures: impl Iterator<Item = &'a StepFailure>,
) -> BTreeMap<VipName, Unprogrammed> {
    let ipvs_failures = failures.filter_map(|failure| match &failure.step {
        Step::Ipvs(step) => {
            Some((step.service(), failure)).filter(|(key, _)| wanted.services.contains_key(*key))
        }
        Step::Address(_) | Step::Route(_) | Step::Setting(_) => None,
    });
    let failed: Vec<(&ServiceKey, &StepFailure)> = ipvs_failures.collect();
    let for_group = |name: &VipName| {
        let addresses = &state.rules.vips.get(name)?.addresses;
        let marks: BTreeSet<u32> = state
            .rules
            .services
            .values()
            .filter(|service| service.vip == *name)
            .filter_map(|service| mark(service))
            .collect();
        let in_group = |key: &ServiceKey| match key {
            ServiceKey::Address { address, .. } => addresses.contains(address),
            ServiceKey::Mark { mark, .. } => marks.contains(mark),
        };
        let group_failures: Vec<_> = failed.iter().filter(|(key, _)| in_group(key)).collect();
        Some(Unprogrammed {
            why: group_failures.first()?.1.to_string(),
            failed: group_failures.iter().map(|(key, _)| *key).collect::<BTreeSet<_>>().len(),
            services: wanted.services.keys().filter(|key| in_group(key)).count(),
        })
    };
    // Almost always empty.
    let groups = state.rules.vips.keys().filter(|_| !failed.is_empty());
    groups.filter_map(|name| Some((name.clone(), for_group(name)?))).collect()
}

fn mark(service: &Service) -> Option<u32> {
    match service.listener {
        Listener::Mark(mark) => Some(mark),
        Listener::Ports(..) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        kernel::{AddressStep, Family, IpvsService, ServiceOptions, StepError},
        reconcile::fixture::{cluster, service_key as key, vip, vip_name},
    };
    use lvs_model::Scheduler;

    fn refused(step: Step) -> StepFailure {
        StepFailure {
            step,
            error: StepError::Refused { errno: 2, explanation: "no such scheduler".to_owned() },
        }
    }

    #[test]
    fn failed_services_are_counted_once() {
        let options = ServiceOptions::plain(&Scheduler::Rr, Family::V4);
        let service = || IpvsService { options: options.clone(), dests: BTreeMap::new() };
        let wanted = Desired {
            services: [80, 81, 82].map(|port| (key(port), service().into())).into(),
            ..Desired::default()
        };
        let add = |port| Step::Ipvs(IpvsStep::AddService(key(port), options.clone()));
        let edit = |port| Step::Ipvs(IpvsStep::EditService(key(port), options.clone()));
        let found = |steps: Vec<Step>| {
            let failures: Vec<StepFailure> = steps.into_iter().map(refused).collect();
            unprogrammed(&cluster(), &wanted, failures.iter())
        };
        let one = found(vec![add(81), edit(81), add(80)]);
        let why = format!("cannot {}: no such scheduler (errno 2)", add(81));
        assert_eq!(one, [(vip_name(), Unprogrammed { failed: 2, services: 3, why })].into());
        // Removals and non-IPVS steps do not count.
        assert_eq!(
            found(vec![
                Step::Ipvs(IpvsStep::RemoveService(key(99))),
                Step::Address(AddressStep::Add(vip()))
            ]),
            BTreeMap::new()
        );
    }

    #[test]
    fn failures_are_counted_per_service() {
        let remove = |port| refused(Step::Ipvs(IpvsStep::RemoveService(key(port))));
        let mut failing = FailingServices::default();
        let mut lasting = |ports: &[u16]| {
            let failures: Vec<StepFailure> = ports.iter().copied().map(remove).collect();
            failing.record(&failures);
            failures.iter().map(|failure| failing.is_persistent(failure)).collect::<Vec<_>>()
        };
        assert_eq!(
            [lasting(&[80]), lasting(&[80, 80]), lasting(&[80, 81])].concat(),
            [false, false, false, true, false]
        );
        assert_eq!((lasting(&[]), lasting(&[80])), (vec![], vec![false]));
    }
}
