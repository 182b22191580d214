//! Kernel changes for passing a running director between keepalived and the agent.

use super::{
    address::{AddressError, Addresses},
    nft::{Batch, NftError, Socket},
    packet::{byte_filter, link_address},
    routing_entries::{address, remove_routing_entries},
    virtual_links::delete_virtual_link,
};
use crate::kernel::Family;
use lvs_model::{Mac, VipGroup};
use rtnetlink::{
    packet_core::{NLM_F_DUMP, NLM_F_REPLACE},
    packet_route::{
        RouteNetlinkMessage,
        address::{AddressAttribute, AddressMessage, AddressProtocol},
        route::{RouteAttribute, RouteMessage, RouteProtocol},
        rule::{RuleAttribute, RuleMessage},
    },
};
use socket2::{Domain, Type};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read},
    net::IpAddr,
};

/// `RTPROT_KEEPALIVED`
const KEEPALIVED_PROTOCOL: u8 = 18;
/// The default name of keepalived's nftables table, in the families `ip` and `ip6`.
const KEEPALIVED_TABLE: &str = "keepalived";
const TABLE_FAMILIES: [u8; 2] = [2, 10];
const LINKS: &str = "/sys/class/net";
const ETH_P_ALL: u16 = 3;
const VRRP: u8 = 112;
/// The BPF offset `SKF_AD_OFF + SKF_AD_PKTTYPE`, with the value `PACKET_OUTGOING`.
const IS_OUTGOING: (u32, u8) = (0xffff_f004, 4);

/// Deletes keepalived's macvlan links for these MAC addresses, with their VIPs. An interface cannot
/// have two links with one address.
pub async fn delete_links_with(netlink: &Addresses, macs: &[Mac]) -> Result<(), AddressError> {
    let macs: Vec<String> = macs.iter().map(ToString::to_string).collect();
    for link in fs::read_dir(LINKS).into_iter().flatten().flatten() {
        let mac = fs::read_to_string(link.path().join("address")).unwrap_or_default();
        if macs.iter().any(|wanted| wanted == mac.trim()) {
            delete_virtual_link(netlink, &link.file_name().to_string_lossy()).await?;
        }
    }
    Ok(())
}

/// Removes keepalived's copies of the groups' routes and rules. Its `static_routes` stay.
pub async fn remove_keepalived_routing(
    netlink: &Addresses,
    groups: &[&VipGroup],
) -> Result<(), AddressError> {
    let protocol = RouteProtocol::from(KEEPALIVED_PROTOCOL);
    let is_replaced_rule = |rule: &RuleMessage| {
        let has = |attribute: RuleAttribute| rule.attributes.contains(&attribute);
        let mut own = groups.iter().flat_map(|group| &group.routing.rules);
        has(RuleAttribute::Protocol(protocol))
            && own.any(|own| has(RuleAttribute::Table(own.table)))
    };
    let is_replaced_route = |route: &RouteMessage| {
        let mut own = groups.iter().flat_map(|group| &group.routing.routes);
        route.header.protocol == protocol
            && own.any(|own| {
                let destination = RouteAttribute::Destination(address(own.to.address));
                route.header.destination_prefix_length == own.to.length
                    && (own.to.length == 0 || route.attributes.contains(&destination))
            })
    };
    remove_routing_entries(netlink, is_replaced_rule, is_replaced_route).await
}

/// Removes the nftables rules with which keepalived implements `no_accept` and virtual MACs.
pub fn remove_keepalived_tables() -> Result<(), NftError> {
    let mut socket = Socket::open()?;
    TABLE_FAMILIES.into_iter().try_for_each(|family| {
        socket.commit(|first| {
            let mut batch = Batch::begin(first);
            batch.remove_table(family, KEEPALIVED_TABLE);
            batch.end()
        })
    })
}

