//! Decides from health checks and directors' tests whether each server works, for `apply --verify`.
//! Pure.

use lvs_api::{ProbeResult, ServerProbe};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    RealServer, ServerName, Service, ServiceName,
    state::{ClusterState, Target, Verdict},
    verdict::{
        HealthState, Listening, ObserverPool, ObserverReports, TargetObservers, VoteOutcome,
        ballots, current_down_reason, decide, fingerprint_or_zero, observers_of_targets,
    },
};
use lvs_reconcile::OutReason;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const NOT_PASSED: &str = "has not passed its health check";

/// One director's tests of servers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerResults {
    /// The revision that it tested.
    pub revision: u64,
    /// For each server that it could test: passed, or the failure.
    pub servers: BTreeMap<ServiceName, BTreeMap<ServerName, Result<(), String>>>,
}

/// Everything that is known about the servers in one round.
pub struct ServerEvidence<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
    /// `None` for a director that should have responded, and has not.
    tests: &'a [Option<ServerResults>],
    reports: ObserverReports<'a>,
    observers: TargetObservers,
}

impl<'a> ServerEvidence<'a> {
    pub fn new(
        state: &'a ClusterState,
        view: &'a ClusterView,
        tests: &'a [Option<ServerResults>],
    ) -> Self {
        let reports = view.observer_reports();
        let observers = observers_of_targets(state, &ObserverPool::from_reports(state, &reports));
        Self { state, view, tests, reports, observers }
    }

    pub fn judge(&self, target: &Target, service: &Service, server: &RealServer) -> ServerProbe {
        let probe = |result, fails_clients, why: &str| ServerProbe {
            address: service.endpoint(server),
            result,
            fails_clients,
            why: why.to_owned(),
        };
        if let Some((result, why)) = self.obstacle(target, service, server) {
            return probe(result, false, &why);
        }
        let current = self.tests.iter().flatten().filter(|of| of.revision == self.state.revision);
        let results = current.clone().filter_map(|of| of.servers.get(&target.service));
        // A director's own fault does not count if another one gets through.
        match results.filter_map(|results| results.get(&target.server)).min() {
            Some(Err(failure)) => probe(ProbeResult::Failed, true, failure),
            _ if !self.passes_checks(target, service, server) => {
                probe(ProbeResult::Pending, false, NOT_PASSED)
            }
            Some(Ok(())) => probe(ProbeResult::Passed, false, ""),
            None if current.count() < self.tests.len() => {
                probe(ProbeResult::Pending, false, "no director has tested it")
            }
            None => probe(ProbeResult::Unprobed, false, "no director can test its port"),
        }
    }

    /// The reason why a server is not in rotation, or may not be yet.
    fn obstacle(
        &self,
        target: &Target,
        service: &Service,
        server: &RealServer,
    ) -> Option<(ProbeResult, String)> {
        if !server.agentless {
            let Some(node) = self.state.node_of(server).map(|node| &node.name) else {
                return Some((ProbeResult::Failed, OutReason::NoAgent.to_string()));
            };
            let peer = self.view.nodes.get(node);
            if peer.is_some_and(|peer| peer.live && peer.revision < self.state.revision) {
                return Some((ProbeResult::Pending, format!("{node} does not have the change")));
            }
            if let Some(Err(why)) = peer.and_then(|peer| peer.in_place.get(&service.vip)) {
                return Some((
                    ProbeResult::Failed,
                    OutReason::VipNotReady(why.clone()).to_string(),
                ));
            }
            let own = peer.and_then(|peer| peer.observations.get(target));
            let own = own.filter(|own| own.fingerprint == fingerprint_or_zero(service, server));
            if let Some(found @ Listening::OnlyOwnAddress) =
                own.and_then(|own| own.reason.notes().listening)
            {
                return Some((ProbeResult::Failed, format!("its program {found}")));
            }
        }
        match self.state.verdicts.get(target) {
            _ if !service.is_checked(server) => None,
            Some((Verdict::Up, _)) => None,
            Some((Verdict::Down, reason)) if reason.is_standby() => {
                Some((ProbeResult::Unprobed, "it is a standby".to_owned()))
            }
            Some((Verdict::Down, reason)) => {
                let ballots = ballots(self.state, &self.reports, &self.observers, target);
                Some((ProbeResult::Failed, current_down_reason(reason, &ballots)))
            }
            None => Some((ProbeResult::Pending, NOT_PASSED.to_owned())),
        }
    }

