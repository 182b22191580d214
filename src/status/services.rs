//! Builds the status of services and their servers. Large clusters list only services of interest.

use super::{StatusInput, conditions::PoolFaults};
use crate::down_cause::{cause_first, down_cause};
use lvs_api::{
    MaintenanceStatus,
    status::{
        LocalView, ObservationStatus, PoolCounts, Rotation, ServerStatus, ServiceStatus,
        VerdictStatus, VoteStatus,
    },
};
use lvs_base::clock::unix_ms;
use lvs_model::{
    ForwardMethod, Listener, NodeName, RealServer, Service, Weight,
    check::describe_checks,
    state::{Target, Verdict, VerdictReason},
    verdict::{
        self, Ballot, DynamicWeights, LocalVerdicts, Observation, ObserverPool, ObserverReports,
        TargetObservers,
    },
};
use lvs_reconcile::{Decision, OutReason, PoolEvidence, Presence, SharedEvidence, judge};
use std::{borrow::Cow, collections::BTreeSet, time::Duration};

/// Maximum servers per response, unless a single service has more: about 10 MB of JSON.
pub(super) const LISTED_SERVERS: usize = 10_000;

/// The services of one response.
pub(super) struct ServiceList {
    pub(super) services: Vec<ServiceStatus>,
    pub(super) counts: PoolCounts,
    /// The problems of all services, listed or not.
    pub(super) pools: PoolFaults,
}

/// The voting data, computed once for all servers.
struct Votes<'a> {
    reports: ObserverReports<'a>,
    pool: ObserverPool,
    observers: TargetObservers,
    weights: DynamicWeights,
}

/// Lists the requested service; otherwise all services if they fit; otherwise as many as fit of
/// those with a server out of rotation.
pub(super) fn list(input: &StatusInput<'_>, max_servers: usize) -> ServiceList {
    let state = input.state;
    let reports = input.view.observer_reports();
    let pool = ObserverPool::from_reports(state, &reports);
    let observers = verdict::observers_of_targets(state, &pool);
    let weights = verdict::dynamic_weights(state, &reports, &observers);
    let votes = Votes { reports, pool, observers, weights };
    let in_place =
        input.view.nodes.iter().map(|(name, node)| (name.clone(), node.in_place.clone()));
    let vips_ready = in_place.collect();
    let local_verdicts = local_verdicts(input, &votes);
    let primaries = input.view.primaries();
    let evidence = SharedEvidence::new(state, &vips_ready, &votes.weights)
        .with_local_verdicts(&local_verdicts)
        .with_primaries(&primaries);
    let ballots =
        |target: &Target| verdict::ballots(state, &votes.reports, &votes.observers, target);
    let servers = state.rules.services.values().map(|service| service.servers.len()).sum();
    let mut counts = PoolCounts { services: state.rules.services.len(), servers, servers_in: 0 };
    let mut services = Vec::new();
    let mut pools = PoolFaults::default();
    let mut room = max_servers;
    for (name, service) in &state.rules.services {
        // A node that does not forward, or has not reconciled yet, has no decisions of its own.
        let own = input.report.decisions.for_service(name);
        // A standby that is a real server itself forwards to nobody, which says nothing of them.
        // Its decisions stay that way for a moment after a takeover.
        let stands_by =
            own.iter().any(|decision| decision.presence == Presence::Out(OutReason::NotHolder));
        let has_decided = !stands_by
            && own.iter().map(|decision| &decision.target.server).eq(service.servers.keys());
        let decisions =
            if has_decided { Cow::Borrowed(own) } else { Cow::Owned(predict(&evidence, service)) };
        let each = service.servers.values().zip(decisions.iter());
        let summaries: Vec<ServerSummary<'_>> = each
            .map(|(server, decision)| {
                ServerSummary::new(input, &evidence, service, server, decision)
            })
            .collect();
        let takes_clients =
            |server: &&ServerSummary<'_>| server.is_in && server.decision.takes_new();
        let count_in = summaries.iter().filter(takes_clients).count();
        counts.servers_in += count_in;
        // A standby's own path to the servers does not affect clients.
        if has_decided && !input.view.holds(input.me, &service.vip) {
            pools.add(input, &evidence, service, &predict(&evidence, service), ballots);
        } else {
            pools.add(input, &evidence, service, &decisions, ballots);
        }
        let in_reserve = decisions.iter().filter(|decision| decision.is_in_reserve()).count();
        let is_listed = match input.service {
            Some(requested) => requested == name,
            None => {
                servers <= max_servers
                    || (count_in + in_reserve < summaries.len() && summaries.len() <= room)
            }
        };
        if is_listed {
            room = room.saturating_sub(summaries.len());
            services.push(service_status(input, &votes, service, summaries));
        }
    }
    ServiceList { services, counts, pools }
}

