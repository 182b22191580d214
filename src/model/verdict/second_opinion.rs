//! The active director of a pair also checks its own server. Its partner is otherwise the only
//! observer, so a bad link of the standby would take out a server that clients reach without it.
//!
//! The result counts only in the server's favour, since a check may not work from its own machine.

use super::{Ballot, HealthState, Observation, TargetObservers};
use crate::{
    NodeName, RealServer, Service, VipName,
    state::{ClusterState, Target, Verdict},
};
use std::collections::BTreeSet;

/// The node that checks this server on its own machine while it holds the VIP. Only checks
/// of a port qualify, since files and scripts may differ by node.
pub fn giver<'a>(
    state: &'a ClusterState,
    service: &Service,
    server: &RealServer,
) -> Option<&'a NodeName> {
    let node = &state.node_of(server)?.name;
    let applies = state.partner_of(node).is_some()
        && !server.agentless
        && service.checks_of(server).all(|check| check.kind.transport().is_some());
    applies.then_some(node)
}

/// The targets on which `me` gives a second opinion.
pub fn targets(
    state: &ClusterState,
    observers: &TargetObservers,
    me: &NodeName,
    holds: impl Fn(&VipName) -> bool,
) -> BTreeSet<Target> {
    if state.partner_of(me).is_none() {
        return BTreeSet::new();
    }
    let is_mine = |target: &&Target| {
        state.rules.server(target).is_some_and(|(service, server)| {
            giver(state, service, server) == Some(me) && holds(&service.vip)
        })
    };
    observers.keys().filter(is_mine).cloned().collect()
}

/// The part of a result that is reported. A weight would pass for the server's own override.
pub fn reported(result: Observation) -> Option<Observation> {
    (result.state == HealthState::Up).then_some(Observation { weight: None, ..result })
}

/// Returns true if a second opinion among these ballots keeps a server up.
pub fn keeps_up(state: &ClusterState, target: &Target, ballots: &[Ballot<'_>]) -> bool {
    let Some((service, server)) = state.rules.server(target) else { return false };
    let Some(giver) = giver(state, service, server) else { return false };
    state.verdicts.get(target).is_some_and(|(verdict, _)| *verdict == Verdict::Up)
        && ballots
            .iter()
            .any(|ballot| ballot.observer == *giver && ballot.vote() == Some(Verdict::Up))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        state::{
            VerdictReason,
            fixture::{cluster, host, name, server_of, target},
        },
        verdict::{ObserverPool, ObserverReport, observers_of_targets, verdict_changes},
    };
    use std::collections::BTreeMap;

    /// The server r1 runs on d1, and is up.
    fn pair() -> ClusterState {
        let mut state = cluster();
        state.nodes.retain(|node, _| node.as_str().starts_with('d'));
        server_of(&mut state.rules, "r1").address = host(11);
        let why = VerdictReason::from(String::new());
        state.verdicts.insert(target("http", "r1"), (Verdict::Up, why.into()));
        state
    }

    /// d2 finds that server down, and d1 has this result.
    fn is_taken_out(own: HealthState) -> bool {
        let state = pair();
        let target = target("http", "r1");
        let observers = observers_of_targets(&state, &ObserverPool::default());
        let down = Observation {
            state: HealthState::Down,
            reason: "timeout".into(),
            weight: None,
            since_unix_ms: 0,
            fingerprint: observers[&target].fingerprint,
        };
        let results = [reported(Observation { state: own, ..down.clone() }), Some(down)]
            .map(|result| BTreeMap::from_iter(Some(target.clone()).zip(result)));
        let reports = results.iter().map(|observations| ObserverReport {
            live: true,
            observations,
            up_bitmap: None,
        });
        let reports = state.nodes.keys().zip(reports).collect();
        !verdict_changes(&state, &reports, &observers, &BTreeSet::new()).is_empty()
    }

    #[test]
    fn server_stays_up_while_its_own_check_passes() {
        assert!(!is_taken_out(HealthState::Up));
        assert!(is_taken_out(HealthState::Suspect));
    }

    #[test]
    fn only_the_holder_checks_its_own_server() {
        let of = |state: ClusterState, me: &str, holds: bool| {
            let observers = observers_of_targets(&state, &ObserverPool::default());
            targets(&state, &observers, &name(me), |_| holds)
        };
        assert_eq!(of(pair(), "d1", true), [target("http", "r1")].into());
        assert_eq!(of(pair(), "d1", false), [].into());
        assert_eq!(of(cluster(), "r1", true), [].into());
    }
}
