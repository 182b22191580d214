//! Warnings about servers that are up: certificates that expire within their check's `expiry`, and
//! NAT responses that bypass the director.

use super::StatusInput;
use lvs_model::{ForwardMethod, NodeName, Problem, ServiceName, Severity, Subject, state::{Target, listed}, verdict::{CertificateEnd, Notes, Observation, ObserverReport, asked_if_checked}};
use std::{cell::LazyCell, collections::BTreeMap, time::Duration};

/// Maximum number of lines.
const LINES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Note {
    Certificate(CertificateEnd),
    NoWayBack,
}

/// One problem per service and kind of warning, from the observers' reports.
pub(super) fn problems(sources: &StatusInput<'_>) -> Vec<NotedProblem> {
    let heard = sources.view.observer_reports();
    let mut found = BTreeMap::<(&ServiceName, Note), Vec<&str>>::new();
    for service in sources.state.rules.services.values().map(|service| &**service) {
        let has_expiry = service.all_checks().filter_map(|check| check.kind.tls()).any(|tls| tls.expiry.is_some());
        let is_translated = service.servers.values().any(|server| server.forward == ForwardMethod::Nat);
        if !has_expiry && !is_translated {
            continue;
        }
        // Only the VIP's holder can see whether responses return.
        let can_tell = |node: &NodeName| has_expiry || sources.view.holds(node, &service.vip);
        let reports = heard.iter().filter(|(node, report)| report.live && can_tell(node));
        let reports: Vec<&ObserverReport<'_>> = reports.map(|(_, report)| report).collect();
        for server in service.servers.values() {
            let target = Target { service: service.name.clone(), server: server.name.clone() };
            let asked = LazyCell::new(|| asked_if_checked(service, server));
            let said = reports.iter().filter_map(|report| report.observations.get(&target));
            let said: Vec<&Observation> = said.filter(|said| said.fingerprint == *asked).collect();
            let notes = said.iter().map(|said| said.reason.notes()).fold(Notes::default(), Notes::merge);
            let certificate = notes.certificate.filter(|_| has_expiry).map(Note::Certificate);
            let way_back = notes.no_return_path.then_some(Note::NoWayBack);
            for note in certificate.into_iter().chain(way_back) {
                found.entry((&service.name, note)).or_default().push(server.name.as_str());
            }
        }
    }
    let more = found.len().saturating_sub(LINES);
    let named = found.into_iter().take(LINES).map(|((service, note), servers)| {
        let (service, servers) = (service.clone(), listed(&servers));
        match note {
            Note::Certificate(end) => NotedProblem::Certificate { service, servers, end },
            Note::NoWayBack => NotedProblem::NoReturnPath { service, servers },
        }
    });
    named.chain((more > 0).then_some(NotedProblem::More(more))).collect()
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum NotedProblem {
    #[error("service {service}: the certificate of {servers} {end}")]
    Certificate { service: ServiceName, servers: String, end: CertificateEnd },
    #[error("service {service}: responses from {servers} to other networks do not return through the director")]
    NoReturnPath { service: ServiceName, servers: String },
    #[error("{0} more groups of servers have similar problems")]
    More(usize),
}

impl Problem for NotedProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::Certificate { .. } => "server_certificate_expiring",
            Self::NoReturnPath { .. } => "nat_no_return_path",
            Self::More(_) => "more_server_warnings",
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::Certificate { end: CertificateEnd::Invalid, .. } | Self::NoReturnPath { .. } => Severity::Critical,
            Self::Certificate { .. } | Self::More(_) => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        match self {
            Self::Certificate { service, .. } | Self::NoReturnPath { service, .. } => Subject::Service(service.clone()),
            Self::More(_) => Subject::Cluster,
        }
    }

    fn fix(&self) -> String {
        match self {
            Self::Certificate { .. } => "renew it",
            Self::NoReturnPath { .. } => {
                "route their responses through the VIP group's address, or set `in_path = false` in the check if clients are served anyway"
            }
            Self::More(_) => "see the votes in `lvs-agent status --json`",
        }
        .to_owned()
    }

    fn grace(&self) -> Duration {
        // Servers need a moment to follow a failover or an `apply`.
        if matches!(self, Self::NoReturnPath { .. }) { Duration::from_secs(3) } else { Duration::ZERO }
    }
}
