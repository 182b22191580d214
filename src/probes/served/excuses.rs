//! Counts a server as up while its checks cannot connect but real clients do. Pure.
//!
//! Any response decides as usual, and so does a check of another port: operators use both to take
//! out a server that still accepts connections.

use lvs_cluster::gossip::ClusterView;
use lvs_model::{
    Listener, NodeName, Protocol, RealServer, Service, ServiceName,
    state::{ClusterState, Target},
    verdict::{Cause, HealthState, Observation},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

pub type Observations = Arc<BTreeMap<Target, Observation>>;

/// A failure that clients could refute.
pub struct Refutable<'a> {
    pub service: &'a Service,
    pub server: &'a RealServer,
    /// The VIPs and ports that lead to the server.
    pub vips: BTreeSet<SocketAddr>,
    /// The addresses that accepted no connection. Empty while the check passes and awaits `rise`.
    pub blocked: Vec<SocketAddr>,
}

pub fn refutable<'a>(
    state: &'a ClusterState,
    target: &Target,
    found: &Observation,
) -> Option<Refutable<'a>> {
    if !matches!(found.state, HealthState::Suspect | HealthState::Down) {
        return None;
    }
    let blocked =
        found.reason.unconnected().or_else(|| found.reason.has_passed().then(Vec::new))?;
    let service = state.rules.services.get(&target.service)?;
    let server = service.servers.get(&target.server)?;
    let Listener::Ports(Protocol::Tcp, ports) = &service.listener else { return None };
    let is_forwarded = |port: &u16| ports.is_all() || ports.contains(*port);
    let addresses = state.rules.addresses_of(service);
    let mut vips = BTreeSet::new();
    for to in &blocked {
        let port = match server.port {
            _ if addresses.contains(&to.ip()) => Some(to.port()),
            _ if to.ip() != server.address => None,
            Some(own) => service.listener.first_port().filter(|_| own == to.port()),
            None => Some(to.port()),
        };
        let port = port.filter(is_forwarded)?;
        vips.extend(addresses.iter().map(|vip| SocketAddr::new(*vip, port)));
    }
    Some(Refutable { service, server, vips, blocked })
}

/// The servers that other directors report as serving. A director that forwards a service itself
/// goes by its own clients, since its path may differ.
pub fn reported(me: &NodeName, state: &ClusterState, view: &ClusterView) -> BTreeSet<Target> {
    let mut targets = BTreeSet::new();
    for (director, peer) in view.others(me).filter(|(node, _)| state.is_director(node)) {
        for (name, servers) in &peer.vip_probes.serving {
            let Some(service) = state.rules.services.get(name) else { continue };
            if forwards(view, director, service) && !forwards(view, me, service) {
                let target = |server| Target { service: name.clone(), server };
                targets.extend(servers.iter().cloned().map(target));
            }
        }
    }
    targets
}

/// Whether clients of a service are sent to this director.
pub fn forwards(view: &ClusterView, director: &NodeName, service: &Service) -> bool {
    view.is_active(director, &service.vip)
}

/// This node's results, with the refutable failures of `serving` servers replaced.
pub fn excused<'a>(
    state: &ClusterState,
    found: &Observations,
    serving: impl Iterator<Item = &'a Target>,
) -> Observations {
    let mut results = found.clone();
    for target in serving {
        if let Some(own) = found.get(target).filter(|own| refutable(state, target, own).is_some()) {
            let reason = Cause::Passed("refuses the check, but serves clients".to_owned()).into();
            let up = Observation { state: HealthState::Up, reason, ..own.clone() };
            Arc::make_mut(&mut results).insert(target.clone(), up);
        }
    }
    results
}

/// Removes the missing NAT return paths of these services from this node's results.
pub fn excuse_return_paths(results: &mut Observations, services: &BTreeSet<ServiceName>) {
    if services.is_empty() {
        return;
    }
    for (target, own) in Arc::make_mut(results) {
        if services.contains(&target.service) && own.reason.notes().no_return_path {
            own.reason = own.reason.with_return_path();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{healthy, node};
    use lvs_model::{
        state::fixture::{host, name, target},
        verdict::Reason,
    };

    #[test]
    fn only_a_failed_connection_to_the_clients_port_is_excused() {
        let (state, _) = healthy();
        let r1 = target("http", "r1");
        let is_up = |reason: Reason| {
            let down = Observation {
                state: HealthState::Down,
                reason,
                weight: None,
                since_unix_ms: 0,
                fingerprint: 1,
            };
            let found = Arc::new([(r1.clone(), down)].into());
            excused(&state, &found, [&r1].into_iter())[&r1].state == HealthState::Up
        };
        let refused = |last, port| {
            Reason::from(Cause::NotConnected((host(last), port).into(), Cause::Refused.into()))
        };
        let hung = || Reason::from(Cause::Timeout { after_ms: 500, detail: String::new() });
        assert!(is_up(refused(21, 80)) && is_up(refused(100, 80).labelled("check 1")));
        for reason in [refused(21, 8080), hung(), [refused(21, 80), hung()].into_iter().collect()] {
            assert!(!is_up(reason.clone()), "{reason}");
        }
    }

    #[test]
    fn only_the_active_director_vouches_for_a_server() {
        let (state, mut view) = healthy();
        for (reporter, server) in [("d1", "r1"), ("d2", "r2"), ("r2", "r2")] {
            node(&mut view, reporter)
                .vip_probes
                .serving
                .insert(name("http"), [name(server)].into());
        }
        assert_eq!(reported(&name("r1"), &state, &view), [target("http", "r1")].into());
        assert_eq!(reported(&name("d1"), &state, &view), [].into());
    }
}
