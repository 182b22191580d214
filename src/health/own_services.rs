//! Detects that a local server's listening socket has closed, before any probe can.

use lvs_base::clock::{BootInstant, BothClocks, unix_ms};
use lvs_model::{NodeName, NodeRecord, RealServer, Service, check::steps::Transport, state::{ClusterState, Target}, verdict::{Finding, Observation, asked_if_checked, check_address}};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// Time for which a closed socket overrides the observers. It also alarms them, so they have their
/// own results by then. Without a limit, a service that moved into a container, where this node
/// cannot see its socket, would stay out forever.
const BELIEVED: Duration = Duration::from_secs(10);

/// This node's reports on its own servers, by source.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OwnWords {
    /// Servers whose listening socket has closed.
    pub sockets: Arc<BTreeMap<Target, Observation>>,
    /// Results of process checks.
    pub processes: Arc<BTreeMap<Target, Observation>>,
    /// Servers with a local override.
    pub orders: Arc<BTreeMap<Target, Observation>>,
}

impl OwnWords {
    /// Merges the sources into one report per server.
    pub fn all(&self) -> BTreeMap<Target, Observation> {
        // A closed socket takes precedence over a running process.
        let found = self.processes.iter().chain(self.sockets.iter());
        let mut all: BTreeMap<Target, Observation> = found.map(|(target, found)| (target.clone(), found.clone())).collect();
        for (target, ordered) in self.orders.iter() {
            match all.get_mut(target) {
                None => drop(all.insert(target.clone(), ordered.clone())),
                Some(found) if found.seen == Finding::Down => {}
                Some(found) if ordered.seen == Finding::Down => *found = ordered.clone(),
                Some(found) => {
                    found.weight = ordered.weight;
                    found.reason = [found.reason.clone(), ordered.reason.clone()].into_iter().collect();
                }
            }
        }
        all
    }
}

/// Caches a value derived from the configuration and the members. Verdict changes do not invalidate
/// it.
#[derive(Debug, Default)]
pub(super) struct OfRules<T> {
    made_of: Option<(u64, BTreeMap<NodeName, NodeRecord>)>,
    pub made: T,
}

impl<T> OfRules<T> {
    /// Recomputes the value if its inputs have changed, and returns true if it did.
    pub fn renew(&mut self, state: &ClusterState, make: impl FnOnce() -> T) -> bool {
        let stands = |(revision, nodes): &(u64, _)| *revision == state.revision && *nodes == state.nodes;
        if self.made_of.as_ref().is_some_and(stands) {
            return false;
        }
        (self.made, self.made_of) = (make(), Some((state.revision, state.nodes.clone())));
        true
    }
}

/// The servers on this node that match `filter`.
pub(super) fn servers_here(
    state: &ClusterState,
    own: IpAddr,
    is_meant: fn(&Service, &RealServer) -> bool,
) -> impl Iterator<Item = (Target, &Service, &RealServer)> {
    let services = state.rules.services.values().map(|service| -> &Service { service });
    services.flat_map(move |service| {
        let here = service.servers.values().filter(move |server| !server.agentless && state.is_at(server, own));
        here.filter(move |server| is_meant(service, server)).map(move |server| {
            let target = Target { service: service.name.clone(), server: server.name.clone() };
            (target, service, server)
        })
    })
}

/// A server on this node that is checked over TCP or UDP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnService {
    pub transport: Transport,
    /// The checked address, followed by the VIPs, on which a process may also listen.
    pub places: Vec<SocketAddr>,
    /// The combined fingerprint of the server's checks.
    pub fingerprint: u32,
}

/// This node's servers that are checked over TCP or UDP.
pub fn own_services(state: &ClusterState, own: IpAddr) -> BTreeMap<Target, OwnService> {
    let here = servers_here(state, own, Service::is_checked).filter_map(|(target, service, server)| {
        let mut asked =
            service.checks_of(server).filter_map(|check| Some((check.kind.transport()?, check_address(service, server, check))));
        // A check of another address says nothing about local sockets. The first local check is
        // enough; the observers cover the rest.
        let (transport, asked) = asked.find(|(_, asked)| server.address == asked.ip())?;
        let vips = state.rules.addresses_of(service).into_iter().map(|vip| SocketAddr::new(vip, asked.port()));
        let places = std::iter::once(asked).chain(vips).collect();
        Some((target, OwnService { transport, places, fingerprint: asked_if_checked(service, server) }))
    });
    here.collect()
}

/// The last known state of each server's listening socket.
#[derive(Debug, Default)]
pub struct OwnSockets(BTreeMap<Target, SocketState>);

#[derive(Clone, Debug)]
enum SocketState {
    Listening,
    Gone { since: BootInstant, word: Observation },
}

