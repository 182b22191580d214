//! Finds the services and addresses under which IPVS lists the connections of VIP groups.

use lvs_kernel::{Family, ServiceKey, mark_address};
use lvs_model::{ForwardMethod, Listener, Protocol, Service, VipName, state::ClusterState};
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

/// The protocol, virtual service and server of each way through `source_nat`. Such a connection
/// cannot move, because its server knows the director as its peer.
pub fn source_nat_paths(
    state: &ClusterState,
    groups: &BTreeSet<VipName>,
) -> BTreeSet<(Protocol, SocketAddr, IpAddr)> {
    let mut paths = BTreeSet::new();
    for service in services_of(state, groups) {
        let Listener::Ports(protocol, ports) = &service.listener else { continue };
        for server in
            state.destinations(service).filter(|server| server.forward == ForwardMethod::SourceNat)
        {
            for vip in state.rules.addresses_of(service) {
                paths.extend(
                    ports
                        .iter()
                        .map(|port| (*protocol, SocketAddr::new(vip, port), server.address)),
                );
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
