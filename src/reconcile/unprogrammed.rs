//! Tracks the IPVS services of each VIP group that could not be programmed, or that lack a setting
//! without which they forward nothing. No I/O.

use super::desired::{Desired, service_keys};
use lvs_kernel::{
    Family, KernelStep, ServiceKey, SettingStep, StepFailure, TableStep,
    nftables::state::{TableId, TablePurpose},
    sysctls::settings::{
        CONNTRACK,
        director::{VRF_NETWORKS, VrfNetwork},
        forwarding::FORWARDING,
    },
};
use lvs_model::{ForwardMethod, Listener, RealServer, Service, VipName, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

/// Consecutive failed passes before a service counts against the director. Losing one race with a
/// manual edit must not move a VIP.
const PERSISTENT_AFTER: u32 = 3;

/// Consecutive failed passes per IPVS service and setting.
#[derive(Default)]
pub struct FailingServices(BTreeMap<Failing, u32>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Failing {
    Service(ServiceKey),
    Setting(String),
    Table(TableId),
}

impl Failing {
    fn from_failure(failure: &StepFailure) -> Option<Self> {
        match &failure.step {
            KernelStep::Ipvs(step) => Some(Self::Service(*step.service())),
            KernelStep::Setting(SettingStep::Set(name, _)) => Some(Self::Setting(name.clone())),
            KernelStep::Table(TableStep::Write(id, _)) => Some(Self::Table(id.clone())),
            KernelStep::Setting(_)
            | KernelStep::Table(_)
            | KernelStep::Address(_)
            | KernelStep::Route(_) => None,
        }
    }
}

impl FailingServices {
    /// Records the failures of a pass.
    pub fn record(&mut self, failures: &[StepFailure]) {
        let previous = take(&mut self.0);
        let count = |failing| {
            let passes = previous.get(&failing).map_or(1, |passes| passes.saturating_add(1));
            (failing, passes)
        };
        self.0 = failures.iter().filter_map(Failing::from_failure).map(count).collect();
    }

    /// Returns true if the failure's service or setting has failed often enough to count.
    pub fn is_persistent(&self, failure: &StepFailure) -> bool {
        let passes = Failing::from_failure(failure).and_then(|failing| self.0.get(&failing));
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
    let mut failed: Vec<(ServiceKey, &StepFailure)> = Vec::new();
    for failure in failures {
        let keys = match Failing::from_failure(failure) {
            Some(Failing::Service(key)) => vec![key],
            Some(Failing::Setting(name)) => {
                dependents(state, |server| needs(server, wanted, &name))
            }
            Some(Failing::Table(TableId(TablePurpose::SourceNat, family))) => {
                dependents(state, |server| {
                    server.forward == ForwardMethod::SourceNat
                        && Family::from_address(&server.address) == family
                })
            }
            Some(Failing::Table(_)) | None => Vec::new(),
        };
        failed.extend(
            keys.into_iter()
                .filter(|key| wanted.services.contains_key(key))
                .map(|key| (key, failure)),
        );
    }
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

/// Whether the server cannot be used without this setting.
fn needs(server: &RealServer, wanted: &Desired, setting: &str) -> bool {
    let this = (Family::from_address(&server.address), setting);
    let is_in_vrf = || {
        let networks = wanted.settings.iter().filter(|own| own.name == setting);
        let mut networks = networks.flat_map(|own| own.value.split_whitespace());
        networks.any(|text| {
            text.parse::<VrfNetwork>().is_ok_and(|vrf| vrf.network.contains(server.address))
        })
    };
    (server.forward.is_nat() && FORWARDING.contains(&this))
        || (server.forward == ForwardMethod::SourceNat && this == (Family::V6, CONNTRACK))
        || (VRF_NETWORKS.contains(&this) && is_in_vrf())
}

/// The IPVS services with a server that `needs` what has failed.
fn dependents(state: &ClusterState, needs: impl Fn(&RealServer) -> bool) -> Vec<ServiceKey> {
    let keys = |service: &Service| {
        let mut keys = service_keys(state, service);
        keys.retain(|key| {
            let vip = key.address().unwrap_or(key.family().unspecified());
            state.destinations(service).any(|server| server.can_serve(&vip) && needs(server))
        });
        keys
    };
    state.rules.services.values().flat_map(|service| keys(service)).collect()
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
    use crate::fixture::{cluster, service_key as key, vip, vip_name};
    use lvs_kernel::{
        AddressStep, IpvsService, IpvsStep, ServiceOptions, StepError, nftables::tables::source_nat,
    };
    use lvs_model::Scheduler;

    fn refused(step: KernelStep) -> StepFailure {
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
        let add = |port| KernelStep::Ipvs(IpvsStep::AddService(key(port), options.clone()));
        let edit = |port| KernelStep::Ipvs(IpvsStep::EditService(key(port), options.clone()));
        let found = |steps: Vec<KernelStep>| {
            let failures: Vec<StepFailure> = steps.into_iter().map(refused).collect();
            unprogrammed(&cluster(), &wanted, failures.iter())
        };
        let one = found(vec![add(81), edit(81), add(80)]);
        let why = format!("cannot {}: no such scheduler (errno 2)", add(81));
        assert_eq!(one, [(vip_name(), Unprogrammed { failed: 2, services: 3, why })].into());
        // Removals and non-IPVS steps do not count.
        assert_eq!(
            found(vec![
                KernelStep::Ipvs(IpvsStep::RemoveService(key(99))),
                KernelStep::Address(AddressStep::Add(vip()))
            ]),
            BTreeMap::new()
        );
    }

    #[test]
    fn services_fail_with_a_setting_that_they_need() {
        let options = ServiceOptions::plain(&Scheduler::Rr, Family::V4);
        let service = IpvsService { options, dests: BTreeMap::new() };
        let wanted = Desired { services: [(key(80), service.into())].into(), ..Desired::default() };
        let set =
            |name: &str| KernelStep::Setting(SettingStep::Set(name.to_owned(), "1".to_owned()));
        let (id, table) = source_nat::table(Family::V4, &[]);
        let steps = [
            set(FORWARDING[0].1),
            set(FORWARDING[1].1),
            KernelStep::Table(TableStep::Write(id, table.into())),
            set("net/ipv4/conf/all/send_redirects"),
        ];
        for (method, expected) in [
            (ForwardMethod::Dr, [false; 4]),
            (ForwardMethod::Nat, [true, false, false, false]),
            (ForwardMethod::SourceNat, [true, false, true, false]),
        ] {
            let mut state = cluster();
            for service in state.rules.services.values_mut() {
                service.servers.values_mut().for_each(|server| server.forward = method);
            }
            let fails = |step: &KernelStep| {
                let failure = refused(step.clone());
                unprogrammed(&state, &wanted, [&failure].into_iter()).contains_key(&vip_name())
            };
            assert_eq!(steps.each_ref().map(fails), expected, "{method:?}");
        }
    }

    #[test]
    fn failures_are_counted_per_service() {
        let remove = |port| refused(KernelStep::Ipvs(IpvsStep::RemoveService(key(port))));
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
