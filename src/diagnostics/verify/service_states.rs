//! Decides from one round of probes whether each service works, for `apply --verify`. Pure.

use super::{
    server_states::{ServerEvidence, ServerResults},
    touched::Touched,
};
use lvs_api::{ProbeResult, ServiceProbe, ServiceProbes};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Service, ServiceName, VipGroup,
    shared::Shared,
    state::{ClusterState, Target},
};
use lvs_probes::vip_probe::{
    Conclusion, ProbeMode, ProbedEndpoint, Unprobed, endpoints, healthy_servers,
};
use std::{collections::BTreeMap, time::Duration};

/// One prober's result for each service that it could probe: passed, or the failure.
pub type ServiceResults = BTreeMap<ServiceName, Result<(), String>>;

/// A service passes if all its addresses and ports do.
pub fn probe_results(probed: Vec<ProbedEndpoint>) -> ServiceResults {
    let mut results = ServiceResults::new();
    for ProbedEndpoint { service, address, conclusion, .. } in probed {
        match conclusion {
            Some(
                Conclusion::Passed
                | Conclusion::PassedOnRetry(_)
                | Conclusion::Throttled { has_passed: true },
            ) => {
                results.entry(service).or_insert(Ok(()));
            }
            Some(Conclusion::Failed(failure) | Conclusion::Inconclusive(failure)) => {
                results.insert(service, Err(format!("it fails through its VIP ({failure})")));
            }
            None => {
                results.entry(service).or_insert(Err(format!("the probe of {address} timed out")));
            }
            Some(Conclusion::Unable(_) | Conclusion::Throttled { has_passed: false }) => {}
        }
    }
    results
}

/// Combines the probers' `results` and the directors' `tests` with the health of the servers.
pub fn service_states(
    state: &ClusterState,
    view: &ClusterView,
    results: &[ServiceResults],
    tests: &[Option<ServerResults>],
) -> ServiceProbes {
    let touched = Touched::new(state);
    let evidence = ServerEvidence::new(state, view, tests);
    let mut services = BTreeMap::new();
    for service in state.rules.services.values() {
        let (result, why) = evaluate(state, view, service, results);
        let addresses = state.rules.addresses_of(service);
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let listens = format!("{} on {}", service.listener, addresses.join(", "));
        let servers = touched.servers(service).into_iter();
        let servers = servers
            .map(|(target, server)| (server.name.clone(), evidence.judge(&target, service, server)))
            .collect();
        services.insert(service.name.clone(), ServiceProbe { listens, result, why, servers });
    }
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    ServiceProbes {
        revision: state.revision,
        settle_ms: millis(touched.settling_time()),
        check_timeout_ms: millis(touched.check_timeout()),
        services,
    }
}

fn evaluate(
    state: &ClusterState,
    view: &ClusterView,
    service: &Shared<Service>,
    results: &[ServiceResults],
) -> (ProbeResult, String) {
    let mut holders =
        view.nodes.iter().filter(|(node, peer)| peer.live && view.is_active(node, &service.vip));
    let uses_bgp = state.rules.mode_of(&service.vip).uses_bgp();
    let needs_lease = state.rules.vips.get(&service.vip).is_some_and(VipGroup::needs_lease);
    if holders.clone().next().is_none() && (needs_lease || uses_bgp) {
        return (ProbeResult::Pending, format!("no director holds vip {}", service.vip));
    }
    if let Some((node, _)) = holders.find(|(_, peer)| peer.revision < state.revision) {
        return (ProbeResult::Pending, format!("{node} does not have the change in its kernel"));
    }
    let lacks_verdict = service
        .checked_servers()
        .any(|server| !state.verdicts.contains_key(&Target::for_server(service, server)));
    if healthy_servers(state, view, service).is_empty() {
        return if lacks_verdict {
            (ProbeResult::Pending, "its servers have no health check results".to_owned())
        } else {
            (ProbeResult::Failed, Unprobed::NoServer.to_string())
        };
    }
    match endpoints(state, view, service, ProbeMode::OnDemand) {
        Ok(_) if uses_bgp => return (ProbeResult::Unprobed, Unprobed::ByDirectors.to_string()),
        Ok(_) => {}
        Err(why @ (Unprobed::NoServer | Unprobed::Degraded)) => {
            let result = if lacks_verdict { ProbeResult::Pending } else { ProbeResult::Failed };
            return (result, why.to_string());
        }
        Err(why) => return (ProbeResult::Unprobed, why.to_string()),
    }
    // A prober's own fault does not count if another one gets through.
    match results.iter().filter_map(|results| results.get(&service.name)).min() {
        Some(Ok(())) => (ProbeResult::Passed, String::new()),
        Some(Err(failure)) => (ProbeResult::Failed, failure.clone()),
        None => (ProbeResult::Unprobed, Unprobed::NoProber.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::{Verdict, fixture::name};
    use lvs_probes::vip_probe::fixture::{healthy, node};

    fn result(state: &ClusterState, view: &ClusterView, passed: &[bool]) -> ProbeResult {
        let of = |passed: &bool| {
            ServiceResults::from([(name("http"), passed.ok_or("refused".to_owned()))])
        };
        let results: Vec<_> = passed.iter().map(of).collect();
        service_states(state, view, &results, &[]).services[&name::<ServiceName>("http")].result
    }

    #[test]
    fn one_passing_prober_is_enough() {
        let (state, mut view) = healthy();
        node(&mut view, "d1").revision = state.revision;
        assert_eq!(result(&state, &view, &[false, true]), ProbeResult::Passed);
        assert_eq!(result(&state, &view, &[false, false]), ProbeResult::Failed);
        assert_eq!(result(&state, &view, &[]), ProbeResult::Unprobed);
    }

    #[test]
    fn nothing_is_decided_before_the_change_takes_effect() {
        let (mut state, mut view) = healthy();
        node(&mut view, "d1").revision = state.revision - 1;
        assert_eq!(result(&state, &view, &[true]), ProbeResult::Pending);
        node(&mut view, "d1").revision = state.revision;
        state.verdicts.values_mut().for_each(|(verdict, _)| *verdict = Verdict::Down);
        assert_eq!(result(&state, &view, &[]), ProbeResult::Failed);
        state.verdicts.clear();
        assert_eq!(result(&state, &view, &[]), ProbeResult::Pending);
    }
}
