//! Builds path probes and parses their replies: a TCP SYN (RFC 9293 §3.5) or an echo request (RFC
//! 792, RFC 4443 §4.1).

use etherparse::{
    IpHeaders, NetSlice, PacketBuilder, PacketBuilderStep, SlicedPacket, TransportSlice,
    checksum::Sum16BitWords,
};
use lvs_kernel::PATH_PROBE_PORT;
use lvs_model::{Mac, Tunnel, TunnelChecksum};
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
};

/// The source port of probes, and the identifier of echo requests. Nothing listens on it, so the
/// kernel resets any connection that a probe opens.
pub const SOURCE_PORT: u16 = PATH_PROBE_PORT;
const HOP_LIMIT: u8 = 64;
const WINDOW: u16 = 64_240;

/// The destination of one path probe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ProbeDestination {
    /// A TCP SYN to this address and port.
    Connection(SocketAddr),
    /// A ping of this address.
    Echo(IpAddr),
}

impl ProbeDestination {
    pub const fn address(&self) -> IpAddr {
        match self {
            ProbeDestination::Connection(to) => to.ip(),
            ProbeDestination::Echo(address) => *address,
        }
    }
}

impl fmt::Display for ProbeDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProbeDestination::Connection(to) => to.fmt(f),
            ProbeDestination::Echo(address) => address.fmt(f),
        }
    }
}

/// A probe packet, or the reset that follows one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Segment {
    /// The source address.
    pub from: IpAddr,
    /// Must be of the same family as `from`.
    pub to: ProbeDestination,
    /// Identifies the reply.
    pub sequence: u32,
    /// True for a reset.
    pub is_reset: bool,
}

impl Segment {
    /// Builds the packet with `padding` zero bytes appended. Returns `None` if the families differ,
    /// or for the reset of a ping.
    pub fn packet(&self, padding: usize) -> Option<Vec<u8>> {
        self.packet_from(SOURCE_PORT, padding)
    }

    /// Like [`Self::packet`], with another source port or echo identifier.
    pub(super) fn packet_from(&self, port: u16, padding: usize) -> Option<Vec<u8>> {
        let ip = self.ip_header()?;
        let mut packet = Vec::new();
        let padding = vec![0_u8; padding];
        // The reply echoes the data. Eight extra bytes make a ping as long as a SYN, whose header
        // is 12 bytes longer.
        let echoed = [&self.sequence.to_be_bytes()[..], &[0; 8], &padding].concat();
        let written = match (self.to, self.from) {
            (ProbeDestination::Connection(to), _) => {
                let tcp = ip.tcp(port, to.port(), self.sequence, WINDOW);
                let tcp = if self.is_reset { tcp.rst() } else { tcp.syn() };
                tcp.write(&mut packet, &padding)
            }
            (ProbeDestination::Echo(_), _) if self.is_reset => return None,
            (ProbeDestination::Echo(_), IpAddr::V4(_)) => {
                ip.icmpv4_echo_request(port, 0).write(&mut packet, &echoed)
            }
            (ProbeDestination::Echo(_), IpAddr::V6(_)) => {
                ip.icmpv6_echo_request(port, 0).write(&mut packet, &echoed)
            }
        };
        written.ok().map(|()| packet)
    }

    /// Builds the ACK that would follow this SYN, although it acknowledges nothing.
    pub(super) fn acknowledgement_from(&self, port: u16) -> Option<Vec<u8>> {
        let ProbeDestination::Connection(to) = self.to else { return None };
        let tcp = self.ip_header()?.tcp(port, to.port(), self.sequence.wrapping_add(1), WINDOW);
        let mut packet = Vec::new();
        tcp.ack(0).write(&mut packet, &[]).ok().map(|()| packet)
    }

    fn ip_header(&self) -> Option<PacketBuilderStep<IpHeaders>> {
        match (self.from, self.to.address()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                Some(PacketBuilder::ipv4(from.octets(), to.octets(), HOP_LIMIT))
            }
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                Some(PacketBuilder::ipv6(from.octets(), to.octets(), HOP_LIMIT))
            }
            _ => None,
        }
    }
}

