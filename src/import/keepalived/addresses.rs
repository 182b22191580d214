//! Translates an instance's addresses.

use super::node::Node;
use crate::plan::Address;
use lvs_config::value;
use lvs_model::{host_prefix, is_link_scoped};
use std::net::IpAddr;

/// A line of `virtual_ipaddress`.
pub(super) struct VirtualAddress<'a> {
    pub node: Node<'a>,
    pub ip: IpAddr,
    pub device: Option<&'a str>,
    pub is_untracked: bool,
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
        let mut address = Self {
            node,
            ip,
            prefix,
            device: None,
            is_untracked: false,
            label: None,
            broadcast: None,
        };
        let mut options = node.args().iter().map(String::as_str);
        while let Some(option) = options.next() {
            match option {
                "dev" => address.device = Some(options.next()?),
                "label" => address.label = Some(options.next().filter(|it| it.len() < 16)?),
                "brd" | "broadcast" => address.broadcast = Some(options.next()?),
                "scope" | "preferred_lft" => {
                    let word = options.next()?;
                    let is_implied = word == "link" && address.is_link_local();
                    if option == "scope" && matches!(word, "host" | "254" | "nowhere" | "255") {
                        node.refuse("a VIP is never limited to its host: add it from a hook");
                    } else if !is_implied && !matches!(word, "global" | "universe" | "0") {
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
                "no_track" => address.is_untracked = true,
                "home" | "-nodad" | "mngtmpaddr" | "autojoin" => {
                    node.change(format!("`{option}` is dropped"));
                }
                _ => node.change(format!("as in keepalived, the word `{option}` is skipped")),
            }
        }
        Some(address)
    }

    pub fn is_link_local(&self) -> bool {
        is_link_scoped(&self.ip)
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
