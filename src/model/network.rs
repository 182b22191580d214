//! A node's interfaces, addresses and kernel modules, as needed to validate the configuration
//! against it.

use super::check::ProbeAddress;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Maximum interfaces in gossip.
const MAX_INTERFACES: usize = 20;
/// Maximum addresses in gossip.
const MAX_ADDRESSES: usize = 12;
/// Maximum `[interfaces]` entries in gossip.
const MAX_INTERFACE_ALIASES: usize = 8;
/// Maximum VRF interfaces in gossip.
const MAX_IN_VRF: usize = 8;
/// Maximum bridges of each family in gossip.
const MAX_BRIDGES: usize = 4;
/// Maximum missing modules in gossip.
const MAX_MODULES: usize = 24;
/// Maximum TCP ports in gossip.
const MAX_TCP_PORTS: usize = 48;
/// Longest interface name (`IFNAMSIZ`). The relevant module names fit too.
const MAX_NAME_BYTES: usize = 15;

/// The package that provides kernel modules, by distribution.
pub const MODULE_PACKAGES: &str = "Debian: linux-image-$(uname -r), Ubuntu: \
     linux-modules-extra-$(uname -r), RHEL: kernel-modules-$(uname -r) and \
     kernel-modules-extra-$(uname -r)";

/// The network interfaces and addresses of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeNetwork {
    /// Interface names, including alternative names.
    pub interfaces: BTreeSet<String>,
    /// The interface list may be incomplete.
    #[serde(default)]
    pub more: bool,
    /// Local addresses, excluding VIPs, addresses on `lo` and link-local addresses.
    pub addresses: BTreeSet<IpAddr>,
    /// The node has other possible source addresses: on `lo`, or on an interface without ARP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_addresses: bool,
    /// `interface` in agent.toml: the VIP interface, used if the cluster file names only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vips_on: Option<String>,
    /// `[interfaces]` in agent.toml: maps cluster file interface names to local names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub called: BTreeMap<String, String>,
    /// The MTU of the interface that has the node's cluster address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// Forwarding modules that are neither loaded nor loadable.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_modules: BTreeSet<String>,
    /// On directors, the names of this kernel's IPVS sysctls; empty if unknown. Gossiped
    /// separately.
    #[serde(skip)]
    pub ipvs_sysctls: BTreeSet<String>,
    /// On directors: `net.ipv4.vs.conntrack` is on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipvs_uses_conntrack: bool,
    /// The agent's address has no on-link network: it is a /32 or /128, or on `lo`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub off_network: bool,
    /// The interfaces that belong to a VRF.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub in_vrf: BTreeSet<String>,
    /// The bridges that pass IPv4 packets to the firewall.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub calls_iptables: BTreeSet<String>,
    /// The same for IPv6.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub calls_ip6tables: BTreeSet<String>,
    /// The interfaces of VIPs on which the other hosts have stopped responding.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub silent: BTreeSet<String>,
    /// On directors of a group without services: the ports that listen. `None` if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tcp_ports: Option<BTreeSet<u16>>,
}

impl NodeNetwork {
    /// Maps an interface in the cluster file to its local name. `only` is true if the cluster file
    /// names no other interface.
    pub fn local_interface<'a>(&'a self, interface: &'a str, only: bool) -> &'a str {
        let default = self.vips_on.as_ref().filter(|_| only);
        self.called.get(interface).or(default).map_or(interface, String::as_str)
    }

    /// True if the interface is known to be missing.
    pub fn lacks(&self, interface: &str) -> bool {
        !self.more && !self.interfaces.contains(interface)
    }

    /// True if the node is known to have no matching source address.
    pub fn lacks_address(&self, wanted: &ProbeAddress) -> bool {
        !self.more_addresses && !self.addresses.iter().any(|address| wanted.matches(*address))
    }

    /// Truncates the data to the gossip limits.
    pub fn for_gossip(&self) -> Self {
        let known: BTreeSet<String> = self
            .interfaces
            .iter()
            .filter(|name| is_interface_name(name))
            .take(MAX_INTERFACES)
            .cloned()
            .collect();
        // Those of containers come last.
        let bridges = |all: &BTreeSet<String>| {
            let mut names = Vec::from_iter(all.intersection(&known).cloned());
            names.sort_by_key(|name| name.starts_with("br-") || name.starts_with("fwbr"));
            names.into_iter().take(MAX_BRIDGES).collect()
        };
        Self {
            calls_iptables: bridges(&self.calls_iptables),
            calls_ip6tables: bridges(&self.calls_ip6tables),
            // An omitted interface may be the one that the configuration refers to.
            more: self.more
                || known.len() < self.interfaces.len()
                || self.called.len() > MAX_INTERFACE_ALIASES,
            in_vrf: self.in_vrf.intersection(&known).take(MAX_IN_VRF).cloned().collect(),
            silent: self.silent.intersection(&known).cloned().collect(),
            interfaces: known,
            addresses: self.addresses.iter().take(MAX_ADDRESSES).copied().collect(),
            more_addresses: self.more_addresses || self.addresses.len() > MAX_ADDRESSES,
            vips_on: self.vips_on.clone(),
            mtu: self.mtu,
            called: self
                .called
                .iter()
                .take(MAX_INTERFACE_ALIASES)
                .map(|(name, here)| (name.clone(), here.clone()))
                .collect(),
            missing_modules: self
                .missing_modules
                .iter()
                .filter(|name| is_interface_name(name))
                .take(MAX_MODULES)
                .cloned()
                .collect(),
            ipvs_sysctls: self.ipvs_sysctls.clone(),
            ipvs_uses_conntrack: self.ipvs_uses_conntrack,
            off_network: self.off_network,
            tcp_ports: self.tcp_ports.clone().filter(|ports| ports.len() <= MAX_TCP_PORTS),
        }
    }