/// Wraps a packet in an Ethernet frame.
pub fn frame(from: Mac, to: Mac, packet: &[u8]) -> Vec<u8> {
    let ether_type =
        if packet.first().is_some_and(|byte| byte >> 4 == 6) { [0x86, 0xdd] } else { [0x08, 0x00] };
    [&to.0[..], &from.0, &ether_type, packet].concat()
}

/// Prefixes the tunnel header that follows the outer IP header, or for GUE the UDP header (RFC 2784
/// §2, draft-ietf-intarea-gue §3).
pub fn encapsulated(tunnel: Tunnel, packet: &[u8]) -> Vec<u8> {
    let is_ipv6 = packet.first().is_some_and(|byte| byte >> 4 == 6);
    let head: &[u8] = match (tunnel, is_ipv6) {
        (Tunnel::Ipip, _) => &[],
        (Tunnel::Gre(TunnelChecksum::Full | TunnelChecksum::Remote), _) => {
            let mut head = [0x80, 0, 0x08, 0x00, 0, 0, 0, 0];
            if is_ipv6 {
                head[2..4].copy_from_slice(&[0x86, 0xdd]);
            }
            // The sum is already in network byte order.
            let sum = Sum16BitWords::new().add_slice(&head).add_slice(packet).ones_complement();
            head[4..6].copy_from_slice(&sum.to_ne_bytes());
            return [&head[..], packet].concat();
        }
        (Tunnel::Gre(_), false) => &[0, 0, 0x08, 0x00],
        (Tunnel::Gre(_), true) => &[0, 0, 0x86, 0xdd],
        (Tunnel::Gue { .. }, false) => &[0, 4, 0, 0],
        (Tunnel::Gue { .. }, true) => &[0, 41, 0, 0],
    };
    [head, packet].concat()
}

/// A real server's reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerReply {
    /// The sequence number of the probe.
    pub sequence: u32,
    /// True for a SYN-ACK or an echo reply, false for a reset.
    pub is_open: bool,
}

/// Parses a frame, which may be truncated. Returns `None` if it is not a reply to `port`.
pub fn reply(port: u16, frame: &[u8]) -> Option<ServerReply> {
    if let Some(sequence) = echo_reply(port, frame) {
        return Some(ServerReply { sequence, is_open: true });
    }
    let packet = SlicedPacket::from_ethernet(frame).ok()?;
    let (Some(NetSlice::Ipv4(_) | NetSlice::Ipv6(_)), Some(TransportSlice::Tcp(tcp))) =
        (packet.net, packet.transport)
    else {
        return None;
    };
    let is_reply = tcp.destination_port() == port && tcp.ack() && (tcp.syn() || tcp.rst());
    is_reply.then(|| ServerReply {
        sequence: tcp.acknowledgment_number().wrapping_sub(1),
        is_open: tcp.syn() && !tcp.rst(),
    })
}

