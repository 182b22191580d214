//! A packet socket that sees clients' SYNs and this machine's responses, outside any firewall or NAT.

use super::{ETH_P_ALL, Opening, TappedPort, pass_ports, read_queued};
use lvs_dataplane::kernel::{
    bpf::{
        AND, COPY_TO_X, JUMP, JUMP_IF_EQUAL, LOAD_BYTE, LOAD_BYTE_AFTER_X, LOAD_HALF,
        LOAD_HALF_AFTER_X, LOAD_STORED, LOAD_WORD, PACKET_TYPE, RETURN, SET_X,
        SET_X_TO_IPV4_LENGTH, STORE,
    },
    io::{PacketSocket, link_address},
};
use lvs_model::Protocol;
use socket2::SockFilter;
use std::{collections::BTreeSet, io, net::SocketAddr};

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
        let mut tap = Self { socket: PacketSocket::open()?, services: BTreeSet::new() };
        tap.set_services(services)?;
        tap.socket.bind(&link_address(0, ETH_P_ALL)?)?;
        Ok(tap)
    }

    /// # Errors
    /// The kernel refuses the filter.
    pub fn set_services(&mut self, services: &BTreeSet<SocketAddr>) -> io::Result<()> {
        self.socket.attach_filter(&filter(services))?;
        self.services.clone_from(services);
        Ok(())
    }

    /// What it has seen since the last call.
    pub fn take(&self) -> Handshakes {
        Handshakes::new(read_queued(&self.socket), &self.services)
    }
}

fn filter(services: &BTreeSet<SocketAddr>) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let mut program = vec![
        // The kernel requires a store on every path, even on those that return early.
        step(STORE, 0, 0, 0),
        step(LOAD_WORD, 0, 0, PACKET_TYPE),
        step(JUMP_IF_EQUAL, 27, 0, libc::PACKET_OTHERHOST.into()),
        step(LOAD_HALF, 0, 0, 12),
        // Store the last words of both addresses. Load the protocol, and the header's length into X.
        step(JUMP_IF_EQUAL, 0, 7, 0x0800),
        step(LOAD_WORD, 0, 0, 26),
        step(STORE, 0, 0, 1),
        step(LOAD_WORD, 0, 0, 30),
        step(STORE, 0, 0, 0),
        step(SET_X_TO_IPV4_LENGTH, 0, 0, 14),
        step(LOAD_BYTE, 0, 0, 23),
        step(JUMP, 0, 0, 7),
        step(JUMP_IF_EQUAL, 0, 17, 0x86dd),
        step(LOAD_WORD, 0, 0, 34),
        step(STORE, 0, 0, 1),
        step(LOAD_WORD, 0, 0, 50),
        step(STORE, 0, 0, 0),
        step(SET_X, 0, 0, 40),
        step(LOAD_BYTE, 0, 0, 20),
        // TCP: load SYN and ACK.
        step(JUMP_IF_EQUAL, 0, 10, 6),
        step(LOAD_BYTE_AFTER_X, 0, 0, 27),
        step(AND, 0, 0, 0x12),
        // A SYN is matched by its destination.
        step(JUMP_IF_EQUAL, 0, 2, 0x02),
        step(LOAD_HALF_AFTER_X, 0, 0, 16),
        step(JUMP, 0, 0, 6),
        // A SYN-ACK is matched by its source.
        step(JUMP_IF_EQUAL, 0, 4, 0x12),
        step(LOAD_STORED, 0, 0, 1),
        step(STORE, 0, 0, 0),
        step(LOAD_HALF_AFTER_X, 0, 0, 14),
        step(JUMP, 0, 0, 1),
        step(RETURN, 0, 0, 0),
        step(COPY_TO_X, 0, 0, 0),
    ];
    let tapped = |service: &SocketAddr| TappedPort {
        protocol: Protocol::Tcp,
        port: service.port(),
        address: Some(service.ip()),
    };
    program.extend(pass_ports(&services.iter().map(tapped).collect()));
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
            receiver.attach_filter(&filter(&[vip(80)].into())).unwrap();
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
            let segments = read_queued(&receiver);
            assert_eq!(segments.len(), 4);
            let seen = Handshakes::new(segments, &[vip(80)].into());
            let sources = |openings: BTreeSet<Opening>| {
                Vec::from_iter(openings.iter().map(|opening| opening.client))
            };
            assert_eq!(sources(seen.accepted), [peer(1)]);
            assert_eq!(sources(seen.failed), [peer(2), peer(3)]);
        }
    }
}
