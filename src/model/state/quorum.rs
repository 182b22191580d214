//! Tracks which services have less weight in rotation than their `quorum`.

use super::{
    command::Command,
    state::{ClusterState, Target, Verdict, Verdicts},
};
use crate::{PoolQuorum, Service, ServiceName};
use std::collections::BTreeSet;

impl ClusterState {
    /// Re-evaluates the services that the applied `change` may have affected.
    pub(super) fn update_pool_quorums(&mut self, change: &Command) {
        let counted: Vec<(ServiceName, bool)> = match change {
            Command::Verdicts(changes) => {
                let touched: BTreeSet<&ServiceName> =
                    changes.iter().map(|change| &change.target.service).collect();
                touched
                    .into_iter()
                    .filter_map(|name| self.rules.services.get(name))
                    .filter_map(|service| self.evaluate_quorum(service))
                    .collect()
            }
            // A departing member's maintenance ends, which enables its servers.
            Command::Apply { .. }
            | Command::Edit { .. }
            | Command::Maintenance { .. }
            | Command::NodeMaintenance { .. }
            | Command::NodeLeft(_)
            | Command::ServerExpired(_)
            | Command::NodeRemoved(_) => self
                .rules
                .services
                .values()
                .filter_map(|service| self.evaluate_quorum(service))
                .collect(),
            Command::Init { .. }
            | Command::NodeJoined(_)
            | Command::NodeRoles { .. }
            | Command::Security(_)
            | Command::RaiseLevel(_) => return,
        };
        let rules = &self.rules;
        let has_quorum = |name: &ServiceName| {
            rules.services.get(name).is_some_and(|service| service.when_down.quorum.is_some())
        };
        if !self.without_quorum.iter().all(has_quorum) {
            self.without_quorum.retain(has_quorum);
        }
        for (name, is_lost) in counted {
            if is_lost && !self.without_quorum.contains(&name) {
                self.without_quorum.insert(name);
            } else if !is_lost && self.without_quorum.contains(&name) {
                self.without_quorum.remove(&name);
            }
        }
    }

    /// Whether the service has lost its quorum; `None` if it has none configured.
    fn evaluate_quorum(&self, service: &Service) -> Option<(ServiceName, bool)> {
        let quorum = service.when_down.quorum?;
        Some((
            service.name.clone(),
            self.is_lost(service, quorum, self.pool_weights(service, &Verdicts::new())),
        ))
    }

    /// Describes a service's weight relative to its quorum; `None` if it has none configured.
    pub fn quorum_text(&self, service: &Service) -> Option<String> {
        Some(describe_quorum(
            service.when_down.quorum?,
            self.pool_weights(service, &Verdicts::new()),
        ))
    }

    /// The reason why the sorry server replaces a pool that still has healthy servers, if it does.
    /// `local_verdicts` override the committed ones while there is no leader.
    pub fn sorry_server_reason(
        &self,
        service: &Service,
        local_verdicts: &Verdicts,
    ) -> Option<String> {
        let quorum = service
            .when_down
            .quorum
            .filter(|_| service.when_down.uses_sorry_server_below_quorum(service.servers.len()))?;
        let weights = self.pool_weights(service, local_verdicts);
        self.is_lost(service, quorum, weights).then(|| describe_quorum(quorum, weights))
    }

    fn is_lost(
        &self,
        service: &Service,
        quorum: PoolQuorum,
        (active_weight, total_weight): (u64, u64),
    ) -> bool {
        quorum.is_lost(self.without_quorum.contains(&service.name), active_weight, total_weight)
    }

    /// The weight of the servers that are not down, drained or disabled, and the total weight.
    /// Servers without a verdict count as up.
    fn pool_weights(&self, service: &Service, local_verdicts: &Verdicts) -> (u64, u64) {
        let (mut active_weight, mut total_weight) = (0, 0);
        for server in service.servers.values() {
            let target = Target { service: service.name.clone(), server: server.name.clone() };
            let overrides = self.maintenance.get(&target).copied().unwrap_or_default();
            let weight = u64::from(overrides.weight.map_or(server.weight, |weight| weight.value).0);
            let is_down = local_verdicts
                .get(&target)
                .or_else(|| self.verdicts.get(&target))
                .is_some_and(|(to, _)| *to == Verdict::Down);
            total_weight += weight;
            active_weight += if is_down || overrides.halt.is_some() { 0 } else { weight };
        }
        (active_weight, total_weight)
    }
}

fn describe_quorum(quorum: PoolQuorum, (active_weight, total_weight): (u64, u64)) -> String {
    format!("weight in rotation is {active_weight} of {total_weight}, quorum is {quorum}")
}

#[cfg(test)]
mod tests {
    use super::Verdicts;
    use crate::{
        Floor, MaintenanceChange, PoolQuorum, RealServer, Weight,
        state::{
            ClusterState, Command, RuleSet, Verdict,
            fixture::{cluster, name, target, verdict_change, web},
        },
    };

