//! Derives the conditions and per-service results of VIP probes from the gossip view.

use super::StatusInput;
use crate::vip_probe::{ConfirmedFailure, Doubt, Outcome, Outcomes, ProbeMode, Rosters, is_quiet};
use lvs_api::status::{ServiceStatus, VipProbeState, VipProbeStatus};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Layer, NodeName, ProbeFailure, Problem, Service, ServiceName, Severity, Subject, VipName,
    shared::Shared, state::ClusterState,
};
use std::fmt;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum VipProbeProblem {
    /// A probe fails. If `doubt` is `None`, clients fail too.
    Fails {
        service: ServiceName,
        holder: NodeName,
        prober: NodeName,
        failure: ProbeFailure,
        doubt: Option<Doubt>,
        passed_before: bool,
    },
    /// A standby director lost its VIP because a probe failed.
    Suspected { director: NodeName, vip: VipName, service: ServiceName },
}

impl fmt::Display for VipProbeProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fails { service, holder, prober, failure, doubt, .. } => {
                let seen = format!("from {prober}, {failure}");
                match (doubt, failure.layer) {
                    (None, Some(Layer::Servers)) => {
                        write!(
                            f,
                            "service {service} fails through its VIP, and so do its servers \
                             directly ({seen})"
                        )
                    }
                    (None, _) => {
                        write!(
                            f,
                            "service {service} fails through its VIP on {holder} although its \
                             servers are healthy ({seen})"
                        )
                    }
                    (Some(Doubt::Disputed), _) => {
                        write!(
                            f,
                            "service {service} fails through its VIP for some probers only ({seen})"
                        )
                    }
                    (Some(Doubt::ClientsServed), _) => {
                        write!(
                            f,
                            "service {service} serves clients through {holder}, but not its VIP \
                             probe ({seen})"
                        )
                    }
                    (Some(Doubt::NeverPassed), _) => {
                        write!(
                            f,
                            "service {service} has never passed its probe through the VIP on \
                             {holder} ({seen})"
                        )
                    }
                }
            }
            Self::Suspected { director, vip, service } => {
                write!(
                    f,
                    "{director} is presumed unable to forward VIP group {vip}, because service \
                     {service} failed through it"
                )
            }
        }
    }
}

impl Problem for VipProbeProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::Fails { doubt: None, .. } => "vip_probe_failed",
            Self::Fails { doubt: Some(Doubt::Disputed), .. } => "vip_probe_disputed",
            Self::Fails { doubt: Some(Doubt::ClientsServed), .. } => "vip_probe_blocked",
            Self::Fails { doubt: Some(Doubt::NeverPassed), .. } => "vip_probe_never_passed",
            Self::Suspected { .. } => "director_suspected",
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::Fails { doubt: None, .. } => Severity::Critical,
            Self::Fails { doubt: Some(Doubt::ClientsServed), passed_before: false, .. } => {
                Severity::Info
            }
            Self::Fails { .. } | Self::Suspected { .. } => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        match self {
            Self::Fails { service, .. } => Subject::Service(service.clone()),
            Self::Suspected { vip, .. } => Subject::Vip(vip.clone()),
        }
    }

    fn fix(&self) -> String {
        match self {
            Self::Fails { doubt: None, failure, .. } if failure.layer == Some(Layer::Servers) => {
                "repair the servers, and give the service a check of this port".to_owned()
            }
            Self::Fails { doubt: None, holder, .. } => {
                format!(
                    "run `lvs-agent verify`, and check the firewall and routes of {holder} and of \
                     the servers"
                )
            }
            Self::Fails { doubt: Some(Doubt::Disputed), prober, .. } => {
                format!("check the firewall and routes between {prober} and the VIP")
            }
            Self::Fails { doubt: Some(Doubt::ClientsServed), failure, .. } => {
                format!(
                    "allow {} as a client, or set `vip_probe = false` for the service",
                    failure.source
                )
            }
            Self::Fails { doubt: Some(Doubt::NeverPassed), .. } => {
                "run `lvs-agent verify`; if clients are served, set `vip_probe = false` for the \
                 service"
                    .to_owned()
            }
            Self::Suspected { director, vip, .. } => {
                format!(
                    "repair {director}, then test it with `lvs-agent switchover {vip} --to \
                     {director}`, or run `lvs-agent restart` there"
                )
            }
        }
    }

    fn node(&self) -> Option<NodeName> {
        match self {
            Self::Fails { doubt: Some(Doubt::Disputed), prober, .. } => Some(prober.clone()),
            Self::Fails { holder, failure, .. } => {
                (failure.layer != Some(Layer::Servers)).then(|| holder.clone())
            }
            Self::Suspected { director, .. } => Some(director.clone()),
        }
    }

    fn since_unix_ms(&self) -> Option<u64> {
        if let Self::Fails { failure, .. } = self { Some(failure.since_unix_ms) } else { None }
    }
}

