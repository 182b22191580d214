//! Warnings that a server's verdict does not show: certificates that expire, NAT responses that
//! bypass the director, programs that listen on the wrong addresses, and checks that no node can
//! run.

use super::StatusInput;
use lvs_model::{
    Check, CheckKind, Code, Fault, ForwardMethod, NodeName, RETURN_PATH_SOURCE, Service,
    ServiceName, Severity, Subject,
    check::steps::{Step, Transport},
    state::{Target, Verdict, join_abbreviated},
    verdict::{
        CertificateExpiry, HealthState, Listening, Notes, Observation, ObserverReport,
        fingerprint_or_zero,
    },
};
use lvs_reconcile::takes_new;
use std::{cell::LazyCell, collections::BTreeMap, net::IpAddr};

/// Maximum number of lines.
const MAX_LINES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Note {
    Certificate(CertificateExpiry),
    /// With the source of the probe.
    NoReturnPath(IpAddr),
}

/// One fault per service and kind of warning, from the observers' reports.
pub(super) fn faults(input: &StatusInput<'_>) -> Vec<Fault> {
    let all_reports = input.view.observer_reports();
    let mut found = BTreeMap::<(&ServiceName, Note), Vec<&str>>::new();
    for service in input.state.rules.services.values().map(|service| &**service) {
        // Clients see the certificate of the service's own port.
        let watches_expiry = service.all_checks().any(|check| {
            check.kind.tls().is_some_and(|tls| tls.expiry.is_some() || check.port.is_none())
        });
        let is_translated =
            service.servers.values().any(|server| server.forward == ForwardMethod::Nat);
        if !watches_expiry && !is_translated {
            continue;
        }
        // Only the VIP's holder can see whether responses return.
        let can_report = |node: &NodeName| watches_expiry || input.view.holds(node, &service.vip);
        let reports = all_reports.iter().filter(|(node, report)| report.live && can_report(node));
        let (directors, others): (Vec<_>, Vec<_>) =
            reports.partition(|(node, _)| input.state.is_director(node));
        for server in service.servers.values() {
            let target = Target::for_server(service, server);
            let fingerprint = LazyCell::new(|| fingerprint_or_zero(service, server));
            // Other members count only for a server that no director can check.
            let has_result = |report: &ObserverReport<'_>| {
                let observed = report.observation(&target, *fingerprint);
                observed.is_some_and(|observed| observed.state != HealthState::Unable)
            };
            let is_up_to_others =
                others.iter().any(|(_, report)| report.observations.contains_key(&target))
                    && !directors.iter().any(|(_, report)| has_result(report));
            let reports = if is_up_to_others { &others } else { &directors };
            let observed =
                reports.iter().filter_map(|(_, report)| report.observations.get(&target));
            let observed: Vec<&Observation> =
                observed.filter(|observed| observed.fingerprint == *fingerprint).collect();
            let notes = observed
                .iter()
                .map(|observed| observed.reason.notes())
                .fold(Notes::default(), Notes::merge);
            let certificate = notes.certificate.filter(|_| watches_expiry).map(Note::Certificate);
            let (v4, v6) = RETURN_PATH_SOURCE;
            let source = if server.address.is_ipv4() { v4.into() } else { v6.into() };
            let return_path =
                (notes.no_return_path && !is_up_to_others).then_some(Note::NoReturnPath(source));
            for note in certificate.into_iter().chain(return_path) {
                found.entry((&service.name, note)).or_default().push(server.name.as_str());
            }
        }
    }
    let more = found.len().saturating_sub(MAX_LINES);
    let mut faults = Vec::new();
    for ((service, note), servers) in found.into_iter().take(MAX_LINES) {
        faults.push(match note {
            Note::Certificate(end) => certificate(service, &join_abbreviated(&servers), end),
            Note::NoReturnPath(source) => {
                no_return_path(service, &join_abbreviated(&servers), source)
            }
        });
    }
    if more > 0 {
        let message = format!("{more} more groups of servers have similar problems");
        let fix = "see the votes in `lvs-agent status --json`";
        faults.push(Fault::warning(Code::MoreServerWarnings, Subject::Cluster, message, fix));
    }
    faults.extend(unchecked(input));
    faults.extend(wrong_addresses(input));
    faults.extend(passing_in_silence(input));
    faults
}

fn certificate(service: &ServiceName, servers: &str, end: CertificateExpiry) -> Fault {
    let (severity, effect) = match end {
        CertificateExpiry::Invalid => (Severity::Critical, " may fail for TLS clients"),
        CertificateExpiry::InDays(_) => (Severity::Warning, ""),
    };
    let message = format!("service {service}{effect}: the certificate of {servers} {end}");
    let subject = Subject::Service(service.clone());
    Fault::new(severity, Code::ServerCertificateExpiring, subject, message, "renew it")
}

fn no_return_path(service: &ServiceName, servers: &str, source: IpAddr) -> Fault {
    let message = format!(
        "service {service} fails for clients on other networks: responses from {servers} do not \
         return through the director (probed from {source})"
    );
    let fix = format!(
        "route their responses through the VIP group's address, and admit {source} in their \
         firewalls; or set `in_path = false` in the check"
    );
    Fault::critical(Code::NatNoReturnPath, Subject::Service(service.clone()), message, fix)
        .into_transient()
}