    /// Validates received gossip: it must be within the limits and contain only printable names.
    pub fn is_valid_gossip(&self) -> bool {
        let configured =
            self.called.iter().flat_map(|(name, here)| [name, here]).chain(&self.vips_on);
        self.interfaces.len() <= MAX_INTERFACES
            && self.addresses.len() <= MAX_ADDRESSES
            && self.called.len() <= MAX_INTERFACE_ALIASES
            && self.in_vrf.is_subset(&self.interfaces)
            && self.calls_iptables.is_subset(&self.interfaces)
            && self.calls_ip6tables.is_subset(&self.interfaces)
            && self.silent.is_subset(&self.interfaces)
            && self.missing_modules.len() <= MAX_MODULES
            && self
                .interfaces
                .iter()
                .chain(configured)
                .chain(&self.missing_modules)
                .all(|name| is_interface_name(name))
    }
}

/// True if Linux accepts the name (`dev_valid_name` in net/core/dev.c) and it is printable. Longer
/// alternative names are not gossiped.
pub(super) fn is_interface_name(name: &str) -> bool {
    let shown = |c: char| !c.is_whitespace() && !c.is_control() && c != '/' && c != ':';
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_interfaces(interfaces: &[&str]) -> NodeNetwork {
        NodeNetwork {
            interfaces: interfaces.iter().map(|name| (*name).to_owned()).collect(),
            ..NodeNetwork::default()
        }
    }

    #[test]
    fn interface_is_missing_only_if_list_is_complete() {
        let network = with_interfaces(&["eth0", "lo"]);
        assert!(network.lacks("eth9") && !network.lacks("eth0"));
        assert!(!NodeNetwork { more: true, ..network }.lacks("eth9"));
    }

    #[test]
    fn agent_config_overrides_cluster_interface() {
        assert_eq!(with_interfaces(&[]).local_interface("eth0", true), "eth0");
        let mut network = NodeNetwork { vips_on: Some("ens3".to_owned()), ..with_interfaces(&[]) };
        assert_eq!(
            (network.local_interface("eth0", true), network.local_interface("eth0", false)),
            ("ens3", "eth0")
        );
        network.called = [("eth0".to_owned(), "ens4".to_owned())].into();
        assert_eq!(
            (network.local_interface("eth0", true), network.local_interface("eth1", true)),
            ("ens4", "ens3")
        );
    }

    #[test]
    fn gossiped_network_is_bounded_and_flagged() {
        let few = with_interfaces(&["eth0", "lo"]);
        assert_eq!(few.for_gossip(), few);
        let many: Vec<String> = (0..100).map(|n| format!("\"\"\"\"\"\"\"\"\"\"\"{n:04}")).collect();
        let mut many = with_interfaces(&many.iter().map(String::as_str).collect::<Vec<_>>());
        many.addresses = (0..100)
            .map(|n| {
                IpAddr::from([0x2001, 0xdb8, 0xffff, 0xffff, 0xffff, 0xffff, 0xffff, 0x8000 + n])
            })
            .collect();
        many.called = many.interfaces.iter().map(|name| (name.clone(), name.clone())).collect();
        many.vips_on = many.interfaces.first().cloned();
        many.tcp_ports = Some((10_000..).take(MAX_TCP_PORTS).collect());
        let gossiped = many.for_gossip();
        assert!(
            gossiped.more
                && gossiped.more_addresses
                && gossiped.is_valid_gossip()
                && !many.is_valid_gossip()
        );
        assert!(serde_json::to_string(&gossiped).unwrap().len() < 2048);
    }

    #[test]
    fn unprintable_names_are_not_gossiped() {
        for odd in ["eth\u{1b}[2J", "a b", "", "a-name-that-is-an-alternative-one"] {
            let network = with_interfaces(&["eth0", odd]);
            assert!(!network.is_valid_gossip());
            assert_eq!(
                (network.for_gossip().interfaces, network.for_gossip().more),
                (with_interfaces(&["eth0"]).interfaces, true)
            );
        }
    }
}
