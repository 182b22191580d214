//! Reads the interfaces, addresses and default routes from which the node's address is chosen.

use super::{
    address::{AddressError, InstalledAddress, LOOPBACK, MARK, ioctl_socket},
    network::interface_names,
    table::{ALL_INTERFACES, select_addresses},
};
use crate::{
    Family,
    addresses::own_address::{AddressKind, DefaultRoute, HostAddress, HostNetwork, is_link_local},
    routes::io::table::{RouteQuery, ip, next_hops},
};
use rtnetlink::packet_route::{
    address::{AddressAttribute, AddressHeaderFlags, AddressMessage, AddressScope},
    route::{RouteAttribute, RouteMessage, RouteType},
};
use std::os::unix::net::UnixDatagram;

/// Reads all addresses and default routes.
pub fn host_network() -> Result<HostNetwork, AddressError> {
    let socket = ioctl_socket().map_err(AddressError::List)?;
    let addresses =
        select_addresses(ALL_INTERFACES, |found, message| Some(host_address(found, &message)))?;
    let mut default_routes = Vec::new();
    for family in [Family::V4, Family::V6] {
        for route in RouteQuery::main(family).defaults().map_err(AddressError::Routes)? {
            default_routes.extend(default_routes_of(&socket, family, &route));
        }
    }
    Ok(HostNetwork { interfaces: interface_names()?, addresses, default_routes })
}

/// Resolves an alternative interface name to the primary one. `None` if there is no such interface.
pub fn primary_name(interface: &str) -> Option<String> {
    let socket = ioctl_socket().ok()?;
    let index = rustix::net::netdevice::name_to_index(&socket, interface).ok()?;
    rustix::net::netdevice::index_to_name(&socket, index).ok()
}

fn host_address(found: InstalledAddress, message: &AddressMessage) -> HostAddress {
    let peer = message.attributes.iter().any(|attribute| match attribute {
        AddressAttribute::Address(peer) => *peer != found.address,
        _ => false,
    });
    let flags = message.header.flags;
    let is_deprecated = flags.contains(AddressHeaderFlags::Deprecated);
    HostAddress {
        address_kind: classify(&found, message.header.scope, peer, is_deprecated),
        interface: found.interface,
        address: found.address,
        prefix: found.prefix,
        // The kernel uses one flag for secondary IPv4 addresses and temporary IPv6 ones.
        secondary: flags.contains(AddressHeaderFlags::Secondary) || is_deprecated,
        is_leased: found.valid_lft.is_some(),
    }
}

/// Classifies an address. Every IPv6 VIP is deprecated, while a fresh DHCP address is not.
fn classify(
    found: &InstalledAddress,
    scope: AddressScope,
    peer: bool,
    is_deprecated: bool,
) -> AddressKind {
    let global =
        matches!(scope, AddressScope::Universe | AddressScope::Site | AddressScope::Other(_));
    if found.proto == Some(MARK) {
        AddressKind::Vip
    } else if found.interface == LOOPBACK || found.address.is_loopback() {
        AddressKind::Loopback
    } else if is_link_local(found.address) || !global {
        AddressKind::LinkScope
    } else if found.is_host()
        && found.valid_lft.is_some()
        && (found.address.is_ipv4() || is_deprecated)
    {
        AddressKind::HostWithLifetime
    } else if peer {
        AddressKind::PointToPoint
    } else {
        AddressKind::Own
    }
}

/// The live next hops of a default route.
fn default_routes_of(
    socket: &UnixDatagram,
    family: Family,
    route: &RouteMessage,
) -> Vec<DefaultRoute> {
    if route.header.kind != RouteType::Unicast {
        return Vec::new();
    }
    let mut metric = 0;
    let mut source = None;
    for attribute in &route.attributes {
        match attribute {
            RouteAttribute::Priority(priority) => metric = *priority,
            RouteAttribute::PrefSource(address) => source = ip(address),
            _ => {}
        }
    }
    let named = next_hops(route).into_iter().filter_map(|(index, gateway)| {
        let interface = rustix::net::netdevice::index_to_name(socket, index).ok()?;
        Some(DefaultRoute { family, metric, interface, gateway, source })
    });
    named.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;

    #[test]
    fn host_network_classifies_loopback() {
        let network = host_network().unwrap();
        let loopback =
            network.addresses.iter().find(|found| found.address == IpAddr::from([127, 0, 0, 1]));
        assert_eq!(
            loopback.map(|found| (found.address_kind, found.prefix)),
            Some((AddressKind::Loopback, 8)),
            "{network:?}"
        );
        assert!(network.interfaces.contains(LOOPBACK));
        assert_eq!(
            (primary_name(LOOPBACK).as_deref(), primary_name("no-such-if")),
            (Some(LOOPBACK), None)
        );
    }

    #[test]
    fn classifies_vips_and_link_local_addresses() {
        let installed = |interface: &str, address: &str, prefix, proto, valid_lft| {
            let address = address.parse().unwrap();
            InstalledAddress {
                interface: interface.to_owned(),
                index: 2,
                address,
                prefix,
                proto,
                valid_lft,
            }
        };
        let classified = |interface: &str, address: &str, prefix, proto, valid_lft, scope, peer| {
            classify(&installed(interface, address, prefix, proto, valid_lft), scope, peer, false)
        };
        let global = AddressScope::Universe;
        assert_eq!(
            classified("eth0", "10.0.0.11", 24, None, None, global, false),
            AddressKind::Own
        );
        assert_eq!(
            classified("eth0", "10.0.0.11", 24, None, Some(3600), global, false),
            AddressKind::Own
        );
        assert_eq!(
            classified("eth0", "10.0.0.100", 32, Some(MARK), Some(1), global, false),
            AddressKind::Vip
        );
        assert_eq!(
            classified("lo", "10.0.0.100", 32, Some(MARK), None, global, false),
            AddressKind::Vip
        );
        assert_eq!(
            classified("lo", "10.0.0.100", 32, None, None, global, false),
            AddressKind::Loopback
        );
        assert_eq!(
            classified("eth0", "10.0.0.100", 32, None, Some(1), global, false),
            AddressKind::HostWithLifetime
        );
        assert_eq!(
            classified("tun0", "10.8.0.1", 32, None, None, global, true),
            AddressKind::PointToPoint
        );
        assert_eq!(
            classified("eth0", "169.254.1.1", 16, None, None, AddressScope::Link, false),
            AddressKind::LinkScope
        );
        assert_eq!(
            classified("eth0", "10.0.0.11", 24, None, None, AddressScope::Link, false),
            AddressKind::LinkScope
        );
        assert_eq!(
            classified("eth0", "fe80::11", 64, None, None, global, false),
            AddressKind::LinkScope
        );
        // DHCPv6 assigns host addresses too, but a VIP is deprecated from the start.
        assert_eq!(
            classified("eth0", "2001:db8::11", 128, None, Some(3600), global, false),
            AddressKind::Own
        );
        let unmarked_vip = installed("eth0", "2001:db8::100", 128, None, Some(1));
        assert_eq!(classify(&unmarked_vip, global, false, true), AddressKind::HostWithLifetime);
    }
}
