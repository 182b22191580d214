//! The route of a path probe: to the server's MAC address or through its tunnel, as IPVS would send
//! it.

use super::reply_socket::ReplySocket;
use crate::path_probe::packets::{Segment, encapsulated, frame};
use lvs_kernel::{
    bpf::RETURN,
    io::{address::InstalledAddress, link_address},
};
use lvs_model::{ForwardMethod, Mac, RETURN_PATH_SOURCE, Tunnel, TunnelChecksum};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};
use std::{
    collections::BTreeMap,
    fs, io,
    net::{IpAddr, SocketAddr},
};

const IPV4_IN_IP: i32 = 4;
const IPV6_IN_IP: i32 = 41;
const GRE: i32 = 47;

/// One probe packet and how to send it.
#[derive(Debug)]
pub struct ProbeRoute {
    segment: Segment,
    delivery: ProbeDelivery,
}

#[derive(Debug)]
enum ProbeDelivery {
    /// An Ethernet frame to a neighbour.
    Frame { index: u32, from: Mac, to: Mac },
    /// A tunnel, with the largest inner packet that fits the interface.
    Tunnel { server: IpAddr, tunnel: Tunnel, max_bytes: usize },
}

/// Why a probe cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum RouteError {
    #[error("the server is not a neighbour on any network of this machine")]
    NoNeighbour,
    #[error("this machine has no address of the VIP's family")]
    NoSource,
    #[error(transparent)]
    System(#[from] io::Error),
}

/// This machine's addresses, with details of their interfaces that are read on first use.
#[derive(Debug, Default)]
pub struct LocalLinks {
    addresses: Vec<InstalledAddress>,
    interfaces: BTreeMap<String, LocalInterface>,
}

#[derive(Clone, Copy, Debug)]
struct LocalInterface {
    /// `None` if the interface is not Ethernet (`ARPHRD_ETHER`). Replies are only received on
    /// Ethernet.
    mac: Option<Mac>,
    mtu: usize,
}

impl LocalLinks {
    /// Takes the addresses that probes may be sent from.
    pub const fn new(addresses: Vec<InstalledAddress>) -> Self {
        Self { addresses, interfaces: BTreeMap::new() }
    }

    /// Reads the interfaces of the first addresses now, so that on most hosts no probe has to.
    pub fn with_interfaces(mut self) -> Self {
        const READ_AHEAD: usize = 8;
        for own in self.addresses.iter().take(READ_AHEAD) {
            // The probe that needs the interface reports the error.
            let _ = interface(&mut self.interfaces, &own.interface);
        }
        self
    }

    pub fn addresses(&self) -> &[InstalledAddress] {
        &self.addresses
    }

    /// Returns true if the server is on a directly attached Ethernet network.
    pub fn is_on_ethernet(&mut self, server: IpAddr) -> bool {
        let via = address_towards(&self.addresses, server);
        via.is_some_and(|via| {
            interface(&mut self.interfaces, &via.interface)
                .is_ok_and(|interface| interface.mac.is_some())
        })
    }
}

fn interface(
    known: &mut BTreeMap<String, LocalInterface>,
    name: &str,
) -> io::Result<LocalInterface> {
    if let Some(interface) = known.get(name) {
        return Ok(*interface);
    }
    let read = |file: &str| fs::read_to_string(format!("/sys/class/net/{name}/{file}"));
    let is_ethernet = read("type")?.trim() == "1";
    let mac = if is_ethernet {
        Some(read("address")?.trim().parse().map_err(io::Error::other)?)
    } else {
        None
    };
    let mtu = read("mtu")?.trim().parse().map_err(io::Error::other)?;
    Ok(*known.entry(name.to_owned()).or_insert(LocalInterface { mac, mtu }))
}

/// The local address on the same network as `other`.
pub fn address_towards(own: &[InstalledAddress], other: IpAddr) -> Option<&InstalledAddress> {
    own.iter().find(|own| own.is_in_network(other))
}

/// The source address for probes of `vip`: the local address on the network of `near`, or else any
/// of the VIP's family. With NAT it is an unused remote address, since a reply to a local one would
/// not test the return path.
pub fn source(
    own: &[InstalledAddress],
    forward: ForwardMethod,
    near: IpAddr,
    vip: IpAddr,
) -> Option<IpAddr> {
    if forward == ForwardMethod::Nat {
        return Some(if vip.is_ipv4() {
            RETURN_PATH_SOURCE.0.into()
        } else {
            RETURN_PATH_SOURCE.1.into()
        });
    }
    let is_link_local =
        |address| matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
    let is_usable = |own: &&InstalledAddress| {
        own.address.is_ipv4() == vip.is_ipv4() && !is_link_local(own.address)
    };
    address_towards(own, near)
        .filter(is_usable)
        .or_else(|| own.iter().find(is_usable))
        .map(|own| own.address)
}

