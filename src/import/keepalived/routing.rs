//! Translates an instance's routes and rules.

use super::{node::Node, words};
use crate::{
    plan::{Address, Group, Track, Vrrp},
    table::OutputTable,
};
use lvs_config::value;
use lvs_model::{host_prefix, is_link_scoped};
use std::net::IpAddr;

/// The kernel's metric for an IPv6 route without one. The default of `[[vip.route]]` is lower.
const IPV6_METRIC: u32 = 1024;

/// A line of `virtual_routes`.
pub(super) struct VirtualRoute<'a> {
    node: Node<'a>,
    table: OutputTable,
    /// Another interface than the instance's, whose failure is a fault of the instance.
    tracked: Option<&'a str>,
}

/// The words of a route that `[[vip.route]]` can express.
#[derive(Default)]
struct RouteWords<'a> {
    to: Option<&'a str>,
    via: Option<&'a str>,
    device: Option<&'a str>,
    source: Option<&'a str>,
    metric: Option<u32>,
    is_untracked: bool,
}

impl<'a> RouteWords<'a> {
    fn parse(node: Node<'a>) -> Option<Self> {
        let mut route = Self::default();
        let mut words =
            node.words().iter().map(String::as_str).filter(|it| !matches!(*it, "inet" | "inet6"));
        while let Some(word) = words.next() {
            match word {
                "via" | "gw" => route.via = words.next(),
                "dev" | "oif" => route.device = words.next(),
                "src" => route.source = words.next(),
                "metric" | "priority" | "preference" => {
                    route.metric =
                        words.next().and_then(|it| it.parse().ok()).filter(|it| *it != 0);
                }
                "table" if matches!(words.clone().next(), Some("main" | "254")) => {
                    words.next();
                }
                "scope" | "protocol" | "proto" => {
                    words.next();
                }
                "no_track" => route.is_untracked = true,
                "to" | "unicast" | "onlink" | "add" | "append" | "prepend" => {}
                _ if route.to.is_none()
                    && (word.starts_with("default") || words::address(word).is_some()) =>
                {
                    route.to = Some(word);
                }
                _ => {
                    node.refuse(format!(
                        "[[vip.route]] is one next hop in the main table, without `{word}`: put \
                         the route in a static table for a [[vip.rule]], or set it from a hook"
                    ));
                    return None;
                }
            }
        }
        Some(route)
    }
}

impl<'a> VirtualRoute<'a> {
    /// Leaves to the kernel what keepalived leaves to it. Reports the line and returns `None` if it
    /// gives no route, or one that cannot be expressed.
    pub fn read(node: Node<'a>, group: &Group, vrrp: &Vrrp) -> Option<Self> {
        let RouteWords { to, via, device, source, metric, is_untracked } = RouteWords::parse(node)?;
        let is_scoped = |word: &str| words::address(word).is_some_and(|ip| is_link_scoped(&ip));
        let has_way = device.is_some() || via.is_some_and(|via| !is_scoped(via));
        let Some(to) = to.filter(|_| has_way) else {
            node.ignore("the kernel needs a destination, and `dev` or a routable next hop");
            return None;
        };
        let is_own = |source: &str| {
            group.addresses.iter().any(|address| Some(address.ip) == words::address(source))
        };
        if source.is_some_and(|source| !is_own(source) || is_scoped(source)) {
            node.refuse(
                "a route's source must be a routable address of its instance: remove `src` to \
                 get the interface's address, or move the route to the instance that has that one",
            );
            return None;
        }
        let keys = &vrrp.keys;
        let is_renamed =
            keys.get("virtual_mac").is_some() && keys.get("virtual_mac_name").is_none();
        if let Some(link) = device.filter(|name| is_renamed && name.starts_with("vrrp")) {
            node.refuse(format!("the link would get another name: write `use_vmac {link}`"));
            return None;
        }
        let is_ipv6 = to == "default6"
            || node.words().iter().any(|word| word == "inet6")
            || [Some(to), via, source].into_iter().flatten().any(|word| word.contains(':'));
        let mut table = OutputTable::new(node.at());
        match words::address(to) {
            Some(host) if !to.contains('/') => {
                table.set("to", format!("{host}/{}", host_prefix(&host)))
            }
            Some(_) => table.set("to", to),
            None => table.set("to", if is_ipv6 { "::/0" } else { "default" }),
        };
        table.put("via", via.map(|via| node.found(via)));
        let other = device.filter(|name| Some(*name) != group.interface.as_deref());
        table.put("interface", other.map(|name| node.found(name)));
        if device.is_none() {
            table.set("interface", false);
        }
        match source {
            Some(source) => table.set("source", source),
            None => table.set("source", false),
        };
        table.put("metric", metric.or(is_ipv6.then_some(IPV6_METRIC)).map(|it| node.found(it)));
        // A link with a virtual MAC exists only on the MASTER.
        let tracked =
            other.filter(|name| !is_untracked && Some(*name) != keys.text("virtual_mac_name"));
        Some(Self { node, table, tracked })
    }

