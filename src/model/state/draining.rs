//! Servers that have left the configuration, and keep their connections for a while.

use super::rule_set::RuleSet;
use crate::{
    DEFAULT_DRAIN_FAILED, Level, Listener, Protocol, RealServer, Service, ServiceName, is_default,
    shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest time for which a removed server may drain.
pub const MAX_DRAIN: Duration = Duration::from_hours(7 * 24);

/// From this level on, a removed server finishes its connections by default.
pub const FINISHES_FROM: Level = Level(7);

/// Before that level, the default for a member that leaves its pool.
const SELECTED_DRAIN: Duration = Duration::from_secs(10);

/// From this level on, drains follow a service that is renamed.
const RENAMES_FROM: Level = Level(4);

/// A removed server that stays in IPVS with weight 0.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DrainingServer {
    /// Its last configuration.
    pub server: RealServer,
    /// The leader ends the drain at this time, in Unix seconds.
    pub until_unix_s: u64,
    /// It only finishes its connections, as a failed server does: sticky clients and UDP flows move.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moves_clients: bool,
}

/// True if a server of weight 0 can keep its connections, and yet get no new client or datagram.
pub(super) fn can_finish(service: &Service) -> bool {
    !matches!(service.listener, Listener::Ports(Protocol::Udp, _))
        && !service.scheduler.rejects_clients_at_weight_zero()
}

/// The draining servers of each service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Draining(Shared<BTreeMap<ServiceName, Vec<DrainingServer>>>);

impl Draining {
    pub fn by_service(&self) -> &BTreeMap<ServiceName, Vec<DrainingServer>> {
        &self.0
    }

    /// The draining servers of one service.
    pub fn in_service<'a>(
        &'a self,
        service: &Service,
    ) -> impl Iterator<Item = &'a RealServer> + Clone + use<'a> {
        self.0.get(&service.name).into_iter().flatten().map(|draining| &draining.server)
    }

    /// The time at which the next drain ends.
    pub fn next_end_unix_s(&self) -> Option<u64> {
        self.0.values().flatten().map(|draining| draining.until_unix_s).min()
    }

    /// Ends the drains that are due at `unix_s`.
    pub(super) fn end_until(&mut self, unix_s: u64) {
        self.0.retain(|_, servers| {
            servers.retain(|draining| draining.until_unix_s > unix_s);
            !servers.is_empty()
        });
    }

    /// Ends the drains that `goes_on` rejects. It may change the others.
    pub(super) fn retain(
        &mut self,
        rules: &RuleSet,
        goes_on: impl Fn(&Service, &mut DrainingServer) -> bool,
    ) {
        self.0.retain(|name, servers| {
            let service = rules.services.get(name);
            servers.retain_mut(|draining| service.is_some_and(|of| goes_on(of, draining)));
            !servers.is_empty()
        });
    }

    /// Every draining server, with its service in `rules`.
    pub fn all<'a>(
        &'a self,
        rules: &'a RuleSet,
    ) -> impl Iterator<Item = (&'a Service, &'a DrainingServer)> {
        self.0.iter().flat_map(|(name, servers)| {
            let service = rules.services.get(name);
            servers.iter().filter_map(move |draining| Some((&**service?, draining)))
        })
    }

    /// The draining servers once `rules` have replaced `before`. `drain` overrides each service's
    /// `drain_removed`. Only servers that are in IPVS drain: others would be put back into it.
    pub(super) fn after_change(
        &self,
        (before, rules): (&RuleSet, &RuleSet),
        drain: Option<Duration>,
        (unix_s, level): (u64, Level),
        is_in_ipvs: impl Fn(&Service, &DrainingServer) -> bool,
    ) -> Self {
        let mut all = BTreeMap::new();
        let is_gone = |old: &&Shared<Service>| {
            level >= RENAMES_FROM && !rules.services.contains_key(&old.name)
        };
        let gone: Vec<_> = before.services.values().filter(is_gone).collect();
        for (name, new) in &rules.services {
            // A service on other ports is another IPVS service, without the old connections.
            let old = before.services.get(name).filter(|old| old.listener == new.listener);
            let renamed =
                || gone.iter().copied().find(|old| is_same_in_ipvs((before, old), (rules, new)));
            let Some(old) = old.or_else(renamed) else { continue };
            let mut servers = self.0.get(&old.name).cloned().unwrap_or_default();
            let chosen = drain.or(new.drain_removed);
            let moves_clients = chosen.is_none() && level >= FINISHES_FROM;
            let time = chosen.or(moves_clients.then_some(DEFAULT_DRAIN_FAILED));
            if (time.is_some() || old.selection().is_some()) && old != new {
                let draining = |server: &RealServer| {
                    let time = time.or(server.is_selected().then_some(SELECTED_DRAIN));
                    let time = time.filter(|time| !time.is_zero())?;
                    // `unix_s` is rounded down, and the drain must not be shorter than promised.
                    let until_unix_s =
                        unix_s + time.min(MAX_DRAIN).as_millis().div_ceil(1000) as u64 + 1;
                    Some(DrainingServer { server: server.clone(), until_unix_s, moves_clients })
                        .filter(|draining| is_in_ipvs(old, draining))
                };
                let removed = missing_from(new, old.servers.values(), |server| server);
                servers.extend(removed.filter_map(draining));
            }
            servers.retain(|draining| !draining.moves_clients || can_finish(new));
            if !servers.is_empty() {
                let servers: Vec<_> =
                    missing_from(new, servers.into_iter(), |draining| &draining.server).collect();
                all.extend((!servers.is_empty()).then(|| (name.clone(), servers)));
            }
        }
        Self(all.into())
    }
}

