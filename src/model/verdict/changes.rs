//! Computes the verdict changes that follow from the current votes.

use super::{
    Ballot, ChosenObservers, HealthState, ObserverReports, TargetObservers, VoteOutcome, decide,
    failure::failure_kind,
    fingerprint::{fingerprint_or_zero, target_fingerprint},
    second_opinion,
    summary::change_reason,
};
use crate::{
    Level, NodeName, RealServer, Service,
    state::{ClusterState, FailureKind, Target, Verdict, VerdictChange, VerdictReason, Verdicts},
};
use lvs_base::clock::unix_ms;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The level that has [`VerdictReason::never_up`].
const NEVER_UP_LEVEL: Level = Level(7);

/// Returns the verdicts on which a majority now differs from the committed state.
///
/// Unchecked targets have no verdict, and a target without a majority keeps its verdict. The `lost`
/// observers are not counted.
pub fn verdict_changes(
    state: &ClusterState,
    reports: &ObserverReports<'_>,
    observers: &TargetObservers,
    lost: &BTreeSet<NodeName>,
) -> Vec<VerdictChange> {
    let is_lost = |ballot: &Ballot<'_>| !ballot.is_self_report && lost.contains(&ballot.observer);
    changes(state, reports, observers, |ballots| {
        if ballots.iter().any(is_lost) {
            decide(&ballots.iter().filter(|ballot| !is_lost(ballot)).cloned().collect::<Vec<_>>())
        } else {
            decide(ballots)
        }
    })
}

/// Drops changes for servers whose check differs between `before`, from which the changes were
/// computed, and `now`. A verdict on an old address or check would otherwise stand until the
/// observers agree on a different one.
pub fn drop_stale_changes(
    mut changes: Vec<VerdictChange>,
    before: &ClusterState,
    now: &ClusterState,
) -> Vec<VerdictChange> {
    if before.rules_version() != now.rules_version() {
        changes.retain(|change| {
            target_fingerprint(before, &change.target) == target_fingerprint(now, &change.target)
        });
    }
    changes
}

/// Sets the start time of each verdict, and whether its server was never up. A change of reason
/// alone keeps the old time.
pub fn with_start_times(
    mut changes: Vec<VerdictChange>,
    state: &ClusterState,
    unix_now: Duration,
) -> Vec<VerdictChange> {
    for change in &mut changes {
        let current =
            state.verdicts.get(&change.target).filter(|(verdict, _)| *verdict == change.to);
        change.why.since_unix_ms = current.map_or(unix_ms(unix_now), |(_, why)| why.since_unix_ms);
        change.why.never_up = change.to == Verdict::Down
            && state.level >= NEVER_UP_LEVEL
            && state.was_never_up(&change.target);
    }
    changes
}

/// Verdicts computed locally from gossip, not committed through Raft.
pub type LocalVerdicts = Verdicts;

/// Returns the verdicts that differ from the committed ones according to the observers reachable
/// from `me`. A director uses them while there is no Raft leader.
///
/// A majority of the votes cast decides, and `me` breaks ties, so an isolated director uses its own
/// results. Observers with an unreadable bitmap are ignored: only their down votes would be
/// visible, and a few of those would decide.
pub fn local_verdicts(
    me: &NodeName,
    state: &ClusterState,
    reports: &ObserverReports<'_>,
    observers: &TargetObservers,
) -> LocalVerdicts {
    let found = changes(state, reports, observers, |ballots| decide_locally(me, reports, ballots));
    let if_different = |VerdictChange { target, to, why }| {
        let committed = state.verdicts.get(&target).filter(|(verdict, _)| *verdict == to);
        if committed.is_some_and(|(_, committed)| committed.failure == why.failure) {
            return None;
        }
        let text = format!("{why}; decided without a leader");
        let since_unix_ms = match committed {
            Some((_, committed)) => committed.since_unix_ms,
            None => first_vote_for(to, &ballots(state, reports, observers, &target)),
        };
        let never_up = to == Verdict::Down && state.was_never_up(&target);
        Some((target, (to, VerdictReason { text, since_unix_ms, never_up, ..why }.into())))
    };
    found.into_iter().filter_map(if_different).collect()
}

