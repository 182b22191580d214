//! Computes dynamic server weights from check results and from the servers' own agents.

use super::{
    ChosenObservers, HealthState, Observation, ObserverReport, ObserverReports, TargetObservers,
    fingerprint_or_zero,
    observers::{ObserverCriteria, observers},
};
use crate::{
    RealServer, Service, Weight,
    state::{ClusterState, Target},
};
use std::collections::{BTreeMap, BTreeSet};

/// What gossip says about a server's capacity: weights that override the configured one, and load.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DynamicWeight {
    /// The weight reported by the checks, which replaces the configured one.
    pub by_checks: Option<Weight>,
    /// The weight reported by the server's own agent. It applies at once, but only if it is lower.
    pub by_own_agent: Option<Weight>,
    /// A director's checks show that it is loaded, so it can take no other server's clients.
    pub is_busy: bool,
}

/// Dynamic weights by target. Has an entry for each server that is up and has a weight-reporting
/// check, whose own agent reports a weight, or that is busy.
pub type DynamicWeights = BTreeMap<Target, DynamicWeight>;

/// Computes each server's weight as the median (the lower one of an even number) of the observers
/// that find it up, so that one wrong observer has no effect. An observer that reports no weight
/// votes for the configured one. Every node derives this from gossip; nothing is committed.
pub fn dynamic_weights(
    state: &ClusterState,
    reports_by_node: &ObserverReports<'_>,
    observers: &TargetObservers,
) -> DynamicWeights {
    let checked = observers.iter().filter_map(|(target, chosen)| {
        let (_, server) = state.rules.server(target).filter(|(service, server)| {
            service.checks_of(server).any(|check| check.kind.reports_weight())
        })?;
        Some((target.clone(), median_weight(state, reports_by_node, chosen, target, server)?))
    });
    let mut result: DynamicWeights = checked
        .map(|(target, weight)| {
            (target, DynamicWeight { by_checks: Some(weight), ..DynamicWeight::default() })
        })
        .collect();
    for (target, weight) in self_reported_weights(state, reports_by_node) {
        result.entry(target).or_default().by_own_agent = Some(weight);
    }
    for report in director_reports(state, reports_by_node) {
        for (target, observed) in report.observations {
            if observed.reason.notes().is_busy {
                result.entry(target.clone()).or_default().is_busy = true;
            }
        }
    }
    result
}

/// [`DynamicWeight::is_busy`] of one server.
pub fn is_busy(
    state: &ClusterState,
    reports_by_node: &ObserverReports<'_>,
    target: &Target,
) -> bool {
    director_reports(state, reports_by_node)
        .filter_map(|report| report.observations.get(target))
        .any(|observed| observed.reason.notes().is_busy)
}

/// Directors check every server, and no other member may keep a failed one in rotation.
fn director_reports<'a>(
    state: &'a ClusterState,
    reports_by_node: &'a ObserverReports<'a>,
) -> impl Iterator<Item = &'a ObserverReport<'a>> {
    let live =
        reports_by_node.iter().filter(|(node, report)| report.live && state.is_director(node));
    live.map(|(_, report)| report)
}

fn self_reported_weights<'a>(
    state: &'a ClusterState,
    reports_by_node: &'a ObserverReports<'a>,
) -> impl Iterator<Item = (Target, Weight)> + 'a {
    let live = reports_by_node.iter().filter(|(_, report)| report.live);
    let members =
        live.filter_map(move |(node, report)| Some((state.nodes.get(*node)?.addr.ip(), report)));
    members.flat_map(move |(own, report)| {
        let weighed = report.observations.iter().filter(|(_, observed)| observed.weight.is_some());
        weighed.filter_map(move |(target, observed)| {
            let (service, server) =
                state.rules.server(target).filter(|(_, server)| state.is_server_at(server, own))?;
            Some((target.clone(), weight_by_own_agent(service, server, observed)?))
        })
    })
}

