//! Translates an instance's addresses, routes and rules.

use super::{node::Node, words};
use crate::{plan::Address, table::Table};
use lvs_model::{config::value, host_prefix};
use std::net::IpAddr;

/// A line of `virtual_ipaddress`.
pub(super) struct VirtualAddress<'a> {
    pub node: Node<'a>,
    pub ip: IpAddr,
    pub device: Option<&'a str>,
    prefix: u8,
    label: Option<&'a str>,
    broadcast: Option<&'a str>,
}

impl<'a> VirtualAddress<'a> {
    /// Reports the line and returns `None` if keepalived skips it, or if it cannot be a VIP.
    pub fn read(node: Node<'a>) -> Option<Self> {
        let Some(address) = Self::parse(node) else {
            node.ignore("the address or one of its options is invalid");
            return None;
        };
        if !(is_routable(address.ip) || address.is_link_local()) {
            node.refuse("a VIP must be a routable unicast address");
            return None;
        }
        if let Some(Err(reason)) = address.device.map(value::interface) {
            node.refuse(reason);
            return None;
        }
        Some(address)
    }

    fn parse(node: Node<'a>) -> Option<Self> {
        let (text, length) = node.keyword().split_once('/').unwrap_or((node.keyword(), ""));
        let ip: IpAddr = text.parse().ok()?;
        let host = host_prefix(&ip);
        let length = Some(length).filter(|length| !length.is_empty());
        let prefix = length.and_then(|length| node.integer(length, 0..=host.into()));
        if length.is_some() && prefix.is_none() {
            node.change("as in keepalived, the invalid prefix length is dropped");
        }
        let prefix = prefix.and_then(|prefix| u8::try_from(prefix).ok()).unwrap_or(host);
        let mut address = Self { node, ip, prefix, device: None, label: None, broadcast: None };
        let mut options = node.args().iter().map(String::as_str);
        while let Some(option) = options.next() {
            match option {
                "dev" => address.device = Some(options.next()?),
                "label" => address.label = Some(options.next().filter(|it| it.len() < 16)?),
                "brd" | "broadcast" => address.broadcast = Some(options.next()?),
                "scope" | "preferred_lft" => {
                    let word = options.next()?;
                    if !matches!(word, "global" | "universe" | "0") {
                        node.change(format!("`{option} {word}` is dropped"));
                    }
                }
                "noprefixroute" => {
                    address.prefix = host;
                    node.change("the address has no prefix length, so it brings no route");
                }
                "peer" => {
                    options.next()?;
                    node.refuse("a VIP cannot have a peer: add a [[vip.route]] to it");
                }
                "use_vmac" => node.refuse(
                    "only addresses on the group's interface get a virtual MAC: give this one its \
                     own group with the same `sync`",
                ),
                "no_track" => node.change("lvs-agent restores a VIP that disappears"),
                "home" | "-nodad" | "mngtmpaddr" | "autojoin" => {
                    node.change(format!("`{option}` is dropped"));
                }
                _ => node.change(format!("as in keepalived, the word `{option}` is skipped")),
            }
        }
        Some(address)
    }

    pub fn is_link_local(&self) -> bool {
        matches!(self.ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
    }

    pub fn into_address(self) -> Address {
        let mut options = String::new();
        if self.prefix != host_prefix(&self.ip) {
            options = format!("/{}", self.prefix);
        }
        let of_ipv4 = |word: Option<&'a str>| word.filter(|_| self.ip.is_ipv4());
        // `+` and `-` derive it from the prefix length, and `-` is the network's own address.
        let broadcast =
            self.broadcast.filter(|word| *word != "-" && (*word != "+" || self.prefix < 31));
        let named =
            [("dev", self.device), ("label", of_ipv4(self.label)), ("brd", of_ipv4(broadcast))];
        options
            .extend(named.iter().filter_map(|(name, word)| Some(format!(" {name} {}", (*word)?))));
        Address { at: self.node.at(), ip: self.ip, options }
    }
}

pub(super) fn is_routable(ip: IpAddr) -> bool {
    !ip.is_loopback() && value::node_address(&ip.to_string()).is_ok()
}

/// Translates a line of `virtual_routes`.
pub(super) fn route(node: Node<'_>, own: &[Address]) -> Option<Table> {
    let (mut table, mut to) = (Table::new(node.at()), None);
    let mut is_ipv6 = node.words().iter().any(|word| word == "inet6" || word.contains(':'));
    let mut words = node.words().iter().map(String::as_str).filter(|it| !it.starts_with("inet"));
    while let Some(word) = words.next() {
        let key = match word {
            "via" | "gw" => "via",
            "dev" | "oif" => "interface",
            "src" => "source",
            "metric" | "priority" | "preference" => {
                let metric = words.next().and_then(|metric| metric.parse::<u32>().ok());
                table.put("metric", metric.filter(|it| *it != 0).map(|it| node.found(it)));
                continue;
            }
            "table" if matches!(words.clone().next(), Some("main" | "254")) => {
                words.next();
                continue;
            }
            "scope" | "protocol" | "proto" => {
                words.next();
                continue;
            }
            "to" | "unicast" | "onlink" | "no_track" | "add" | "append" | "prepend" => continue,
            _ if to.is_none()
                && (word.starts_with("default") || words::address(word).is_some()) =>
            {
                is_ipv6 |= word == "default6";
                to = Some(word);
                continue;
            }
            _ => {
                node.refuse(format!(
                    "[[vip.route]] is one next hop in the main table, without `{word}`: put the \
                     route in a static table for a [[vip.rule]], or set it from a hook"
                ));
                return None;
            }
        };
        table.put(key, words.next().map(|word| node.found(word)));
    }
    let Some(to) = to else {
        node.ignore("the route has no destination");
        return None;
    };
    let is_own = |source: &str| own.iter().any(|address| address.ip.to_string() == source);
    if !table.text("source").is_some_and(is_own) {
        table.remove("source");
        node.change("the route's source address is the group's first VIP");
    }
    let default = if is_ipv6 { "::/0" } else { "default" };
    let mut route = Table::new(node.at());
    route.set("to", if to.starts_with("default") { default } else { to }).extend(&table);
    Some(route)
}

/// Translates a line of `virtual_rules`.
pub(super) fn rule(node: Node<'_>, own: &[Address]) -> Option<Table> {
    let words = node.words().iter().map(String::as_str).filter(|word| *word != "no_track");
    let words: Vec<&str> = words.collect();
    let (mut table, mut source) = (Table::new(node.at()), None);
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
    if own.len() > 1 {
        node.change("the rule applies to all addresses of the group");
    }
    Some(table)
}
