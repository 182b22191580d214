//! Problems of services and their servers, derived from the decisions on each pool.

use super::LONGEST_GRACE;
use crate::StatusInput;
use crate::down_cause::{cause_first, down_cause};
use lvs_dataplane::reconcile::{Decision, OutReason, Presence};
use lvs_model::{
    Code, Problem, ServerName, Service, ServiceName, Severity, Subject,
    state::{ClusterState, FailureKind, Target, Verdict, join_abbreviated},
    verdict::{Ballot, HealthState, current_down_reason, second_opinion},
};
use std::time::Duration;

/// Each kind of problem names at most this many services or servers, and counts the rest.
const NAMED: usize = 20;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ServiceProblem {
    #[error("service {service} is down: it has no healthy server{outcome}")]
    NoHealthyServer { service: ServiceName, outcome: Outcome },
    #[error("service {0} is down: no server in rotation until the first health check results")]
    Starting(ServiceName),
    #[error(
        "service {service} fails for some clients: `floor` keeps {} in rotation although down",
        names(servers)
    )]
    DeadServersKept { service: ServiceName, servers: Vec<ServerName> },
    #[error(
        "service {service} {}: {} of its servers {} in rotation ({votes})",
        if *are_slow { "is slow" } else { "may fail for most clients" },
        servers,
        if *are_slow { "respond late, and stay" } else { "fail their check together, but stay" }
    )]
    FailsOpen { service: ServiceName, servers: usize, are_slow: bool, votes: String },
    #[error(
        "service {service} may use the wrong primary: {other} claims the role too, and clients \
         stay on {first}"
    )]
    RoleConflict { service: ServiceName, first: ServerName, other: ServerName },
    #[error("service {service}: {shortfall}")]
    BelowQuorum { service: ServiceName, shortfall: String },
    #[error("{0} more services have no healthy server")]
    MoreServicesDown(usize),
    #[error("{0} more services are below their `quorum`")]
    MoreBelowQuorum(usize),
    #[error("server {target} is down ({votes})")]
    ServerDown { target: Target, votes: String, since_unix_ms: u64 },
    #[error("{0} more servers are down")]
    MoreServersDown(usize),
}

/// The effect on clients of a service without a healthy server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Outcome {
    #[error(", and none in rotation")]
    EmptyPool,
    #[error("; `floor` keeps a failed one in rotation")]
    DeadServer,
    #[error("; `fail_open` keeps {0} failed ones in rotation")]
    Spread(usize),
    #[error("; the sorry server is active")]
    SorryServer,
    #[error(", according to the checkers that are reachable")]
    Unconfirmed,
}

fn names(servers: &[ServerName]) -> String {
    join_abbreviated(&servers.iter().map(ServerName::as_str).collect::<Vec<_>>())
}