pub(super) fn problems(state: &ClusterState, view: &ClusterView) -> Vec<VipProbeProblem> {
    let mut problems = Vec::new();
    if !is_quiet(view) {
        let rosters = Rosters::of(&state.rules);
        let outcomes = Outcomes::new(state, view, &rosters);
        problems.extend(
            outcomes
                .suspect_services()
                .into_iter()
                .filter_map(|service| problem(service, outcomes.of(service))),
        );
    }
    for (director, peer) in
        view.nodes.iter().filter(|(node, peer)| peer.live && state.is_director(node))
    {
        let lost = peer.vip_probes.suspicions.iter().filter(|(vip, _)| !view.holds(director, vip));
        problems.extend(lost.map(|(vip, suspicion)| VipProbeProblem::Suspected {
            director: director.clone(),
            vip: vip.clone(),
            service: suspicion.service.clone(),
        }));
    }
    problems
}

fn problem(service: &Service, outcome: Outcome<'_>) -> Option<VipProbeProblem> {
    let (ConfirmedFailure { holder, prober, failure, passed_before, .. }, doubt) = match outcome {
        Outcome::Failing(trouble) => (trouble, None),
        Outcome::Doubtful(trouble, doubt) => (trouble, Some(doubt)),
        Outcome::Passing(_) | Outcome::Unable(..) | Outcome::Unknown => return None,
    };
    let (service, holder, prober) = (service.name.clone(), holder.clone(), prober.clone());
    Some(VipProbeProblem::Fails {
        service,
        holder,
        prober,
        failure: failure.clone(),
        doubt,
        passed_before,
    })
}

/// Fills in the result of each listed service.
pub(super) fn add_results(input: &StatusInput<'_>, services: &mut [ServiceStatus]) {
    let rosters = Rosters::of(&input.state.rules);
    let outcomes = Outcomes::new(input.state, input.view, &rosters);
    for listed in services {
        listed.vip_probe =
            input.state.rules.services.get(&listed.name).map(|service| result(&outcomes, service));
    }
}

fn result(outcomes: &Outcomes<'_>, service: &Shared<Service>) -> VipProbeStatus {
    let status = |state, probers: &[&NodeName], reason| VipProbeStatus {
        state,
        probers: probers.iter().copied().cloned().collect(),
        reason,
    };
    match (outcomes.unprobed(service, ProbeMode::Continuous), outcomes.of(service)) {
        (Some(why), _) => status(VipProbeState::Unprobed, &[], Some(why.to_string())),
        (None, Outcome::Unable(prober, obstacle)) => {
            status(VipProbeState::Unprobed, &[], Some(format!("{prober} {obstacle}")))
        }
        (None, Outcome::Passing(probers)) => status(VipProbeState::Passing, &probers, None),
        (None, Outcome::Failing(trouble)) => {
            status(VipProbeState::Failing, &[trouble.prober], Some(trouble.failure.to_string()))
        }
        (None, Outcome::Doubtful(trouble, _)) => {
            status(VipProbeState::Doubtful, &[trouble.prober], Some(trouble.failure.to_string()))
        }
        (None, Outcome::Unknown) => status(VipProbeState::Unknown, &[], None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{failure, healthy, node, reports};
    use lvs_model::{Clients, HolderEvidence, Suspicion, WorkingShare, state::fixture::name};

    fn listed(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        problems(state, view)
            .iter()
            .map(|problem| {
                format!("{} {} {}", problem.severity(), problem.code(), problem.node().unwrap())
            })
            .collect()
    }

    #[test]
    fn failure_is_critical_unless_clients_are_served() {
        let (state, mut view) = healthy();
        reports(&state, &mut view, "d2", None);
        assert_eq!(listed(&state, &view), [""; 0]);
        reports(&state, &mut view, "d2", Some(failure(Layer::Forwarding)));
        assert_eq!(listed(&state, &view), ["critical vip_probe_failed d1"]);
        let served = HolderEvidence { clients: Clients::Served, ..HolderEvidence::default() };
        node(&mut view, "d1").vip_probes.evidence.insert(name("http"), served);
        assert_eq!(listed(&state, &view), ["warning vip_probe_blocked d1"]);
        reports(
            &state,
            &mut view,
            "d2",
            Some(ProbeFailure { passed_before: false, ..failure(Layer::Forwarding) }),
        );
        assert_eq!(listed(&state, &view), ["info vip_probe_blocked d1"]);
    }

    #[test]
    fn only_a_standby_is_listed_as_suspected() {
        let (state, mut view) = healthy();
        for director in ["d1", "d2"] {
            let suspicion = Suspicion {
                service: name("http"),
                working: WorkingShare::Nothing,
                yields: true,
                failed_retest: false,
            };
            node(&mut view, director).vip_probes.suspicions.insert(name("front"), suspicion);
        }
        assert_eq!(listed(&state, &view), ["warning director_suspected d2"]);
    }
}
