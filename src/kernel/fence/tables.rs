//! The fence's nftables tables, and the format of the packets that renew them.

use crate::{
    fence::{Families, FenceElement, Stops},
    nftables::expr::{Field, SetKey},
};
use std::time::Duration;

/// VIPs that may be on an interface.
pub const GUARDED: &str = "guarded";
/// VIPs that are stopped although other leases go on.
pub const CLOSED: &str = "closed";
/// Has one element while the leases run.
pub const RENEWED: &str = "renewed";
/// Has one element while an address may exist. Without it a dead guard's tables stop nothing.
pub const ARMED: &str = "armed";
/// Tickets of renewals in progress.
pub const TICKETS: &str = "tickets";

/// The mark of renewal packets. Setting a mark takes a capability (socket(7), `SO_MARK`).
pub const MARK: u32 = 0x6c76_0000;

/// Ethernet and IPv4 (RFC 826), and the experimental operation 24 (RFC 5494), which hosts ignore.
const ARP_HEADER: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 24];

/// `arp saddr ip` and `arp daddr ip` (RFC 826).
const ARP_SENDER: Field = Field::Network(14, 4);
const ARP_TARGET: Field = Field::Network(ARP_TARGET_OFFSET, 4);
const ARP_TARGET_OFFSET: u32 = 24;

/// The packets that a table sees.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableProtocol {
    Arp,
    Ipv4,
    Ipv6,
}

/// One table. Sets cannot be shared between tables, so each is renewed by packets of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FenceTable {
    pub name: &'static str,
    pub protocol: TableProtocol,
    pub stops: Stops,
    /// The location of the VIP in the packets that the table drops.
    pub vip: SetKey,
}

const fn table(
    name: &'static str,
    protocol: TableProtocol,
    stops: Stops,
    vip: SetKey,
) -> FenceTable {
    FenceTable { name, protocol, stops, vip }
}

const ARP: FenceTable = table("lvs-agent", TableProtocol::Arp, Stops::Claims, &[ARP_SENDER]);
const IP: FenceTable = table("lvs-agent", TableProtocol::Ipv4, Stops::Packets, &[Field::Daddr]);
/// Matches the source address (RFC 8200). Linux advertises an address of its own from that address
/// (`ndisc_send_na`); a rule on the target field would be listed in a form that nft 1.0.6 rejects.
pub const ND: FenceTable =
    table("lvs-agent-nd", TableProtocol::Ipv6, Stops::Claims, &[Field::Saddr]);
const IP6: FenceTable = table("lvs-agent", TableProtocol::Ipv6, Stops::Packets, &[Field::Daddr]);

/// The tables in renewal order.
pub const fn tables(families: Families) -> &'static [FenceTable] {
    match families {
        Families::V4 => &[IP, ARP],
        Families::Both => &[IP, ARP, ND, IP6],
    }
}

impl FenceTable {
    /// `NFPROTO_*`
    pub const fn family(self) -> u8 {
        match self.protocol {
            TableProtocol::Arp => libc::NFPROTO_ARP as u8,
            TableProtocol::Ipv4 => libc::NFPROTO_IPV4 as u8,
            TableProtocol::Ipv6 => libc::NFPROTO_IPV6 as u8,
        }
    }

    /// Returns true if the element belongs in this table's sets.
    pub fn lists(self, element: &FenceElement) -> bool {
        element.vip.is_ipv6() == (self.protocol == TableProtocol::Ipv6)
            && (self.stops == Stops::Claims || element.stops_packets)
    }

    /// The key in `renewed` and `armed`, which matches every packet that the table sees.
    pub const fn ether_type(self) -> [u8; 2] {
        match self.protocol {
            TableProtocol::Arp => [0x08, 0x06],
            TableProtocol::Ipv4 => [0x08, 0x00],
            TableProtocol::Ipv6 => [0x86, 0xdd],
        }
    }

    /// The ticket, the timeout and the secret in a renewal packet.
    pub const fn renewal_fields(self) -> (SetKey, Field, Field) {
        match self.protocol {
            TableProtocol::Arp => (&[ARP_TARGET], Field::Network(28, 4), Field::Network(32, 8)),
            TableProtocol::Ipv4 | TableProtocol::Ipv6 => {
                (&[Field::Sport], Field::Transport(4, 4), Field::Transport(8, 8))
            }
        }
    }

    /// A ticket's key in the set `tickets`.
    pub fn ticket_key(self, ticket: u16) -> Vec<u8> {
        let mut key = ticket.to_be_bytes().to_vec();
        key.resize(if self.protocol == TableProtocol::Arp { 4 } else { 2 }, 0);
        key
    }

    /// This table's variant of the fence's secret: the two IPv6 tables see each other's packets.
    pub fn secret(self, secret: u64) -> [u8; 8] {
        (secret ^ u64::from(self.stops == Stops::Claims)).to_be_bytes()
    }

    /// An ARP packet or IP payload that renews the table. A zero `timeout` requests the ticket.
    pub fn renewal_packet(self, secret: u64, ticket: u16, timeout: Duration) -> Vec<u8> {
        let mut packet = Vec::new();
        if self.protocol == TableProtocol::Arp {
            packet.extend(ARP_HEADER);
            packet.resize(ARP_TARGET_OFFSET as usize, 0);
        }
        packet.extend(ticket.to_be_bytes());
        packet.extend([0; 2]);
        packet.extend(timeout_bytes(timeout));
        packet.extend(self.secret(secret));
        packet
    }
}

/// A timeout as a renewal packet carries it.
pub fn timeout_bytes(timeout: Duration) -> [u8; 4] {
    u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).to_be_bytes()
}