    /// A verdict outlives a change of the check, but votes do not.
    fn passes_checks(&self, target: &Target, service: &Service, server: &RealServer) -> bool {
        let ballots = ballots(self.state, &self.reports, &self.observers, target);
        let count = |state| {
            let seen = ballots.iter().filter_map(|ballot| ballot.observation.as_ref());
            seen.filter(|observed| observed.state == state).count()
        };
        !service.is_checked(server)
            || (decide(&ballots) == VoteOutcome::Decided(Verdict::Up)
                && count(HealthState::Up) > count(HealthState::Suspect))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProbeResult::{Failed, Passed, Pending, Unprobed};
    use lvs_model::{
        state::fixture::{http, name, service, target},
        verdict::{Cause, Observation},
    };
    use lvs_probes::vip_probe::fixture::{healthy, node};

    /// A cluster in which all nodes have found r1 up.
    fn voted() -> (ClusterState, ClusterView) {
        let (state, mut view) = healthy();
        let r1 = target("http", "r1");
        let (service, server) = state.rules.server(&r1).unwrap();
        let up = Observation {
            state: HealthState::Up,
            reason: "connected".into(),
            weight: None,
            since_unix_ms: 0,
            fingerprint: fingerprint_or_zero(service, server),
        };
        for peer in view.nodes.values_mut() {
            peer.observations.insert(r1.clone(), up.clone());
        }
        (state, view)
    }

    fn tested(revision: u64, result: Result<(), String>) -> Option<ServerResults> {
        Some(ServerResults {
            revision,
            servers: [(name("http"), [(name("r1"), result)].into())].into(),
        })
    }

    fn result(
        state: &ClusterState,
        view: &ClusterView,
        tests: &[Option<ServerResults>],
    ) -> (ProbeResult, bool) {
        let r1 = target("http", "r1");
        let (service, server) = state.rules.server(&r1).unwrap();
        let probe = ServerEvidence::new(state, view, tests).judge(&r1, service, server);
        (probe.result, probe.fails_clients)
    }

    #[test]
    fn healthy_server_fails_if_it_refuses_clients() {
        let (mut state, view) = voted();
        let refused = || tested(1, Err("refused".to_owned()));
        assert_eq!(result(&state, &view, &[refused()]), (Failed, true));
        assert_eq!(result(&state, &view, &[refused(), tested(1, Ok(()))]), (Passed, false));
        assert_eq!(result(&state, &view, &[]), (Unprobed, false));
        state.verdicts.values_mut().for_each(|(verdict, _)| *verdict = Verdict::Down);
        assert_eq!(result(&state, &view, &[refused()]), (Failed, false));
    }

    #[test]
    fn server_that_does_not_listen_on_the_vip_fails() {
        let (state, mut view) = voted();
        let own = node(&mut view, "r1").observations.get_mut(&target("http", "r1")).unwrap();
        own.reason = Cause::Listens(Listening::OnlyOwnAddress).into();
        assert_eq!(result(&state, &view, &[tested(1, Ok(()))]).0, Failed);
    }

    #[test]
    fn results_from_before_the_change_do_not_count() {
        let (mut state, mut view) = voted();
        assert_eq!(result(&state, &view, &[tested(0, Ok(()))]).0, Pending);
        assert_eq!(result(&state, &view, &[None]).0, Pending);
        node(&mut view, "r1").revision = 0;
        assert_eq!(result(&state, &view, &[tested(1, Ok(()))]).0, Pending);
        node(&mut view, "r1").revision = 1;
        service(&mut state.rules).check.as_mut().unwrap().kind = http("/new");
        assert_eq!(result(&state, &view, &[tested(1, Ok(()))]).0, Pending);
    }
}
