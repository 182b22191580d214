//! Finds the servers that `apply --verify` judges, and the time that their checks need. Pure.

use lvs_model::{
    RealServer, Service,
    state::{ClusterState, RuleSet, Target},
};
use lvs_probes::vip_probe::isolation_time;
use lvs_reconcile::takes_new;
use std::{collections::BTreeMap, time::Duration};

/// The longest time for which servers that pass are watched. A new or changed check runs at once,
/// so waiting for a long interval would show nothing more.
const WATCH: Duration = Duration::from_secs(5);

/// The current configuration, compared with the previous one.
pub struct Touched<'a> {
    state: &'a ClusterState,
    /// Empty unless a change awaits confirmation. All servers then count as touched, which gives
    /// the results that the next change is compared with.
    previous: RuleSet,
}

impl<'a> Touched<'a> {
    pub fn new(state: &'a ClusterState) -> Self {
        let previous = state
            .revisions
            .unconfirmed
            .as_ref()
            .and_then(|_| state.rules_at(state.revision.saturating_sub(1)).ok());
        Self { state, previous: previous.unwrap_or_default() }
    }

    /// The servers that are to take new connections, and whose own or whose service's settings have
    /// changed.
    pub fn servers(&self, service: &'a Service) -> Vec<(Target, &'a RealServer)> {
        let settings = |service: &Service| Service {
            servers: BTreeMap::new(),
            written: None,
            ..service.clone()
        };
        let alike = self.previous.services.get(&service.name).filter(|old| {
            self.previous.addresses_of(old) == self.state.rules.addresses_of(service)
                && settings(old) == settings(service)
        });
        let servers = service.servers.values();
        servers
            .filter(|server| alike.and_then(|old| old.servers.get(&server.name)) != Some(server))
            .map(|server| (Target::for_server(service, server), server))
            .filter(|(target, server)| takes_new(self.state, target, server))
            .collect()
    }

    /// The time for which the changed services must keep working. A check with a shorter timeout
    /// keeps its results and its schedule, so it needs a whole interval.
    pub fn settling_time(&self) -> Duration {
        let each = self.changed_services().map(|(old, new)| {
            let is_stricter = old.is_some_and(|old| {
                new.servers.values().any(|server| {
                    let former = old.servers.get(&server.name).into_iter();
                    let former = former.flat_map(|server| old.checks_of(server));
                    former.zip(new.checks_of(server)).any(|(old, new)| new.timeout < old.timeout)
                })
            });
            if is_stricter { isolation_time(new) } else { isolation_time(new).min(WATCH) }
        });
        each.max().unwrap_or_default()
    }

    /// The longest timeout of the changed services' checks.
    pub fn check_timeout(&self) -> Duration {
        let checks = self.changed_services().flat_map(|(_, new)| new.all_checks());
        checks.map(|check| check.timeout).max().unwrap_or_default()
    }

    fn changed_services(&self) -> impl Iterator<Item = (Option<&Service>, &Service)> {
        let services = self.state.rules.services.values();
        services
            .map(|new| (self.previous.services.get(&new.name).map(|old| &**old), &**new))
            .filter(|(old, new)| *old != Some(*new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Check, Scheduler, Weight,
        state::{
            Command, HISTORY_LEVEL,
            fixture::{cluster, http, name, revise, server_of, service, web},
        },
    };

    const MINUTE: Duration = Duration::from_secs(60);

    fn check(rules: &mut RuleSet) -> &mut Check {
        service(rules).check.as_mut().unwrap()
    }

    fn unconfirmed(edit: fn(&mut RuleSet)) -> ClusterState {
        let mut state = ClusterState { level: HISTORY_LEVEL, ..cluster() };
        let mut rules = web();
        edit(&mut rules);
        let mut change = revise(&state, &rules);
        change.confirm_within = Some(MINUTE);
        state.apply(&Command::Revise(change.into())).unwrap();
        state
    }

    fn touched(state: &ClusterState) -> Vec<&str> {
        let servers = Touched::new(state).servers(&state.rules.services[&name("http")]);
        servers.into_iter().map(|(_, server)| server.name.as_str()).collect()
    }

    #[test]
    fn server_is_touched_by_its_own_and_its_services_settings() {
        assert_eq!(touched(&cluster()), ["r1", "r2"]);
        assert_eq!(touched(&unconfirmed(|to| server_of(to, "r2").weight = Weight(2))), ["r2"]);
        assert_eq!(touched(&unconfirmed(|to| server_of(to, "r2").weight = Weight(0))), [""; 0]);
        assert_eq!(touched(&unconfirmed(|to| service(to).scheduler = Scheduler::Rr)), ["r1", "r2"]);
    }

    #[test]
    fn only_a_shorter_timeout_waits_for_a_long_interval() {
        let settling = |edit| Touched::new(&unconfirmed(edit)).settling_time();
        assert_eq!(
            settling(|to| (check(to).interval, check(to).kind) = (MINUTE, http("/"))),
            WATCH
        );
        let stricter = settling(|to| {
            check(to).interval = MINUTE;
            check(to).timeout = Duration::from_millis(1);
        });
        assert!(stricter > MINUTE);
    }
}
