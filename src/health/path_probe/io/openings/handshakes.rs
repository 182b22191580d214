//! A packet socket that sees clients' SYNs and this machine's responses, outside any firewall or NAT.

use super::{
    AND, ETH_P_ALL, HEAD_BYTES, JUMP, JUMP_IF_EQUAL, LOAD_BYTE, LOAD_BYTE_AFTER_X, LOAD_HALF,
    LOAD_HALF_AFTER_X, LOAD_WORD, MAX_PORTS, Opening, PACKET_TYPE, RETURN, SET_X,
    SET_X_TO_IPV4_LENGTH, read_queued,
};
use lvs_dataplane::kernel::io::{PacketSocket, link_address};
use socket2::SockFilter;
use std::{collections::BTreeSet, io, net::SocketAddr};

const PACKET_OTHERHOST: u32 = 3;

/// The connections that clients have tried to open. Under load they are the earliest ones.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Handshakes {
    /// This machine has sent a SYN-ACK.
    pub accepted: BTreeSet<Opening>,
    /// It has sent nothing, or a reset.
    pub failed: BTreeSet<Opening>,
}

impl Handshakes {
    /// `segments` have their source in `client`, whichever way they went.
    fn new(segments: Vec<Opening>, services: &BTreeSet<SocketAddr>) -> Self {
        let mut requested = BTreeSet::new();
        let mut accepted = BTreeSet::new();
        for segment in segments {
            if services.contains(&segment.service) {
                requested.insert(segment);
            } else if services.contains(&segment.client) {
                accepted.insert(Opening {
                    client: segment.service,
                    service: segment.client,
                    ..segment
                });
            }
        }
        Self { failed: &requested - &accepted, accepted }
    }
}

/// Receives the SYNs to some addresses and the SYN-ACKs from them, on all Ethernet interfaces.
#[derive(Debug)]
pub struct HandshakeTap {
    socket: PacketSocket,
    services: BTreeSet<SocketAddr>,
}

impl HandshakeTap {
    /// # Errors
    /// Any socket error. This needs `CAP_NET_RAW`.
    pub fn open(services: &BTreeSet<SocketAddr>) -> io::Result<Self> {
        let socket = PacketSocket::open()?;
        socket.attach_filter(&filter(&services.iter().map(SocketAddr::port).collect()))?;
        socket.bind(&link_address(0, ETH_P_ALL)?)?;
        Ok(Self { socket, services: services.clone() })
    }

    /// What it has seen since the last call.
    pub fn take(&self) -> Handshakes {
        Handshakes::new(read_queued(&self.socket), &self.services)
    }
}

fn filter(ports: &BTreeSet<u16>) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let pass = || step(RETURN, 0, 0, HEAD_BYTES.into());
    let mut program = vec![
        step(LOAD_WORD, 0, 0, PACKET_TYPE),
        step(JUMP_IF_EQUAL, 17, 0, PACKET_OTHERHOST),
        step(LOAD_HALF, 0, 0, 12),
        // Load the protocol, and the length of the IP header into X.
        step(JUMP_IF_EQUAL, 0, 3, 0x0800),
        step(SET_X_TO_IPV4_LENGTH, 0, 0, 14),
        step(LOAD_BYTE, 0, 0, 23),
        step(JUMP, 0, 0, 3),
        step(JUMP_IF_EQUAL, 0, 11, 0x86dd),
        step(SET_X, 0, 0, 40),
        step(LOAD_BYTE, 0, 0, 20),
        step(JUMP_IF_EQUAL, 0, 8, 6),
        step(LOAD_BYTE_AFTER_X, 0, 0, 27),
        step(AND, 0, 0, 0x12),
        // SYN: load the destination port.
        step(JUMP_IF_EQUAL, 0, 2, 0x02),
        step(LOAD_HALF_AFTER_X, 0, 0, 16),
        step(JUMP, 0, 0, 4),
        // SYN-ACK: load the source port.
        step(JUMP_IF_EQUAL, 0, 2, 0x12),
        step(LOAD_HALF_AFTER_X, 0, 0, 14),
        step(JUMP, 0, 0, 1),
        step(RETURN, 0, 0, 0),
    ];
    if ports.len() > MAX_PORTS {
        program.push(pass());
        return program;
    }
    for port in ports {
        program.extend([step(JUMP_IF_EQUAL, 0, 1, (*port).into()), pass()]);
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
    use socket2::{Domain, Socket, Type};

    fn segment(from: SocketAddr, to: SocketAddr) -> PacketBuilderStep<etherparse::TcpHeader> {
        let ip: PacketBuilderStep<IpHeaders> = match (from, to) {
            (SocketAddr::V4(from), SocketAddr::V4(to)) => {
                PacketBuilder::ipv4(from.ip().octets(), to.ip().octets(), 64)
            }
            (SocketAddr::V6(from), SocketAddr::V6(to)) => {
                PacketBuilder::ipv6(from.ip().octets(), to.ip().octets(), 64)
            }
            _ => panic!("two families"),
        };
        ip.tcp(from.port(), to.port(), 5, 100)
    }

    #[test]
    fn syn_fails_unless_a_syn_ack_follows() {
        for (vip, peer) in [("192.0.2.100", "192.0.2.10"), ("2001:db8::100", "2001:db8::10")] {
            let vip = |port| SocketAddr::new(vip.parse().unwrap(), port);
            let peer = |port| SocketAddr::new(peer.parse().unwrap(), port);
            let (sender, receiver) = Socket::pair(Domain::UNIX, Type::DGRAM, None).unwrap();
            receiver.attach_filter(&filter(&[80].into())).unwrap();
            receiver.set_nonblocking(true).unwrap();
            for builder in [
                segment(peer(1), vip(80)).syn(),
                segment(vip(80), peer(1)).syn().ack(6),
                segment(peer(2), vip(80)).syn(),
                segment(vip(80), peer(2)).rst().ack(6),
                segment(peer(3), vip(80)).syn(),
                segment(peer(4), vip(80)).ack(1),
                segment(peer(5), vip(81)).syn(),
                // A proxy's connection to its server.
                segment(vip(6), peer(80)).syn(),
                segment(peer(80), vip(6)).syn().ack(6),
            ] {
                let mut packet = Vec::new();
                builder.write(&mut packet, &[]).unwrap();
                sender.send(&frame(Mac([1; 6]), Mac([2; 6]), &packet)).unwrap();
            }
            let seen = Handshakes::new(read_queued(&receiver), &[vip(80)].into());
            let sources = |openings: BTreeSet<Opening>| {
                Vec::from_iter(openings.iter().map(|opening| opening.client))
            };
            assert_eq!(sources(seen.accepted), [peer(1)]);
            assert_eq!(sources(seen.failed), [peer(2), peer(3)]);
        }
    }
}
