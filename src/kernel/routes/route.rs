//! The return path of a real server behind NAT, in the kernel's terms.
//!
//! A [`ReplyFilter`] in nftables marks the responses that a director must translate. A
//! [`ReplyRoute`] sends packets with that mark to a gateway.

use crate::family::Family;
use lvs_model::{IpPrefix, NodeName, PortRange, Protocol};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// An address and ports on which this machine serves clients of a NAT service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct NatEndpoint {
    pub address: IpAddr,
    pub protocol: Protocol,
    /// The real server's ports.
    pub ports: PortRange,
}

/// The packet mark that selects one gateway.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReplyMark(pub u32);

impl ReplyMark {
    /// The part that all marks share. Policy rules compare the whole mark, because other programs
    /// use every single bit. The value matches no rule of Cilium (0xf00) or Tailscale (0xff0000).
    pub const BASE: u32 = 0x4c00_1000;
    /// The bits that number the gateway, from 1.
    pub const NUMBER: u32 = 0x3f;
    /// Set while the mark stands in for another program's, which the filter puts back.
    pub const DISPLACES: u32 = 0x40;
    /// The only bits that earlier releases set and compared.
    const EARLIER_MASK: u32 = 0x103f;

    /// All marks in ascending order.
    pub fn all() -> impl Iterator<Item = Self> {
        (1..=Self::NUMBER).map(|number| Self(Self::BASE | number))
    }

    /// The mark that replaces an earlier release's. It matches the earlier policy rule too, so that
    /// both rules lead to the same gateway during an upgrade.
    #[must_use]
    pub const fn upgraded(self) -> Self {
        Self(Self::BASE | (self.0 & Self::NUMBER))
    }

    /// The bits that the policy rule for this mark compares.
    pub const fn mask(self) -> u32 {
        if self.0 == self.upgraded().0 { !Self::DISPLACES } else { Self::EARLIER_MASK }
    }
}

/// A policy rule that leads to a table with one default route.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ReplyRoute {
    /// The packets that take the route.
    pub selector: Selector,
    /// The next hop. It is the unspecified address for a rule whose route has been deleted.
    pub gateway: IpAddr,
}

/// The packets that a policy rule matches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Selector {
    /// Packets that the [`ReplyFilter`] has marked.
    Mark(ReplyMark),
    /// Packets from this address that have no other route. A socket needs some route before
    /// nftables sees its packets, and a server may have none to its clients.
    UnroutedFrom(IpAddr),
    /// Like `UnroutedFrom`, for sockets that have no source address yet when they look up a route.
    UnroutedPorts(Protocol, PortRange),
    /// All packets from an endpoint. Earlier releases used this, and it remains the fallback for
    /// kernels without nftables.
    SourcePort(NatEndpoint),
}

/// The nftables table that marks responses, for one address family.
///
/// Responses from a service's endpoint get its default mark, which needs no state. The kernel
/// remembers only exceptions: flows that did not come through a director, and the director of each
/// flow to an endpoint that several VIP groups share.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ReplyFilter {
    /// The endpoints of NAT services, in order.
    pub services: Vec<FilteredService>,
    /// The directors whose Ethernet addresses are known.
    pub directors: BTreeMap<NodeName, FilteredDirector>,
    /// How to treat frames from other Ethernet addresses.
    pub other_senders: OtherSenders,
    /// This machine's networks. A packet from one of them with its initial TTL was not forwarded.
    pub networks: BTreeSet<IpPrefix>,
    /// This machine's addresses. A packet from the wire with such a source is its own request.
    pub own_addresses: BTreeSet<IpAddr>,
    /// Whether the kernel could choose another source address for a socket bound to all addresses.
    pub corrects_sources: bool,
    /// Whether responses are also recognised through conntrack, for ports that DNAT publishes.
    pub follows_dnat: bool,
    /// How long an idle TCP or SCTP flow is remembered.
    pub stream_timeout_s: u32,
    /// How long an idle UDP flow is remembered.
    pub datagram_timeout_s: u32,
    /// The gateway of all marks, if there is only one. A response that is routed there anyway needs
    /// no mark. IPv6 has none, because it learns the path MTU on the marked route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sole_gateway: Option<Ipv4Addr>,
}

/// One endpoint in a [`ReplyFilter`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct FilteredService {
    pub endpoint: NatEndpoint,
    /// The mark of responses whose flow is not remembered. `None`: all marks are in use.
    pub default: Option<ReplyMark>,
    /// Whether each flow's director is remembered.
    pub is_tracked: bool,
}

/// One director in a [`ReplyFilter`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct FilteredDirector {
    /// The Ethernet addresses that its frames may come from.
    pub macs: BTreeSet<[u8; 6]>,
    /// The mark for tracked flows that came through it. `None`: no endpoint is tracked.
    pub mark: Option<ReplyMark>,
}

/// How to classify a frame that comes from no known director.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum OtherSenders {
    /// All directors are known, so it is from a direct client. An address that is new to this
    /// machine may be a director's that gossip has yet to report, and does not count at first.
    #[default]
    Direct,
    /// It may be from an unknown director, unless its source is one of these members.
    DirectFrom(BTreeSet<IpAddr>),
}

/// The return path's part of the kernel's state, besides the routes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReturnPathState {
    /// The installed filters. A table that is damaged or unknown reads as an empty filter.
    pub filters: BTreeMap<Family, Arc<ReplyFilter>>,
    /// For such a table, the filter that this agent last installed. The table may still have its
    /// flows, as after an upgrade.
    pub recorded: BTreeMap<Family, Arc<ReplyFilter>>,
    /// This machine's addresses, except loopback and link-local ones. Like the next field, it
    /// is read only while there are reply routes.
    pub addresses: BTreeSet<IpAddr>,
    /// True if some program has enabled connection tracking.
    pub tracks_connections: bool,
    /// The feature that the kernel has refused, if any.
    pub limit: Option<FilterLimit>,
}

/// A missing kernel feature, with the kernel's error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FilterLimit {
    /// The filter works, but not with its conntrack rules.
    NoConntrack(String),
    /// No filter can be installed.
    NoNftables(String),
}

/// `tcp 10.0.0.21 port 8080`
impl fmt::Display for NatEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} port {}", self.protocol, self.address, self.ports)
    }
}

/// `responses with mark 0x4c001001 to 10.0.0.100`
impl fmt::Display for ReplyRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.selector {
            Selector::Mark(ReplyMark(mark)) => write!(f, "responses with mark {mark:#x}"),
            Selector::UnroutedFrom(address) => write!(f, "unroutable packets from {address}"),
            Selector::UnroutedPorts(protocol, ports) => {
                write!(f, "unroutable packets from {protocol} port {ports}")
            }
            Selector::SourcePort(endpoint) => write!(f, "responses from {endpoint}"),
        }?;
        write!(f, " to {}", self.gateway)
    }
}
