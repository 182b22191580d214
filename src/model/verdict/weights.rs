//! Computes dynamic server weights from check results and from the servers' own agents.

use super::{ChosenObservers, Finding, ObserverReports, TargetObservers, asked_if_checked};
use crate::{RealServer, Service, Weight, state::{ClusterState, Target}};
use std::collections::BTreeMap;

/// Weights that override a server's configured weight.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ToldWeight {
    /// The weight reported by the checks, which replaces the configured one.
    pub by_checks: Option<Weight>,
    /// The weight reported by the server's own agent. It applies at once, but only if it is lower.
    pub by_own_agent: Option<Weight>,
}

/// Dynamic weights by target. Has an entry for each server that is up and has a weight-reporting
/// check, or whose own agent reports a weight.
pub type ToldWeights = BTreeMap<Target, ToldWeight>;

/// Computes each server's weight as the median (the lower one of an even number) of the observers
/// that find it up, so that one wrong observer has no effect. An observer that reports no weight
/// votes for the configured one. Every node derives this from gossip; nothing is committed.
pub fn told_weights(state: &ClusterState, heard: &ObserverReports<'_>, observers: &TargetObservers) -> ToldWeights {
    let services = state.rules.services.values();
    let servers = services.flat_map(|service| service.checked_servers().map(move |server| (service, server)));
    let telling = servers.filter(|(service, server)| service.checks_of(server).any(|check| check.kind.tells_weight()));
    let checked = telling.filter_map(|(service, server)| of_server(heard, observers, service, server));
    let mut told: ToldWeights =
        checked.map(|(target, weight)| (target, ToldWeight { by_checks: Some(weight), by_own_agent: None })).collect();
    for (target, weight) in of_own_agents(state, heard) {
        told.entry(target).or_default().by_own_agent = Some(weight);
    }
    told
}

fn of_own_agents<'a>(state: &'a ClusterState, heard: &'a ObserverReports<'a>) -> impl Iterator<Item = (Target, Weight)> + 'a {
    let live = heard.iter().filter(|(_, report)| report.live);
    let members = live.filter_map(move |(node, report)| Some((state.nodes.get(*node)?.addr.ip(), report)));
    members.flat_map(move |(own, report)| {
        // An agent that is unable to run a process check can still report a weight.
        let weighed = report.observations.iter().filter(|(_, said)| matches!(said.seen, Finding::Up | Finding::Unable));
        weighed.filter_map(move |(target, said)| {
            let weight = said.weight?;
            let service = state.rules.services.get(&target.service)?;
            let server = service.servers.get(&target.server).filter(|server| !server.agentless && state.is_at(server, own))?;
            let is_meant = asked_if_checked(service, server) == said.fingerprint;
            is_meant.then(|| (target.clone(), weight))
        })
    })
}