    #[test]
    fn quorum_is_lost_and_regained_with_hysteresis() {
        let mut state = cluster();
        let mut rules = web();
        let template = rules.services[&name("http")].servers[&name("r1")].clone();
        let http = rules.services.get_mut(&name("http")).unwrap();
        for server in ["r1", "r2", "r3"] {
            http.servers
                .insert(name(server), RealServer { name: name(server), ..template.clone() });
        }
        http.when_down.quorum = Some(PoolQuorum { weight: 2, hysteresis: 1 });
        let apply =
            |rules: &RuleSet| Command::Apply { base_revision: None, rules: rules.clone().into() };
        state.apply(&apply(&rules)).unwrap();
        let lost = |state: &ClusterState| state.without_quorum.contains(&name("http"));
        assert!(!lost(&state), "servers without a verdict count as up");

        let mut judged = |server, to| {
            state.apply(&Command::Verdicts(vec![verdict_change("http", server, to, "")])).unwrap();
            lost(&state)
        };
        assert_eq!(
            [judged("r1", Verdict::Down), judged("r2", Verdict::Down)],
            [false, false],
            "one below is within the hysteresis"
        );
        assert_eq!(
            [judged("r3", Verdict::Down), judged("r3", Verdict::Up), judged("r2", Verdict::Up)],
            [true, true, true]
        );
        assert!(!judged("r1", Verdict::Up));

        for server in ["r1", "r2", "r3"] {
            assert!(!lost(&state));
            let change = MaintenanceChange::Drain;
            state
                .apply(&Command::Maintenance { of: server.parse().unwrap(), change, at_unix_s: 1 })
                .unwrap();
        }
        assert!(lost(&state));
        rules.services.get_mut(&name("http")).unwrap().when_down.quorum = None;
        state.apply(&apply(&rules)).unwrap();
        assert!(!lost(&state));
    }

    #[test]
    fn quorum_uses_weight_overrides() {
        let mut state = cluster();
        let mut rules = web();
        let http = rules.services.get_mut(&name("http")).unwrap();
        let template = http.servers[&name("r1")].clone();
        for (server, weight) in [("r1", 5), ("r2", 1), ("r3", 0)] {
            http.servers.insert(
                name(server),
                RealServer { name: name(server), weight: Weight(weight), ..template.clone() },
            );
        }
        http.when_down.quorum = Some(PoolQuorum { weight: 2, hysteresis: 0 });
        let of_http = http.clone();
        state.apply(&Command::Apply { base_revision: None, rules: rules.into() }).unwrap();
        state
            .apply(&Command::Verdicts(vec![verdict_change("http", "r2", Verdict::Down, "")]))
            .unwrap();
        assert!(state.without_quorum.is_empty(), "r1 alone is enough");
        let mut weigh = |weight| {
            let change = MaintenanceChange::Weight(Weight(weight));
            state
                .apply(&Command::Maintenance { of: "r1".parse().unwrap(), change, at_unix_s: 1 })
                .unwrap();
            state.without_quorum.contains(&name("http"))
        };
        assert_eq!([weigh(1), weigh(2)], [true, false]);
        let expected = "weight in rotation is 2 of 3, quorum is 2";
        assert_eq!(state.quorum_text(&of_http).as_deref(), Some(expected));
    }

    #[test]
    fn sorry_server_takes_over_below_quorum_without_floor() {
        let (mut state, mut rules) = (cluster(), web());
        let http = rules.services.get_mut(&name("http")).unwrap();
        let template = http.servers[&name("r1")].clone();
        http.when_down.quorum = Some(PoolQuorum { weight: 2, hysteresis: 0 });
        let mut service = http.clone();
        state.apply(&Command::Apply { base_revision: None, rules: rules.into() }).unwrap();
        let none = Verdicts::new();
        let local_verdicts =
            Verdicts::from([(target("http", "r2"), (Verdict::Down, Default::default()))]);
        assert_eq!(
            state.sorry_server_reason(&service, &local_verdicts),
            None,
            "there is no sorry server"
        );
        service.when_down.sorry_server = Some(template);
        let expected = "weight in rotation is 1 of 2, quorum is 2";
        assert_eq!(state.sorry_server_reason(&service, &none), None);
        assert_eq!(
            state.sorry_server_reason(&service, &local_verdicts).as_deref(),
            Some(expected),
            "while there is no leader"
        );
        state
            .apply(&Command::Verdicts(vec![verdict_change("http", "r2", Verdict::Down, "")]))
            .unwrap();
        assert_eq!(state.sorry_server_reason(&service, &none).as_deref(), Some(expected));
        service.when_down.floor = Some(Floor::Servers(1));
        assert_eq!(state.sorry_server_reason(&service, &none), None);
    }
}