impl Problem for ServiceProblem {
    fn code(&self) -> Code {
        match self {
            Self::NoHealthyServer { .. } | Self::MoreServicesDown(_) => Code::ServiceDown,
            Self::Starting(_) => Code::ServiceStarting,
            Self::DeadServersKept { .. } => Code::DeadServerInPool,
            Self::RoleConflict { .. } => Code::ServiceRoleConflict,
            Self::FailsOpen { .. } => Code::ServiceFailsOpen,
            Self::BelowQuorum { .. } | Self::MoreBelowQuorum(_) => Code::ServiceBelowQuorum,
            Self::ServerDown { .. } | Self::MoreServersDown(_) => Code::ServerDown,
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::NoHealthyServer { .. }
            | Self::MoreServicesDown(_)
            | Self::Starting(_)
            | Self::FailsOpen { are_slow: false, .. }
            | Self::RoleConflict { .. }
            | Self::DeadServersKept { .. } => Severity::Critical,
            Self::BelowQuorum { .. }
            | Self::FailsOpen { are_slow: true, .. }
            | Self::MoreBelowQuorum(_)
            | Self::ServerDown { .. }
            | Self::MoreServersDown(_) => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        match self {
            Self::NoHealthyServer { service, .. }
            | Self::Starting(service)
            | Self::DeadServersKept { service, .. }
            | Self::FailsOpen { service, .. }
            | Self::RoleConflict { service, .. }
            | Self::BelowQuorum { service, .. } => Subject::Service(service.clone()),
            Self::ServerDown { target, .. } => {
                Subject::Server(target.service.clone(), target.server.clone())
            }
            Self::MoreServicesDown(_) | Self::MoreBelowQuorum(_) | Self::MoreServersDown(_) => {
                Subject::Cluster
            }
        }
    }

    fn fix(&self) -> String {
        match (self, self.subject()) {
            (Self::DeadServersKept { .. }, _) => {
                "repair or disable them, or lower `floor`".to_owned()
            }
            (Self::RoleConflict { .. }, _) => {
                "demote or disable all but one; if several may pass the check, remove its \
                 `selects_role`"
                    .to_owned()
            }
            (Self::FailsOpen { are_slow: true, .. }, _) => {
                "add servers or find what slows them; if this is their usual speed, raise the \
                 check's `timeout`"
                    .to_owned()
            }
            (Self::FailsOpen { are_slow: false, .. }, _) => {
                "repair what they share, or the check; `drain` takes a server out regardless"
                    .to_owned()
            }
            (_, Subject::Server(service, server)) => {
                format!("see `lvs-agent explain {service}/{server}`")
            }
            (_, Subject::Service(service)) => format!("see `lvs-agent status --service {service}`"),
            _ => "see `lvs-agent status`".to_owned(),
        }
    }

    fn since_unix_ms(&self) -> Option<u64> {
        match self {
            Self::ServerDown { since_unix_ms, .. } => {
                Some(*since_unix_ms).filter(|since| *since > 0)
            }
            _ => None,
        }
    }

    fn grace(&self) -> Duration {
        match self {
            Self::Starting(_) | Self::RoleConflict { .. } => LONGEST_GRACE,
            // A pool passes through this on its way to `service_down` and back.
            Self::FailsOpen { are_slow: false, .. } => Duration::from_secs(2),
            _ => Duration::ZERO,
        }
    }
}

/// Collects the problems of all pools.
#[derive(Debug, Default)]
pub(crate) struct PoolProblems {
    services: Vec<ServiceProblem>,
    more_services: usize,
    servers: Vec<ServiceProblem>,
    more_servers: usize,
}

impl PoolProblems {
    /// Evaluates one service from the decisions of the director that forwards it.
    pub(crate) fn add<'a>(
        &mut self,
        input: &StatusInput<'_>,
        service: &Service,
        decisions: &[Decision],
        ballots: impl Fn(&Target) -> Vec<Ballot<'a>>,
    ) {
        // The requested service is always named, never only counted.
        let is_requested = input.service == Some(&service.name);
        let problem = pool_problem(input, service, decisions).or_else(|| {
            // Without quorum the verdicts are frozen, but the votes are not.
            let mut pool = decisions.iter().filter(|decision| decision.takes_new());
            let is_down = !input.raft.quorum
                && pool.all(|Decision { target, .. }| {
                    let ballots = ballots(target);
                    is_voted_down(&ballots)
                        && !second_opinion::keeps_up(input.state, target, &ballots)
                });
            is_down.then(|| ServiceProblem::NoHealthyServer {
                service: service.name.clone(),
                outcome: Outcome::Unconfirmed,
            })
        });
        if let Some(problem) = problem {
            if is_requested || self.services.len() < NAMED {
                self.services.push(problem);
            } else {
                // A count has no grace period, so it leaves out services that are starting.
                self.more_services +=
                    usize::from(matches!(problem, ServiceProblem::NoHealthyServer { .. }));
            }
        }
        let limit = if is_requested { self.servers.len() + NAMED } else { NAMED };
        for Decision { target, presence, .. } in decisions {
            let Some((Verdict::Down, reason)) = input.state.verdicts.get(target) else { continue };
            // The service's condition covers the servers that `fail_open` keeps.
            if reason.is_standby() || matches!(presence, Presence::FailOpen { .. }) {
                continue;
            }
            // An administrator has taken it out of service, probably in order to stop it.
            if input.state.maintenance.get(target).is_some_and(|set| set.halt.is_some()) {
                continue;
            }
            if self.servers.len() < limit {
                let cause = down_cause(input.state, input.view, target);
                let votes = current_down_reason(reason, &ballots(target));
                let (target, votes) = (target.clone(), cause_first(cause.as_deref(), votes));
                self.servers.push(ServiceProblem::ServerDown {
                    target,
                    votes,
                    since_unix_ms: reason.since_unix_ms,
                });
            } else {
                self.more_servers += 1;
            }
        }
    }

