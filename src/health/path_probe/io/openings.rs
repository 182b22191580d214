//! A packet socket that sees clients try to connect, before any firewall does.

pub(in crate::path_probe) mod handshakes;

use super::reply_socket::ignore_outgoing;
use etherparse::{LaxNetSlice, LaxSlicedPacket, TransportSlice};
use lvs_dataplane::kernel::{
    bpf::{
        AND, COPY_FROM_X, COPY_TO_X, JUMP, JUMP_IF_EQUAL, LOAD_BYTE, LOAD_BYTE_AFTER_X, LOAD_HALF,
        LOAD_HALF_AFTER_X, LOAD_STORED, LOAD_WORD, OR, PACKET_TYPE, RETURN, SET_X,
        SET_X_TO_IPV4_LENGTH, STORE,
    },
    io::{PacketSocket, link_address},
};
use lvs_model::Protocol;
use socket2::{SockFilter, Socket};
use std::{
    collections::BTreeSet,
    io::{self, Read},
    net::{IpAddr, SocketAddr},
};

const ETH_P_ALL: u16 = 3;
/// Bytes read of each frame: the headers of Ethernet, IP and TCP with all options.
const HEAD_BYTES: u16 = 134;
/// Frames read at a time. The socket's buffer holds fewer by default, and the kernel drops the rest.
const MAX_READS: usize = 1024;
/// With more ports than this, the filter passes all.
const MAX_PORTS: usize = 64;

const PACKET_HOST: u32 = 0;
/// Sets UDP ports apart from TCP ports in the filter.
const UDP_BIT: u32 = 1 << 16;

/// A SYN or a datagram that has arrived.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Opening {
    pub client: SocketAddr,
    pub service: SocketAddr,
    pub protocol: Protocol,
}

/// A port of one address, or of all addresses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TappedPort {
    pub protocol: Protocol,
    pub port: u16,
    pub address: Option<IpAddr>,
}

impl Opening {
    pub fn is_for(&self, ports: &BTreeSet<TappedPort>) -> bool {
        let tapped =
            |address| TappedPort { protocol: self.protocol, port: self.service.port(), address };
        ports.contains(&tapped(None)) || ports.contains(&tapped(Some(self.service.ip())))
    }
}

/// Receives the SYNs and datagrams for some ports, on all Ethernet interfaces.
#[derive(Debug)]
pub struct OpeningTap(PacketSocket);

impl OpeningTap {
    /// # Errors
    /// Any socket error. This needs `CAP_NET_RAW`.
    pub fn open(ports: &BTreeSet<TappedPort>) -> io::Result<Self> {
        let tap = Self(PacketSocket::open()?);
        tap.set_ports(ports)?;
        // Old kernels lack the option.
        let _ = ignore_outgoing(&tap.0);
        tap.0.bind(&link_address(0, ETH_P_ALL)?)?;
        Ok(tap)
    }

    /// # Errors
    /// The kernel refuses the filter.
    pub fn set_ports(&self, ports: &BTreeSet<TappedPort>) -> io::Result<()> {
        self.0.attach_filter(&filter(ports))
    }

    /// What has arrived since the last call. Under load it is the earliest part of that.
    pub fn take(&self) -> Vec<Opening> {
        read_queued(&self.0)
    }
}

fn read_queued(mut socket: &Socket) -> Vec<Opening> {
    let mut head = [0; HEAD_BYTES as usize];
    let read = |_| socket.read(&mut head).ok().map(|read| opening(&head[..read]));
    (0..MAX_READS).map_while(read).flatten().collect()
}

fn opening(frame: &[u8]) -> Option<Opening> {
    let packet = LaxSlicedPacket::from_ethernet(frame).ok()?;
    let (from, to): (IpAddr, IpAddr) = match packet.net? {
        LaxNetSlice::Ipv4(ip) => {
            (ip.header().source_addr().into(), ip.header().destination_addr().into())
        }
        LaxNetSlice::Ipv6(ip) => {
            (ip.header().source_addr().into(), ip.header().destination_addr().into())
        }
        _ => return None,
    };
    let (protocol, source, destination) = match packet.transport? {
        TransportSlice::Tcp(tcp) => (Protocol::Tcp, tcp.source_port(), tcp.destination_port()),
        TransportSlice::Udp(udp) => (Protocol::Udp, udp.source_port(), udp.destination_port()),
        _ => return None,
    };
    Some(Opening { client: (from, source).into(), service: (to, destination).into(), protocol })
}

fn last_word(address: IpAddr) -> u32 {
    match address {
        IpAddr::V4(address) => address.to_bits(),
        IpAddr::V6(address) => {
            let [.., a, b, c, d] = address.octets();
            u32::from_be_bytes([a, b, c, d])
        }
    }
}

