//! Computes the verdict changes that follow from the current votes.

use super::{
    Ballot, ChosenObservers, Finding, ObserverReports, TargetObservers, VoteOutcome, decide,
    fingerprint::{asked_if_checked, asked_of},
    summary,
};
use lvs_base::clock::unix_ms;
use crate::{NodeName, RealServer, Service, state::{ClusterState, Target, VerdictChange, Verdicts}};
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Returns the verdicts on which a majority now differs from the committed state.
///
/// Unchecked targets have no verdict, and a target without a majority keeps its verdict. The `lost`
/// observers are not counted.
pub fn verdict_changes(
    state: &ClusterState,
    heard: &ObserverReports<'_>,
    observers: &TargetObservers,
    lost: &BTreeSet<NodeName>,
) -> Vec<VerdictChange> {
    let is_lost = |ballot: &Ballot<'_>| !ballot.is_own && lost.contains(&ballot.observer);
    changes(state, heard, observers, |ballots| {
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
pub fn still_asked(mut changes: Vec<VerdictChange>, before: &ClusterState, now: &ClusterState) -> Vec<VerdictChange> {
    if before.revision != now.revision {
        changes.retain(|change| asked_of(before, &change.target) == asked_of(now, &change.target));
    }
    changes
}

/// Sets the start time of each verdict. A change of reason alone keeps the old time.
pub fn dated(mut changes: Vec<VerdictChange>, state: &ClusterState, unix_now: Duration) -> Vec<VerdictChange> {
    for change in &mut changes {
        let stands = state.verdicts.get(&change.target).filter(|(verdict, _)| *verdict == change.to);
        change.why.since_unix_ms = stands.map_or(unix_ms(unix_now), |(_, why)| why.since_unix_ms);
    }
    changes
}

/// Verdicts computed locally from gossip, not committed through Raft.
pub type HeardVerdicts = Verdicts;

/// Returns the verdicts that differ from the committed ones according to the observers reachable
/// from `me`. A director uses them while there is no Raft leader.
///
/// A majority of the votes cast decides, and `me` breaks ties, so an isolated director uses its own
/// results. Observers with an unreadable bitmap are ignored: only their down votes would be
/// visible, and a few of those would decide.
pub fn heard_verdicts(
    me: &NodeName,
    state: &ClusterState,
    heard: &ObserverReports<'_>,
    observers: &TargetObservers,
) -> HeardVerdicts {
    let is_understood = |observer: &NodeName| heard.get(observer).is_none_or(|report| report.is_understood());
    let decide_by = |ballots: &[Ballot<'_>], counts: &dyn Fn(&Ballot<'_>) -> bool| {
        let votes = |ballot: &Ballot<'_>| ballot.vote().is_some() && is_understood(&ballot.observer) && counts(ballot);
        let counted = ballots.iter().filter(|ballot| ballot.is_own || votes(ballot));
        decide(&counted.cloned().collect::<Vec<_>>())
    };
    let found = changes(state, heard, observers, |ballots| match decide_by(ballots, &|_| true) {
        VoteOutcome::Undecided => decide_by(ballots, &|ballot| ballot.observer == *me),
        decided @ VoteOutcome::Decided(_) => decided,
    });
    let differs = |change: &VerdictChange| state.verdicts.get(&change.target).is_none_or(|(verdict, _)| *verdict != change.to);
    let told = |VerdictChange { target, to, why }| (target, (to, format!("{why}; decided without a leader").into()));
    found.into_iter().filter(differs).map(told).collect()
}

fn changes(
    state: &ClusterState,
    heard: &ObserverReports<'_>,
    observers: &TargetObservers,
    decide: impl Fn(&[Ballot<'_>]) -> VoteOutcome,
) -> Vec<VerdictChange> {
    let own_words = own_words(state, heard, observers);
    state
        .rules
        .checked_targets()
        .filter_map(|(target, service, server)| {
            let mut ballots = cast(state, heard, observers, &target, service, server);
            ballots.extend(own_words.get(&target).cloned());
            let VoteOutcome::Decided(to) = decide(&ballots) else { return None };
            // A damped server gets a fresh reason when damping ends, even if it is down by then.
            let stands = state.verdicts.get(&target).is_some_and(|(known, why)| *known == to && why.held_back.is_none());
            (!stands).then(|| VerdictChange { target, to, why: summary(to, &ballots).unwrap_or_default().into() })
        })
        .collect()
}

/// The ballots of a target's observers by name, plus its own agent's self-report if any. Empty for
/// an unknown or unchecked target.
pub fn ballots<'a>(
    state: &ClusterState,
    heard: &ObserverReports<'a>,
    observers: &TargetObservers,
    target: &Target,
) -> Vec<Ballot<'a>> {
    let Some((service, server)) = state.rules.server(target) else { return Vec::new() };
    let mut ballots = cast(state, heard, observers, target, service, server);
    if ballots.iter().all(|ballot| !ballot.is_own) {
        ballots.extend(unasked(state, heard, target, service, server));
    }
    ballots
}

/// The unsolicited report of the agent on the server's own machine, if any.
fn unasked<'a>(
    state: &ClusterState,
    heard: &ObserverReports<'a>,
    target: &Target,
    service: &Service,
    server: &RealServer,
) -> Option<Ballot<'a>> {
    let own = state.node_of(server).filter(|_| !server.agentless)?;
    let said = heard.get(&own.name).filter(|report| report.live)?.found(target, asked_if_checked(service, server))?;
    Some(Ballot { is_own: true, observer: own.name.clone(), fresh: true, observation: Some(said) })
}

/// All reports by agents that a server on their own node is down.
fn own_words<'a>(state: &ClusterState, heard: &ObserverReports<'a>, observers: &TargetObservers) -> BTreeMap<Target, Ballot<'a>> {
    let live = heard.iter().filter(|(_, report)| report.live);
    let said = live.flat_map(|(node, report)| report.observations.iter().map(move |(target, said)| (*node, target, said)));
    // Nodes rarely report on targets they do not observe, so filter by that before the costlier
    // lookup of the server's node.
    let unasked = said.filter(|(node, target, said)| {
        let is_meant = |chosen: &ChosenObservers| chosen.asked == said.fingerprint && !chosen.names.contains(*node);
        said.seen == Finding::Down && observers.get(*target).is_some_and(is_meant)
    });
    let admitted = unasked.filter(|(node, target, _)| {
        state.rules.server(target).is_some_and(|(service, server)| {
            state.node_of(server).is_some_and(|own| own.name == **node) && !service.needs_process(server)
        })
    });
    admitted
        .map(|(node, target, said)| {
            (target.clone(), Ballot { is_own: true, observer: node.clone(), fresh: true, observation: Some(Cow::Borrowed(said)) })
        })
        .collect()
}

fn cast<'a>(
    state: &ClusterState,
    heard: &ObserverReports<'a>,
    observers: &TargetObservers,
    target: &Target,
    service: &Service,
    server: &RealServer,
) -> Vec<Ballot<'a>> {
    let Some(ChosenObservers { asked, names }) = observers.get(target) else { return Vec::new() };
    let ballot = |observer: &NodeName, is_own| {
        let report = heard.get(observer);
        let observation = report.and_then(|report| report.found(target, *asked));
        Ballot { is_own, fresh: report.is_some_and(|report| report.live), observer: observer.clone(), observation }
    };
    let own = if service.needs_process(server) { state.node_of(server) } else { None };
    names.iter().map(|observer| ballot(observer, false)).chain(own.map(|own| ballot(&own.name, true))).collect()
}