/// The verdict of the votes that `me` receives now, with the kind of a failure. It is counted like
/// the [`local_verdicts`].
pub fn live_verdict(
    me: &NodeName,
    state: &ClusterState,
    reports: &ObserverReports<'_>,
    observers: &TargetObservers,
    target: &Target,
) -> Option<(Verdict, Option<FailureKind>)> {
    let (service, server) = state.rules.server(target)?;
    let mut ballots = collect_ballots(state, reports, observers, target, service, server);
    let own = unsolicited(state, reports, target, service, server);
    if second_opinion::keeps_up(state, target, own.as_slice()) {
        return Some((Verdict::Up, None));
    }
    let is_new = |own: &Ballot<'_>| ballots.iter().all(|other| other.observer != own.observer);
    let against = own.filter(|own| own.vote() == Some(Verdict::Down) && is_new(own));
    ballots.extend(against);
    match decide_locally(me, reports, &ballots) {
        VoteOutcome::Decided(Verdict::Up) => Some((Verdict::Up, None)),
        VoteOutcome::Decided(down) => Some((down, failure_kind(service, server, &ballots))),
        VoteOutcome::Undecided => None,
    }
}

fn decide_locally(
    me: &NodeName,
    reports: &ObserverReports<'_>,
    ballots: &[Ballot<'_>],
) -> VoteOutcome {
    let is_readable =
        |observer: &NodeName| reports.get(observer).is_none_or(|report| report.is_readable());
    let decide_by = |counts: &dyn Fn(&Ballot<'_>) -> bool| {
        let votes = |ballot: &Ballot<'_>| {
            ballot.vote().is_some() && is_readable(&ballot.observer) && counts(ballot)
        };
        let counted = ballots.iter().filter(|ballot| ballot.is_self_report || votes(ballot));
        decide(&counted.cloned().collect::<Vec<_>>())
    };
    match decide_by(&|_| true) {
        VoteOutcome::Undecided => decide_by(&|ballot| ballot.observer == *me),
        decided @ VoteOutcome::Decided(_) => decided,
    }
}

/// In Unix milliseconds; 0 if unknown.
fn first_vote_for(verdict: Verdict, ballots: &[Ballot<'_>]) -> u64 {
    let agreeing = ballots.iter().filter(|ballot| ballot.vote() == Some(verdict));
    let times = agreeing.filter_map(|ballot| Some(ballot.observation.as_ref()?.since_unix_ms));
    times.min().unwrap_or(0)
}

fn changes(
    state: &ClusterState,
    reports: &ObserverReports<'_>,
    observers: &TargetObservers,
    decide: impl Fn(&[Ballot<'_>]) -> VoteOutcome,
) -> Vec<VerdictChange> {
    let self_reports = self_reports(state, reports, observers);
    state
        .rules
        .checked_targets()
        .filter_map(|(target, service, server)| {
            let mut ballots = collect_ballots(state, reports, observers, &target, service, server);
            ballots.extend(self_reports.get(&target).cloned());
            let VoteOutcome::Decided(to) = decide(&ballots) else { return None };
            if to == Verdict::Down {
                let own = unsolicited(state, reports, &target, service, server);
                if second_opinion::keeps_up(state, &target, own.as_slice()) {
                    return None;
                }
            }
            let has_kind = to == Verdict::Down;
            let failure = has_kind.then(|| failure_kind(service, server, &ballots)).flatten();
            // A damped server gets a fresh reason when damping ends, even if it is down by then.
            let current = state.verdicts.get(&target).is_some_and(|(known, why)| {
                *known == to && why.held_back.is_none() && why.failure == failure
            });
            (!current).then(|| {
                let text = change_reason(to, &ballots).unwrap_or_default();
                VerdictChange { target, to, why: VerdictReason { failure, ..text.into() } }
            })
        })
        .collect()
}

/// The ballots of a target's observers by name, plus its own agent's self-report if any. Empty for
/// an unknown or unchecked target.
pub fn ballots<'a>(
    state: &ClusterState,
    reports: &ObserverReports<'a>,
    observers: &TargetObservers,
    target: &Target,
) -> Vec<Ballot<'a>> {
    let Some((service, server)) = state.rules.server(target) else { return Vec::new() };
    let mut ballots = collect_ballots(state, reports, observers, target, service, server);
    if ballots.iter().all(|ballot| !ballot.is_self_report) {
        ballots.extend(unsolicited(state, reports, target, service, server));
    }
    ballots
}

/// The unsolicited report of the agent on the server's own machine, if any.
fn unsolicited<'a>(
    state: &ClusterState,
    reports: &ObserverReports<'a>,
    target: &Target,
    service: &Service,
    server: &RealServer,
) -> Option<Ballot<'a>> {
    let own = state.node_of(server).filter(|_| !server.agentless)?;
    let reported = reports
        .get(&own.name)
        .filter(|report| report.live)?
        .observation(target, fingerprint_or_zero(service, server))?;
    Some(Ballot {
        is_self_report: true,
        observer: own.name.clone(),
        reachable: true,
        observation: Some(reported),
    })
}

