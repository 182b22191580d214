//! Expands a VIP group's routes and policy rules into kernel entries, one per address. No I/O.

use lvs_model::{IpPrefix, VipGroup, VipRoute, VipRule};
use std::{collections::BTreeSet, fmt, net::IpAddr};

/// The lowest metric of the route to an IPv6 VIP's network. The host's own routes have 256 or 1024.
const NETWORK_METRIC: u32 = 2048;

/// A route or rule that is added and removed with a VIP.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RoutingEntry {
    /// A route of the main table.
    Route {
        /// The resolved interface. `route.interface` is `None`.
        interface: String,
        route: VipRoute,
    },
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
            let interface = route.interface.as_ref().unwrap_or(&group.interface).clone();
            Self::Route { interface, route: VipRoute { interface: None, ..route.clone() } }
        };
        let routes =
            group.routing.routes.iter().filter(|route| is_present(route.source)).map(route);
        let present = group.addresses.iter().copied().filter(|address| is_present(*address));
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
        let networks = group.address_options.keys().filter(|address| is_present(**address));
        let networks = networks.filter_map(|address| Self::to_network(group, *address));
        routes.chain(networks).chain(rules).collect()
    }

    /// The route to the network of an IPv6 VIP with a prefix length. For IPv4 the kernel adds it.
    fn to_network(group: &VipGroup, source: IpAddr) -> Option<Self> {
        let IpAddr::V6(address) = source else { return None };
        let to = IpPrefix::new(source, group.address_options.get(&source)?.prefix?)?;
        // The kernel would merge the routes of two VIPs if their metrics were equal.
        let metric = Some(NETWORK_METRIC + u32::from(address.segments()[7]));
        let route = VipRoute { to, via: None, interface: None, source, metric };
        Some(Self::Route { interface: group.interface_of(source).to_owned(), route })
    }
}

impl fmt::Display for RoutingEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Route { interface, route } => write!(f, "{route} on {interface}"),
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
            group.address_options.insert(address.parse().unwrap(), options);
        }
        let shown: Vec<String> =
            RoutingEntry::for_group(&group, |_| true).iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["route to 2001:db8::/64 src 2001:db8::1 metric 2049 on eth0"]);
    }

    #[test]
    fn only_present_addresses_get_entries() {
        let [own, other, six]: [IpAddr; 3] =
            ["10.0.0.1", "10.0.0.2", "2001:db8::1"].map(|address| address.parse().unwrap());
        let route = |source| VipRoute {
            to: "10.2.0.0/16".parse().unwrap(),
            via: Some([10, 0, 0, 9].into()),
            interface: None,
            source,
            metric: None,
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