/// The verdicts that replace the committed ones while there is no quorum. A director shows those
/// that it acts on. Another node counts the votes in the same way, unless it is cut off itself.
fn local_verdicts<'a>(input: &StatusInput<'a>, votes: &Votes<'_>) -> Cow<'a, LocalVerdicts> {
    let is_cut_off = input.view.others(input.me).next().is_none();
    if input.raft.quorum || input.state.is_director(input.me) || is_cut_off {
        return Cow::Borrowed(&*input.report.local_verdicts);
    }
    Cow::Owned(verdict::local_verdicts(input.me, input.state, &votes.reports, &votes.observers))
}

/// The directors' decisions, without their own probe results and connections.
fn predict(evidence: &dyn PoolEvidence, service: &Service) -> Vec<Decision> {
    let mut decisions = judge(evidence, service).decisions;
    let is_kept = |decision: &Decision| matches!(decision.presence, Presence::Floor { .. });
    let is_down =
        |decision: &Decision| matches!(decision.presence, Presence::Out(OutReason::Down(_)));
    if decisions.iter().any(is_kept) && decisions.iter().any(is_down) {
        for decision in
            decisions.iter_mut().filter(|decision| is_kept(decision) || is_down(decision))
        {
            decision.add_remark("each director chooses which of the failed servers stay");
        }
    }
    decisions
}

/// The state of one server, without its votes.
struct ServerSummary<'a> {
    server: &'a RealServer,
    /// The verdict that directors act on.
    in_force: Option<(Verdict, &'a VerdictReason)>,
    verdict: VerdictStatus,
    decision: &'a Decision,
    in_place: bool,
    is_in: bool,
}

impl<'a> ServerSummary<'a> {
    fn new(
        input: &StatusInput<'_>,
        evidence: &'a dyn PoolEvidence,
        service: &Service,
        server: &'a RealServer,
        decision: &'a Decision,
    ) -> Self {
        let in_force = evidence.verdict(&decision.target);
        let verdict = match (service.is_checked(server), in_force) {
            (false, _) => VerdictStatus::Unchecked,
            (true, None) => VerdictStatus::Undecided,
            (true, Some((Verdict::Up, _))) => VerdictStatus::Up,
            (true, Some((Verdict::Down, why))) if why.is_standby() => VerdictStatus::Standby,
            (true, Some((Verdict::Down, _))) => VerdictStatus::Down,
        };
        let place =
            || input.view.nodes.get(&input.state.node_of(server)?.name)?.in_place.get(&service.vip);
        let in_place = matches!(place(), Some(Ok(())));
        let is_halted = input
            .state
            .maintenance
            .get(&decision.target)
            .is_some_and(|observed| observed.halt.is_some());
        let is_in = decision.presence.weight().is_some() && !is_halted;
        Self { server, in_force, verdict, decision, in_place, is_in }
    }
}

fn service_status(
    input: &StatusInput<'_>,
    votes: &Votes<'_>,
    service: &Service,
    servers: Vec<ServerSummary<'_>>,
) -> ServiceStatus {
    let methods: BTreeSet<ForwardMethod> =
        service.servers.values().map(|server| server.forward).collect();
    let (protocol, port) = match &service.listener {
        Listener::Ports(protocol, ports) => (Some(*protocol), ports.iter().next()),
        Listener::Mark(_) => (None, None),
    };
    ServiceStatus {
        name: service.name.clone(),
        vip: service.vip.clone(),
        listens: service.listener.to_string(),
        protocol,
        port,
        scheduler: service.scheduler.clone(),
        persistence: service.persistence.as_ref().map(ToString::to_string),
        forward: methods.iter().map(ToString::to_string).collect(),
        check: describe_checks(service.common_checks()),
        vip_probe: None,
        traffic: None,
        servers: servers
            .into_iter()
            .map(|summaries| server_status(input, votes, service, summaries))
            .collect(),
    }
}