fn filter(ports: &BTreeSet<TappedPort>) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let mut program = vec![
        step(LOAD_WORD, 0, 0, PACKET_TYPE),
        step(JUMP_IF_EQUAL, 0, 18, PACKET_HOST),
        step(LOAD_HALF, 0, 0, 12),
        // Load the protocol, and the length of the IP header into X.
        step(JUMP_IF_EQUAL, 0, 3, 0x0800),
        step(SET_X_TO_IPV4_LENGTH, 0, 0, 14),
        step(LOAD_BYTE, 0, 0, 23),
        step(JUMP, 0, 0, 3),
        step(JUMP_IF_EQUAL, 0, 12, 0x86dd),
        step(SET_X, 0, 0, 40),
        step(LOAD_BYTE, 0, 0, 20),
        // UDP: load the port.
        step(JUMP_IF_EQUAL, 0, 3, 17),
        step(LOAD_HALF_AFTER_X, 0, 0, 16),
        step(OR, 0, 0, UDP_BIT),
        step(JUMP, 0, 0, 7),
        // TCP: require SYN without ACK, and load the port.
        step(JUMP_IF_EQUAL, 0, 5, 6),
        step(LOAD_BYTE_AFTER_X, 0, 0, 27),
        step(AND, 0, 0, 0x12),
        step(JUMP_IF_EQUAL, 0, 2, 0x02),
        step(LOAD_HALF_AFTER_X, 0, 0, 16),
        step(JUMP, 0, 0, 1),
        step(RETURN, 0, 0, 0),
    ];
    // Keep the port in X, and store the last word of the destination address.
    program.extend([
        step(COPY_TO_X, 0, 0, 0),
        step(LOAD_HALF, 0, 0, 12),
        step(JUMP_IF_EQUAL, 0, 2, 0x0800),
        step(LOAD_WORD, 0, 0, 30),
        step(JUMP, 0, 0, 1),
        step(LOAD_WORD, 0, 0, 50),
        step(STORE, 0, 0, 0),
    ]);
    program.extend(pass_ports(ports));
    program
}

/// The end of a filter, which has the port in X and has stored the last word of the address.
fn pass_ports(ports: &BTreeSet<TappedPort>) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let pass = || step(RETURN, 0, 0, HEAD_BYTES.into());
    if ports.len() > MAX_PORTS {
        return vec![pass()];
    }
    let mut program = vec![step(COPY_FROM_X, 0, 0, 0)];
    for TappedPort { protocol, port, address } in ports {
        let bit = if *protocol == Protocol::Udp { UDP_BIT } else { 0 };
        let port = bit | u32::from(*port);
        match address {
            None => program.extend([step(JUMP_IF_EQUAL, 0, 1, port), pass()]),
            Some(address) => program.extend([
                step(JUMP_IF_EQUAL, 0, 4, port),
                step(LOAD_STORED, 0, 0, 0),
                step(JUMP_IF_EQUAL, 0, 1, last_word(*address)),
                pass(),
                step(COPY_FROM_X, 0, 0, 0),
            ]),
        }
    }
    program.push(step(RETURN, 0, 0, 0));
    program
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::path_probe::packets::frame;
    use etherparse::{IpHeaders, PacketBuilder, PacketBuilderStep};
    use lvs_model::Mac;
    use socket2::{Domain, Type};

    /// A filter sees a datagram on a Unix socket just as it sees a frame.
    #[test]
    fn only_syns_and_datagrams_for_the_ports_are_seen() {
        let (sender, receiver) = Socket::pair(Domain::UNIX, Type::DGRAM, None).unwrap();
        let ports = [
            (Protocol::Tcp, 25, Some(IpAddr::from([192, 0, 2, 101]))),
            (Protocol::Tcp, 80, None),
            (Protocol::Udp, 53, Some(IpAddr::from([192, 0, 2, 99]))),
            (Protocol::Udp, 53, Some(IpAddr::from([192, 0, 2, 100]))),
            (Protocol::Udp, 53, Some(IpAddr::from([2; 16]))),
        ];
        let ports = ports.map(|(protocol, port, address)| TappedPort { protocol, port, address });
        receiver.attach_filter(&filter(&ports.into())).unwrap();
        receiver.set_nonblocking(true).unwrap();
        let seen = |packet: &[u8]| {
            sender.send(&frame(Mac([1; 6]), Mac([2; 6]), packet)).unwrap();
            let mut head = [0; 2000];
            let read = (&receiver).read(&mut head).ok()?;
            opening(&head[..read]).map(|seen| (seen.client.port(), seen.service.port()))
        };
        let v4 = || PacketBuilder::ipv4([192, 0, 2, 10], [192, 0, 2, 100], 64);
        let v6 = || PacketBuilder::ipv6([1; 16], [2; 16], 64);
        let both: [fn() -> PacketBuilderStep<IpHeaders>; 2] = [v4, v6];
        for (ip, port) in both.into_iter().flat_map(|ip| [(ip, 25), (ip, 80), (ip, 53)]) {
            let [mut syn, mut reply, mut datagram] = [const { Vec::new() }; 3];
            ip().tcp(7, port, 5, 100).syn().write(&mut syn, &[]).unwrap();
            ip().tcp(7, port, 5, 100).syn().ack(1).write(&mut reply, &[]).unwrap();
            ip().udp(7, port).write(&mut datagram, &[0; 900]).unwrap();
            assert_eq!(
                [seen(&syn), seen(&reply), seen(&datagram)],
                [(port == 80).then_some((7, 80)), None, (port == 53).then_some((7, 53))]
            );
        }
    }
}