/// Removes the lifetime and the agent's mark from those of `vips` that are installed. Before Linux
/// 6.4 an IPv4 address keeps its mark.
pub async fn make_permanent(
    netlink: &Addresses,
    vips: &BTreeSet<IpAddr>,
) -> Result<(), AddressError> {
    let all = RouteNetlinkMessage::GetAddress(AddressMessage::default());
    for message in netlink.request(all, NLM_F_DUMP).await.map_err(AddressError::List)? {
        let RouteNetlinkMessage::NewAddress(mut found) = message else { continue };
        let mut vip = None;
        for attribute in &mut found.attributes {
            match attribute {
                AddressAttribute::Address(address) => vip = vips.get(address).copied(),
                AddressAttribute::Protocol(mark) => *mark = AddressProtocol::from(0),
                AddressAttribute::CacheInfo(cache) => {
                    // An IPv6 VIP stays deprecated, as keepalived adds it.
                    cache.ifa_valid = u32::MAX;
                    cache.ifa_preferred = if cache.ifa_preferred == 0 { 0 } else { u32::MAX };
                }
                _ => {}
            }
        }
        let Some(vip) = vip else { continue };
        let interface = format!("number {}", found.header.index);
        let what = format!("make {vip} permanent");
        netlink
            .request(RouteNetlinkMessage::NewAddress(found), NLM_F_REPLACE)
            .await
            .map_err(|source| AddressError::Kernel { what, interface, source })?;
    }
    Ok(())
}

/// Observes the VRRP advertisements that any program on this machine sends.
#[derive(Debug)]
pub struct SentAdvertisements {
    sockets: Vec<socket2::Socket>,
    seen: BTreeSet<(Family, u8)>,
}

impl SentAdvertisements {
    pub fn open() -> io::Result<Self> {
        // The offsets of the protocol number in the IPv4 and IPv6 headers.
        let sockets = [9, 6].into_iter().map(|offset| -> io::Result<socket2::Socket> {
            let socket =
                socket2::Socket::new(Domain::PACKET, Type::DGRAM.nonblocking().cloexec(), None)?;
            socket.attach_filter(&byte_filter(&[IS_OUTGOING, (offset, VRRP)]))?;
            socket.bind(&link_address(0, ETH_P_ALL)?)?;
            Ok(socket)
        });
        Ok(Self { sockets: sockets.collect::<io::Result<_>>()?, seen: BTreeSet::new() })
    }

    /// The family and VRID of every virtual router that has advertised as MASTER so far.
    pub fn routers(&mut self) -> &BTreeSet<(Family, u8)> {
        let mut packet = [0; 64];
        for socket in &mut self.sockets {
            while let Ok(length) = socket.read(&mut packet) {
                self.seen.extend(advertised_router(&packet[..length]));
            }
        }
        &self.seen
    }
}

/// Returns `None` for any other IP packet, and for a resignation.
fn advertised_router(packet: &[u8]) -> Option<(Family, u8)> {
    let first = packet.first()?;
    let (family, protocol, header_bytes) = match first >> 4 {
        4 => (Family::V4, packet.get(9)?, usize::from(first & 0xf) * 4),
        6 => (Family::V6, packet.get(6)?, 40),
        _ => return None,
    };
    let [_, vrid, priority] = *packet.get(header_bytes..)?.first_chunk::<3>()?;
    (*protocol == VRRP && priority != 0).then_some((family, vrid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_advertisements_of_a_master_count() {
        let packet = |first: u8, protocol_at: usize, header_bytes: usize, priority: u8| {
            let mut packet = vec![0; header_bytes];
            (packet[0], packet[protocol_at]) = (first, VRRP);
            packet.extend([0x21, 51, priority]);
            advertised_router(&packet)
        };
        assert_eq!(packet(0x45, 9, 20, 100), Some((Family::V4, 51)));
        assert_eq!(packet(0x60, 6, 40, 100), Some((Family::V6, 51)));
        assert_eq!([packet(0x45, 9, 20, 0), packet(0x45, 6, 20, 100)], [None, None]);
        assert_eq!(advertised_router(&[0x45]), None);
    }
}
