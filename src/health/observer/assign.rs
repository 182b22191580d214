//! Derives this node's check assignments, and the alarms that other observers have raised.

use super::{
    in_path::{InPath, ServerInPath},
    schedule,
};
use lvs_model::{
    Check, Listener, NodeName, Protocol, RealServer, Service, VipName, Weight,
    check::steps::Transport,
    shared::Shared,
    state::{ClusterState, Target},
    verdict::{
        HealthState, ObserverReports, TargetObservers, check_address, single_check_fingerprint,
    },
};
use lvs_reconcile::VipsReady;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    ptr,
    sync::Arc,
    time::Duration,
};

/// A target to observe, described by its first check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The address to probe.
    pub address: SocketAddr,
    pub service_port: ServicePort,
    /// The combined fingerprint of the target's checks. Entries of `further` have their own.
    pub fingerprint: u32,
    /// The check's settings, shared between targets with the same check.
    pub check: Shared<Check>,
    /// This node's zero-based position among the observers, sorted by name.
    pub position: usize,
    pub observer_count: usize,
    /// The member that the server runs on.
    pub node: Option<NodeName>,
    /// The in-path check that follows a passing probe.
    pub in_path: Option<ServerInPath>,
    /// The configured weight. Only used when the server has several checks.
    pub weight: Weight,
    /// The target's other checks. Their own `further` is empty.
    pub further: Vec<Shared<Self>>,
}

/// How to learn whether a failing server still accepts clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServicePort {
    /// The check itself shows it, or there is no better port to try.
    Checked,
    /// By a connection to this port, which the check does not use.
    Tcp(u16),
    Unknown,
}

impl ServicePort {
    fn classify(service: &Service, server: &RealServer, check: &Check) -> Self {
        let served = service.endpoint(server);
        let checked = check_address(service, server, check);
        let is_tcp = matches!(service.listener, Listener::Ports(Protocol::Tcp, _));
        // The server may not listen on its `connect_address`.
        let is_known = served.port() != 0 && served.ip() == checked.ip();
        match check.kind.transport() {
            Some(_) if !is_known => Self::Checked,
            Some(transport) if served == checked && (transport == Transport::Tcp || !is_tcp) => {
                Self::Checked
            }
            _ if is_known && is_tcp => Self::Tcp(served.port()),
            _ => Self::Unknown,
        }
    }
}

/// This node's assignments. Each is shared with the target's `Observer`.
pub type Assignments = BTreeMap<Target, Shared<Assignment>>;

/// One check of a target.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TargetCheck {
    pub target: Target,
    /// Zero-based position among the target's checks.
    pub nth: usize,
}

impl Assignment {
    /// Iterates over all checks of the target.
    pub fn all_checks(of: &Shared<Self>) -> impl Iterator<Item = &Shared<Self>> {
        std::iter::once(of).chain(&of.further)
    }
    pub(super) fn phase(&self, period: Duration) -> Duration {
        schedule::phase(self.fingerprint, period, self.position, self.observer_count)
    }
}

/// Another observer finds a target suspect or down. Each alarm triggers one probe, however often it
/// is seen.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Alarm {
    pub observer: NodeName,
    /// Time of the state change, on that observer's clock.
    pub since_unix_ms: u64,
}

/// All inputs of the health task.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HealthInputs {
    /// The targets to observe.
    pub assignments: Arc<Assignments>,
    /// Those of them on which this node only gives a second opinion.
    pub second_opinions: BTreeSet<Target>,
    /// See [`peer_alarms`].
    pub peer_alarms: BTreeMap<Target, BTreeSet<Alarm>>,
    /// Members that were reachable and no longer are.
    pub unreachable: BTreeSet<NodeName>,
    /// The VIP readiness that each node's agent reports.
    pub vips_ready: Arc<BTreeMap<NodeName, VipsReady>>,
    /// Pairs of VIP group and holder.
    pub held: BTreeSet<(VipName, NodeName)>,
}