/// [`DynamicWeight::by_own_agent`] of one server. `observed` comes from the server's own node.
pub fn weight_by_own_agent(
    service: &Service,
    server: &RealServer,
    observed: &Observation,
) -> Option<Weight> {
    let weight = observed.weight?;
    // An agent that is unable to run a process check can still report a weight.
    let counts = matches!(observed.state, HealthState::Up | HealthState::Unable)
        && !server.agentless
        && fingerprint_or_zero(service, server) == observed.fingerprint;
    counts.then_some(weight)
}

/// [`DynamicWeight::by_checks`] of one server that has a weight-reporting check.
pub fn weight_by_checks(
    state: &ClusterState,
    reports_by_node: &ObserverReports<'_>,
    service: &Service,
    server: &RealServer,
) -> Option<Weight> {
    let target = Target::for_server(service, server);
    let criteria = ObserverCriteria::for_server(state, &state.rules, service, server);
    let mut live = BTreeSet::new();
    let mut unable = BTreeSet::new();
    for (&node, report) in reports_by_node.iter().filter(|(_, report)| report.live) {
        live.insert(node.clone());
        let state =
            report.observation(&target, criteria.fingerprint).map(|observed| observed.state);
        if matches!(state, Some(HealthState::Unable | HealthState::Late)) {
            unable.insert(node.clone());
        }
    }
    let names = observers(&criteria, &state.nodes, &live, &unable).into();
    let chosen = ChosenObservers { fingerprint: criteria.fingerprint, names };
    median_weight(state, reports_by_node, &chosen, &target, server)
}

