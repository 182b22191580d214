//! Expands a VIP group's routes and policy rules into kernel entries, one per address. No I/O.

use lvs_model::{IpPrefix, VipGroup, VipRoute, VipRule, is_link_scoped};
use std::{collections::BTreeSet, fmt, net::IpAddr};

/// The lowest metric of the route to an IPv6 VIP's network. The host's own routes have 256 or 1024.
const NETWORK_METRIC: u32 = 2048;
/// The length of the link-local network (RFC 4291 §2.5.6).
const LINK_LOCAL_PREFIX: u8 = 64;

/// A route or rule that is added and removed with a VIP.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RoutingEntry {
    /// A route of the main table.
    Route {
        /// The resolved interface. `route.interface` is `None`.
        interface: String,
        route: VipRoute,
    },
    /// A route of the main table whose interface follows from its next hop. It sorts after the
    /// others, one of which may lead to that hop.
    Indirect(VipRoute),
    /// A policy rule.
    Rule {
        /// The VIP.
        from: IpAddr,
        rule: VipRule,
    },
}

impl RoutingEntry {
    /// The entries of a group for its addresses that are present.
    pub fn for_group(group: &VipGroup, is_present: impl Fn(IpAddr) -> bool) -> BTreeSet<Self> {
        let route = |route: &VipRoute| {
            if route.no_interface {
                return Self::Indirect(route.clone());
            }
            let interface = route.interface.as_ref().unwrap_or(&group.interface).clone();
            Self::Route { interface, route: VipRoute { interface: None, ..route.clone() } }
        };
        let routes = group
            .routing
            .routes
            .iter()
            .filter(|route| route.preferred_source().is_none_or(&is_present))
            .map(route);
        let present = group.routable_addresses().filter(|address| is_present(*address));
        let rules = present.flat_map(|from| {
            let fits = move |rule: &&VipRule| {
                rule.to.is_none_or(|to| to.address.is_ipv4() == from.is_ipv4())
            };
            group
                .routing
                .rules
                .iter()
                .filter(fits)
                .map(move |rule| Self::Rule { from, rule: rule.clone() })
        });
        let networks = group.addresses.iter().filter(|address| is_present(**address));
        let networks = networks.filter_map(|address| Self::to_network(group, *address));
        routes.chain(networks).chain(rules).collect()
    }

    /// The route, unless this is a rule.
    pub fn route(&self) -> Option<&VipRoute> {
        match self {
            Self::Route { route, .. } | Self::Indirect(route) => Some(route),
            Self::Rule { .. } => None,
        }
    }

    /// The route to the network of an IPv6 VIP with a prefix length. For IPv4 the kernel adds it. A
    /// link-local VIP always gets one, because a link with a virtual MAC has none of its own.
    fn to_network(group: &VipGroup, source: IpAddr) -> Option<Self> {
        let IpAddr::V6(address) = source else { return None };
        let prefix = group.address_options.get(&source).and_then(|options| options.prefix);
        let prefix = prefix.or(is_link_scoped(&source).then_some(LINK_LOCAL_PREFIX))?;
        let to = IpPrefix::new(source, prefix)?;
        // The kernel would merge the routes of two VIPs if their metrics were equal.
        let metric = Some(NETWORK_METRIC + u32::from(address.segments()[7]));
        let route = VipRoute { metric, ..VipRoute::new(to, source) };
        Some(Self::Route { interface: group.interface_of(source).to_owned(), route })
    }
}

impl fmt::Display for RoutingEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route { interface, route } => write!(f, "{route} on {interface}"),
            Self::Indirect(route) => route.fmt(f),
            Self::Rule { from, rule: VipRule { to, table, priority } } => {
                write!(f, "rule {priority} from {from}")?;
                to.iter().try_for_each(|to| write!(f, " to {to}"))?;
                write!(f, " table {table}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{VipRouting, state::fixture::vip};

    #[test]
    fn ipv6_prefix_gets_a_route() {
        let mut group = vip("web", 1);
        for (address, prefix) in [("10.0.0.1", 24), ("2001:db8::1", 64)] {
            let options = lvs_model::AddressOptions { prefix: Some(prefix), ..Default::default() };
            group.addresses.insert(address.parse().unwrap());
            group.address_options.insert(address.parse().unwrap(), options);
        }
        let shown: Vec<String> =
            RoutingEntry::for_group(&group, |_| true).iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["route to 2001:db8::/64 src 2001:db8::1 metric 2049 on eth0"]);
    }

    #[test]
    fn route_without_interface_follows_the_one_to_its_next_hop() {
        let route = |to: &str| VipRoute {
            no_source: true,
            ..VipRoute::new(to.parse().unwrap(), [0; 4].into())
        };
        let via = Some([10, 9, 0, 1].into());
        let mut group = vip("web", 1);
        group.routing.routes =
            [VipRoute { via, no_interface: true, ..route("default") }, route("10.9.0.1/32")].into();
        let shown: Vec<String> =
            RoutingEntry::for_group(&group, |_| false).iter().map(ToString::to_string).collect();
        let expected =
            ["route to 10.9.0.1/32 on eth0", "route to 0.0.0.0/0 via 10.9.0.1 on any interface"];
        assert_eq!(shown, expected);
    }

    #[test]
    fn only_present_addresses_get_entries() {
        let [own, other, six]: [IpAddr; 3] =
            ["10.0.0.1", "10.0.0.2", "2001:db8::1"].map(|address| address.parse().unwrap());
        let route = |source| VipRoute {
            via: Some([10, 0, 0, 9].into()),
            ..VipRoute::new("10.2.0.0/16".parse().unwrap(), source)
        };
        let rule = |to: Option<&str>| VipRule {
            to: to.map(|to| to.parse().unwrap()),
            table: 100,
            priority: 7,
        };
        let routing = VipRouting {
            routes: [route(own), route(other)].into(),
            rules: [rule(None), rule(Some("10.3.0.0/16"))].into(),
        };
        let group = VipGroup { addresses: [own, other, six].into(), routing, ..vip("web", 1) };
        let shown: Vec<String> = RoutingEntry::for_group(&group, |address| address != other)
            .iter()
            .map(ToString::to_string)
            .collect();
        let expected = [
            "route to 10.2.0.0/16 via 10.0.0.9 src 10.0.0.1 on eth0",
            "rule 7 from 10.0.0.1 table 100",
            "rule 7 from 10.0.0.1 to 10.3.0.0/16 table 100",
            "rule 7 from 2001:db8::1 table 100",
        ];
        assert_eq!(shown, expected);
        assert_eq!(RoutingEntry::for_group(&group, |_| false), BTreeSet::new());
    }
}
