//! Observes VRRP advertisements on the wire, whichever program sends or receives them.

use lvs_kernel::{
    bpf::{
        HAS_VLAN_TAG, JUMP_IF_ABOVE, JUMP_IF_EQUAL, LOAD_BYTE, LOAD_HALF, PACKET_TYPE, PROTOCOL,
        RETURN,
    },
    io::{address::interface_index, link_address},
};
use socket2::{Domain, SockFilter, Socket, Type};
use std::{
    io::{self, Read},
    net::IpAddr,
};

const ETH_P_ALL: u16 = 3;
const VRRP: u8 = 112;
/// The IPsec authentication header, which keepalived uses for `auth_type AH`.
const AH: u8 = 51;
/// Enough for 255 IPv6 addresses.
const MAX_PACKET_BYTES: usize = 4200;
/// Bounds one read during a flood.
const MAX_PACKETS: usize = 4096;

/// An IP packet with a VRRP message.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VrrpPacket {
    /// This machine has sent it.
    pub is_sent: bool,
    pub source: IpAddr,
    pub destination: IpAddr,
    pub has_authentication_header: bool,
    pub message: Vec<u8>,
}

/// Copies the VRRP packets of one interface, before any firewall on the way in and after it on the
/// way out.
#[derive(Debug)]
pub struct VrrpTap {
    sent: Socket,
    received: Socket,
}

impl VrrpTap {
    pub fn open(interface: &str) -> io::Result<Self> {
        let index = interface_index(interface).map_err(io::Error::other)?;
        let open = |is_sent| -> io::Result<Socket> {
            let socket = Socket::new(Domain::PACKET, Type::DGRAM.nonblocking().cloexec(), None)?;
            socket.attach_filter(&filter(is_sent))?;
            socket.bind(&link_address(index, ETH_P_ALL)?)?;
            Ok(socket)
        };
        Ok(Self { sent: open(true)?, received: open(false)? })
    }

    /// The packets since the last call.
    pub fn read(&mut self) -> Vec<VrrpPacket> {
        let mut buffer = [0; MAX_PACKET_BYTES];
        let mut packets = Vec::new();
        for (socket, is_sent) in [(&mut self.sent, true), (&mut self.received, false)] {
            for _ in 0..MAX_PACKETS {
                let Ok(length) = socket.read(&mut buffer) else { break };
                packets.extend(parse(&buffer[..length], is_sent));
            }
        }
        packets
    }
}

/// Passes VRRP and AH in one direction. Tagged frames belong to a VLAN interface, where the same
/// VRID is another virtual router.
fn filter(is_sent: bool) -> [SockFilter; 14] {
    let load_byte = |at| SockFilter::new(LOAD_BYTE, 0, 0, at);
    let if_equal = |value, then, otherwise| SockFilter::new(JUMP_IF_EQUAL, then, otherwise, value);
    let if_above = |value, then, otherwise| SockFilter::new(JUMP_IF_ABOVE, then, otherwise, value);
    let keep = |bytes| SockFilter::new(RETURN, 0, 0, bytes);
    [
        load_byte(PACKET_TYPE),
        // `PACKET_OUTGOING`, or at most `PACKET_MULTICAST`.
        if is_sent { if_equal(4, 0, 11) } else { if_above(2, 11, 0) },
        load_byte(HAS_VLAN_TAG),
        if_equal(0, 0, 9),
        SockFilter::new(LOAD_HALF, 0, 0, PROTOCOL),
        if_equal(0x86dd, 0, 2),
        load_byte(6),
        if_equal(VRRP.into(), 4, 5),
        if_equal(0x0800, 0, 4),
        load_byte(9),
        if_equal(VRRP.into(), 1, 0),
        if_equal(AH.into(), 0, 1),
        keep(u32::MAX),
        keep(0),
    ]
}

/// Returns `None` for any other IP packet.
fn parse(packet: &[u8], is_sent: bool) -> Option<VrrpPacket> {
    let length =
        |at: usize| Some(usize::from(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?)));
    let v4 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
    let v6 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
    let first = packet.first()?;
    let (source, destination, protocol, payload) = match first >> 4 {
        4 => (v4(12)?, v4(16)?, *packet.get(9)?, usize::from(first & 0xf) * 4..length(2)?),
        6 => (v6(8)?, v6(24)?, *packet.get(6)?, 40..40 + length(4)?),
        _ => return None,
    };
    let message = match (protocol, packet.get(payload)?) {
        (VRRP, message) => message,
        // RFC 4302 §2.2
        (AH, header @ [VRRP, words, ..]) => header.get((usize::from(*words) + 2) * 4..)?,
        _ => return None,
    };
    let has_authentication_header = protocol == AH;
    let message = message.to_vec();
    Some(VrrpPacket { is_sent, source, destination, has_authentication_header, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_found_behind_each_header_and_without_padding() {
        let message = [0x21, 51, 100];
        let v4 = |protocol: u8, before: &[u8]| {
            let mut packet = [&[0; 20], before, &message, &[0; 9]].concat();
            packet[0] = 0x45;
            packet[9] = protocol;
            packet[3] = u8::try_from(23 + before.len()).unwrap();
            packet
        };
        let mut v6 = [&[0; 40][..], &message].concat();
        v6[0] = 0x60;
        v6[5] = 3;
        v6[6] = VRRP;
        let found = |packet: &[u8]| {
            parse(packet, false).map(|found| (found.has_authentication_header, found.message))
        };
        assert_eq!(found(&v4(VRRP, &[])), Some((false, message.to_vec())));
        assert_eq!(found(&v4(AH, &[VRRP, 0, 0, 0, 0, 0, 0, 0])), Some((true, message.to_vec())));
        assert_eq!(found(&v6), Some((false, message.to_vec())));
        for other in [&v4(6, &[]), &v4(AH, &[6, 0]), &v4(AH, &[VRRP, 9]), &v6[..41], &[0x45]] {
            assert_eq!(found(other), None);
        }
    }
}
