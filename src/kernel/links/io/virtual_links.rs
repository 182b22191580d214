//! Macvlan links that carry a virtual router's MAC address (RFC 9568 §7.3). The guard creates and
//! deletes them along with their VIPs.

use super::{
    changes::{NetworkChange, list_links},
    tunnels::{link_state, set_link},
    vrf::vrf_of,
};
use crate::{
    addresses::io::address::{AddressError, Addresses, interface_index},
    sysctls::settings::UP,
};
use lvs_model::Mac;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        RouteNetlinkMessage,
        link::{
            AfSpecInet6, AfSpecUnspec, In6AddrGenMode, InfoData, InfoKind, InfoMacVlan,
            LinkAttribute, LinkInfo, LinkMessage, MacVlanMode,
        },
    },
};
use std::{fs, io};

/// Link name prefixes for IPv4 and IPv6.
const PREFIXES: [&str; 2] = ["vip4-", "vip6-"];
const ALIAS: &str = "lvs-agent virtual MAC";
const LINKS: &str = "/sys/class/net";
/// The prefix of virtual router MAC addresses.
const VIRTUAL_MAC_PREFIX: [u8; 4] = [0, 0, 0x5e, 0];

/// Sysctls for every link, under `/proc/sys/net`. A link replies to ARP only for its own addresses,
/// and ignores the return route, which goes through the parent interface.
const SYSCTLS: [(&str, &str, &str); 3] =
    [("ipv4", "arp_ignore", "1"), ("ipv4", "arp_filter", "0"), ("ipv4", "rp_filter", "2")];
/// An IPv4 link must not send any IPv6.
const IPV4_SYSCTLS: &[(&str, &str, &str)] = &[("ipv6", "disable_ipv6", "1")];
/// An IPv6 link ignores router advertisements.
const IPV6_SYSCTLS: &[(&str, &str, &str)] =
    &[("ipv6", "disable_ipv6", "0"), ("ipv6", "accept_ra", "0")];

/// Returns true for the MAC address of an IPv4 virtual router.
fn is_ipv4_router(mac: Mac) -> bool {
    mac.0[4] == 1
}

/// The name of the link for `mac` on parent interface `index`. The index is hexadecimal to fit the
/// limit of 15 bytes.
pub fn virtual_link_name(mac: Mac, index: u32) -> String {
    format!("{}{}-{index:x}", PREFIXES[usize::from(!is_ipv4_router(mac))], mac.0[5])
}

/// The parent interface's index, or `None` if `name` is not one of these links.
pub fn parent_index(name: &str) -> Option<u32> {
    let (vrid, index) =
        PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix))?.split_once('-')?;
    vrid.parse::<u8>().ok()?;
    u32::from_str_radix(index, 16).ok()
}

/// The name of the link on `interface`, whether or not the link exists.
pub fn virtual_link(interface: &str, mac: Mac) -> Result<String, AddressError> {
    interface_index(interface).map(|index| virtual_link_name(mac, index))
}

/// Creates or repairs the link `name` on `interface`. On error the link does not exist. A link of
/// that name with another MAC address is left alone.
///
/// The link is in bridge mode. In private mode it would consume all multicast that other hosts
/// send from the same MAC address, so the parent would miss the advertisements of a keepalived
/// with `use_vmac` (`macvlan_handle_frame` in drivers/net/macvlan.c).
pub async fn create_virtual_link(
    netlink: &Addresses,
    interface: &str,
    mac: Mac,
    name: &str,
) -> Result<(), AddressError> {
    let refused =
        |source| AddressError::VirtualLink { interface: interface.to_owned(), mac, source };
    let index = interface_index(interface)?;
    let bridged = InfoData::MacVlan(vec![InfoMacVlan::Mode(MacVlanMode::Bridge)]);
    let mut message = LinkMessage::default();
    message.attributes = vec![
        LinkAttribute::IfName(name.to_owned()),
        LinkAttribute::Link(index),
        LinkAttribute::Address(mac.0.to_vec()),
        LinkAttribute::LinkInfo(vec![LinkInfo::Kind(InfoKind::MacVlan), LinkInfo::Data(bridged)]),
    ];
    // Packets for its VIPs must arrive in the VRF of the interface.
    message
        .attributes
        .extend(vrf_of(netlink, interface).await.map(|vrf| LinkAttribute::Controller(vrf.index)));
    match netlink.request(RouteNetlinkMessage::NewLink(message), NLM_F_CREATE | NLM_F_EXCL).await {
        Err(error) if error.raw_os_error() != Some(libc::EEXIST) => return Err(refused(error)),
        Err(error) if attribute(name, "address") != mac.to_string() => return Err(refused(error)),
        Ok(_) | Err(_) => {}
    }
    let mut change = LinkMessage::default();
    change.header.index = interface_index(name)?;
    // The alias marks a link with a configured name for the next run's sweep.
    change.attributes.push(LinkAttribute::IfAlias(ALIAS.to_owned()));
    if !is_ipv4_router(mac) {
        // No address besides the VIPs (RFC 9568 §7.4). Even reading the sysctl `addr_gen_mode` spins
        // while another program holds `rtnl_lock`, and the guard has real-time priority.
        let mode = AfSpecUnspec::Inet6(vec![AfSpecInet6::AddrGenMode(In6AddrGenMode::None)]);
        change.attributes.push(LinkAttribute::AfSpecUnspec(vec![mode]));
    }
    let changed = netlink.request(RouteNetlinkMessage::SetLink(change), 0).await;
    // Set the sysctls while the link is still down and silent.
    let is_up = match changed.and_then(|_| prepare(name, mac)) {
        Ok(()) => set_link(netlink, name, true).await,
        Err(error) => Err(refused(error)),
    };
    if let Err(error) = is_up {
        delete_virtual_link(netlink, name).await.ok();
        return Err(match error {
            AddressError::Link { source, .. } => refused(source),
            other => other,
        });
    }
    Ok(())
}

