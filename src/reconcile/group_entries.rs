//! Finds the services and addresses under which IPVS lists the connections of VIP groups.

use lvs_kernel::{Family, ServiceKey, mark_address};
use lvs_model::{
    ForwardMethod, Listener, Protocol, RealServer, Service, VipName, state::ClusterState,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// The virtual addresses under which IPVS lists the entries of these groups.
pub fn table_addresses(state: &ClusterState, groups: &BTreeSet<VipName>) -> BTreeSet<IpAddr> {
    let marks = services_of(state, groups).filter_map(|service| match service.listener {
        Listener::Mark(mark) => {
            Some([Family::V4, Family::V6].map(|family| mark_address(mark, family)))
        }
        Listener::Ports(..) => None,
    });
    vips(state, groups.iter()).into_iter().chain(marks.flatten()).collect()
}

/// The one of [`table_addresses`] that stands for this service.
pub fn table_address(key: &ServiceKey) -> IpAddr {
    match *key {
        ServiceKey::Address { address, .. } => address,
        ServiceKey::Mark { mark, family } => mark_address(mark, family),
    }
}

pub fn services_of<'a>(
    state: &'a ClusterState,
    groups: &'a BTreeSet<VipName>,
) -> impl Iterator<Item = &'a Service> {
    state
        .rules
        .services
        .values()
        .map(|service| -> &Service { service })
        .filter(|service| groups.contains(&service.vip))
}

/// A protocol, a virtual service and a server. Port 0 stands for all.
type Path = (Protocol, SocketAddr, IpAddr);

/// Recognises the connections through `source_nat`. They cannot move, because their server knows
/// the director as its peer.
#[derive(Clone, Debug, Default)]
pub struct SourceNatPaths {
    paths: BTreeSet<Path>,
    /// The paths to the same servers by other methods.
    others: BTreeSet<Path>,
}

impl SourceNatPaths {
    pub fn new(state: &ClusterState, groups: &BTreeSet<VipName>) -> Self {
        let is_source_nat = |server: &RealServer| server.forward == ForwardMethod::SourceNat;
        let paths = paths_to(state, groups, is_source_nat);
        let servers: BTreeSet<IpAddr> = paths.iter().map(|(.., server)| *server).collect();
        let is_other =
            |server: &RealServer| !is_source_nat(server) && servers.contains(&server.address);
        Self { paths, others: paths_to(state, groups, is_other) }
    }

    /// An entry does not show its mark. If it may be another method's, it counts as that.
    pub fn contains(&self, protocol: Protocol, service: SocketAddr, server: IpAddr) -> bool {
        let exact = (protocol, service, server);
        let any_port = (protocol, SocketAddr::new(service.ip(), 0), server);
        let may_be_other = || self.others.contains(&exact) || self.others.contains(&any_port);
        self.paths.contains(&exact) || self.paths.contains(&any_port) && !may_be_other()
    }
}

fn paths_to(
    state: &ClusterState,
    groups: &BTreeSet<VipName>,
    is_wanted: impl Fn(&RealServer) -> bool,
) -> BTreeSet<Path> {
    let mut paths = BTreeSet::new();
    for service in services_of(state, groups) {
        let ports: Vec<(Protocol, u16)> = match &service.listener {
            Listener::Ports(protocol, ports) => {
                ports.iter().map(|port| (*protocol, port)).collect()
            }
            Listener::Mark(_) => Protocol::ALL.map(|protocol| (protocol, 0)).into(),
        };
        for server in state.destinations(service).filter(|server| is_wanted(server)) {
            for vip in state.rules.addresses_of(service) {
                let path =
                    |&(protocol, port)| (protocol, SocketAddr::new(vip, port), server.address);
                paths.extend(ports.iter().map(path));
            }
        }
    }
    paths
}

/// The addresses of these groups.
pub fn vips<'a>(
    state: &ClusterState,
    groups: impl Iterator<Item = &'a VipName>,
) -> BTreeSet<IpAddr> {
    groups
        .filter_map(|group| state.rules.vips.get(group))
        .flat_map(|group| &group.addresses)
        .copied()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Ports,
        state::fixture::{cluster, host, server_of, service},
    };

    #[test]
    fn source_nat_by_mark_or_on_all_ports_spares_another_service_of_the_server() {
        for listener in [Listener::Mark(7), Listener::Ports(Protocol::Tcp, Ports::all())] {
            let mut state = cluster();
            let mut direct = service(&mut state.rules).clone();
            direct.name = "direct".parse().unwrap();
            service(&mut state.rules).listener = listener;
            server_of(&mut state.rules, "r1").forward = ForwardMethod::SourceNat;
            state.rules.services.insert(direct.name.clone(), direct.into());
            let paths = SourceNatPaths::new(&state, &state.rules.vips.keys().cloned().collect());
            let has = |(port, server)| {
                paths.contains(Protocol::Tcp, SocketAddr::new(host(100), port), host(server))
            };
            assert_eq!([(443, 21), (80, 21), (443, 22)].map(has), [true, false, false]);
        }
    }
}
