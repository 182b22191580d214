//! Detects that a local server's listening socket has closed, before any probe can.

use lvs_base::clock::{BootInstant, BothClocks, unix_ms};
use lvs_model::{
    NodeName, NodeRecord, RealServer, Service,
    check::steps::Transport,
    state::{ClusterState, Target},
    verdict::{HealthState, Observation, check_address, fingerprint_or_zero},
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// Time for which a closed socket overrides the observers. It also alarms them, so they have their
/// own results by then. Without a limit, a service that moved into a container, where this node
/// cannot see its socket, would stay out forever.
const REPORT_LIFETIME: Duration = Duration::from_secs(10);

/// This node's reports on its own servers, by source.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SelfReports {
    /// Servers whose listening socket has closed.
    pub sockets: Arc<BTreeMap<Target, Observation>>,
    /// Results of process checks.
    pub processes: Arc<BTreeMap<Target, Observation>>,
    /// Servers with a local override.
    pub overrides: Arc<BTreeMap<Target, Observation>>,
}

impl SelfReports {
    /// Merges the sources into one report per server.
    pub fn merged(&self) -> BTreeMap<Target, Observation> {
        // A closed socket takes precedence over a running process.
        let found = self.processes.iter().chain(self.sockets.iter());
        let mut all: BTreeMap<Target, Observation> =
            found.map(|(target, found)| (target.clone(), found.clone())).collect();
        for (target, overridden) in self.overrides.iter() {
            match all.get_mut(target) {
                None => drop(all.insert(target.clone(), overridden.clone())),
                Some(found) if found.state == HealthState::Down => {}
                Some(found) if overridden.state == HealthState::Down => *found = overridden.clone(),
                Some(found) => {
                    found.weight = overridden.weight;
                    found.reason =
                        [found.reason.clone(), overridden.reason.clone()].into_iter().collect();
                }
            }
        }
        all
    }
}

/// Caches a value derived from the configuration and the members. Verdict changes do not invalidate
/// it.
#[derive(Debug, Default)]
pub(super) struct ConfigCache<T> {
    key: Option<(u64, BTreeMap<NodeName, NodeRecord>)>,
    pub value: T,
}

impl<T> ConfigCache<T> {
    /// Recomputes the value if its inputs have changed, and returns true if it did.
    pub fn refresh(&mut self, state: &ClusterState, make: impl FnOnce() -> T) -> bool {
        let is_current =
            |(revision, nodes): &(u64, _)| *revision == state.revision && *nodes == state.nodes;
        if self.key.as_ref().is_some_and(is_current) {
            return false;
        }
        (self.value, self.key) = (make(), Some((state.revision, state.nodes.clone())));
        true
    }
}

/// The servers on this node that match `filter`.
pub(super) fn servers_here(
    state: &ClusterState,
    own: IpAddr,
    filter: fn(&Service, &RealServer) -> bool,
) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
    let services = state.rules.services.values().map(|service| -> &Service { service });
    services.flat_map(move |service| {
        let here = service
            .servers
            .values()
            .filter(move |server| !server.agentless && state.is_server_at(server, own));
        here.filter(move |server| filter(service, server)).map(move |server| {
            let target = Target { service: service.name.clone(), server: server.name.clone() };
            (target, service, server)
        })
    })
}

/// A server on this node that is checked over TCP or UDP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalListener {
    pub transport: Transport,
    /// The checked address, followed by the VIPs, on which a process may also listen.
    pub addresses: Vec<SocketAddr>,
    /// The combined fingerprint of the server's checks.
    pub fingerprint: u32,
}

/// This node's servers that are checked over TCP or UDP.
pub fn local_listeners(state: &ClusterState, own: IpAddr) -> BTreeMap<Target, LocalListener> {
    let here =
        servers_here(state, own, Service::is_checked).filter_map(|(target, service, server)| {
            let mut checked = service.checks_of(server).filter_map(|check| {
                Some((check.kind.transport()?, check_address(service, server, check)))
            });
            // A check of another address says nothing about local sockets. The first local check is
            // enough; the observers cover the rest.
            let (transport, checked) =
                checked.find(|(_, checked)| server.address == checked.ip())?;
            let vips = state
                .rules
                .addresses_of(service)
                .into_iter()
                .map(|vip| SocketAddr::new(vip, checked.port()));
            let addresses = std::iter::once(checked).chain(vips).collect();
            Some((
                target,
                LocalListener {
                    transport,
                    addresses,
                    fingerprint: fingerprint_or_zero(service, server),
                },
            ))
        });
    here.collect()
}

/// The last known state of each server's listening socket.
#[derive(Debug, Default)]
pub struct ListenerStates(BTreeMap<Target, SocketState>);

#[derive(Clone, Debug)]
enum SocketState {
    Listening,
    Gone { since: BootInstant, report: Observation },
}