/// Returns true if the link exists, is up and has its sysctls. A network manager may set it down,
/// and udev applies sysctl.d to every new link, which on RHEL makes `rp_filter` strict.
pub fn is_virtual_link_intact(name: &str, mac: Mac) -> bool {
    interface_index(name).is_ok()
        && link_state(name) == UP
        && wrong_sysctls(name, mac).next().is_none()
}

/// Deletes a link and its addresses. Succeeds if it is already gone.
pub async fn delete_virtual_link(netlink: &Addresses, name: &str) -> Result<(), AddressError> {
    let mut message = LinkMessage::default();
    message.header.index = match interface_index(name) {
        Err(AddressError::NoInterface { .. }) => return Ok(()),
        index => index?,
    };
    match netlink.request(RouteNetlinkMessage::DelLink(message), 0).await {
        Err(source) if source.raw_os_error() != Some(libc::ENODEV) => {
            Err(AddressError::Link { interface: name.to_owned(), source })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Deletes the links left by a previous run.
pub async fn delete_stale_virtual_links(netlink: &Addresses) -> Result<(), AddressError> {
    for name in links_by_mac(|mac| mac.0.starts_with(&VIRTUAL_MAC_PREFIX))? {
        if parent_index(&name).is_some() || attribute(&name, "ifalias") == ALIAS {
            delete_virtual_link(netlink, &name).await?;
        }
    }
    Ok(())
}

/// The names of the links whose MAC address `is_wanted`.
pub fn links_by_mac(is_wanted: impl Fn(Mac) -> bool) -> Result<Vec<String>, AddressError> {
    let wanted_name = |link: &NetworkChange| match link {
        NetworkChange::Link { name, mac: Some(mac), .. } if is_wanted(Mac(*mac)) => {
            Some(name.clone())
        }
        _ => None,
    };
    let links = list_links(|link| wanted_name(link).is_some()).map_err(AddressError::Interfaces)?;
    Ok(links.iter().filter_map(wanted_name).collect())
}

/// Reads a link's attribute from sysfs. Empty if it cannot be read.
pub fn attribute(link: &str, name: &str) -> String {
    fs::read_to_string(format!("{LINKS}/{link}/{name}")).unwrap_or_default().trim_end().to_owned()
}

/// The path and wanted value of each sysctl that has another. A kernel without IPv6 lacks some.
fn wrong_sysctls(name: &str, mac: Mac) -> impl Iterator<Item = (String, &'static str)> {
    let family_sysctls = if is_ipv4_router(mac) { IPV4_SYSCTLS } else { IPV6_SYSCTLS };
    SYSCTLS.iter().chain(family_sysctls).filter_map(move |(family, setting, value)| {
        let path = format!("/proc/sys/net/{family}/conf/{name}/{setting}");
        (fs::read_to_string(&path).ok()?.trim_end() != *value).then_some((path, *value))
    })
}

/// Writing `disable_ipv6` spins while another program holds `rtnl_lock`.
fn prepare(name: &str, mac: Mac) -> io::Result<()> {
    let write = || wrong_sysctls(name, mac).try_for_each(|(path, value)| fs::write(path, value));
    lvs_base::io::normal_priority::run(write)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::test_clock;

    #[test]
    fn link_name_encodes_the_parent_index() {
        let names =
            [1, 2].map(|family| virtual_link_name(Mac([0, 0, 0x5e, 0, family, 255]), 0x00ff_ffff));
        assert_eq!(names, ["vip4-255-ffffff", "vip6-255-ffffff"]);
        assert!(
            names.iter().all(|name| name.len() <= 15 && parent_index(name) == Some(0x00ff_ffff))
        );
        for other in
            ["eth0", "vip4", "vip4-51", "vip4-256-2", "vip5-51-2", "vip4-51-eth0", "vrrp.51"]
        {
            assert_eq!(parent_index(other), None, "{other}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn missing_link_deletes_fine_and_missing_parent_fails() {
        let _clock = test_clock::stop();
        let addresses = Addresses::open().unwrap();
        delete_virtual_link(&addresses, "vip4-51-ffffff").await.unwrap();
        let refused =
            create_virtual_link(&addresses, "no-such-if", Mac([0, 0, 0x5e, 0, 1, 51]), "v")
                .await
                .unwrap_err();
        assert!(refused.to_string().contains("`no-such-if`"), "{refused}");
    }
}
