//! The route of a path probe: to the server's MAC address or through its tunnel, as IPVS would send
//! it.

use super::ear::Ear;
use crate::path_probe::packets::{Segment, encapsulated, frame};
use lvs_dataplane::kernel::io::{address::InstalledAddress, packet::link_address};
use lvs_model::{ForwardMethod, Mac, Tunnel, TunnelChecksum};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::{
    collections::BTreeMap,
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

const IPV4_IN_IP: i32 = 4;
const IPV6_IN_IP: i32 = 41;
const GRE: i32 = 47;
/// Benchmarking addresses (RFC 2544, RFC 5180) that no network uses, so replies to them take the
/// default route.
const ELSEWHERE: (Ipv4Addr, Ipv6Addr) = (Ipv4Addr::new(198, 18, 0, 1), Ipv6Addr::new(0x2001, 2, 0, 0, 0, 0, 0, 1));

/// One probe packet and how to send it.
#[derive(Debug)]
pub struct Way {
    segment: Segment,
    by: By,
}

#[derive(Debug)]
enum By {
    /// An Ethernet frame to a neighbour.
    Frame { index: u32, from: Mac, to: Mac },
    /// A tunnel, with the largest inner packet that fits the interface.
    Tunnel { server: IpAddr, tunnel: Tunnel, most: usize },
}

/// Why a probe cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum NoWay {
    #[error("the server is not a neighbour on any network of this machine")]
    NoNeighbour,
    #[error("this machine has no address of the VIP's family")]
    NoSource,
    #[error(transparent)]
    System(#[from] io::Error),
}

/// This machine's addresses, with details of their interfaces that are read on first use.
#[derive(Debug, Default)]
pub struct OwnLinks {
    addresses: Vec<InstalledAddress>,
    interfaces: BTreeMap<String, OwnInterface>,
}

#[derive(Clone, Copy, Debug)]
struct OwnInterface {
    /// `None` if the interface is not Ethernet (`ARPHRD_ETHER`). Replies are only received on
    /// Ethernet.
    mac: Option<Mac>,
    mtu: usize,
}

impl OwnLinks {
    /// Takes the addresses that probes may be sent from.
    pub const fn of(addresses: Vec<InstalledAddress>) -> Self {
        Self { addresses, interfaces: BTreeMap::new() }
    }

    pub fn addresses(&self) -> &[InstalledAddress] {
        &self.addresses
    }

    /// Returns true if the server is on a directly attached Ethernet network.
    pub fn is_on_ethernet(&mut self, server: IpAddr) -> bool {
        let via = towards(&self.addresses, server);
        via.is_some_and(|via| interface(&mut self.interfaces, &via.interface).is_ok_and(|interface| interface.mac.is_some()))
    }
}

fn interface(known: &mut BTreeMap<String, OwnInterface>, name: &str) -> io::Result<OwnInterface> {
    if let Some(interface) = known.get(name) {
        return Ok(*interface);
    }
    let read = |file: &str| fs::read_to_string(format!("/sys/class/net/{name}/{file}"));
    let is_ethernet = read("type")?.trim() == "1";
    let mac = if is_ethernet { Some(read("address")?.trim().parse().map_err(io::Error::other)?) } else { None };
    let mtu = read("mtu")?.trim().parse().map_err(io::Error::other)?;
    Ok(*known.entry(name.to_owned()).or_insert(OwnInterface { mac, mtu }))
}

/// The local address on the same network as `other`.
pub fn towards(own: &[InstalledAddress], other: IpAddr) -> Option<&InstalledAddress> {
    own.iter().find(|own| own.is_in_network(other))
}

/// The source address for probes of `vip`: the local address on the network of `near`, or else any
/// of the VIP's family. With NAT it is an unused remote address, since a reply to a local one would
/// not test the return path.
pub fn source(own: &[InstalledAddress], forward: ForwardMethod, near: IpAddr, vip: IpAddr) -> Option<IpAddr> {
    if forward == ForwardMethod::Nat {
        return Some(if vip.is_ipv4() { ELSEWHERE.0.into() } else { ELSEWHERE.1.into() });
    }
    let is_link_local = |address| matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
    let speaks = |own: &&InstalledAddress| own.address.is_ipv4() == vip.is_ipv4() && !is_link_local(own.address);
    towards(own, near).filter(speaks).or_else(|| own.iter().find(speaks)).map(|own| own.address)
}

impl Way {
    /// Builds the route to a server. `mac` is the server's MAC address, if it is a neighbour.
    pub fn to(
        server: IpAddr,
        forward: ForwardMethod,
        segment: Segment,
        own: &mut OwnLinks,
        mac: Option<Mac>,
    ) -> Result<Self, NoWay> {
        let OwnLinks { addresses: own, interfaces } = own;
        let by = match forward {
            ForwardMethod::Tun(tunnel) => {
                let name = towards(own, server).or_else(|| own.first()).map_or("lo", |own| &own.interface);
                let heads = if server.is_ipv4() { 20 } else { 40 } + inner_head(tunnel);
                By::Tunnel { server, tunnel, most: interface(interfaces, name)?.mtu.saturating_sub(heads) }
            }
            ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::SourceNat => {
                let via = towards(own, server).ok_or(NoWay::NoNeighbour)?;
                let from = interface(interfaces, &via.interface)?.mac;
                let from = from.ok_or_else(|| io::Error::other(format!("{} has no Ethernet address", via.interface)))?;
                By::Frame { index: via.index, from, to: mac.ok_or(NoWay::NoNeighbour)? }
            }
        };
        Ok(Self { segment, by })
    }

    /// The sequence number that identifies the reply.
    pub const fn sequence(&self) -> u32 {
        self.segment.sequence
    }

    /// Returns true for a tunnel, whose MTU may be too small for full-size packets.
    pub const fn is_tunnel(&self) -> bool {
        matches!(self.by, By::Tunnel { .. })
    }

    /// The largest packet that fits into the tunnel, or 0 without a tunnel.
    pub const fn most_bytes(&self) -> usize {
        match self.by {
            By::Tunnel { most, .. } => most,
            By::Frame { .. } => 0,
        }
    }

    /// Sends the probe, padded to the tunnel's MTU if `is_long`.
    pub fn send(&self, ear: &Ear, is_long: bool) -> io::Result<()> {
        let heads = if self.segment.from.is_ipv4() { 40 } else { 60 };
        let padding = if is_long { self.most_bytes().saturating_sub(heads) } else { 0 };
        let packet = self.segment.packet(padding).ok_or(io::ErrorKind::InvalidInput)?;
        self.by.send(ear, &packet)
    }

    /// Resets the connection that the probe opened, since the kernel may not see the reply and do
    /// so. A server that misses the reset times out by itself.
    pub fn end(&self, ear: &Ear) {
        let end = Segment { sequence: self.segment.sequence.wrapping_add(1), is_end: true, ..self.segment };
        if let Some(packet) = end.packet(0) {
            let _ = self.by.send(ear, &packet);
        }
    }
}

impl By {
    fn send(&self, ear: &Ear, packet: &[u8]) -> io::Result<()> {
        match self {
            By::Frame { index, from, to } => {
                ear.socket().send_to(&frame(*from, *to, packet), &link_address(*index, 0)?).map(drop)
            }
            By::Tunnel { server, tunnel, .. } => send_by_tunnel(*server, *tunnel, packet),
        }
    }
}

/// Bytes between the outer IP header and the inner packet.
const fn inner_head(tunnel: Tunnel) -> usize {
    match tunnel {
        Tunnel::Ipip => 0,
        Tunnel::Gre(TunnelChecksum::None) => 4,
        Tunnel::Gre(TunnelChecksum::Full | TunnelChecksum::Remote) => 8,
        Tunnel::Gue { .. } => 12,
    }
}

/// Uses a short-lived socket: on a real server, an open raw socket would get a copy of every
/// tunnelled packet.
fn send_by_tunnel(server: IpAddr, tunnel: Tunnel, packet: &[u8]) -> io::Result<()> {
    let is_ipv6 = packet.first().is_some_and(|byte| byte >> 4 == 6);
    let (kind, protocol, port) = match tunnel {
        Tunnel::Ipip => (Type::RAW, if is_ipv6 { IPV6_IN_IP } else { IPV4_IN_IP }, 0),
        Tunnel::Gre(_) => (Type::RAW, GRE, 0),
        Tunnel::Gue { port, .. } => (Type::DGRAM, libc::IPPROTO_UDP, port),
    };
    let to = SocketAddr::new(server, port);
    let socket = Socket::new(Domain::for_address(to), kind.nonblocking().cloexec(), Some(Protocol::from(protocol)))?;
    // BPF_RET 0: receive nothing.
    socket.attach_filter(&[SockFilter::new(0x06, 0, 0, 0)])?;
    socket.send_to(&encapsulated(tunnel, packet), &to.into()).map(drop)
}