    /// The problems of services, and those of single servers.
    pub(super) fn finish(
        mut self,
        state: &ClusterState,
    ) -> (Vec<ServiceProblem>, Vec<ServiceProblem>) {
        self.services.extend(
            (self.more_services > 0)
                .then_some(ServiceProblem::MoreServicesDown(self.more_services)),
        );
        let short = state
            .without_quorum
            .iter()
            .filter_map(|name| state.rules.services.get(name))
            .take(NAMED);
        self.services.extend(short.filter_map(|service| {
            Some(ServiceProblem::BelowQuorum {
                service: service.name.clone(),
                shortfall: state.quorum_text(service)?,
            })
        }));
        let more = state.without_quorum.len().saturating_sub(NAMED);
        self.services.extend((more > 0).then_some(ServiceProblem::MoreBelowQuorum(more)));
        self.servers.extend(
            (self.more_servers > 0).then_some(ServiceProblem::MoreServersDown(self.more_servers)),
        );
        (self.services, self.servers)
    }
}

/// Returns true if most of the reachable checkers report the server down.
fn is_voted_down(ballots: &[Ballot<'_>]) -> bool {
    let counted = || ballots.iter().filter(|ballot| ballot.reachable && ballot.counts());
    let results = counted().filter_map(|ballot| ballot.observation.as_ref());
    results.filter(|result| result.state == HealthState::Down).count() * 2 > counted().count()
}

/// The problem of a pool in which `fail_open` keeps servers. Slow servers still serve.
fn spread_problem(
    input: &StatusInput<'_>,
    service: &Service,
    decisions: &[Decision],
) -> Option<ServiceProblem> {
    let (spread, others): (Vec<&Decision>, Vec<&Decision>) = decisions
        .iter()
        .filter(|decision| decision.takes_new())
        .partition(|decision| matches!(decision.presence, Presence::FailOpen { .. }));
    let kind = |decision: &&Decision| input.state.failure_of(&decision.target);
    let worst = spread.iter().copied().max_by_key(kind)?;
    // Without a kind, only this director has seen the failure so far.
    let is_slow =
        |decision: &&Decision| kind(decision).is_none_or(|kind| kind == FailureKind::Slow);
    let (service, servers) = (service.name.clone(), spread.len());
    if others.is_empty() && !spread.iter().any(is_slow) {
        let outcome = if servers == 1 { Outcome::DeadServer } else { Outcome::Spread(servers) };
        return Some(ServiceProblem::NoHealthyServer { service, outcome });
    }
    let (are_slow, votes) = (is_slow(&worst), worst.reason.to_string());
    Some(ServiceProblem::FailsOpen { service, servers, are_slow, votes })
}

fn role_conflict(decision: &Decision) -> Option<ServiceProblem> {
    let Presence::Out(OutReason::RoleTaken(first)) = &decision.presence else { return None };
    let Target { service, server: other } = decision.target.clone();
    Some(ServiceProblem::RoleConflict { service, first: first.clone(), other })
}

fn pool_problem(
    input: &StatusInput<'_>,
    service: &Service,
    decisions: &[Decision],
) -> Option<ServiceProblem> {
    if let Some(problem) = spread_problem(input, service, decisions) {
        return Some(problem);
    }
    let is_dead = |decision: &&Decision| {
        let is_down =
            matches!(input.state.verdicts.get(&decision.target), Some((Verdict::Down, _)));
        let is_unreachable =
            || input.own.get(&decision.target).is_some_and(|own| own.state == HealthState::Down);
        matches!(decision.presence, Presence::Floor { .. }) && (is_down || is_unreachable())
    };
    let (dead, healthy): (Vec<&Decision>, Vec<&Decision>) =
        decisions.iter().filter(|decision| decision.takes_new()).partition(is_dead);
    let is_waiting = |decision: &Decision| {
        matches!(decision.presence, Presence::Out(OutReason::NoVerdict | OutReason::NoReport(_)))
    };
    let name = service.name.clone();
    let outcome = match (healthy.is_empty(), dead.is_empty()) {
        (false, true) => return decisions.iter().find_map(role_conflict),
        (false, false) => {
            let servers = dead.iter().map(|decision| decision.target.server.clone()).collect();
            return Some(ServiceProblem::DeadServersKept { service: name, servers });
        }
        (true, false) => Outcome::DeadServer,
        (true, true) if decisions.iter().any(is_waiting) => {
            return Some(ServiceProblem::Starting(name));
        }
        (true, true) if service.when_down.sorry_server.is_some() => Outcome::SorryServer,
        (true, true) => Outcome::EmptyPool,
    };
    Some(ServiceProblem::NoHealthyServer { service: name, outcome })
}
