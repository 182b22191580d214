//! Compares the agent's routes with keepalived's, and restores those that a swap loses.

use super::KEEPALIVED_PROTOCOL;
use lvs_kernel::{
    Family,
    io::{
        address::{AddressError, Addresses, MARK},
        ioctl_socket,
        route_table::{RouteQuery, destination, ip},
    },
};
use lvs_model::{IpPrefix, VipRoute};
use rtnetlink::{
    packet_core::NLM_F_CREATE,
    packet_route::{
        RouteNetlinkMessage,
        route::{RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteProtocol},
    },
};
use std::{collections::BTreeSet, fmt, net::IpAddr};

/// Outlasts the longest advertisement interval, after which the guard has set its own lifetime.
const INHERITED_LIFETIME_S: u32 = 300;

/// The program that gets the virtual routes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Heir {
    Keepalived,
    /// For IPv6 routes only, which have a lifetime.
    Agent,
}

/// The routes of keepalived, the agent and the administrator. The kernel and routing daemons
/// maintain their own.
#[derive(Clone, Debug, Default)]
pub struct Routes(Vec<RouteMessage>);

/// Where a route sends packets, and from which address.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RoutePath {
    via: Option<IpAddr>,
    interface: Option<u32>,
    source: Option<IpAddr>,
}

impl Routes {
    pub fn read() -> Result<Self, AddressError> {
        let mut routes = Vec::new();
        for family in [Family::V4, Family::V6] {
            for query in [
                RouteQuery::all(family).by(RouteProtocol::Boot.into()),
                RouteQuery::all(family).by(RouteProtocol::Static.into()),
                RouteQuery::main(family).by(KEEPALIVED_PROTOCOL),
                RouteQuery::main(family).by(MARK),
            ] {
                routes.extend(query.list().map_err(AddressError::Routes)?);
            }
        }
        Ok(Self(routes))
    }

    /// The routes of keepalived to which the agent has added only different ones: each destination,
    /// with keepalived's path and the agent's.
    pub fn changed(&self) -> Vec<(IpPrefix, RoutePath, RoutePath)> {
        let of = |protocol| {
            let routes = self.0.iter().filter(move |route| is_virtual(route, protocol));
            routes.filter_map(|route| Some((destination(route)?, route)))
        };
        let changed = of(KEEPALIVED_PROTOCOL).filter_map(|(to, route)| {
            // Several routes to one destination are paired by their metrics.
            let is_rival = |other: &RouteMessage| {
                metric(other) == metric(route)
                    || of(KEEPALIVED_PROTOCOL).filter(|(other, _)| *other == to).count() == 1
            };
            let own = of(MARK).filter(|(other, own)| *other == to && is_rival(own));
            let own: Vec<RoutePath> = own.map(|(_, own)| RoutePath::from_route(own)).collect();
            let former = RoutePath::from_route(route);
            own.first().filter(|_| !own.contains(&former)).map(|own| (to, former, *own))
        });
        changed.collect()
    }

    /// Adds those of these routes that are gone: the administrator's, and for `heir` the
    /// `virtual_routes`. Returns the routes that the kernel rejects.
    ///
    /// IPv6 keeps one route per metric and next hop, whoever adds it. So the heir could not add its
    /// own while the other program's existed.
    pub async fn restore(
        &self,
        netlink: &Addresses,
        virtual_routes: &[&VipRoute],
        heir: Heir,
    ) -> Result<Vec<AddressError>, AddressError> {
        let mut rejected = Vec::new();
        for (to, route) in self.lost(&Self::read()?, virtual_routes, heir) {
            let added = netlink.request(RouteNetlinkMessage::NewRoute(route), NLM_F_CREATE).await;
            let failed = added.err().filter(|error| error.raw_os_error() != Some(libc::EEXIST));
            let what = format!("restore the route to {to}");
            rejected.extend(failed.map(|source| AddressError::RoutingEntry { what, source }));
        }
        Ok(rejected)
    }

