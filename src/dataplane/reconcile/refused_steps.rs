//! Remembers the steps that the kernel rejected, so that they wait for a retry without blocking
//! other work. No I/O.

use crate::kernel::{ServiceKey, Step, StepError, StepFailure};
use std::collections::{BTreeMap, BTreeSet};

/// The steps that the kernel rejected in the last attempt.
#[derive(Default)]
pub(super) struct RefusedSteps {
    steps: BTreeMap<Step, StepError>,
    services: BTreeSet<ServiceKey>,
}

impl RefusedSteps {
    /// Collects them from a pass's failures. Failed settings count too, since all sysctls may be
    /// read-only in a container.
    pub fn of(failures: &[StepFailure]) -> Self {
        let is_refused = |failure: &&StepFailure| {
            matches!((&failure.step, &failure.error), (_, StepError::Refused { .. }) | (Step::Setting(_), StepError::Failed(_)))
        };
        let refused = failures.iter().filter(is_refused);
        let steps: BTreeMap<Step, StepError> = refused.map(|failure| (failure.step.clone(), failure.error.clone())).collect();
        let services = steps.keys().filter_map(Step::ipvs).map(|step| *step.service()).collect();
        Self { steps, services }
    }

    pub fn has(&self, step: &Step) -> bool {
        self.steps.contains_key(step)
    }

    /// Returns true if a rejected step affects this service, so that the kernel's copy differs from
    /// the desired one.
    pub fn concerns(&self, service: &ServiceKey) -> bool {
        self.services.contains(service)
    }

    /// Splits a plan into the rejected steps, returned as their earlier failures, and the steps to
    /// execute.
    ///
    /// A rejected step is retried if the plan has a new step for the same service: with another
    /// scheduler its servers may be accepted. All non-IPVS steps count as one group, because a VIP
    /// may go on `lo` only together with ARP suppression.
    pub fn hold_back(&self, planned: Vec<Step>) -> (Vec<StepFailure>, Vec<Step>) {
        let about = |step: &Step| step.ipvs().map(|step| *step.service());
        let anew: BTreeSet<Option<ServiceKey>> = planned.iter().filter(|step| !self.has(step)).map(about).collect();
        let (held, left): (Vec<Step>, Vec<Step>) = planned.into_iter().partition(|step| !anew.contains(&about(step)));
        let failure = |step: Step| Some(StepFailure { error: self.steps.get(&step)?.clone(), step });
        (held.into_iter().filter_map(failure).collect(), left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{kernel::{AddressStep, Dest, Family, IpvsStep, ServiceOptions, SettingStep, settings::ARP_SILENCE}, reconcile::fixture::{dest, service_key as key, vip}};
    use lvs_model::{ForwardMethod, Scheduler, Weight};

    #[test]
    fn only_rejected_steps_are_held_back() {
        let remove = |port| Step::Ipvs(IpvsStep::RemoveService(key(port)));
        let refused = StepFailure { step: remove(80), error: StepError::Refused { errno: 16, explained: "busy".to_owned() } };
        let lost = StepFailure { step: remove(81), error: StepError::Unanswered("too late".to_owned()) };
        let of_pass = RefusedSteps::of(&[refused.clone(), lost]);
        assert_eq!([80, 81, 82].map(|port| of_pass.concerns(&key(port))), [true, false, false]);
        let address = Step::Address(AddressStep::Add(vip()));
        let planned = vec![address.clone(), remove(80), remove(81)];
        assert_eq!(of_pass.hold_back(planned), (vec![refused], vec![address, remove(81)]));
    }

    #[test]
    fn rejected_steps_are_retried_with_related_new_ones() {
        let add = |scheduler| Step::Ipvs(IpvsStep::AddService(key(80), ServiceOptions::plain(&scheduler, Family::V4)));
        let server = Step::Ipvs(IpvsStep::AddDest(key(80), dest(21), Dest::plain(Weight(1), ForwardMethod::Dr)));
        let silence = Step::Setting(SettingStep::Set(ARP_SILENCE[0].name.to_string(), "1".to_owned()));
        let refused = |step: Step| StepFailure { step, error: StepError::Refused { errno: 2, explained: "no".to_owned() } };
        let read_only = StepFailure { step: silence.clone(), error: StepError::Failed("read-only".to_owned()) };
        let failures = [refused(add(Scheduler::Mh)), refused(server.clone()), read_only];
        let of_pass = RefusedSteps::of(&failures);
        let same = vec![add(Scheduler::Mh), server.clone(), silence.clone()];
        assert_eq!(of_pass.hold_back(same), (failures.to_vec(), vec![]));
        let other = vec![add(Scheduler::Rr), server, silence, Step::Address(AddressStep::Add(vip()))];
        assert_eq!(of_pass.hold_back(other.clone()), (vec![], other));
    }
}
