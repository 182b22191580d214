//! Moves clients off the servers that a rollback rejects.
//!
//! IPVS keeps connections, persistent clients and UDP flows on a server with weight 0. So such a
//! server leaves the table altogether, unless it has only connections and may finish them.

use super::{
    cluster_state::ClusterState,
    draining::{FINISHES_FROM, can_finish, is_same_in_ipvs},
    revisions::Revise,
    rule_set::{RuleSet, Target},
};
use crate::{Level, Listener, RealServer, Service};
use std::{collections::BTreeSet, time::Duration};

/// Below this level, a rollback ends only the connections of the servers that it removes.
const EVICTION_LEVEL: Level = Level(4);

impl ClusterState {
    /// Takes out of IPVS the servers that only the undone revisions sent clients to: those that
    /// still drain, and those that return to weight 0. `revise` has just turned `before` into this
    /// state.
    pub(super) fn evict_rejected(&mut self, before: &Self, revise: &Revise) {
        let Some(to) = revise.note.source.rollback_to() else { return };
        let lets_finish = revise.drain.is_none() && self.level >= FINISHES_FROM;
        if self.level < EVICTION_LEVEL || !(lets_finish || revise.drain == Some(Duration::ZERO)) {
            return;
        }
        let rules = self.rules.clone();
        let idle: Vec<_> = rules.targets().filter(|(.., server)| server.weight.0 == 0).collect();
        if idle.is_empty() && self.draining.by_service().is_empty() {
            return;
        }
        let mut used = BTreeSet::new();
        for (revision, undone) in before.rules_back().take_while(|(revision, _)| *revision > to) {
            let undone = before.select_at(revision, undone);
            for service in undone.services.values() {
                let Some(now) = successor((&undone, service), &rules) else { continue };
                let weighted = service.servers.values().filter(|server| server.weight.0 > 0);
                used.extend(weighted.map(|server| (now.name.clone(), service.endpoint(server))));
            }
        }
        let was_used = |service: &Service, server: &RealServer| {
            used.contains(&(service.name.clone(), service.endpoint(server)))
        };
        self.draining.retain(&rules, |service, draining| {
            let is_rejected = was_used(service, &draining.server);
            draining.moves_clients |= is_rejected;
            !is_rejected || lets_finish && can_finish(service)
        });
        let has_only_connections = |service: &Service| {
            can_finish(service)
                && service.persistence.is_none()
                && !matches!(service.listener, Listener::Mark(_))
        };
        let rejected = idle.into_iter().filter(|(_, service, server)| {
            was_used(service, server) && !(lets_finish && has_only_connections(service))
        });
        self.evicted.extend(rejected.map(|(target, ..)| target));
    }

    /// Keeps servers evicted when they or their service have other names than in `before`.
    pub(super) fn carry_evictions(&mut self, before: &RuleSet) {
        let renamed = |target: &Target| {
            let (old, server) = before.server(target)?;
            let service = successor((before, old), &self.rules)?;
            let is_same = |new: &&RealServer| service.endpoint(new) == old.endpoint(server);
            let new = service.servers.values().find(is_same)?;
            Some(Target { service: service.name.clone(), server: new.name.clone() })
        };
        let gone = self.evicted.iter().filter(|target| self.rules.server(target).is_none());
        let carried: Vec<Target> = gone.filter_map(renamed).collect();
        self.evicted.extend(carried);
    }

    /// Ends the eviction of servers that have a weight again, so that they can drain as usual.
    pub(super) fn readmit_evicted(&mut self) {
        let is_idle = |rules: &RuleSet, target: &Target| {
            rules.server(target).is_some_and(|(_, server)| server.weight.0 == 0)
        };
        self.evicted.retain(|target| {
            let set = self.maintenance.get(target).and_then(|overrides| overrides.weight);
            is_idle(&self.rules, target) && set.is_none_or(|weight| weight.value.0 == 0)
        });
    }
}