    fn lost(
        &self,
        now: &Self,
        virtual_routes: &[&VipRoute],
        heir: Heir,
    ) -> Vec<(IpPrefix, RouteMessage)> {
        let (protocol, lifetime_s) = match heir {
            Heir::Keepalived => (KEEPALIVED_PROTOCOL, None),
            Heir::Agent => (MARK, Some(INHERITED_LIFETIME_S)),
        };
        let identity = |route: &RouteMessage| {
            (
                destination(route),
                route.header.table,
                metric(route),
                RoutePath::from_route(route).via,
            )
        };
        let present: BTreeSet<_> = now.0.iter().map(identity).collect();
        let lost = self.0.iter().filter_map(|route| {
            let to = destination(route)?;
            let mut route = route.clone();
            // The other flags and attributes describe the state of the old route.
            route.header.flags &= RouteFlags::OnLink;
            route.attributes.retain(|attribute| {
                !matches!(attribute, RouteAttribute::CacheInfo(_) | RouteAttribute::Expires(_))
            });
            if is_virtual(&route, MARK) || is_virtual(&route, KEEPALIVED_PROTOCOL) {
                virtual_routes.iter().find(|wanted| is_described_by(&route, wanted))?;
                route.header.protocol = protocol.into();
                route.attributes.extend(lifetime_s.map(RouteAttribute::Expires));
            }
            (!present.contains(&identity(&route))).then_some((to, route))
        });
        let mut lost: Vec<_> = lost.collect();
        // A gateway may be reachable only by another of these routes.
        lost.sort_by_key(|(_, route)| RoutePath::from_route(route).via.is_some());
        lost
    }
}

impl RoutePath {
    fn from_route(route: &RouteMessage) -> Self {
        let mut path = Self::default();
        for attribute in &route.attributes {
            match attribute {
                RouteAttribute::Gateway(via) => path.via = ip(via),
                RouteAttribute::Oif(index) => path.interface = Some(*index),
                RouteAttribute::PrefSource(source) => path.source = ip(source),
                _ => {}
            }
        }
        path
    }
}

impl fmt::Display for RoutePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |index| rustix::net::netdevice::index_to_name(ioctl_socket().ok()?, index).ok();
        write!(f, "dev {}", self.interface.and_then(name).as_deref().unwrap_or("none"))?;
        self.via.iter().try_for_each(|via| write!(f, " via {via}"))?;
        self.source.iter().try_for_each(|source| write!(f, " src {source}"))
    }
}

/// Compares the destination, next hop and metric.
pub(super) fn is_described_by(found: &RouteMessage, route: &VipRoute) -> bool {
    let default_metric = if route.to.address.is_ipv6() { VipRoute::DEFAULT_IPV6_METRIC } else { 0 };
    destination(found) == Some(route.to)
        && RoutePath::from_route(found).via == route.via
        && metric(found).unwrap_or(0) == route.metric.unwrap_or(default_metric)
}

pub(super) fn is_virtual(route: &RouteMessage, protocol: u8) -> bool {
    u8::from(route.header.protocol) == protocol && route.header.table == RouteHeader::RT_TABLE_MAIN
}

fn metric(route: &RouteMessage) -> Option<u32> {
    route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Priority(metric) => Some(*metric),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rtnetlink::packet_route::{AddressFamily, route::RouteAddress};

    const BOOT: u8 = 3;

    /// A route to 10.`network`.0.0/16.
    fn route(protocol: u8, network: u8, source: Option<[u8; 4]>) -> RouteMessage {
        let mut route = RouteMessage::default();
        route.header.address_family = AddressFamily::Inet;
        route.header.destination_prefix_length = 16;
        route.header.table = RouteHeader::RT_TABLE_MAIN;
        route.header.protocol = protocol.into();
        let address = |bytes: [u8; 4]| RouteAddress::Inet(bytes.into());
        route.attributes.push(RouteAttribute::Destination(address([10, network, 0, 0])));
        route.attributes.extend(source.map(address).map(RouteAttribute::PrefSource));
        route
    }

    #[test]
    fn another_source_is_a_change() {
        let both = |source| {
            Routes(vec![route(KEEPALIVED_PROTOCOL, 2, None), route(MARK, 2, source)]).changed()
        };
        assert_eq!(both(None), []);
        assert_eq!(both(Some([10, 0, 0, 100]))[0].2.to_string(), "dev none src 10.0.0.100");
    }

    #[test]
    fn only_missing_virtual_and_static_routes_are_restored() {
        let of = |routes: &[(u8, u8)]| {
            routes.iter().map(|(by, network)| route(*by, *network, None)).collect::<Vec<_>>()
        };
        let before = Routes(of(&[(MARK, 1), (MARK, 2), (MARK, 3), (BOOT, 4), (BOOT, 5)]));
        let now = Routes(of(&[(KEEPALIVED_PROTOCOL, 1), (BOOT, 5)]));
        let virtual_routes = ["10.1.0.0/16", "10.2.0.0/16"]
            .map(|to| VipRoute::new(to.parse().unwrap(), [10, 0, 0, 100].into()));
        let lost = before
            .lost(&now, &virtual_routes.each_ref(), Heir::Keepalived)
            .into_iter()
            .map(|(_, route)| route);
        assert_eq!(lost.collect::<Vec<_>>(), of(&[(KEEPALIVED_PROTOCOL, 2), (BOOT, 4)]));
    }
}