fn of_server(
    heard: &ObserverReports<'_>,
    observers: &TargetObservers,
    service: &Service,
    server: &RealServer,
) -> Option<(Target, Weight)> {
    let target = Target { service: service.name.clone(), server: server.name.clone() };
    let ChosenObservers { asked, names } = observers.get(&target)?;
    let reports = names.iter().filter_map(|observer| heard.get(observer));
    let said = reports.filter(|report| report.live).filter_map(|report| report.found(&target, *asked));
    let up = said.filter(|said| matches!(said.seen, Finding::Up | Finding::Suspect));
    let mut weights: Vec<Weight> = up.map(|said| said.weight.unwrap_or(server.weight)).collect();
    weights.sort_unstable();
    let middle = weights.len().checked_sub(1)? / 2;
    Some((target, weights[middle]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CheckKind, NodeName, state::fixture::{cluster, name, server_of, service, target}, verdict::{Observation, ObserverReport}};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// The weight of r1, configured as 7, given these observations.
    fn weight(said: &[(Finding, Option<u16>)]) -> Option<u16> {
        weight_by(said, said.len())
    }

    /// Like `weight`, but only the first `observers` nodes are observers of r1.
    fn weight_by(said: &[(Finding, Option<u16>)], observers: usize) -> Option<u16> {
        let mut state = cluster();
        server_of(&mut state.rules, "r1").weight = Weight(7);
        let kind = CheckKind::script(name("load"), Vec::new(), true);
        service(&mut state.rules).check.as_mut().unwrap().kind = kind;
        let http = &state.rules.services[&name("http")];
        let fingerprint = asked_if_checked(http, &http.servers[&name("r1")]);
        let observations = said.iter().map(|(seen, weight)| {
            let word = Observation { seen: *seen, reason: "".into(), weight: weight.map(Weight), since_unix_ms: 0, fingerprint };
            BTreeMap::from([(target("http", "r1"), word)])
        });
        let observations: Vec<_> = observations.collect();
        let names: Vec<NodeName> = (0..said.len()).map(|number| name(&format!("o{number}"))).collect();
        let reports = observations.iter().map(|observations| ObserverReport { live: true, observations, found_up: None });
        let chosen: BTreeSet<NodeName> = names.iter().take(observers).cloned().collect();
        let chosen = ChosenObservers { asked: fingerprint, names: chosen.into() };
        let observers = TargetObservers::from([(target("http", "r1"), chosen)]);
        told_weights(&state, &names.iter().zip(reports).collect(), &observers)
            .get(&target("http", "r1"))
            .and_then(|told| Some(told.by_checks?.0))
    }

    #[test]
    fn median_of_up_votes_is_used() {
        let (up, suspect, down) = (Finding::Up, Finding::Suspect, Finding::Down);
        for (said, expected) in [
            (&[][..], None),
            (&[(down, Some(3))], None),
            (&[(up, Some(3))], Some(3)),
            (&[(up, None)], Some(7)),
            (&[(up, Some(3)), (suspect, Some(9))], Some(3)),
            (&[(up, Some(0)), (up, Some(9)), (up, Some(10))], Some(9)),
            (&[(up, Some(0)), (up, None), (down, Some(10)), (up, Some(10))], Some(7)),
        ] {
            assert_eq!(weight(said), expected, "{said:?}");
        }
    }

    #[test]
    fn non_observers_are_ignored() {
        let said = [(Finding::Up, Some(9)), (Finding::Up, Some(9)), (Finding::Up, Some(0)), (Finding::Up, Some(0))];
        assert_eq!((weight_by(&said, 2), weight(&said)), (Some(9), Some(0)));
    }

    #[test]
    fn own_agent_sets_weight_of_its_server_only() {
        let mut state = cluster();
        service(&mut state.rules).check = None;
        let word =
            Observation { seen: Finding::Up, reason: "".into(), weight: Some(Weight(0)), since_unix_ms: 0, fingerprint: 0 };
        let observations = BTreeMap::from([(target("http", "r1"), word.clone()), (target("http", "r2"), word)]);
        let told = |live| {
            let (node, report) = (name("r1"), ObserverReport { live, observations: &observations, found_up: None });
            told_weights(&state, &BTreeMap::from([(&node, report)]), &TargetObservers::new())
        };
        let expected = ToldWeight { by_own_agent: Some(Weight(0)), by_checks: None };
        assert_eq!(told(true), ToldWeights::from([(target("http", "r1"), expected)]));
        assert_eq!(told(false), ToldWeights::new());
    }

    proptest! {
        #[test]
        fn one_outlier_cannot_move_the_weight_out_of_range(mut said in prop::collection::vec(0_u16..99, 2..8), wrong: u16) {
            let (low, high) = (*said.iter().min().unwrap(), *said.iter().max().unwrap());
            said.push(wrong);
            let said: Vec<_> = said.into_iter().map(|weight| (Finding::Up, Some(weight))).collect();
            prop_assert!((low..=high).contains(&weight(&said).unwrap()));
        }
    }
}