impl ListenerStates {
    /// Returns a "down" report for each socket that was listening and has closed recently.
    /// `listens` returns `None` if it cannot tell.
    pub fn poll(
        &mut self,
        services: &BTreeMap<Target, LocalListener>,
        now: BothClocks,
        mut listens: impl FnMut(&LocalListener) -> Option<bool>,
    ) -> BTreeMap<Target, Observation> {
        self.0.retain(|target, _| services.contains_key(target));
        for (target, service) in services {
            match (listens(service), self.0.get(target)) {
                (Some(true), _) => drop(self.0.insert(target.clone(), SocketState::Listening)),
                (Some(false), Some(SocketState::Listening)) => {
                    let report = Observation {
                        state: HealthState::Down,
                        reason: format!("no process listens on {} any more", service.addresses[0])
                            .into(),
                        weight: None,
                        since_unix_ms: unix_ms(now.unix),
                        fingerprint: service.fingerprint,
                    };
                    self.0.insert(target.clone(), SocketState::Gone { since: now.boot, report });
                }
                (Some(false) | None, _) => {}
            }
        }
        let recent = self.0.iter().filter_map(|(target, socket)| match socket {
            SocketState::Gone { since, report }
                if now.boot.saturating_since(*since) < REPORT_LIFETIME =>
            {
                Some((target.clone(), report.clone()))
            }
            SocketState::Gone { .. } | SocketState::Listening => None,
        });
        recent.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        CheckKind,
        check::steps::StepsCheck,
        state::fixture::{check, cluster, server_of, service, target},
    };

    fn at(seconds: u64) -> BothClocks {
        BothClocks {
            boot: BootInstant::from_boot(Duration::from_secs(seconds)),
            unix: Duration::from_secs(seconds),
        }
    }

    #[test]
    fn closed_socket_is_reported_for_a_limited_time() {
        let place = "10.0.0.1:80".parse().unwrap();
        let services = BTreeMap::from([(
            target("web", "r1"),
            LocalListener { transport: Transport::Tcp, addresses: vec![place], fingerprint: 7 },
        )]);
        let mut sockets = ListenerStates::default();
        let mut report_count =
            |second, listens| sockets.poll(&services, at(second), |_| listens).len();
        for (second, listens, expected_reports) in [
            (1, Some(false), 0),
            (2, None, 0),
            (3, Some(true), 0),
            (4, None, 0),
            (5, Some(false), 1),
            (6, None, 1),
            (14, Some(false), 1),
            (15, Some(false), 0),
            (16, Some(true), 0),
            (17, Some(false), 1),
            (18, Some(true), 0),
        ] {
            assert_eq!(report_count(second, listens), expected_reports, "at {second} s");
        }
        assert_eq!(sockets.poll(&BTreeMap::new(), at(19), |_| None).len(), 0);
        assert!(sockets.0.is_empty());
    }

    #[test]
    fn override_merges_but_never_revives_a_down_server() {
        let report = |seen, weight: Option<u16>, reason: &str| {
            let weight = weight.map(lvs_model::Weight);
            let observation = Observation {
                state: seen,
                reason: reason.split("; ").map(Into::into).collect(),
                weight,
                since_unix_ms: 0,
                fingerprint: 0,
            };
            Arc::new(BTreeMap::from([(target("web", "r1"), observation)]))
        };
        let (up, down, drained) = (
            report(HealthState::Up, None, "it runs"),
            report(HealthState::Down, None, "it has ended"),
            report(HealthState::Unable, Some(0), "drained"),
        );
        let stopped = report(HealthState::Down, None, "stopped");
        for (processes, orders, expected) in [
            (&up, &drained, &report(HealthState::Up, Some(0), "it runs; drained")),
            (&down, &drained, &down),
            (&up, &stopped, &stopped),
            (&Arc::default(), &drained, &drained),
            (&up, &Arc::default(), &up),
        ] {
            let expected_reports = SelfReports {
                processes: processes.clone(),
                overrides: orders.clone(),
                ..SelfReports::default()
            };
            assert_eq!(expected_reports.merged(), **expected);
        }
    }

    #[test]
    fn only_local_servers_with_an_agent_are_watched() {
        let mut state = cluster();
        let r1 = server_of(&mut state.rules, "r1").address;
        let of = |state: &ClusterState, own| {
            local_listeners(state, own)
                .into_keys()
                .map(|target| target.to_string())
                .collect::<Vec<_>>()
        };
        let served = of(&state, r1);
        assert!(
            !served.is_empty() && served.iter().all(|target| target.ends_with("/r1")),
            "{served:?}"
        );
        assert_eq!(of(&state, "10.99.0.1".parse().unwrap()), [""; 0]);
        server_of(&mut state.rules, "r1").agentless = true;
        assert_eq!(of(&state, r1), [""; 0]);
    }

    #[test]
    fn transport_follows_the_check() {
        let mut state = cluster();
        let own = server_of(&mut state.rules, "r1").address;
        let by_udp = StepsCheck { transport: Transport::Udp, tls: None, steps: Vec::new() };
        for (kind, transport) in [
            (CheckKind::Tcp, Some(Transport::Tcp)),
            (CheckKind::Steps(by_udp), Some(Transport::Udp)),
            (CheckKind::Ping, None),
        ] {
            service(&mut state.rules).check = Some(check(kind));
            assert_eq!(
                local_listeners(&state, own).values().next().map(|service| service.transport),
                transport
            );
        }
    }
}