fn median_weight(
    state: &ClusterState,
    reports_by_node: &ObserverReports<'_>,
    ChosenObservers { fingerprint, names }: &ChosenObservers,
    target: &Target,
    server: &RealServer,
) -> Option<Weight> {
    let vote = |observer| {
        let report = reports_by_node.get(observer).filter(|report| report.live)?;
        let observed = report.observation(target, *fingerprint)?;
        let is_up = matches!(observed.state, HealthState::Up | HealthState::Suspect);
        is_up.then(|| (state.is_director(observer), observed.weight.unwrap_or(server.weight)))
    };
    let mut votes: Vec<(bool, Weight)> = names.iter().filter_map(vote).collect();
    // With two votes, the lower one would decide alone.
    if votes.len() == 2 && votes.iter().any(|(is_director, _)| *is_director) {
        votes.retain(|(is_director, _)| *is_director);
    }
    let mut weights: Vec<Weight> = votes.into_iter().map(|(_, weight)| weight).collect();
    weights.sort_unstable();
    let middle = weights.len().checked_sub(1)? / 2;
    Some(weights[middle])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        CheckKind, NodeName,
        state::fixture::{cluster, name, server_of, service, target},
        verdict::ObserverReport,
    };
    use proptest::prelude::*;

    /// The weight of r1, configured as 7, given these observations.
    fn weight(observed: &[(HealthState, Option<u16>)]) -> Option<u16> {
        weight_by(observed, observed.len())
    }

    /// Like `weight`, but only the first `observers` nodes are observers of r1.
    fn weight_by(observed: &[(HealthState, Option<u16>)], observers: usize) -> Option<u16> {
        let names: Vec<NodeName> =
            (0..observed.len()).map(|number| name(&format!("o{number}"))).collect();
        weight_from(&names, observed, observers)
    }

    fn weight_from(
        names: &[NodeName],
        observed: &[(HealthState, Option<u16>)],
        observers: usize,
    ) -> Option<u16> {
        let mut state = cluster();
        server_of(&mut state.rules, "r1").weight = Weight(7);
        let kind = CheckKind::script(name("load"), Vec::new(), true);
        service(&mut state.rules).check.as_mut().unwrap().kind = kind;
        let http = &state.rules.services[&name("http")];
        let fingerprint = fingerprint_or_zero(http, &http.servers[&name("r1")]);
        let observations = observed.iter().map(|(health, weight)| {
            let observation = Observation {
                state: *health,
                reason: "".into(),
                weight: weight.map(Weight),
                since_unix_ms: 0,
                fingerprint,
            };
            BTreeMap::from([(target("http", "r1"), observation)])
        });
        let observations: Vec<_> = observations.collect();
        let reports = observations.iter().map(|observations| ObserverReport {
            live: true,
            observations,
            up_bitmap: None,
        });
        let chosen: BTreeSet<NodeName> = names.iter().take(observers).cloned().collect();
        let chosen = ChosenObservers { fingerprint, names: chosen.into() };
        let observers = TargetObservers::from([(target("http", "r1"), chosen)]);
        dynamic_weights(&state, &names.iter().zip(reports).collect(), &observers)
            .get(&target("http", "r1"))
            .and_then(|result| Some(result.by_checks?.0))
    }

    #[test]
    fn median_of_up_votes_is_used() {
        let up = HealthState::Up;
        let suspect = HealthState::Suspect;
        let down = HealthState::Down;
        for (observed, expected) in [
            (&[][..], None),
            (&[(down, Some(3))], None),
            (&[(up, Some(3))], Some(3)),
            (&[(up, None)], Some(7)),
            (&[(up, Some(3)), (suspect, Some(9))], Some(3)),
            (&[(up, Some(0)), (up, Some(9)), (up, Some(10))], Some(9)),
            (&[(up, Some(0)), (up, None), (down, Some(10)), (up, Some(10))], Some(7)),
        ] {
            assert_eq!(weight(observed), expected, "{observed:?}");
        }
    }

    #[test]
    fn real_server_cannot_outweigh_the_only_director() {
        let observed = [(HealthState::Up, Some(9)), (HealthState::Up, Some(0))];
        assert_eq!(weight_from(&["d1", "r2"].map(name), &observed, 2), Some(9));
        assert_eq!(weight_from(&["d1", "d2"].map(name), &observed, 2), Some(0));
    }

    #[test]
    fn non_observers_are_ignored() {
        let observed = [
            (HealthState::Up, Some(9)),
            (HealthState::Up, Some(9)),
            (HealthState::Up, Some(0)),
            (HealthState::Up, Some(0)),
        ];
        assert_eq!((weight_by(&observed, 2), weight(&observed)), (Some(9), Some(0)));
    }

    #[test]
    fn own_agent_sets_weight_of_its_server_only() {
        let mut state = cluster();
        service(&mut state.rules).check = None;
        let observation = Observation {
            state: HealthState::Up,
            reason: "".into(),
            weight: Some(Weight(0)),
            since_unix_ms: 0,
            fingerprint: 0,
        };
        let observations = BTreeMap::from([
            (target("http", "r1"), observation.clone()),
            (target("http", "r2"), observation),
        ]);
        let result = |live| {
            let node = name("r1");
            let report = ObserverReport { live, observations: &observations, up_bitmap: None };
            dynamic_weights(&state, &BTreeMap::from([(&node, report)]), &TargetObservers::new())
        };
        let expected = DynamicWeight { by_own_agent: Some(Weight(0)), ..DynamicWeight::default() };
        assert_eq!(result(true), DynamicWeights::from([(target("http", "r1"), expected)]));
        assert_eq!(result(false), DynamicWeights::new());
    }

    proptest! {
        #[test]
        fn one_outlier_cannot_move_the_weight_out_of_range(
            mut observed in prop::collection::vec(0_u16..99, 2..8),
            wrong: u16,
        ) {
            let low = *observed.iter().min().unwrap();
            let high = *observed.iter().max().unwrap();
            observed.push(wrong);
            let observed: Vec<_> =
                observed.into_iter().map(|weight| (HealthState::Up, Some(weight))).collect();
            prop_assert!((low..=high).contains(&weight(&observed).unwrap()));
        }
    }
}