/// The service of `rules` that continues `old`, under its name or another.
fn successor<'a>(old: (&RuleSet, &Service), rules: &'a RuleSet) -> Option<&'a Service> {
    let renamed = || rules.services.values().find(|new| is_same_in_ipvs(old, (rules, new)));
    rules.services.get(&old.1.name).or_else(renamed).map(|service| &**service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Weight,
        state::{
            ChangeNote, ChangeSource, Command, HISTORY_LEVEL,
            fixture::{cluster, name, revise, server, server_of, service, target},
        },
    };

    const HOUR: Option<Duration> = Some(Duration::from_secs(3600));

    fn change(state: &mut ClusterState, edit: impl FnOnce(&mut RuleSet)) {
        let mut rules = RuleSet::clone(&state.rules);
        edit(&mut rules);
        state.apply(&Command::Revise(revise(state, &rules).into())).unwrap();
    }

    fn rollback(state: &ClusterState, source: ChangeSource) -> Revise {
        let rules = state.rules_at(source.rollback_to().unwrap()).unwrap();
        let note = ChangeNote::automatic(&name("d1"), source);
        Revise::new(state.revision, (&state.rules, &rules), note, state.level).unwrap()
    }

    fn after(state: &ClusterState, revise: Revise) -> ClusterState {
        let mut state = state.clone();
        state.apply(&Command::Revise(revise.into())).unwrap();
        state
    }

    fn replace(rules: &mut RuleSet, old: u8, new: u8) {
        let service = service(rules);
        service.drain_removed = HOUR;
        service.servers.remove(&server(old).name);
        service.servers.insert(server(new).name, server(new));
    }

    fn draining(state: &ClusterState) -> Vec<&str> {
        let all = state.draining.by_service().values().flatten();
        all.map(|one| one.server.name.as_str()).collect()
    }

    #[test]
    fn rollback_ends_only_the_drains_of_rejected_servers() {
        let mut state = ClusterState { level: EVICTION_LEVEL, ..cluster() };
        for (old, new) in [(2, 3), (3, 4), (4, 5)] {
            change(&mut state, |rules| replace(rules, old, new));
        }
        let to_2 = rollback(&state, ChangeSource::Rollback { to: 2 });
        assert_eq!(draining(&after(&state, to_2.clone())), ["r2"]);
        let mut gentle = to_2.clone();
        gentle.drain = HOUR;
        assert_eq!(draining(&after(&state, gentle)), ["r2", "r4", "r5"]);
        state.level = HISTORY_LEVEL;
        assert_eq!(draining(&after(&state, to_2)), ["r2", "r4"], "as older builds apply it");
    }

    #[test]
    fn only_a_rollback_by_command_lets_connections_finish() {
        let mut state = ClusterState { level: FINISHES_FROM, ..cluster() };
        change(&mut state, |rules| service(rules).drain_removed = HOUR);
        let mut rules = RuleSet::clone(&state.rules);
        replace(&mut rules, 2, 3);
        let mut unconfirmed = revise(&state, &rules);
        unconfirmed.confirm_within = HOUR;
        let state = after(&state, unconfirmed);
        let by_command = after(&state, rollback(&state, ChangeSource::Rollback { to: 2 }));
        assert_eq!(draining(&by_command), ["r3"]);
        assert!(by_command.draining.all(&state.rules).all(|(_, one)| one.moves_clients));
        let at_deadline = after(&state, rollback(&state, ChangeSource::Unconfirmed { to: 2 }));
        assert_eq!(draining(&at_deadline), [""; 0]);
    }

    #[test]
    fn deadline_does_not_drain() {
        let mut state = ClusterState { level: HISTORY_LEVEL, ..cluster() };
        change(&mut state, |rules| service(rules).drain_removed = HOUR);
        let mut rules = RuleSet::clone(&state.rules);
        replace(&mut rules, 2, 3);
        let mut unconfirmed = revise(&state, &rules);
        unconfirmed.confirm_within = HOUR;
        let state = after(&state, unconfirmed);
        let state = after(&state, rollback(&state, ChangeSource::Unconfirmed { to: 2 }));
        assert_eq!((state.revision, draining(&state)), (4, vec![]));
    }

    #[test]
    fn server_that_returns_to_weight_0_is_evicted_until_it_has_a_weight() {
        let mut state = ClusterState { level: EVICTION_LEVEL, ..cluster() };
        let weigh = |state: &mut ClusterState, server: &str, weight| {
            change(state, |rules| server_of(rules, server).weight = Weight(weight));
        };
        for (server, weight) in [("r1", 0), ("r2", 0), ("r2", 1)] {
            weigh(&mut state, server, weight);
        }
        assert!(state.evicted.is_empty());
        let mut state = after(&state, rollback(&state, ChangeSource::Rollback { to: 3 }));
        assert_eq!(state.evicted, [target("http", "r2")].into());
        weigh(&mut state, "r2", 1);
        assert!(state.evicted.is_empty());
    }

    #[test]
    fn eviction_follows_a_renamed_service() {
        let rename = |state: &mut ClusterState, from: &str, to: &str| {
            change(state, |rules| {
                let mut service = rules.services.remove(&name(from)).unwrap();
                service.name = name(to);
                rules.services.insert(name(to), service);
            });
        };
        let mut state = ClusterState { level: EVICTION_LEVEL, ..cluster() };
        change(&mut state, |rules| server_of(rules, "r2").weight = Weight(0));
        rename(&mut state, "http", "www");
        change(&mut state, |rules| {
            rules.services.get_mut(&name("www")).unwrap().servers.insert(name("r2"), server(2));
        });
        let mut state = after(&state, rollback(&state, ChangeSource::Rollback { to: 2 }));
        assert_eq!(state.evicted, [target("http", "r2")].into());
        rename(&mut state, "http", "web");
        assert_eq!(state.evicted, [target("web", "r2")].into());
    }

    #[test]
    fn rollback_that_changes_nothing_ends_rejected_drains() {
        let mut state = ClusterState { level: Level(5), ..cluster() };
        for (old, new) in [(2, 3), (3, 4), (4, 3)] {
            change(&mut state, |rules| replace(rules, old, new));
        }
        let to_2 = rollback(&state, ChangeSource::Rollback { to: 2 });
        let same = after(&state, to_2.clone());
        assert_eq!((same.revision, draining(&same)), (state.revision, vec!["r2"]));
        state.level = EVICTION_LEVEL;
        assert_eq!(draining(&after(&state, to_2)), ["r2", "r4"], "as older builds apply it");
    }
}