fn wrong_address(service: &ServiceName, servers: &str, listening: Listening) -> Fault {
    let (effect, fix) = if listening == Listening::OnlyVip {
        let fix = "make it listen on the server's own address too, or on all addresses; a check \
                   of the VIP would test the load balancer instead";
        ("cannot use", fix)
    } else {
        let fix = "make it listen on the VIP too, or on all addresses; if a firewall rule \
                   redirects the clients to it, set `in_path = false` in the check";
        ("fails for the clients of", fix)
    };
    let message = format!("service {service} {effect} {servers}: the program there {listening}");
    Fault::warning(Code::ServerNotListening, Subject::Service(service.clone()), message, fix)
        .into_transient()
}

/// The servers whose own agents find them on the wrong addresses, where that explains a fault.
fn wrong_addresses(input: &StatusInput<'_>) -> Vec<Fault> {
    let mut found = BTreeMap::<(&ServiceName, Listening), Vec<&Target>>::new();
    for (node, report) in input.view.observer_reports().into_iter().filter(|(_, of)| of.live) {
        for (target, observed) in report.observations {
            let Some(listening) = observed.reason.notes().listening else { continue };
            let Some((service, server)) = input.state.rules.server(target) else { continue };
            if input.state.node_of(server).is_some_and(|own| own.name == *node)
                && observed.fingerprint == fingerprint_or_zero(service, server)
            {
                found.entry((&target.service, listening)).or_default().push(target);
            }
        }
    }
    let warning = |((name, listening), mut targets): ((&ServiceName, Listening), Vec<&Target>)| {
        let service = input.state.rules.services.get(name)?;
        // If no server has a socket, they probably publish the port in another way.
        let with_agents = service.servers.values().filter(|server| !server.agentless);
        if listening == Listening::Nowhere && targets.len() == with_agents.count() {
            return None;
        }
        let harmful = if listening == Listening::OnlyVip { Verdict::Down } else { Verdict::Up };
        targets.retain(|target| {
            input.state.verdicts.get(*target).is_some_and(|(verdict, _)| *verdict == harmful)
                && takes_new(input.state, target, &service.servers[&target.server])
        });
        let servers: Vec<_> = targets.iter().map(|target| &target.server).collect();
        (!servers.is_empty()).then(|| wrong_address(name, &join_abbreviated(&servers), listening))
    };
    found.into_iter().filter_map(warning).take(MAX_LINES).collect()
}

/// The agentless servers whose checks all pass without any reply.
fn passing_in_silence(input: &StatusInput<'_>) -> Vec<Fault> {
    let is_reply = |step: &Step| matches!(step, Step::Expect { .. } | Step::ExpectBytes(_));
    let needs_no_reply = |check: &Check| {
        matches!(&check.kind, CheckKind::Steps(udp)
            if udp.transport == Transport::Udp && !udp.steps.iter().any(is_reply))
    };
    let of_service = |service: &Service| {
        let servers = service
            .checked_servers()
            .filter(|server| server.agentless && service.checks_of(server).all(needs_no_reply));
        let names: Vec<_> = servers.map(|server| &server.name).collect();
        if names.is_empty() {
            return None;
        }
        let message = format!(
            "service {}: {} would keep getting clients for a minute or more after a loss of \
             power: its UDP check expects no reply",
            service.name,
            join_abbreviated(&names)
        );
        let subject = Subject::Service(service.name.clone());
        let fix = "add a check of type \"ping\"";
        Some(Fault::info(Code::CheckPassesInSilence, subject, message, fix))
    };
    let services = input.state.rules.services.values();
    services.filter_map(|service| of_service(service)).take(MAX_LINES).collect()
}

/// The servers whose checkers all abstain, as when a file is refused. They keep their last verdict.
fn unchecked(input: &StatusInput<'_>) -> Vec<Fault> {
    let all_reports = input.view.observer_reports();
    let reports = || all_reports.values().filter(|report| report.live);
    let abstentions: BTreeMap<&Target, &Observation> = reports()
        .flat_map(|report| report.observations.iter())
        .filter(|(_, observed)| observed.state == HealthState::Unable)
        .collect();
    let mut found = BTreeMap::<&ServiceName, (Vec<&str>, &Observation)>::new();
    for (target, abstention) in abstentions {
        let Some((service, server)) = input.state.rules.server(target) else { continue };
        let fingerprint = fingerprint_or_zero(service, server);
        let mut results = reports().filter_map(|report| report.observation(target, fingerprint));
        if abstention.fingerprint == fingerprint
            && results.all(|observed| observed.state == HealthState::Unable)
        {
            let (servers, _) = found.entry(&service.name).or_insert((Vec::new(), abstention));
            servers.push(server.name.as_str());
        }
    }
    let warning = |(service, (servers, observed)): (&ServiceName, (Vec<&str>, &Observation))| {
        let message = format!(
            "service {service}: a failure of {} would go unnoticed: no node can run the check ({})",
            join_abbreviated(&servers),
            observed.reason
        );
        let fix = "correct that on the checkers, or change the check";
        Fault::warning(Code::CheckCannotRun, Subject::Service(service.clone()), message, fix)
            .into_transient()
    };
    found.into_iter().take(MAX_LINES).map(warning).collect()
}
