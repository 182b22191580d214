//! Reads the interfaces and addresses that this node publishes by gossip.

use super::address::{AddressError, Addresses, InstalledAddress, LOOPBACK};
use crate::{
    addresses::own_address::is_link_local,
    links::io::{
        changes::{NetworkChange, list_links},
        tunnels::is_without_arp,
        virtual_links::parent_index,
        vrf::vrf_tables,
    },
};
use lvs_model::{NodeNetwork, bgp::is_bgp_interface};
use std::{collections::BTreeSet, fs, net::IpAddr};

/// The interfaces and permanent addresses of this network namespace.
pub async fn node_network(netlink: &Addresses) -> Result<NodeNetwork, AddressError> {
    let interfaces = interface_names()?;
    let permanent = netlink.list().await?.into_iter().filter(is_permanent);
    let (published, others): (Vec<_>, Vec<_>) =
        permanent.partition(|found| is_own(found) && !is_unresolvable(found));
    let addresses = published.into_iter().map(|found| found.address).collect();
    let in_vrf = vrf_tables(netlink).await?.into_keys().collect();
    Ok(NodeNetwork {
        calls_iptables: bridges_that_call("iptables", &interfaces),
        calls_ip6tables: bridges_that_call("ip6tables", &interfaces),
        interfaces,
        in_vrf,
        addresses,
        more_addresses: !others.is_empty(),
        ..NodeNetwork::default()
    })
}

/// The bridges that pass packets to these `tables`, by the sysctl or by their own option
/// (`br_nf_pre_routing` in net/bridge/br_netfilter_hooks.c).
fn bridges_that_call(tables: &str, interfaces: &BTreeSet<String>) -> BTreeSet<String> {
    let is_on = |path: String| fs::read_to_string(path).ok().map(|value| value.trim() != "0");
    // The sysctl exists only while br_netfilter is loaded.
    let Some(all_do) = is_on(format!("/proc/sys/net/bridge/bridge-nf-call-{tables}")) else {
        return BTreeSet::new();
    };
    let calls = |name: &&String| {
        let own = is_on(format!("/sys/class/net/{name}/bridge/nf_call_{tables}"));
        own.is_some_and(|own| own || all_do)
    };
    interfaces.iter().filter(calls).cloned().collect()
}

/// Includes alternative names, and skips the links that the agent creates for VIPs.
pub(super) fn interface_names() -> Result<BTreeSet<String>, AddressError> {
    let mut names = BTreeSet::new();
    for link in list_links(|_| true).map_err(AddressError::Interfaces)? {
        if let NetworkChange::Link { name, alt_names, .. } = link
            && parent_index(&name).is_none()
            && !is_bgp_interface(&name)
        {
            names.insert(name);
            names.extend(alt_names);
        }
    }
    Ok(names)
}

/// Returns true for a permanent address of this host. Addresses on `lo` are excluded, since an
/// operator may have put a VIP there.
pub fn is_own(found: &InstalledAddress) -> bool {
    found.interface != LOOPBACK && is_permanent(found)
}

/// Returns true for a global address that is not one of the agent's VIPs.
fn is_permanent(found: &InstalledAddress) -> bool {
    !found.is_agents() && is_global(found.address)
}

/// Returns false for `lo`, dummy interfaces and tunnels.
pub fn has_neighbours(interface: &str) -> bool {
    interface != LOOPBACK && !is_without_arp(interface)
}

/// Returns true for a host address on an interface without ARP, which no neighbour can resolve. A
/// real server may have a VIP there in addition to `lo`.
pub fn is_unresolvable(found: &InstalledAddress) -> bool {
    found.is_host() && is_without_arp(&found.interface)
}

fn is_global(address: IpAddr) -> bool {
    !is_link_local(address) && !address.is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::io::address::MARK;
    use lvs_base::io::test_clock;

    #[test]
    fn own_addresses_exclude_vips_and_link_local() {
        let found = |interface: &str, address: &str, prefix, proto, valid_lft| InstalledAddress {
            interface: interface.to_owned(),
            index: 2,
            address: address.parse().unwrap(),
            prefix,
            proto,
            valid_lft,
        };
        for (address, own) in [
            (found("eth0", "10.0.0.11", 24, None, None), true),
            (found("eth0", "10.0.0.11", 24, Some(3), Some(3600)), true),
            (found("eth0", "10.0.0.100", 32, Some(MARK), Some(1)), false),
            (found("eth0", "10.0.0.100", 32, None, Some(1)), false),
            (found("eth0", "10.0.0.100", 32, None, None), true),
            (found("lo", "10.0.0.100", 32, None, None), false),
            (found("eth0", "169.254.1.1", 16, None, None), false),
            (found("eth0", "fe80::1", 64, None, None), false),
            (found("eth0", "2001:db8::1", 64, None, None), true),
        ] {
            assert_eq!(is_own(&address), own, "{address:?}");
        }
        let on_lo =
            [("10.255.0.11", 32, None), ("10.0.0.100", 32, Some(MARK)), ("127.0.0.1", 8, None)];
        let on_lo = on_lo.map(|(address, prefix, proto)| found("lo", address, prefix, proto, None));
        assert_eq!(
            on_lo.each_ref().map(is_permanent),
            [true, false, false],
            "the first can be a source address"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn network_lists_loopback_but_not_its_address() {
        let _clock = test_clock::stop();
        let addresses = Addresses::open().unwrap();
        let localhost = IpAddr::from([127, 0, 0, 1]);
        let network = node_network(&addresses).await.unwrap();
        assert!(network.interfaces.contains(LOOPBACK) && !network.more, "{network:?}");
        assert!(
            !network.addresses.contains(&localhost)
                && !addresses.is_on_network(localhost).await.unwrap()
        );
    }
}
