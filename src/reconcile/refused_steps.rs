//! Remembers the steps that the kernel rejected, so that they wait for a retry without blocking
//! other work. No I/O.

use lvs_kernel::{KernelStep, ServiceKey, StepError, StepFailure};
use std::collections::{BTreeMap, BTreeSet};

/// The steps that the kernel rejected in the last attempt.
#[derive(Default)]
pub(super) struct RefusedSteps {
    steps: BTreeMap<KernelStep, StepError>,
    services: BTreeSet<ServiceKey>,
}

impl RefusedSteps {
    /// Collects them from a pass's failures. Failed settings and tables count too, since they may
    /// be read-only in a container.
    pub fn from_failures(failures: &[StepFailure]) -> Self {
        let is_refused = |failure: &&StepFailure| {
            matches!(
                (&failure.step, &failure.error),
                (_, StepError::Refused { .. })
                    | (KernelStep::Setting(_) | KernelStep::Table(_), StepError::Failed(_))
            )
        };
        let refused = failures.iter().filter(is_refused);
        let steps: BTreeMap<KernelStep, StepError> =
            refused.map(|failure| (failure.step.clone(), failure.error.clone())).collect();
        let services =
            steps.keys().filter_map(KernelStep::ipvs).map(|step| *step.service()).collect();
        Self { steps, services }
    }

    pub fn contains(&self, step: &KernelStep) -> bool {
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
    pub fn hold_back(&self, planned: Vec<KernelStep>) -> (Vec<StepFailure>, Vec<KernelStep>) {
        let service_of = |step: &KernelStep| step.ipvs().map(|step| *step.service());
        let changed: BTreeSet<Option<ServiceKey>> =
            planned.iter().filter(|step| !self.contains(step)).map(service_of).collect();
        let (held, runnable): (Vec<KernelStep>, Vec<KernelStep>) =
            planned.into_iter().partition(|step| !changed.contains(&service_of(step)));
        let failure =
            |step: KernelStep| Some(StepFailure { error: self.steps.get(&step)?.clone(), step });
        (held.into_iter().filter_map(failure).collect(), runnable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{dest, service_key as key, vip};
    use lvs_kernel::{
        AddressStep, Dest, Family, IpvsStep, ServiceOptions, SettingStep,
        sysctls::settings::ARP_SILENCE,
    };
    use lvs_model::{ForwardMethod, Scheduler, Weight};

    #[test]
    fn only_rejected_steps_are_held_back() {
        let remove = |port| KernelStep::Ipvs(IpvsStep::RemoveService(key(port)));
        let refused = StepFailure {
            step: remove(80),
            error: StepError::Refused { errno: 16, explanation: "busy".to_owned() },
        };
        let lost =
            StepFailure { step: remove(81), error: StepError::NoResponse("too late".to_owned()) };
        let rejected = RefusedSteps::from_failures(&[refused.clone(), lost]);
        assert_eq!([80, 81, 82].map(|port| rejected.concerns(&key(port))), [true, false, false]);
        let address = KernelStep::Address(AddressStep::Add(vip()));
        let planned = vec![address.clone(), remove(80), remove(81)];
        assert_eq!(rejected.hold_back(planned), (vec![refused], vec![address, remove(81)]));
    }

    #[test]
    fn rejected_steps_are_retried_with_related_new_ones() {
        let add = |scheduler| {
            KernelStep::Ipvs(IpvsStep::AddService(
                key(80),
                ServiceOptions::plain(&scheduler, Family::V4),
            ))
        };
        let server = KernelStep::Ipvs(IpvsStep::AddDest(
            key(80),
            dest(21),
            Dest::plain(Weight(1), ForwardMethod::Dr),
        ));
        let silence =
            KernelStep::Setting(SettingStep::Set(ARP_SILENCE[0].name.to_string(), "1".to_owned()));
        let refused = |step: KernelStep| StepFailure {
            step,
            error: StepError::Refused { errno: 2, explanation: "no".to_owned() },
        };
        let read_only =
            StepFailure { step: silence.clone(), error: StepError::Failed("read-only".to_owned()) };
        let failures = [refused(add(Scheduler::Mh)), refused(server.clone()), read_only];
        let rejected = RefusedSteps::from_failures(&failures);
        let same = vec![add(Scheduler::Mh), server.clone(), silence.clone()];
        assert_eq!(rejected.hold_back(same), (failures.to_vec(), vec![]));
        let other =
            vec![add(Scheduler::Rr), server, silence, KernelStep::Address(AddressStep::Add(vip()))];
        assert_eq!(rejected.hold_back(other.clone()), (vec![], other));
    }
}