impl OwnSockets {
    /// Returns a "down" report for each socket that was listening and has closed recently.
    /// `listens` returns `None` if it cannot tell.
    pub fn look(
        &mut self,
        services: &BTreeMap<Target, OwnService>,
        now: BothClocks,
        mut listens: impl FnMut(&OwnService) -> Option<bool>,
    ) -> BTreeMap<Target, Observation> {
        self.0.retain(|target, _| services.contains_key(target));
        for (target, service) in services {
            match (listens(service), self.0.get(target)) {
                (Some(true), _) => drop(self.0.insert(target.clone(), SocketState::Listening)),
                (Some(false), Some(SocketState::Listening)) => {
                    let word = Observation {
                        seen: Finding::Down,
                        reason: format!("no process listens on {} any more", service.places[0]).into(),
                        weight: None,
                        since_unix_ms: unix_ms(now.unix),
                        fingerprint: service.fingerprint,
                    };
                    self.0.insert(target.clone(), SocketState::Gone { since: now.boot, word });
                }
                (Some(false) | None, _) => {}
            }
        }
        let believed = self.0.iter().filter_map(|(target, socket)| match socket {
            SocketState::Gone { since, word } if now.boot.saturating_since(*since) < BELIEVED => {
                Some((target.clone(), word.clone()))
            }
            SocketState::Gone { .. } | SocketState::Listening => None,
        });
        believed.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{CheckKind, check::steps::StepsCheck, state::fixture::{check, cluster, server_of, service, target}};

    fn at(seconds: u64) -> BothClocks {
        BothClocks { boot: BootInstant::from_boot(Duration::from_secs(seconds)), unix: Duration::from_secs(seconds) }
    }

    #[test]
    fn closed_socket_is_reported_for_a_limited_time() {
        let place = "10.0.0.1:80".parse().unwrap();
        let services = BTreeMap::from([(
            target("web", "r1"),
            OwnService { transport: Transport::Tcp, places: vec![place], fingerprint: 7 },
        )]);
        let mut sockets = OwnSockets::default();
        let mut says = |second, listens| sockets.look(&services, at(second), |_| listens).len();
        for (second, listens, words) in [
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
            assert_eq!(says(second, listens), words, "at {second} s");
        }
        assert_eq!(sockets.look(&BTreeMap::new(), at(19), |_| None).len(), 0);
        assert!(sockets.0.is_empty());
    }

    #[test]
    fn override_merges_but_never_revives_a_down_server() {
        let word = |seen, weight: Option<u16>, reason: &str| {
            let weight = weight.map(lvs_model::Weight);
            let observation = Observation {
                seen,
                reason: reason.split("; ").map(Into::into).collect(),
                weight,
                since_unix_ms: 0,
                fingerprint: 0,
            };
            Arc::new(BTreeMap::from([(target("web", "r1"), observation)]))
        };
        let (up, down, drained) = (
            word(Finding::Up, None, "it runs"),
            word(Finding::Down, None, "it has ended"),
            word(Finding::Unable, Some(0), "drained"),
        );
        let stopped = word(Finding::Down, None, "stopped");
        for (processes, orders, expected) in [
            (&up, &drained, &word(Finding::Up, Some(0), "it runs; drained")),
            (&down, &drained, &down),
            (&up, &stopped, &stopped),
            (&Arc::default(), &drained, &drained),
            (&up, &Arc::default(), &up),
        ] {
            let words = OwnWords { processes: processes.clone(), orders: orders.clone(), ..OwnWords::default() };
            assert_eq!(words.all(), **expected);
        }
    }

    #[test]
    fn only_local_servers_with_an_agent_are_watched() {
        let mut state = cluster();
        let r1 = server_of(&mut state.rules, "r1").address;
        let of =
            |state: &ClusterState, own| own_services(state, own).into_keys().map(|target| target.to_string()).collect::<Vec<_>>();
        let served = of(&state, r1);
        assert!(!served.is_empty() && served.iter().all(|target| target.ends_with("/r1")), "{served:?}");
        assert_eq!(of(&state, "10.99.0.1".parse().unwrap()), [""; 0]);
        server_of(&mut state.rules, "r1").agentless = true;
        assert_eq!(of(&state, r1), [""; 0]);
    }

    #[test]
    fn transport_follows_the_check() {
        let mut state = cluster();
        let own = server_of(&mut state.rules, "r1").address;
        let by_udp = StepsCheck { transport: Transport::Udp, tls: None, steps: Vec::new() };
        for (kind, transport) in
            [(CheckKind::Tcp, Some(Transport::Tcp)), (CheckKind::Steps(by_udp), Some(Transport::Udp)), (CheckKind::Ping, None)]
        {
            service(&mut state.rules).check = Some(check(kind));
            assert_eq!(own_services(&state, own).values().next().map(|service| service.transport), transport);
        }
    }
}
