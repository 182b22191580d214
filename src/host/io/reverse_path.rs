//! Finds the interfaces whose reverse path filter can drop clients. A host may have thousands of
//! interfaces, so this is read only when a fault needs an explanation.

use lvs_kernel::io::{Ipv4Route, address::LOOPBACK, ipv4_routes};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

/// The clients that a strict `rp_filter` drops on an interface.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReversePath {
    /// It has the default route, so only the clients of other interfaces' networks.
    DropsNeighbours,
    /// It has no default route, so every distant client.
    DropsDistant,
}

/// The harmful filters on the routed interfaces, and on those in `also`.
pub fn filtered_interfaces(also: &BTreeSet<String>) -> BTreeMap<String, ReversePath> {
    let Ok(routes) = ipv4_routes() else { return BTreeMap::new() };
    let mut routes = routes.entries;
    routes.retain(|route| route.interface != LOOPBACK);
    let mode = |of: &str| {
        let text = fs::read_to_string(format!("/proc/sys/net/ipv4/conf/{of}/rp_filter")).ok()?;
        text.trim().parse::<u8>().ok()
    };
    let for_all = mode("all");
    let names: BTreeSet<&String> =
        routes.iter().map(|route| &route.interface).chain(also).collect();
    // The kernel takes the higher of the two values, and 1 is strict.
    let strict = names.into_iter().filter(|name| for_all.max(mode(name)) == Some(1));
    strict.filter_map(|name| Some((name.clone(), harm(name, &routes)?))).collect()
}

/// `None` if the filter drops only forged packets.
fn harm(interface: &str, routes: &[Ipv4Route]) -> Option<ReversePath> {
    if !routes.iter().any(|route| route.is_default && route.interface == interface) {
        return Some(ReversePath::DropsDistant);
    }
    routes.iter().any(|route| route.interface != interface).then_some(ReversePath::DropsNeighbours)
}

/// The number of packets that the filters have dropped.
pub fn filter_drops() -> Option<u64> {
    counter(&fs::read_to_string("/proc/net/netstat").ok()?, "IPReversePathFilter")
}

/// Reads a counter from /proc/net/netstat, which has a line of names before each line of values.
fn counter(netstat: &str, name: &str) -> Option<u64> {
    netstat.lines().zip(netstat.lines().skip(1)).step_by(2).find_map(|(names, values)| {
        names.split(' ').zip(values.split(' ')).find(|(found, _)| *found == name)?.1.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_is_harmless_on_the_only_interface_with_a_default_route() {
        let route =
            |interface: &str, is_default| Ipv4Route { interface: interface.to_owned(), is_default };
        let routes = [route("eth0", true), route("eth1", false)];
        assert_eq!(harm("eth0", &routes[..1]), None);
        assert_eq!(harm("eth0", &routes), Some(ReversePath::DropsNeighbours));
        assert_eq!(harm("eth1", &routes), Some(ReversePath::DropsDistant));
    }

    #[test]
    fn counter_is_found_by_its_name() {
        let netstat = "TcpExt: A B\nTcpExt: 1 2\nIpExt: C\nIpExt: 3\n";
        assert_eq!(["B", "C", "2"].map(|name| counter(netstat, name)), [Some(2), Some(3), None]);
    }
}
