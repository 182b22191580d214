//! Finds this machine's gateways and networks among other programs' routes.

use super::table::{RouteQuery, destination, next_hops, route_to};
use crate::{
    Completeness, Family, Sample,
    addresses::io::table::{interface_index, ioctl_socket},
};
use lvs_model::{IpPrefix, is_link_scoped};
use rtnetlink::packet_route::route::{RouteMessage, RouteProtocol};
use rustix::net::netdevice::index_to_name;
use std::{collections::BTreeSet, io, net::IpAddr};

/// A router may have a million routes, but has few gateways and interfaces.
const SAMPLED_ROUTES: usize = 512;
/// Per interface and address family.
const MAX_GATEWAYS: usize = 4;
/// The origins of routes that are not a routing daemon's.
const HOST_PROTOCOLS: [RouteProtocol; 5] = [
    RouteProtocol::Kernel,
    RouteProtocol::Boot,
    RouteProtocol::Static,
    RouteProtocol::Ra,
    RouteProtocol::Dhcp,
];

/// One next hop of a route in the main table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ipv4Route {
    pub interface: String,
    pub is_default: bool,
}

/// The first routes, which include all default routes.
pub fn ipv4_routes() -> io::Result<Sample<Ipv4Route>> {
    let socket = ioctl_socket()?;
    let routes = RouteQuery::main(Family::V4)
        .first(SAMPLED_ROUTES, |route| (is_default(route), next_hops(route)))?;
    let mut entries = Vec::new();
    for (is_default, hops) in routes.entries {
        let names = hops.into_iter().flat_map(|(index, _)| index_to_name(&socket, index));
        entries.extend(names.map(|interface| Ipv4Route { interface, is_default }));
    }
    Ok(Sample { entries, completeness: routes.completeness })
}

pub fn has_ipv4_default_route() -> io::Result<bool> {
    Ok(RouteQuery::main(Family::V4).first(1, is_default)?.entries == [true])
}

/// Also true for `0.0.0.0/1`, with which VPNs override the default route.
fn is_default(route: &RouteMessage) -> bool {
    destination(route).is_some_and(|network| network.address.is_unspecified())
}

/// The gateways on an interface for the address families in `from`, those of default routes first.
pub fn gateways(interface: &str, from: &BTreeSet<IpAddr>) -> io::Result<Sample<IpAddr>> {
    let index = interface_index(interface).map_err(io::Error::other)?;
    let mut found = Sample::whole(Vec::new());
    for family in from.iter().map(Family::from_address).collect::<BTreeSet<_>>() {
        found.append(gateways_of(family, index)?);
    }
    Ok(found)
}

fn gateways_of(family: Family, interface: u32) -> io::Result<Sample<IpAddr>> {
    let query = match family {
        Family::V4 => RouteQuery::main(family),
        Family::V6 => RouteQuery::all(family),
    };
    let Sample { entries: mut routes, completeness } = query.first(SAMPLED_ROUTES, |route| {
        (route.header.destination_prefix_length, next_hops(route))
    })?;
    if family == Family::V6 && !completeness.is_complete() {
        let default = route_to(family.unspecified(), Some(interface));
        routes.extend(default.map(|route| (0, next_hops(&route))));
    }
    routes.sort_unstable();
    let mut entries = Vec::new();
    for (index, gateway) in routes.into_iter().flat_map(|(_, hops)| hops) {
        if let Some(gateway) = gateway
            && index == interface
            && !entries.contains(&gateway)
        {
            if entries.len() == MAX_GATEWAYS {
                return Ok(Sample { entries, completeness: Completeness::Partial });
            }
            entries.push(gateway);
        }
    }
    Ok(Sample { entries, completeness })
}

/// The on-link IPv6 prefixes, each with its interface index. In a large table, those of routing
/// daemons are left out.
pub(crate) fn ipv6_networks() -> io::Result<Vec<(u32, IpPrefix)>> {
    let all = RouteQuery::all(Family::V6);
    let sample = all.first(SAMPLED_ROUTES, on_link)?;
    let mut networks: Vec<_> = sample.entries.into_iter().flatten().collect();
    if !sample.completeness.is_complete() {
        for protocol in HOST_PROTOCOLS {
            networks.extend(all.by(protocol.into()).direct(on_link)?);
        }
    }
    Ok(networks)
}

/// The link-local and multicast routes, which every interface has, do not count.
fn on_link(route: &RouteMessage) -> Option<(u32, IpPrefix)> {
    let network = destination(route)?;
    let [(index, None)] = next_hops(route)[..] else { return None };
    let is_on_every_link = is_link_scoped(&network.address) || network.address.is_multicast();
    ((1..128).contains(&network.length) && !is_on_every_link).then_some((index, network))
}
