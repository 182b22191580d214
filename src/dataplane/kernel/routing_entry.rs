//! Expands a VIP group's routes and policy rules into kernel entries, one per address. No I/O.

use lvs_model::{VipGroup, VipRoute, VipRule};
use std::{collections::BTreeSet, fmt, net::IpAddr};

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
        routes.chain(rules).collect()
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