fn server_status(
    input: &StatusInput<'_>,
    votes: &Votes<'_>,
    service: &Service,
    summaries: ServerSummary<'_>,
) -> ServerStatus {
    let ServerSummary { server, in_force, verdict, decision, in_place, is_in } = summaries;
    let target = &decision.target;
    let mut ballots = verdict::ballots(input.state, &votes.reports, &votes.observers, target);
    add_local_details(&mut ballots, input.me, input.own.get(target));
    let replaced = verdict::replaced_observers(input.state, &votes.pool, &votes.observers, target);
    let replaced = replaced.into_iter().map(|observer| {
        let observation = votes
            .reports
            .get(&observer)
            .and_then(|report| report.observations.get(target))
            .map(Cow::Borrowed);
        Ballot { is_self_report: false, observer, reachable: true, observation }
    });
    let why = match (in_force, &decision.presence) {
        (
            Some((Verdict::Down, reason)),
            Presence::Out(OutReason::Down(_)) | Presence::Floor { .. } | Presence::FailOpen { .. },
        ) => verdict::current_down_reason(reason, &ballots) + &decision.remarks,
        _ => decision.why(),
    };
    let cause =
        down_cause(input.state, input.view, target).filter(|_| verdict == VerdictStatus::Down);
    let claims = input.state.claims_on(target).to_vec();
    let node = input.state.drained_by_node(target).cloned();
    let reported = votes.weights.get(target).copied().unwrap_or_default();
    let other = |weight: Option<Weight>| {
        weight
            .filter(|weight| server.weight.0 > 0 && *weight != server.weight)
            .map(|weight| weight.0)
    };
    ServerStatus {
        name: server.name.clone(),
        address: service.endpoint(server),
        node: input.state.node_of(server).map(|node| node.name.clone()),
        weight: server.weight.0,
        check_weight: other(reported.by_checks),
        own_weight: other(reported.by_own_agent).filter(|weight| *weight < server.weight.0),
        own_check: describe_checks(&server.checks),
        state: if is_in { Rotation::In } else { Rotation::Out },
        verdict,
        failure: in_force.and_then(|(_, why)| why.failure),
        verdict_age_ms: in_force.and_then(|(_, why)| age_ms(why.since_unix_ms, input.unix_now)),
        why: cause_first(cause.as_deref(), why),
        cause,
        steady_ms: in_force.and_then(|(_, why)| why.held_back).map(|time| time.as_secs() * 1000),
        in_place,
        agentless: server.agentless,
        backup: server.backup,
        in_reserve: decision.is_in_reserve(),
        maintenance: input.state.maintenance.get(target).map(|set| MaintenanceStatus {
            node,
            claims,
            ..set.clone().into()
        }),
        slow_start: decision.slow_start,
        traffic: None,
        local: input.own.get(target).map(|result| LocalView {
            observer: Some(input.me.clone()),
            state: seen(result.state),
            reason: result.reason.to_string(),
        }),
        votes: ballots
            .iter()
            .map(|ballot| vote(ballot, input.unix_now))
            .chain(
                replaced
                    .map(|ballot| VoteStatus { replaced: true, ..vote(&ballot, input.unix_now) }),
            )
            .collect(),
    }
}

/// In a large cluster, gossip says only that a server is up. Fills in uptime and response details
/// for this node's own vote.
fn add_local_details<'a>(ballots: &mut [Ballot<'a>], me: &NodeName, own: Option<&'a Observation>) {
    let mine = ballots.iter_mut().filter(|ballot| ballot.observer == *me && !ballot.is_self_report);
    for observed in mine
        .filter_map(|ballot| ballot.observation.as_mut())
        .filter(|observed| observed.since_unix_ms == 0)
    {
        if let Some(own) =
            own.filter(|own| (own.state, own.fingerprint) == (observed.state, observed.fingerprint))
        {
            *observed = Cow::Borrowed(own);
        }
    }
}

fn seen(seen: verdict::HealthState) -> ObservationStatus {
    match seen {
        verdict::HealthState::Up => ObservationStatus::Up,
        verdict::HealthState::Suspect => ObservationStatus::Suspect,
        verdict::HealthState::Down => ObservationStatus::Down,
        verdict::HealthState::Unable | verdict::HealthState::Late => ObservationStatus::Unable,
    }
}

/// Returns `None` if the start time was not reported.
fn age_ms(since_unix_ms: u64, unix_now: Duration) -> Option<u64> {
    (since_unix_ms > 0).then(|| unix_ms(unix_now).saturating_sub(since_unix_ms))
}

fn vote(ballot: &Ballot<'_>, unix_now: Duration) -> VoteStatus {
    let result = ballot.observation.as_ref();
    VoteStatus {
        observer: ballot.observer.clone(),
        state: result.map_or(ObservationStatus::Unknown, |result| seen(result.state)),
        reason: result
            .map_or_else(|| "no probe finished yet".to_owned(), |result| result.reason.to_string()),
        age_ms: result.and_then(|result| age_ms(result.since_unix_ms, unix_now)),
        fresh: ballot.reachable,
        replaced: !ballot.is_self_report && !ballot.counts(),
        own: ballot.is_self_report,
    }
}
