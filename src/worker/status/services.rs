//! Builds the status of services and their servers. Large clusters list only services of interest.

use super::{StatusInput, conditions::PoolProblems};
use lvs_api::{MaintenanceStatus, status::{LocalView, ObservationStatus, Pool, PoolCounts, ServerStatus, ServiceStatus, VerdictStatus, VoteStatus}};
use lvs_model::{shared::Shared, ForwardMethod, Listener, NodeName, RealServer, Service, Weight, check::in_one_line, state::{Target, Verdict, VerdictReason}, verdict::{self, Ballot, Observation, ObserverReports, TargetObservers, ToldWeights, Witnesses}};
use lvs_base::clock::unix_ms;
use lvs_dataplane::reconcile::{Decision, DirectorsDecisions, OutReason, Presence};
use std::{borrow::Cow, cell::LazyCell, collections::BTreeSet, time::Duration};

/// Maximum servers per response, unless a single service has more: about 10 MB of JSON.
pub(super) const LISTED_SERVERS: usize = 10_000;

/// The services of one response.
pub(super) struct Listed {
    pub(super) services: Vec<ServiceStatus>,
    pub(super) counts: PoolCounts,
    /// The problems of all services, listed or not.
    pub(super) pools: PoolProblems,
}

/// The voting data, computed once for all servers.
struct Votes<'a> {
    heard: ObserverReports<'a>,
    witnesses: Witnesses,
    observers: TargetObservers,
    weights: ToldWeights,
}

/// Lists the requested service; otherwise all services if they fit; otherwise as many as fit of
/// those with a server out of rotation.
pub(super) fn list(sources: &StatusInput<'_>, most_servers: usize) -> Listed {
    let state = sources.state;
    let heard = sources.view.observer_reports();
    let witnesses = Witnesses::heard(state, &heard);
    let observers = verdict::observers_of_targets(state, &witnesses);
    let weights = verdict::told_weights(state, &heard, &observers);
    let votes = Votes { heard, witnesses, observers, weights };
    let directors = LazyCell::new(|| {
        let in_place = sources.view.nodes.iter().map(|(name, node)| (name.clone(), node.in_place.clone()));
        DirectorsDecisions::new(state, in_place.collect(), &votes.weights)
    });
    let ballots = |target: &Target| verdict::ballots(state, &votes.heard, &votes.observers, target);
    let servers = state.rules.services.values().map(|service| service.servers.len()).sum();
    let mut counts = PoolCounts { services: state.rules.services.len(), servers, servers_in: 0 };
    let (mut services, mut pools, mut room) = (Vec::new(), PoolProblems::default(), most_servers);
    for (name, service) in &state.rules.services {
        // A node that does not forward, or has not reconciled yet, has no decisions of its own.
        let own = sources.report.decisions.of(name);
        let has_decided = own.iter().map(|decision| &decision.target.server).eq(service.servers.keys());
        let decisions = if has_decided { Cow::Borrowed(own) } else { Cow::Owned(directors.of(service)) };
        let each = service.servers.values().zip(decisions.iter());
        let standing: Vec<Standing<'_>> =
            each.map(|(server, decision)| Standing::of(sources, service, server, decision)).collect();
        let count_in = standing.iter().filter(|server| server.is_in).count();
        counts.servers_in += count_in;
        // A standby's own path to the servers does not affect clients.
        if has_decided && !sources.view.holds(sources.me, &service.vip) {
            pools.add(sources, service, &directors.of(service), ballots);
        } else {
            pools.add(sources, service, &decisions, ballots);
        }
        let is_listed = match sources.service {
            Some(asked) => asked == name,
            None => servers <= most_servers || (count_in < standing.len() && standing.len() <= room),
        };
        if is_listed {
            room = room.saturating_sub(standing.len());
            services.push(service_status(sources, &votes, service, standing));
        }
    }
    Listed { services, counts, pools }
}

/// The state of one server, without its votes.
struct Standing<'a> {
    server: &'a RealServer,
    committed: Option<&'a (Verdict, Shared<VerdictReason>)>,
    verdict: VerdictStatus,
    decision: &'a Decision,
    in_place: bool,
    is_in: bool,
}

impl<'a> Standing<'a> {
    fn of(sources: &StatusInput<'a>, service: &Service, server: &'a RealServer, decision: &'a Decision) -> Self {
        let committed = sources.state.verdicts.get(&decision.target);
        let verdict = match (service.is_checked(server), committed) {
            (false, _) => VerdictStatus::Unchecked,
            (true, None) => VerdictStatus::Undecided,
            (true, Some((Verdict::Up, _))) => VerdictStatus::Up,
            (true, Some((Verdict::Down, _))) => VerdictStatus::Down,
        };
        let place = || sources.view.nodes.get(&sources.state.node_of(server)?.name)?.in_place.get(&service.vip);
        let in_place = matches!(place(), Some(Ok(())));
        let is_halted = sources.state.maintenance.get(&decision.target).is_some_and(|said| said.halt.is_some());
        let is_in = decision.presence.weight().is_some() && !is_halted;
        Self { server, committed, verdict, decision, in_place, is_in }
    }
}