impl ProbeRoute {
    /// Builds the route to a server. `mac` is the server's MAC address, if it is a neighbour.
    pub fn new(
        server: IpAddr,
        forward: ForwardMethod,
        segment: Segment,
        own: &mut LocalLinks,
        mac: Option<Mac>,
    ) -> Result<Self, RouteError> {
        let LocalLinks { addresses: own, interfaces } = own;
        let delivery = match forward {
            ForwardMethod::Tun(tunnel) => {
                let name = address_towards(own, server)
                    .or_else(|| own.first())
                    .map_or("lo", |own| &own.interface);
                let heads = if server.is_ipv4() { 20 } else { 40 } + tunnel_header_bytes(tunnel);
                ProbeDelivery::Tunnel {
                    server,
                    tunnel,
                    max_bytes: interface(interfaces, name)?.mtu.saturating_sub(heads),
                }
            }
            ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::SourceNat => {
                let via = address_towards(own, server).ok_or(RouteError::NoNeighbour)?;
                let from = interface(interfaces, &via.interface)?.mac;
                let from = from.ok_or_else(|| {
                    io::Error::other(format!("{} has no Ethernet address", via.interface))
                })?;
                ProbeDelivery::Frame {
                    index: via.index,
                    from,
                    to: mac.ok_or(RouteError::NoNeighbour)?,
                }
            }
        };
        Ok(Self { segment, delivery })
    }

    /// The sequence number that identifies the reply.
    pub const fn sequence(&self) -> u32 {
        self.segment.sequence
    }

    /// Returns true for a tunnel, whose MTU may be too small for full-size packets.
    pub const fn is_tunnel(&self) -> bool {
        matches!(self.delivery, ProbeDelivery::Tunnel { .. })
    }

    /// The largest packet that fits into the tunnel, or 0 without a tunnel.
    pub const fn max_bytes(&self) -> usize {
        match self.delivery {
            ProbeDelivery::Tunnel { max_bytes, .. } => max_bytes,
            ProbeDelivery::Frame { .. } => 0,
        }
    }

    /// Sends the probe, padded to the tunnel's MTU if `is_long`.
    pub fn send(&self, socket: &ReplySocket, is_long: bool) -> io::Result<()> {
        let heads = if self.segment.from.is_ipv4() { 40 } else { 60 };
        let padding = if is_long { self.max_bytes().saturating_sub(heads) } else { 0 };
        let packet =
            self.segment.packet_from(socket.port(), padding).ok_or(io::ErrorKind::InvalidInput)?;
        self.delivery.send(socket, &packet)
    }

    /// Resets the connection that the probe opened, since the kernel may not see the reply and do
    /// so. A server that misses the reset times out by itself.
    pub fn reset(&self, socket: &ReplySocket) {
        let end = Segment {
            sequence: self.segment.sequence.wrapping_add(1),
            is_reset: true,
            ..self.segment
        };
        if let Some(packet) = end.packet_from(socket.port(), 0) {
            let _ = self.delivery.send(socket, &packet);
        }
    }
}

impl ProbeDelivery {
    fn send(&self, socket: &ReplySocket, packet: &[u8]) -> io::Result<()> {
        match self {
            ProbeDelivery::Frame { index, from, to } => socket
                .socket()
                .send_to(&frame(*from, *to, packet), &link_address(*index, 0)?)
                .map(drop),
            ProbeDelivery::Tunnel { server, tunnel, .. } => {
                send_by_tunnel(*server, *tunnel, packet)
            }
        }
    }
}

/// Bytes between the outer IP header and the inner packet.
const fn tunnel_header_bytes(tunnel: Tunnel) -> usize {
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
    let socket = Socket::new(
        Domain::for_address(to),
        kind.nonblocking().cloexec(),
        Some(Protocol::from(protocol)),
    )?;
    // BPF_RET 0: receive nothing.
    socket.attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)])?;
    socket.send_to(&encapsulated(tunnel, packet), &to.into()).map(drop)
}