/// The sequence number in an echo reply's data.
fn echo_reply(identifier: u16, frame: &[u8]) -> Option<u32> {
    let (at, protocol, kind) = match frame.get(12..14)? {
        [0x08, 0x00] => (14 + 4 * usize::from(frame.get(14)? & 0xf), (23, 1), 0),
        [0x86, 0xdd] => (54, (20, 58), 129),
        _ => return None,
    };
    let [found, _, _, _, high, low, _, _, sequence @ ..] = frame.get(at..at + 12)? else {
        return None;
    };
    let is_ours = *frame.get(protocol.0)? == protocol.1
        && *found == kind
        && u16::from_be_bytes([*high, *low]) == identifier;
    sequence.try_into().ok().filter(|_| is_ours).map(u32::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tcp_frame(
        from: &str,
        to: &str,
        flags: impl Fn(
            PacketBuilderStep<etherparse::TcpHeader>,
        ) -> PacketBuilderStep<etherparse::TcpHeader>,
    ) -> Vec<u8> {
        let builder = match (from.parse().unwrap(), to.parse().unwrap()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                PacketBuilder::ipv4(from.octets(), to.octets(), 64)
            }
            (IpAddr::V6(from), IpAddr::V6(to)) => {
                PacketBuilder::ipv6(from.octets(), to.octets(), 64)
            }
            _ => panic!("mixed address families"),
        };
        let mut packet = Vec::new();
        flags(builder.tcp(80, SOURCE_PORT, 5, 100)).write(&mut packet, &[]).unwrap();
        frame(Mac([1; 6]), Mac([2; 6]), &packet)
    }

    #[test]
    fn tcp_reply_is_matched_by_its_ack() {
        for (server, me) in [("192.0.2.100", "192.0.2.11"), ("2001:db8::100", "2001:db8::11")] {
            assert_eq!(
                reply(SOURCE_PORT, &tcp_frame(server, me, |tcp| tcp.syn().ack(8))),
                Some(ServerReply { sequence: 7, is_open: true })
            );
            assert_eq!(
                reply(SOURCE_PORT, &tcp_frame(server, me, |tcp| tcp.rst().ack(8))),
                Some(ServerReply { sequence: 7, is_open: false })
            );
            assert_eq!(reply(SOURCE_PORT, &tcp_frame(server, me, |tcp| tcp.ack(8))), None);
        }
        let to = |to: &str| ProbeDestination::Connection(to.parse().unwrap());
        let probe = Segment {
            from: "192.0.2.11".parse().unwrap(),
            to: to("192.0.2.100:80"),
            sequence: 7,
            is_reset: false,
        };
        let packet = probe.packet(1000).unwrap();
        assert_eq!(
            (packet.len(), reply(SOURCE_PORT, &frame(Mac([1; 6]), Mac([2; 6]), &packet))),
            (1040, None)
        );
        assert_eq!(Segment { to: to("[2001:db8::1]:80"), ..probe }.packet(0), None);
    }

    #[test]
    fn truncated_echo_reply_is_matched_by_its_data() {
        for (server, me) in [("192.0.2.100", "192.0.2.11"), ("2001:db8::100", "2001:db8::11")] {
            let server = server.parse().unwrap();
            let probe = Segment {
                from: me.parse().unwrap(),
                to: ProbeDestination::Echo(server),
                sequence: 7,
                is_reset: false,
            };
            let by_tcp =
                Segment { to: ProbeDestination::Connection(SocketAddr::new(server, 80)), ..probe };
            let mut packet = probe.packet(1000).unwrap();
            assert_eq!(packet.len(), by_tcp.packet(1000).unwrap().len());
            let parse =
                |packet: &[u8]| reply(SOURCE_PORT, &frame(Mac([1; 6]), Mac([2; 6]), packet)[..256]);
            assert_eq!(parse(&packet), None, "a request is not a reply");
            let (kind, reply_kind) = if probe.from.is_ipv4() { (20, 0) } else { (40, 129) };
            packet[kind] = reply_kind;
            assert_eq!(parse(&packet), Some(ServerReply { sequence: 7, is_open: true }));
            packet[kind + 5] ^= 1;
            assert_eq!(parse(&packet), None, "reply to another program's ping");
            assert_eq!(Segment { is_reset: true, ..probe }.packet(0), None);
        }
    }

    #[test]
    fn tunnel_headers_name_the_inner_protocol() {
        let gue = Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None };
        let gre = Tunnel::Gre(TunnelChecksum::None);
        assert_eq!(encapsulated(gre, &[0x60, 1]), [0, 0, 0x86, 0xdd, 0x60, 1]);
        assert_eq!(encapsulated(gue, &[0x45, 1]), [0, 4, 0, 0, 0x45, 1]);
        assert_eq!(encapsulated(Tunnel::Ipip, &[0x45]), [0x45]);
        // 0x8000 + 0x0800 + 0x4501 is 0xcd01, whose complement is 0x32fe.
        assert_eq!(
            encapsulated(Tunnel::Gre(TunnelChecksum::Full), &[0x45, 1]),
            [0x80, 0, 0x08, 0x00, 0x32, 0xfe, 0, 0, 0x45, 1]
        );
    }
}