fn service_status(sources: &StatusInput<'_>, votes: &Votes<'_>, service: &Service, servers: Vec<Standing<'_>>) -> ServiceStatus {
    let methods: BTreeSet<ForwardMethod> = service.servers.values().map(|server| server.forward).collect();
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
        check: in_one_line(service.common_checks()),
        vip_probe: None,
        servers: servers.into_iter().map(|standing| server_status(sources, votes, service, standing)).collect(),
    }
}

fn server_status(sources: &StatusInput<'_>, votes: &Votes<'_>, service: &Service, standing: Standing<'_>) -> ServerStatus {
    let Standing { server, committed, verdict, decision, in_place, is_in } = standing;
    let target = &decision.target;
    let mut ballots = verdict::ballots(sources.state, &votes.heard, &votes.observers, target);
    spell_out(&mut ballots, sources.me, sources.own.get(target));
    let replaced = verdict::replaced(sources.state, &votes.witnesses, &votes.observers, target);
    let replaced = replaced.into_iter().map(|observer| {
        let observation = votes.heard.get(&observer).and_then(|report| report.observations.get(target)).map(Cow::Borrowed);
        Ballot { is_own: false, observer, fresh: true, observation }
    });
    let why = match (committed, &decision.presence) {
        (Some((Verdict::Down, reason)), Presence::Out(OutReason::Down(_)) | Presence::Spared { .. }) => {
            verdict::current_down_reason(reason, &ballots) + &decision.remarks
        }
        _ => decision.why(),
    };
    let node = sources.state.drained_by_node(target).cloned();
    let told = votes.weights.get(target).copied().unwrap_or_default();
    let other =
        |weight: Option<Weight>| weight.filter(|weight| server.weight.0 > 0 && *weight != server.weight).map(|weight| weight.0);
    ServerStatus {
        name: server.name.clone(),
        address: service.endpoint(server),
        weight: server.weight.0,
        check_weight: other(told.by_checks),
        own_weight: other(told.by_own_agent).filter(|weight| *weight < server.weight.0),
        own_check: in_one_line(&server.checks),
        state: if is_in { Pool::In } else { Pool::Out },
        verdict,
        verdict_age_ms: committed.and_then(|(_, why)| age_ms(why.since_unix_ms, sources.unix_now)),
        why,
        steady_ms: committed.and_then(|(_, why)| why.held_back).map(|time| time.as_secs() * 1000),
        in_place,
        agentless: server.agentless,
        maintenance: sources.state.maintenance.get(target).map(|set| MaintenanceStatus { node, ..(*set).into() }),
        slow_start: decision.slow_start,
        local: sources.own.get(target).map(|word| LocalView { state: seen(word.seen), reason: word.reason.to_string() }),
        votes: ballots
            .iter()
            .map(|ballot| vote(ballot, sources.unix_now))
            .chain(replaced.map(|ballot| VoteStatus { replaced: true, ..vote(&ballot, sources.unix_now) }))
            .collect(),
    }
}

/// In a large cluster, gossip says only that a server is up. Fills in uptime and response details
/// for this node's own vote.
fn spell_out<'a>(ballots: &mut [Ballot<'a>], me: &NodeName, own: Option<&'a Observation>) {
    let mine = ballots.iter_mut().filter(|ballot| ballot.observer == *me && !ballot.is_own);
    for said in mine.filter_map(|ballot| ballot.observation.as_mut()).filter(|said| said.since_unix_ms == 0) {
        if let Some(own) = own.filter(|own| (own.seen, own.fingerprint) == (said.seen, said.fingerprint)) {
            *said = Cow::Borrowed(own);
        }
    }
}

fn seen(seen: verdict::Finding) -> ObservationStatus {
    match seen {
        verdict::Finding::Up => ObservationStatus::Up,
        verdict::Finding::Suspect => ObservationStatus::Suspect,
        verdict::Finding::Down => ObservationStatus::Down,
        verdict::Finding::Unable | verdict::Finding::Late => ObservationStatus::Unable,
    }
}

/// Returns `None` if the start time was not reported.
fn age_ms(since_unix_ms: u64, unix_now: Duration) -> Option<u64> {
    (since_unix_ms > 0).then(|| unix_ms(unix_now).saturating_sub(since_unix_ms))
}

fn vote(ballot: &Ballot<'_>, unix_now: Duration) -> VoteStatus {
    let word = ballot.observation.as_ref();
    VoteStatus {
        observer: ballot.observer.clone(),
        state: word.map_or(ObservationStatus::Unknown, |word| seen(word.seen)),
        reason: word.map_or_else(|| "no probe finished yet".to_owned(), |word| word.reason.to_string()),
        age_ms: word.and_then(|word| age_ms(word.since_unix_ms, unix_now)),
        fresh: ballot.fresh,
        replaced: !ballot.is_own && !ballot.counts(),
        own: ballot.is_own,
    }
}