/// All reports by agents that a server on their own node is down.
fn self_reports<'a>(
    state: &ClusterState,
    reports: &ObserverReports<'a>,
    observers: &TargetObservers,
) -> BTreeMap<Target, Ballot<'a>> {
    let live = reports.iter().filter(|(_, report)| report.live);
    let reported = live.flat_map(|(node, report)| {
        report.observations.iter().map(move |(target, reported)| (*node, target, reported))
    });
    // Nodes rarely report on targets they do not observe, so filter by that before the costlier
    // lookup of the server's node.
    let unsolicited = reported.filter(|(node, target, reported)| {
        let is_unsolicited = |chosen: &ChosenObservers| {
            chosen.fingerprint == reported.fingerprint && !chosen.names.contains(*node)
        };
        reported.state == HealthState::Down && observers.get(*target).is_some_and(is_unsolicited)
    });
    let about_own_server = unsolicited.filter(|(node, target, _)| {
        state.rules.server(target).is_some_and(|(service, server)| {
            state.node_of(server).is_some_and(|own| own.name == **node)
                && !service.needs_process(server)
        })
    });
    about_own_server
        .map(|(node, target, reported)| {
            (
                target.clone(),
                Ballot {
                    is_self_report: true,
                    observer: node.clone(),
                    reachable: true,
                    observation: Some(Cow::Borrowed(reported)),
                },
            )
        })
        .collect()
}

fn collect_ballots<'a>(
    state: &ClusterState,
    reports: &ObserverReports<'a>,
    observers: &TargetObservers,
    target: &Target,
    service: &Service,
    server: &RealServer,
) -> Vec<Ballot<'a>> {
    let Some(ChosenObservers { fingerprint, names }) = observers.get(target) else {
        return Vec::new();
    };
    let ballot = |observer: &NodeName, is_self_report| {
        let report = reports.get(observer);
        let observation = report.and_then(|report| report.observation(target, *fingerprint));
        Ballot {
            is_self_report,
            reachable: report.is_some_and(|report| report.live),
            observer: observer.clone(),
            observation,
        }
    };
    let own = if service.needs_process(server) { state.node_of(server) } else { None };
    let mut ballots: Vec<Ballot<'a>> = names.iter().map(|name| ballot(name, false)).collect();
    // In a pair, only the promoted standby itself is left to see its new role.
    if service.selects_role(server)
        && !ballots.iter().any(|ballot| ballot.reachable)
        && let Some(own) = unsolicited(state, reports, target, service, server)
    {
        return vec![Ballot { is_self_report: false, ..own }];
    }
    ballots.extend(own.map(|own| ballot(&own.name, true)));
    ballots
}