impl HealthInputs {
    /// Looks up the assignment of a check. `None` if it is no longer assigned.
    pub(super) fn assigned(&self, check: &TargetCheck) -> Option<&Shared<Assignment>> {
        Assignment::all_checks(self.assignments.get(&check.target)?).nth(check.nth)
    }
}

/// The targets that `me` observes.
pub fn assignments(
    me: &NodeName,
    state: &ClusterState,
    observers: &TargetObservers,
) -> Assignments {
    // Deduplicate checks by their address in `state`: most servers use their service's check.
    let mut checks = BTreeMap::<*const Check, Shared<Check>>::new();
    let mut in_paths = BTreeMap::<InPath, Shared<InPath>>::new();
    state
        .rules
        .checked_targets()
        .filter_map(|(target, service, server)| {
            let chosen = observers.get(&target)?;
            let position = chosen.names.iter().position(|observer| observer == me)?;
            let node = state.node_of(server).map(|node| node.name.clone());
            let mut each = service.checks_of(server).map(|check| Assignment {
                address: check_address(service, server, check),
                service_port: ServicePort::classify(service, server, check),
                fingerprint: single_check_fingerprint(service, server, check),
                check: checks
                    .entry(ptr::from_ref(check))
                    .or_insert_with(|| check.clone().into())
                    .clone(),
                position,
                observer_count: chosen.names.len(),
                node: node.clone(),
                in_path: InPath::for_server(me, state, service, server, check).map(|in_path| {
                    (
                        server.address,
                        in_paths
                            .entry(in_path)
                            .or_insert_with_key(|in_path| in_path.clone().into())
                            .clone(),
                    )
                }),
                weight: server.weight,
                further: Vec::new(),
            });
            let first = each.next()?;
            let further = each.map(Shared::from).collect::<Vec<_>>();
            // With a single check, a weight change must not restart the observer.
            let weight = if further.is_empty() { Weight(0) } else { server.weight };
            Some((
                target,
                Assignment { fingerprint: chosen.fingerprint, weight, further, ..first }.into(),
            ))
        })
        .collect()
}

