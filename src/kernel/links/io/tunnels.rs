//! Tunnel decapsulation on a real server: the kernel's fallback devices, the agent's own devices,
//! and GUE ports.

use crate::{
    DataPlaneError, Family,
    addresses::io::address::{AddressError, Addresses, interface_index},
    ipvs::wire::{body, family_request, read_family},
    netlink::{
        frame::{Attributes, Request, attributes_of},
        io::socket::Socket,
    },
    sysctls::settings::OwnTunnel,
};
use rtnetlink::{
    packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        IpProtocol, RouteNetlinkMessage,
        link::{
            GreIoFlags, InfoData, InfoGre, InfoGre6, InfoIpTunnel, InfoKind, LinkAttribute,
            LinkFlags, LinkInfo, LinkMessage,
        },
    },
};
use std::{collections::BTreeSet, fs, io, net::IpAddr};

/// The fallback device of each tunnel type, and its module. Loading the module creates the device.
const DEVICES: [(&str, InfoKind, &str); 5] = [
    ("tunl0", InfoKind::IpIp, "ipip"),
    ("gre0", InfoKind::GreTun, "ip_gre"),
    ("ip6gre0", InfoKind::GreTun6, "ip6_gre"),
    ("sit0", InfoKind::SitTun, "sit"),
    ("ip6tnl0", InfoKind::Ip6Tnl, "ip6_tunnel"),
];

const ABSENT: &str = "absent";

/// Returns `up`, `down` or `absent`.
pub fn link_state(name: &str) -> &'static str {
    match flags(name) {
        None => ABSENT,
        Some(flags) if flags.contains(LinkFlags::Up) => "up",
        Some(_) => "down",
    }
}

/// Returns true for interfaces without neighbour resolution, such as dummies and tunnels.
pub fn is_without_arp(name: &str) -> bool {
    flags(name).is_some_and(|flags| flags.contains(LinkFlags::NoArp))
}

fn flags(name: &str) -> Option<LinkFlags> {
    let text = fs::read_to_string(format!("/sys/class/net/{name}/flags")).ok()?;
    u32::from_str_radix(text.trim().trim_start_matches("0x"), 16)
        .ok()
        .map(LinkFlags::from_bits_retain)
}

/// Sets an interface up or down. Requests a missing fallback device first, which makes the
/// kernel load its module.
pub async fn set_link(netlink: &Addresses, name: &str, up: bool) -> Result<(), AddressError> {
    if link_state(name) == ABSENT
        && let Some((_, kind, _)) = DEVICES.iter().find(|(device, ..)| *device == name)
    {
        add_link(netlink, name, vec![LinkInfo::Kind(kind.clone())]).await?;
    }
    set_link_flag(netlink, name, up).await
}

