//! Evaluates services as clients see them: probes through their VIPs, and pools without a healthy
//! server.

use lvs_api::verification::{Finding, Problem, Verification};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{Layer, NodeName, state::ClusterState};
use lvs_probes::vip_probe::{
    Conclusion, Doubt, Outcome, Outcomes, ProbeMode, ProbedEndpoint, Rosters, Unprobed,
    healthy_servers,
};

/// Maximum services named for each kind of result.
const NAMED: usize = 100;

/// The findings of one prober.
pub fn evaluate_probes(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
    probed: &[ProbedEndpoint],
) -> Vec<Finding> {
    let rosters = Rosters::from_rules(&state.rules);
    let outcomes = Outcomes::new(state, view, &rosters);
    let finding = |ProbedEndpoint { service, holder, conclusion, .. }: &ProbedEndpoint| {
        let (Conclusion::Failed(failure) | Conclusion::Inconclusive(failure)) =
            conclusion.as_ref()?
        else {
            return None;
        };
        if matches!(
            outcomes.for_service(state.rules.services.get(service)?),
            Outcome::Doubtful(_, Doubt::ClientsServed)
        ) {
            return None;
        }
        let or_off = "if clients are served, set `vip_probe = false` for the service";
        Some(match failure.layer {
            Some(Layer::Forwarding) => Finding::new(
                holder,
                format!(
                    "service {service} fails through its VIP although its servers are healthy \
                     ({failure})"
                ),
                format!("check the firewall and routes of {holder} and of the servers; {or_off}"),
            ),
            Some(Layer::Response) => Finding::new(
                holder,
                format!(
                    "service {service} accepts connections through its VIP, but fails its check \
                     there ({failure})"
                ),
                format!(
                    "check the MTU on the path, and how the servers handle requests for the VIP; \
                     {or_off}"
                ),
            ),
            Some(Layer::Servers) | None => Finding::new(
                format!("service {service}"),
                format!("fails through its VIP, and so do its servers directly ({failure})"),
                format!("see `lvs-agent status --service {service}`, and repair the servers"),
            ),
        })
    };
    let mut findings: Vec<Finding> = probed.iter().filter_map(finding).take(NAMED).collect();
    let unfinished: Vec<&ProbedEndpoint> =
        probed.iter().filter(|probed| probed.conclusion.is_none()).collect();
    if let Some(ProbedEndpoint { service, address, .. }) = unfinished.first() {
        findings.push(Finding::new(
            me,
            format!(
                "{} probes through VIPs timed out, first for service {service} at {address}",
                unfinished.len()
            ),
            "see `lvs-agent status`, and look for slow servers or packet loss",
        ));
    }
    findings
}

/// Adds the services without a healthy server, and lists those that no node could probe.
pub fn with_services(
    mut verification: Verification,
    requester: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> Verification {
    let services = || state.rules.services.values();
    for service in
        services().filter(|service| healthy_servers(state, view, service).is_empty()).take(NAMED)
    {
        let fix = format!("see `lvs-agent status --service {}`", service.name);
        let finding = Finding::new(
            format!("service {}", service.name),
            "no healthy server accepts new connections",
            fix,
        );
        verification.problems.push(Problem { finding, seen_by: [requester.clone()].into() });
    }
    let rosters = Rosters::from_rules(&state.rules);
    let outcomes = Outcomes::new(state, view, &rosters);
    let unprobed = services().filter_map(|service| {
        let why = match (
            outcomes.unprobed(service, ProbeMode::OnDemand),
            outcomes.for_service(service),
        ) {
            (Some(Unprobed::NoServer), _) => return None,
            (Some(why), _) => why.to_string(),
            (None, Outcome::Unable(prober, obstacle)) => format!("{prober} {obstacle}"),
            (None, Outcome::Doubtful(trouble, Doubt::ClientsServed)) => {
                format!("it serves clients, but not {}", trouble.prober)
            }
            (None, _) => return None,
        };
        Some((service.name.clone(), why))
    });
    verification.unprobed = unprobed.take(NAMED).collect();
    verification
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        ProbeObstacle,
        state::{
            Verdict,
            fixture::{host, name, service},
        },
    };
    use lvs_probes::vip_probe::fixture::{failure, healthy};

    #[test]
    fn empty_pool_is_a_problem_even_if_unprobed() {
        let (mut state, view) = healthy();
        service(&mut state.rules).no_vip_probe = true;
        let verify = |state: &ClusterState| {
            let verification = with_services(Verification::default(), &name("d1"), state, &view);
            (verification.problems.len(), verification.unprobed.len())
        };
        assert_eq!(verify(&state), (0, 1));
        state.verdicts.values_mut().for_each(|(verdict, _)| *verdict = Verdict::Down);
        assert_eq!(verify(&state), (1, 1));
    }

    #[test]
    fn failed_and_unfinished_probes_are_findings() {
        let (state, view) = healthy();
        let blamed = |conclusion| {
            let probed = ProbedEndpoint {
                service: name("http"),
                address: (host(100), 80).into(),
                holder: name("d1"),
                conclusion,
            };
            evaluate_probes(&name("d2"), &state, &view, &[probed]).pop().map(|finding| finding.on)
        };
        assert_eq!(blamed(Some(Conclusion::Passed)), None);
        assert_eq!(blamed(Some(Conclusion::Unable(ProbeObstacle::NoRoute))), None);
        assert_eq!(blamed(Some(Conclusion::Failed(failure(Layer::Forwarding)))).unwrap(), "d1");
        assert_eq!(
            blamed(Some(Conclusion::Failed(failure(Layer::Servers)))).unwrap(),
            "service http"
        );
        assert_eq!(blamed(None).unwrap(), "d2");
    }
}
