//! The MAC address and directly connected networks of each interface.

use super::changes::{NetworkChange, list};
use crate::routes::io::host_routes::ipv6_networks;
use lvs_model::{IpPrefix, Lan, Mac};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
};

/// All interfaces with a MAC address, by name. Host addresses (/32), including VIPs, do not count
/// as networks. IPv6 networks come from routes, because DHCPv6 assigns host addresses and routers
/// advertise the prefix.
pub fn lans() -> io::Result<BTreeMap<String, Lan>> {
    let mut lans = BTreeMap::new();
    let mut networks = ipv6_networks()?;
    for change in list().map_err(io::Error::other)? {
        match change {
            NetworkChange::Link { index, name, mac: Some(mac), .. } if mac != [0; 6] => {
                lans.insert(index, (name, Lan { mac: Mac(mac), networks: BTreeSet::new() }));
            }
            NetworkChange::Address { index, address, prefix, .. }
                if address.is_ipv4() && prefix < 32 =>
            {
                networks.extend(IpPrefix::new(address, prefix).map(|network| (index, network)));
            }
            NetworkChange::Link { .. }
            | NetworkChange::LinkGone { .. }
            | NetworkChange::Address { .. } => {}
        }
    }
    for (index, network) in networks {
        if let Some((_, lan)) = lans.get_mut(&index) {
            lan.networks.insert(network);
        }
    }
    Ok(lans.into_values().collect())
}

/// Returns true if the interface is up and has a carrier.
pub fn has_carrier(interface: &str) -> bool {
    fs::read_to_string(format!("/sys/class/net/{interface}/carrier"))
        .is_ok_and(|carrier| carrier.trim_end() == "1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_not_a_lan() {
        assert!(!lans().unwrap().contains_key("lo"));
        assert!(!has_carrier("no-such-if"));
    }
}