    /// Adds the route, and a track for its interface unless the group has an unweighted one.
    pub fn add_to(self, group: &mut Group, director: usize) {
        group.routes.push(self.table);
        let Some(name) = self.tracked else { return };
        let keys = super::track::interface_track(self.node, name);
        if !group.tracks.iter().any(|track| track.keys.to_value() == keys.to_value()) {
            group.tracks.push(Track { director: Some(director), name: name.to_owned(), keys });
        }
    }
}

/// Translates the lines of `virtual_rules`. A `[[vip.rule]]` applies to all addresses of its group,
/// so it needs a line for each of that family.
pub(super) fn rules<'a>(
    lines: impl Iterator<Item = Node<'a>>,
    own: &[Address],
) -> Vec<OutputTable> {
    let lines: Vec<_> = lines.filter_map(|node| Some((node, rule(node, own)?))).collect();
    let mut rules = Vec::<OutputTable>::new();
    for (node, (source, table)) in &lines {
        let is_same = |other: &OutputTable| other.to_value() == table.to_value();
        let has_line = |ip| lines.iter().any(|(_, (from, other))| *from == ip && is_same(other));
        let is_covered = |ip: &IpAddr| !is_link_scoped(ip) && ip.is_ipv4() == source.is_ipv4();
        let mut covered = own.iter().map(|address| address.ip).filter(is_covered);
        if let Some(ip) = covered.find(|ip| !has_line(*ip)) {
            node.refuse(format!(
                "[[vip.rule]] would also reroute packets from {ip}: add the same rule for that \
                 address, or give it its own instance in a sync group"
            ));
        } else if !rules.iter().any(is_same) {
            rules.push(table.clone());
        }
    }
    rules
}

/// Returns the source address of a rule, and its other keys.
fn rule(node: Node<'_>, own: &[Address]) -> Option<(IpAddr, OutputTable)> {
    let words = node.words().iter().map(String::as_str).filter(|word| *word != "no_track");
    let words: Vec<&str> = words.collect();
    let mut table = OutputTable::new(node.at());
    let mut source = None;
    let is_expressible = words.chunks(2).all(|pair| {
        let number = pair.get(1).and_then(|word| word.parse::<u32>().ok());
        match (pair, number) {
            (["from", from], _) => source = value::ip_address(from).ok(),
            (["to", to], _) => {
                table.set("to", *to);
            }
            (["table" | "lookup", _], Some(number)) => {
                table.set("table", number);
            }
            (["priority" | "preference" | "order", _], Some(number)) => {
                table.set("priority", number);
            }
            _ => return false,
        }
        true
    });
    if !is_expressible || !own.iter().any(|address| Some(address.ip) == source) {
        node.refuse(
            "[[vip.rule]] sends packets from the group's own addresses to a numbered table: set \
             other rules from a hook",
        );
        return None;
    }
    let source = source?;
    // Without `to`, the group's other address family would get the rule too.
    let has_both_families = own.iter().any(|address| address.ip.is_ipv4() != source.is_ipv4());
    if has_both_families && table.get("to").is_none() {
        table.set("to", if source.is_ipv4() { "0.0.0.0/0" } else { "::/0" });
    }
    Some((source, table))
}