/// The alarms of other live observers for this node's targets. Observations of an outdated address
/// or check are ignored.
pub fn peer_alarms(
    me: &NodeName,
    reports: &ObserverReports<'_>,
    assignments: &Assignments,
) -> BTreeMap<Target, BTreeSet<Alarm>> {
    let mut alarms: BTreeMap<Target, BTreeSet<Alarm>> = BTreeMap::new();
    for (observer, report) in
        reports.iter().filter(|(observer, report)| **observer != me && report.live)
    {
        for (target, observation) in report.observations {
            let bad = matches!(observation.state, HealthState::Suspect | HealthState::Down);
            let Some(assignment) = assignments.get(target).filter(|_| bad) else { continue };
            if assignment.fingerprint == observation.fingerprint {
                let alarm = Alarm {
                    observer: (*observer).clone(),
                    since_unix_ms: observation.since_unix_ms,
                };
                alarms.entry(target.clone()).or_default().insert(alarm);
            }
        }
    }
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        CheckKind, NodeId, NodeRecord, RealServer, Role, Roles, Service,
        state::fixture,
        verdict::{Observation, ObserverPool, ObserverReport, observers_of_targets},
    };

    fn node(text: &str) -> NodeName {
        text.parse().unwrap()
    }

    /// d1, d2 and r1, r2, of which r1 and r2 serve `web`.
    fn state() -> ClusterState {
        let mut state = ClusterState::default();
        for (i, name) in ["d1", "d2", "r1", "r2"].iter().enumerate() {
            let role = if name.starts_with('d') { Role::Director } else { Role::RealServer };
            let roles = Roles::new([role]).unwrap();
            let addr = format!("10.0.0.{i}:7400").parse().unwrap();
            state.nodes.insert(
                node(name),
                NodeRecord {
                    id: NodeId(i as u64),
                    name: node(name),
                    roles,
                    addr,
                    zone: None,
                    key: lvs_model::PublicKey([0; 32]),
                },
            );
        }
        let second = Duration::from_secs(1);
        let server = |name: &str, address: &str| {
            let address = address.parse().unwrap();
            RealServer { name: name.parse().unwrap(), address, ..fixture::server(1) }
        };
        let servers = [server("r1", "10.0.0.2"), server("r2", "10.0.0.3")];
        let service = Service {
            when_down: lvs_model::WhenDown::default(),
            name: "web".parse().unwrap(),
            check: Some(Check {
                port: Some(8080),
                timeout: second,
                fall: 3,
                ..Check::new(CheckKind::Tcp)
            }),
            servers: servers.into_iter().map(|server| (server.name.clone(), server)).collect(),
            ..fixture::service(&mut fixture::web()).clone()
        };
        state.rules.services.insert(service.name.clone(), service.into());
        state
    }

    fn all_live(state: &ClusterState) -> ObserverPool {
        ObserverPool { live: state.nodes.keys().cloned().collect(), ..ObserverPool::default() }
    }

    fn target(server: &str) -> Target {
        Target { service: "web".parse().unwrap(), server: server.parse().unwrap() }
    }

    fn assigned(me: &str) -> Vec<String> {
        let state = state();
        let observers = observers_of_targets(&state, &all_live(&state));
        let line = |(target, a): (Target, Shared<Assignment>)| {
            format!("{target} at {}: {} of {}", a.address, a.position, a.observer_count)
        };
        assignments(&node(me), &state, &observers).into_iter().map(line).collect()
    }

    #[test]
    fn observers_get_distinct_positions_and_skip_themselves() {
        assert_eq!(
            assigned("d1"),
            ["web/r1 at 10.0.0.2:8080: 0 of 3", "web/r2 at 10.0.0.3:8080: 0 of 3"]
        );
        assert_eq!(
            assigned("d2"),
            ["web/r1 at 10.0.0.2:8080: 1 of 3", "web/r2 at 10.0.0.3:8080: 1 of 3"]
        );
        assert_eq!(assigned("r1"), ["web/r2 at 10.0.0.3:8080: 2 of 3"]);
        assert_eq!(assigned("x"), [""; 0]);
    }

    #[test]
    fn identical_in_path_checks_are_shared() {
        let mut state = fixture::cluster();
        let in_path = |state: &ClusterState| {
            let all =
                assignments(&node("d1"), state, &observers_of_targets(state, &all_live(state)));
            ["r1", "r2"]
                .map(|server| all[&fixture::target("http", server)].in_path.clone().unwrap())
        };
        let [(_, r1), (_, r2)] = in_path(&state);
        assert_ne!(r1, r2, "each server has its own agent");
        ["r1", "r2"]
            .into_iter()
            .for_each(|server| fixture::server_of(&mut state.rules, server).agentless = true);
        let [(r1, of_r1), (r2, of_r2)] = in_path(&state);
        assert!(r1 != r2 && of_r1.is_same(&of_r2));
    }

    #[test]
    fn alarms_need_a_live_peer_and_the_current_check() {
        let me = node("d1");
        let other = node("d2");
        let state = state();
        let mine = assignments(&me, &state, &observers_of_targets(&state, &all_live(&state)));
        let fingerprint = mine[&target("r1")].fingerprint;
        let alarms = |who: &NodeName, live, health, fingerprint| {
            let observation = Observation {
                state: health,
                reason: "".into(),
                weight: None,
                since_unix_ms: 7,
                fingerprint,
            };
            let observations = [(target("r1"), observation)].into();
            let reports =
                [(who, ObserverReport { live, observations: &observations, up_bitmap: None })]
                    .into();
            peer_alarms(&me, &reports, &mine).into_values().flatten().count()
        };
        assert_eq!(alarms(&other, true, HealthState::Suspect, fingerprint), 1);
        assert_eq!(alarms(&other, true, HealthState::Down, fingerprint), 1);
        assert_eq!(alarms(&other, true, HealthState::Up, fingerprint), 0);
        assert_eq!(alarms(&other, false, HealthState::Down, fingerprint), 0);
        assert_eq!(alarms(&other, true, HealthState::Down, fingerprint + 1), 0);
        assert_eq!(alarms(&me, true, HealthState::Down, fingerprint), 0);
    }
}
