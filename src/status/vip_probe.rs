//! Derives the conditions and per-service results of VIP probes from the gossip view.

use super::StatusInput;
use lvs_api::status::{ServiceStatus, VipProbeState, VipProbeStatus};
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_model::{
    Code, Fault, Layer, NodeName, ProbeFailure, ProbeObstacle, ServerName, Service, ServiceName,
    Severity, Subject, VipName,
    shared::Shared,
    state::{ClusterState, join_abbreviated},
};
use lvs_probes::{
    ConfirmedFailure, Doubt, Outcome, Outcomes, ProbeMode, Rosters, Unprobed, is_absent_prober,
    is_quiet, may_probe,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

pub(super) fn faults(state: &ClusterState, view: &ClusterView) -> Vec<Fault> {
    let mut faults = Vec::new();
    let is_absent = |node| is_absent_prober(node, view);
    let has_obstacles = view.nodes.values().any(|peer| !peer.vip_probes.obstacles.is_empty());
    if !is_quiet(view) || has_obstacles || state.nodes.values().any(is_absent) {
        let rosters = Rosters::from_rules(&state.rules);
        let outcomes = Outcomes::new(state, view, &rosters);
        faults.extend(
            outcomes
                .suspect_services()
                .into_iter()
                .filter_map(|service| failing(&service.name, outcomes.for_service(service))),
        );
        faults.extend(unprobed(state, view, &outcomes));
    }
    for (director, peer) in
        view.nodes.iter().filter(|(node, peer)| peer.live && state.is_director(node))
    {
        let lost = peer.vip_probes.suspicions.iter().filter(|(vip, _)| !view.holds(director, vip));
        faults.extend(lost.map(|(vip, suspicion)| suspected(director, vip, &suspicion.service)));
        for (name, servers) in &peer.vip_probes.serving {
            let Some(service) = state.rules.services.get(name) else { continue };
            let source = check_source(state, peer, director, service, servers);
            faults.extend(source.map(|source| check_blocked(director, source, name, servers)));
        }
    }
    faults.extend(partial(state, view));
    faults
}

/// A standby director lost its VIP because a probe failed.
fn suspected(director: &NodeName, vip: &VipName, service: &ServiceName) -> Fault {
    let message = format!(
        "{director} is presumed unable to forward VIP group {vip}, because service {service} \
         failed through it"
    );
    let fix = format!(
        "repair {director}, then test it with `lvs-agent switchover {vip} --to {director}`, or \
         run `lvs-agent restart` there"
    );
    Fault::warning(Code::DirectorSuspected, Subject::Vip(vip.clone()), message, fix)
        .on_node(director.clone())
}

/// The address from which a director checks the first of these servers.
fn check_source(
    state: &ClusterState,
    peer: &NodeView,
    director: &NodeName,
    service: &Service,
    servers: &BTreeSet<ServerName>,
) -> Option<IpAddr> {
    let server = service.servers.get(servers.first()?)?;
    let bind = service.checks_of(server).find_map(|check| check.source.bind);
    let lan = peer.neighbours.lans.values().find(|lan| lan.contains(server.address));
    let mut own = peer.network.iter().flat_map(|network| &network.addresses).copied();
    let chosen = own.find(|own| match bind {
        Some(bind) => bind.matches(*own),
        None => {
            own.is_ipv4() == server.address.is_ipv4() && lan.is_some_and(|lan| lan.contains(*own))
        }
    });
    chosen.or_else(|| Some(state.nodes.get(director)?.addr.ip()))
}

/// Servers count as up although a director's checks cannot connect to them.
fn check_blocked(
    director: &NodeName,
    source: IpAddr,
    service: &ServiceName,
    servers: &BTreeSet<ServerName>,
) -> Fault {
    let message = format!(
        "service {service} serves clients on {}, but the health checks of {director} cannot \
         connect there from {source}",
        join_abbreviated(&Vec::from_iter(servers))
    );
    let fix = "exempt the checkers from the servers' firewall and rate limits, or raise the \
               check's `interval`; `ip route get SERVER` on that director must not give a VIP as \
               the source";
    Fault::warning(Code::CheckBlocked, Subject::Service(service.clone()), message, fix)
        .on_node(director.clone())
}

/// Probes pass, but many only on a retry.
fn fails_in_part(service: &ServiceName, prober: &NodeName, failure: &ProbeFailure) -> Fault {
    let message = format!(
        "service {service} fails for some connections through its VIP, although its servers pass \
         their checks (from {prober} at {}, {failure})",
        failure.source
    );
    let fix = "find the server that treats the VIP differently from its own address, in its \
               listening addresses, virtual hosts or firewall: `drain` one at a time";
    Fault::warning(Code::VipProbePartial, Subject::Service(service.clone()), message, fix)
        .since(failure.since_unix_ms)
}

/// One fault for each service that fails in part. Its real servers cannot probe it.
fn partial(state: &ClusterState, view: &ClusterView) -> Vec<Fault> {
    let mut found = BTreeMap::new();
    for (prober, peer) in view.nodes.iter().filter(|(_, peer)| peer.live) {
        for (name, failure) in &peer.vip_probes.partial {
            let both = state.nodes.get(prober).zip(state.rules.services.get(name));
            if both.is_some_and(|(node, service)| may_probe(state, node, service)) {
                found.entry(name).or_insert_with(|| fails_in_part(name, prober, failure));
            }
        }
    }
    found.into_values().collect()
}

/// One fault for each group whose services have lost their probers. A service that never had one
/// has lost nothing.
fn unprobed(state: &ClusterState, view: &ClusterView, outcomes: &Outcomes<'_>) -> Vec<Fault> {
    let absent = state.nodes.values().filter(|node| is_absent_prober(node, view));
    let absent: Vec<_> = absent.collect();
    let lost_prober = |service: &Shared<Service>| {
        let is_unable = match outcomes.for_service(service) {
            Outcome::Unable(prober, obstacle) => {
                let cannot_hold = view.nodes.get(prober)?.hold_blockers.contains_key(&service.vip);
                if obstacle == ProbeObstacle::NoBypass
                    || (obstacle == ProbeObstacle::NoRoute && cannot_hold)
                {
                    return Some(prober.clone());
                }
                obstacle != ProbeObstacle::UnusedPort
            }
            Outcome::Unknown => false,
            Outcome::Passing(_) | Outcome::Failing(_) | Outcome::Doubtful(..) => return None,
        };
        let holder = outcomes.holder(&service.vip)?.node;
        let prober =
            absent.iter().find(|node| node.name != *holder && may_probe(state, node, service))?;
        (is_unable || outcomes.unprobed(service, ProbeMode::Continuous) == Some(Unprobed::NoProber))
            .then(|| prober.name.clone())
    };
    let mut groups = BTreeMap::new();
    for service in state.rules.services.values() {
        if let Some(prober) = lost_prober(service) {
            groups.entry(&service.vip).or_insert((prober, Vec::new())).1.push(service.name.clone());
        }
    }
    let mut faults = Vec::new();
    for (vip, (prober, services)) in groups {
        let message = format!(
            "a forwarding fault of VIP {vip} would go unnoticed: only {prober} could probe {} \
             through it",
            join_abbreviated(&services)
        );
        let fix = format!("repair {prober}, or add a member that is not one of the servers");
        let fault = Fault::warning(Code::ServiceUnprobed, Subject::Vip(vip.clone()), message, fix);
        faults.push(fault.on_node(prober).into_transient());
    }
    faults
}

/// The fault of a service whose probe fails. Unless there is a doubt, its clients fail too.
fn failing(service: &ServiceName, outcome: Outcome<'_>) -> Option<Fault> {
    let (ConfirmedFailure { holder, prober, failure, passed_before, .. }, doubt) = match outcome {
        Outcome::Failing(trouble) => (trouble, None),
        Outcome::Doubtful(trouble, doubt) => (trouble, Some(doubt)),
        Outcome::Passing(_) | Outcome::Unable(..) | Outcome::Unknown => return None,
    };
    let is_on_servers = failure.layer == Some(Layer::Servers);
    let fault = |severity, code, what: &str, fix: &str| Fault {
        node: (!is_on_servers).then(|| holder.clone()),
        since_unix_ms: Some(failure.since_unix_ms),
        ..Fault::new(
            severity,
            code,
            Subject::Service(service.clone()),
            format!("service {service} {what} (from {prober} at {}, {failure})", failure.source),
            fix,
        )
    };
    let blocked = |severity, what: &str| {
        let fix = format!(
            "allow {} as a client without a limit, or set `vip_probe = false` for the service",
            failure.source
        );
        fault(severity, Code::VipProbeBlocked, what, &fix)
    };
    Some(match doubt {
        None if is_on_servers => {
            let what = "fails through its VIP, and so do its servers directly";
            let fix = "repair the servers, and give the service a check of this port";
            fault(Severity::Critical, Code::VipProbeFailed, what, fix)
        }
        None => {
            let what =
                format!("fails through its VIP on {holder} although its servers are healthy");
            let fix = format!(
                "run `lvs-agent verify`, and check the firewall and routes of {holder} and of the \
                 servers"
            );
            fault(Severity::Critical, Code::VipProbeFailed, &what, &fix)
        }
        Some(Doubt::Disputed) => {
            let what = "fails through its VIP for some probers only";
            let fix = format!("check the firewall and routes between {prober} and the VIP");
            fault(Severity::Warning, Code::VipProbeBlocked, what, &fix).on_node(prober.clone())
        }
        Some(Doubt::ClientsServed) => {
            let severity = if passed_before { Severity::Warning } else { Severity::Info };
            let what = format!("serves clients through {holder}, but not its VIP probe");
            blocked(severity, &what)
        }
        Some(Doubt::TurnedAway) => {
            let what =
                format!("responds through {holder}, but its servers limit or refuse its VIP probe");
            blocked(Severity::Warning, &what)
        }
        Some(Doubt::NeverPassed) => {
            let what = format!("has never passed its probe through the VIP on {holder}");
            let fix = "run `lvs-agent verify`; if clients are served, set `vip_probe = false` for \
                       the service";
            fault(Severity::Warning, Code::VipProbeBlocked, &what, fix)
        }
    })
}

/// Fills in the result of each listed service.
pub(super) fn add_results(input: &StatusInput<'_>, services: &mut [ServiceStatus]) {
    let rosters = Rosters::from_rules(&input.state.rules);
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
    match (outcomes.unprobed(service, ProbeMode::Continuous), outcomes.for_service(service)) {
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
    use lvs_model::{Clients, HolderEvidence, Suspicion, WorkingShare, state::fixture::name};
    use lvs_probes::fixture::{failure, healthy, node, reports};

    fn listed(state: &ClusterState, view: &ClusterView) -> Vec<String> {
        faults(state, view)
            .iter()
            .map(|problem| {
                format!("{} {} {}", problem.severity, problem.code, problem.node.as_ref().unwrap())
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
    fn warnings_name_the_source_of_the_probe() {
        let (state, mut view) = healthy();
        let never_passed = ProbeFailure { passed_before: false, ..failure(Layer::Forwarding) };
        reports(&state, &mut view, "d2", Some(never_passed));
        node(&mut view, "d1").vip_probes.serving.insert(name("http"), [name("r1")].into());
        assert_eq!(
            listed(&state, &view),
            ["warning vip_probe_blocked d1", "warning check_blocked d1"]
        );
        for (fault, source) in faults(&state, &view).iter().zip(["192.0.2.12", "192.0.2.11"]) {
            assert!(fault.message.contains(source), "{}", fault.message);
        }
    }

    #[test]
    fn only_a_lost_prober_leaves_a_service_unprobed() {
        let (mut state, mut view) = healthy();
        node(&mut view, "d2").live = false;
        assert_eq!(listed(&state, &view), ["warning service_unprobed d2"]);
        let mut off = state.clone();
        lvs_model::state::fixture::service(&mut off.rules).no_vip_probe = true;
        assert_eq!(listed(&off, &view), [""; 0]);
        state.nodes.remove(&name("d2"));
        node(&mut view, "r2").live = false;
        assert_eq!(listed(&state, &view), [""; 0], "its own servers never probed it");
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