/// Creates or removes one of the agent's tunnel devices, with `at` as its local address.
pub async fn set_own_tunnel(
    netlink: &Addresses,
    tunnel: OwnTunnel,
    at: IpAddr,
    present: bool,
) -> Result<(), AddressError> {
    let name = tunnel.device(&at);
    if present {
        if link_state(&name) == ABSENT {
            add_link(netlink, &name, own_device_info(tunnel, at)).await?;
        }
        return set_link_flag(netlink, &name, true).await;
    }
    let mut message = LinkMessage::default();
    message.attributes = vec![LinkAttribute::IfName(name.clone())];
    match netlink.request(RouteNetlinkMessage::DelLink(message), NLM_F_ACK).await {
        Err(source) if source.raw_os_error() != Some(libc::ENODEV) => {
            Err(AddressError::Link { interface: name, source })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

pub(crate) async fn add_link(
    netlink: &Addresses,
    name: &str,
    info: Vec<LinkInfo>,
) -> Result<(), AddressError> {
    let module = module_of(&info);
    let mut message = LinkMessage::default();
    message.attributes =
        vec![LinkAttribute::IfName(name.to_owned()), LinkAttribute::LinkInfo(info)];
    let result = netlink
        .request(RouteNetlinkMessage::NewLink(message), NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL)
        .await;
    result.map(|_| ()).or_else(|source| match source.raw_os_error() {
        // Loading the module created the device.
        Some(libc::EEXIST) if link_state(name) != ABSENT => Ok(()),
        errno => Err(refused(name, module.filter(|_| errno == Some(libc::EOPNOTSUPP)), source)),
    })
}

async fn set_link_flag(netlink: &Addresses, name: &str, up: bool) -> Result<(), AddressError> {
    let mut message = LinkMessage::default();
    message.header.index = interface_index(name)?;
    message.header.change_mask = LinkFlags::Up;
    message.header.flags = if up { LinkFlags::Up } else { LinkFlags::empty() };
    let result = netlink.request(RouteNetlinkMessage::SetLink(message), NLM_F_ACK).await;
    result.map(|_| ()).map_err(|source| AddressError::Link { interface: name.to_owned(), source })
}

/// The kernel module for this kind of device.
fn module_of(info: &[LinkInfo]) -> Option<&'static str> {
    let matches_kind = |kind: &InfoKind| {
        info.iter().any(|info| matches!(info, LinkInfo::Kind(wanted) if wanted == kind))
    };
    DEVICES.iter().find(|(_, kind, _)| matches_kind(kind)).map(|(.., module)| *module)
}

/// The error for a device that could not be created. `missing` is the module that the kernel failed
/// to load (`rtnl_newlink` in net/core/rtnetlink.c).
fn refused(name: &str, missing: Option<&'static str>, source: io::Error) -> AddressError {
    let interface = name.to_owned();
    match missing {
        Some(module) => AddressError::NoModule { interface, module, source },
        None => AddressError::Link { interface, source },
    }
}

/// The link attributes of a tunnel device that accepts packets from any remote address.
fn own_device_info(tunnel: OwnTunnel, at: IpAddr) -> Vec<LinkInfo> {
    let (kind, data) = match (tunnel, at) {
        // Protocol 0 accepts both IPv4 and IPv6 payloads.
        (OwnTunnel::InIpv6, _) => (
            InfoKind::Ip6Tnl,
            InfoData::IpTunnel(vec![
                match at {
                    IpAddr::V4(at) => InfoIpTunnel::Local(at),
                    IpAddr::V6(at) => InfoIpTunnel::Local6(at),
                },
                InfoIpTunnel::Protocol(IpProtocol::from(0_u8)),
            ]),
        ),
        (OwnTunnel::ChecksummedGre, IpAddr::V4(at)) => (
            InfoKind::GreTun,
            InfoData::GreTun(vec![InfoGre::IFlags(GreIoFlags::Checksum), InfoGre::Local(at)]),
        ),
        (OwnTunnel::ChecksummedGre, IpAddr::V6(at)) => (
            InfoKind::GreTun6,
            InfoData::GreTun6(vec![InfoGre6::IFlags(GreIoFlags::Checksum), InfoGre6::Local(at)]),
        ),
    };
    vec![LinkInfo::Kind(kind), LinkInfo::Data(data)]
}

/// `include/uapi/linux/fou.h`
mod fou {
    pub const FAMILY: &str = "fou";
    pub const ADD: u8 = 1;
    pub const DELETE: u8 = 2;
    pub const GET: u8 = 3;
    pub const PORT: u16 = 1;
    pub const ADDRESS_FAMILY: u16 = 2;
    pub const TYPE: u16 = 4;
    pub const GUE: u8 = 2;
}

/// The UDP ports that decapsulate GUE, by family. Empty if `fou` is not loaded.
pub async fn gue_ports() -> Result<BTreeSet<(Family, u16)>, DataPlaneError> {
    let mut ports = BTreeSet::new();
    let mut socket = Socket::open()?;
    let Some(family) = find_fou(&mut socket).await? else { return Ok(ports) };
    let all = Request::dump(family, fou::GET, &Attributes::default());
    let listed = |payload: &[u8]| {
        let mut port = None;
        let mut family = Family::V4;
        for attribute in attributes_of(body(payload)?) {
            match attribute? {
                (fou::PORT, [high, low, ..]) => port = Some(u16::from_be_bytes([*high, *low])),
                (fou::ADDRESS_FAMILY, [number, ..]) if *number == family_number(Family::V6) => {
                    family = Family::V6
                }
                _ => {}
            }
        }
        ports.extend(port.map(|port| (family, port)));
        Ok(())
    };
    socket.dump(&all, listed).await?;
    Ok(ports)
}

/// Starts or stops GUE decapsulation on a UDP port.
pub async fn set_gue_port(
    address_family: Family,
    port: u16,
    enabled: bool,
) -> Result<(), DataPlaneError> {
    let mut socket = Socket::open()?;
    let family = find_fou(&mut socket).await?.ok_or(DataPlaneError::NoFou)?;
    let attributes = Attributes::default()
        .put(fou::PORT, &port.to_be_bytes())
        .put(fou::ADDRESS_FAMILY, &[family_number(address_family)]);
    let request = if enabled {
        Request::new(family, fou::ADD, &attributes.put(fou::TYPE, &[fou::GUE]))
    } else {
        Request::new(family, fou::DELETE, &attributes)
    };
    let response = socket.request(&request, |_| Ok(())).await?;
    response.map(|_| ()).map_err(|refusal| DataPlaneError::Netlink {
        action: "change a GUE port",
        source: io::Error::from_raw_os_error(refusal.errno),
    })
}

/// `AF_INET` or `AF_INET6`.
fn family_number(family: Family) -> u8 {
    let number = match family {
        Family::V4 => libc::AF_INET,
        Family::V6 => libc::AF_INET6,
    };
    u8::try_from(number).expect("AF_INET and AF_INET6 fit a byte")
}

async fn find_fou(socket: &mut Socket) -> Result<Option<u16>, DataPlaneError> {
    Ok(socket.request(&family_request(fou::FAMILY), read_family).await?.ok().flatten())
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::errors::with_sources;
    use lvs_model::Tunnel;
    use std::assert_matches;

    #[test]
    fn missing_module_error_names_the_package() {
        let source = || io::Error::from_raw_os_error(libc::EOPNOTSUPP);
        let module = module_of(&[LinkInfo::Kind(InfoKind::IpIp)]);
        let message = with_sources(&DataPlaneError::Interface(refused("tunl0", module, source())));
        assert!(
            message.starts_with("cannot create interface tunl0: kernel module `ipip`"),
            "{message}"
        );
        assert!(message.contains("RHEL: kernel-modules-$(uname -r)"), "{message}");
        let own = own_device_info(OwnTunnel::InIpv6, "2001:db8::21".parse().unwrap());
        assert_eq!(module_of(&own), Some("ip6_tunnel"));
        assert!(
            DEVICES.iter().all(|(.., module)| Tunnel::MODULES.contains(module)),
            "`plan` must be able to warn about each module"
        );
        assert_matches!(refused("tunl0", None, source()), AddressError::Link { .. });
    }
}
