//! Reads conntrack entries, and deletes those of flows that began before source NAT could apply.
//!
//! Only a flow's first packet passes the NAT rules. If the VIP or the service was missing then, the
//! flow is never masqueraded, and each retry of its client keeps the entry alive. The numbers are
//! those of `include/uapi/linux/netfilter/nfnetlink_conntrack.h`.

use super::{
    batch::{find, number},
    expr::address,
    table::protocol,
};
use crate::{
    Completeness, Family,
    netlink::{
        frame::Attributes,
        io::{dump::Dump, exchange::Exchange},
    },
};
use libc::NETLINK_NETFILTER;
use netlink_packet_core::NLA_F_NESTED;
use std::{collections::BTreeSet, io, net::SocketAddr, ops::ControlFlow};

pub const GET: u16 = 1 << 8 | 1; // IPCTNL_MSG_CT_*
pub const DELETE: u16 = 1 << 8 | 2;
const ORIGINAL: u16 = 1; // CTA_*
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const ID: u16 = 12;
const ZONE: u16 = 18;
const STATUS_MASK: u16 = 26;
const ADDRESSES: u16 = 1; // CTA_TUPLE_*
const TRANSPORT: u16 = 2;
const SEEN_REPLY: u32 = 1 << 1; // IPS_*
const SOURCE_NAT: u32 = 1 << 4;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// The attributes of one end of a tuple: IPv4 address, IPv6 address and port.
type EndAttributes = [u16; 3];
const SOURCE: EndAttributes = [1, 3, 2];
const DESTINATION: EndAttributes = [2, 4, 3];

/// Deletes such entries for `services`, where port 0 stands for all, and returns their number.
/// Blocks while the kernel walks its table.
pub fn forget_untranslated(services: &BTreeSet<SocketAddr>) -> io::Result<(usize, Completeness)> {
    let families: BTreeSet<u8> =
        services.iter().map(|at| protocol(Family::from_address(&at.ip()))).collect();
    // Kernels before Linux 5.15 ignore the filter.
    let unmasqueraded =
        Attributes::default().put(STATUS, &[0; 4]).put(STATUS_MASK, &SOURCE_NAT.to_be_bytes());
    let deletions = Exchange::open(NETLINK_NETFILTER)?;
    let mut deleted = 0;
    for family in families {
        // Each message starts with `struct nfgenmsg`.
        let request = |attributes: &Attributes| [&[family, 0, 0, 0], attributes.bytes()].concat();
        let listed = Dump::new(NETLINK_NETFILTER, GET, request(&unmasqueraded)).scan(|frame| {
            if let Some(flow) = frame.payload.get(4..).and_then(Flow::parse)
                && bypasses_source_nat(&flow, services)
            {
                deleted += usize::from(deletions.request(DELETE, &request(&flow.key))?.is_some());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if !listed.is_complete() {
            return Ok((deleted, listed));
        }
    }
    Ok((deleted, Completeness::Complete))
}

fn bypasses_source_nat(flow: &Flow, services: &BTreeSet<SocketAddr>) -> bool {
    let to = flow.original.to;
    let is_for_service = services.contains(&to) || services.contains(&SocketAddr::new(to.ip(), 0));
    // IPVS puts the real server here.
    let is_untranslated = flow.reply.from == to;
    // An answered connection may belong to a program on this director.
    let is_connected = flow.status & SEEN_REPLY != 0 && flow.protocol != UDP;
    is_for_service && is_untranslated && !is_connected
}

/// One direction of a flow, as its packets arrive.
#[derive(Clone, Copy)]
pub struct Tuple {
    pub from: SocketAddr,
    pub to: SocketAddr,
}

/// A conntrack entry of a protocol with ports.
pub struct Flow {
    pub original: Tuple,
    pub reply: Tuple,
    /// Names the entry in a deletion. Without a tuple that would flush the table.
    pub key: Attributes,
    protocol: u8,
    status: u32,
}

impl Flow {
    pub fn parse(entry: &[u8]) -> Option<Self> {
        let original = find(entry, &[ORIGINAL])?;
        let mut key = Attributes::default().put(ORIGINAL | NLA_F_NESTED, original);
        for kind in [ID, ZONE] {
            if let Some(value) = find(entry, &[kind]) {
                key = key.put(kind, value);
            }
        }
        let tuple = |bytes| Some(Tuple { from: end(bytes, SOURCE)?, to: end(bytes, DESTINATION)? });
        Some(Self {
            original: tuple(original)?,
            reply: tuple(find(entry, &[REPLY])?)?,
            key,
            protocol: *find(original, &[TRANSPORT, 1])?.first()?,
            status: number(entry, &[STATUS])?,
        })
    }

    pub const fn is_tcp(&self) -> bool {
        self.protocol == TCP
    }
}

fn end(tuple: &[u8], [ipv4, ipv6, port]: EndAttributes) -> Option<SocketAddr> {
    let ip = find(tuple, &[ADDRESSES, ipv4]).or_else(|| find(tuple, &[ADDRESSES, ipv6]))?;
    let port = find(tuple, &[TRANSPORT, port])?.try_into().ok()?;
    Some(SocketAddr::new(address(ip)?, u16::from_be_bytes(port)))
}