/// True if both services listen on the same ports of some VIP.
pub(super) fn is_same_in_ipvs<'a>(
    one: (&'a RuleSet, &'a Service),
    other: (&'a RuleSet, &'a Service),
) -> bool {
    let addresses = |(rules, service): (&'a RuleSet, &'a Service)| {
        let all = rules.vips.get(&service.vip).into_iter().flat_map(|group| &group.addresses);
        all.filter(|vip| service.addresses.is_empty() || service.addresses.contains(vip))
    };
    one.1.listener == other.1.listener
        && addresses(one).any(|vip| addresses(other).any(|same| same == vip))
}

/// The items whose server has an address and port that no server of `service` has.
fn missing_from<T>(
    service: &Service,
    items: impl Iterator<Item = T>,
    server_of: impl Fn(&T) -> &RealServer,
) -> impl Iterator<Item = T> {
    let present: BTreeSet<_> =
        service.servers.values().map(|server| service.endpoint(server)).collect();
    items.filter(move |item| !present.contains(&service.endpoint(server_of(item))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Listener, Ports, Protocol,
        state::{
            Command, Verdict,
            fixture::{cluster, host, name, server, server_of, service, verdict_change, web},
        },
    };
    use crate::{Scheduler, state::ClusterState};

    const MINUTE: Option<Duration> = Some(Duration::from_secs(60));

    fn without_r2() -> RuleSet {
        let mut rules = web();
        service(&mut rules).servers.remove(&name("r2"));
        rules
    }

    fn listed(draining: &Draining) -> Vec<(String, u64)> {
        let all = draining.0.values().flatten();
        all.map(|one| (one.server.address.to_string(), one.until_unix_s)).collect()
    }

    #[test]
    fn option_overrides_the_services_key() {
        let after = |rules: &RuleSet, drain| listed(&cluster().draining_after(rules, drain, 100));
        let mut rules = without_r2();
        assert_eq!(after(&rules, None), []);
        assert_eq!(after(&rules, MINUTE), [("192.0.2.22".to_owned(), 161)]);
        service(&mut rules).drain_removed = Some(Duration::from_secs(5));
        assert_eq!(after(&rules, None), [("192.0.2.22".to_owned(), 106)]);
        assert_eq!(after(&rules, Some(Duration::ZERO)), []);
    }

    #[test]
    fn removed_server_finishes_its_connections_from_level_7() {
        let after = |level, edit: fn(&mut Service)| {
            let mut state = ClusterState { level: Level(level), ..cluster() };
            let mut rules = without_r2();
            edit(service(&mut state.rules));
            edit(service(&mut rules));
            let draining = state.draining_after(&rules, None, 0);
            draining.all(&rules).map(|(_, one)| (one.until_unix_s, one.moves_clients)).next()
        };
        assert_eq!(after(6, |_| ()), None);
        assert_eq!(after(7, |_| ()), Some((301, true)));
        assert_eq!(after(7, |service| service.scheduler = Scheduler::Mh), Some((301, true)));
        assert_eq!(after(7, |service| service.drain_removed = MINUTE), Some((61, false)));
        assert_eq!(after(7, |service| service.drain_removed = Some(Duration::ZERO)), None);
        assert_eq!(after(7, |service| service.scheduler = Scheduler::Dh), None);
        let udp = |service: &mut Service| {
            service.listener = Listener::Ports(Protocol::Udp, Ports::one(53));
        };
        assert_eq!(after(7, udp), None);
    }

    #[test]
    fn old_address_drains_but_an_old_name_does_not() {
        let mut moved = web();
        server_of(&mut moved, "r2").address = host(29);
        let draining = cluster().draining_after(&moved, MINUTE, 0);
        assert_eq!(listed(&draining), [("192.0.2.22".to_owned(), 61)]);
        let mut renamed = without_r2();
        let same_machine = RealServer { name: name("new"), ..server(2) };
        service(&mut renamed).servers.insert(name("new"), same_machine);
        assert_eq!(cluster().draining_after(&renamed, MINUTE, 0), Draining::default());
    }

    #[test]
    fn drain_follows_a_renamed_service_from_level_4() {
        let mut state = cluster();
        state.draining = state.draining_after(&without_r2(), MINUTE, 0);
        state.rules = without_r2().into();
        let mut renamed = without_r2();
        service(&mut renamed).name = name("www");
        let www = renamed.services.remove(&name("http")).unwrap();
        renamed.services.insert(name("www"), www);
        for (level, expected) in [(3, vec![]), (4, vec![name("www")])] {
            state.level = Level(level);
            let after = state.draining_after(&renamed, None, 10);
            assert_eq!(after.by_service().keys().cloned().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn down_server_does_not_drain() {
        let mut state = cluster();
        let down = verdict_change("http", "r2", Verdict::Down, "refused");
        state.apply(&Command::Verdicts(vec![down])).unwrap();
        assert_eq!(state.draining_after(&without_r2(), MINUTE, 0), Draining::default());
    }

    #[test]
    fn drain_ends_on_time_or_with_its_service_or_when_the_server_returns() {
        let mut state = cluster();
        state.draining = state.draining_after(&without_r2(), MINUTE, 0);
        state.rules = without_r2().into();
        let after = |rules: &RuleSet| state.draining_after(rules, None, 10);
        let mut moved = without_r2();
        service(&mut moved).listener = Listener::Ports(Protocol::Tcp, Ports::one(81));
        assert_eq!(after(&without_r2()), state.draining);
        for rules in [web(), moved, RuleSet::default()] {
            assert_eq!(after(&rules), Draining::default());
        }
        state.apply(&Command::DrainsEnded { until_unix_s: 60 }).unwrap();
        assert_eq!(state.draining.next_end_unix_s(), Some(61));
        state.apply(&Command::DrainsEnded { until_unix_s: 61 }).unwrap();
        assert_eq!(state.draining, Draining::default());
    }
}
