//! Makes one end of a TCP connection find out whether the other still exists.
//!
//! A reset needs the receiver's sequence number, which the agent does not know. So it sends a
//! *prompt*: an acknowledgement with a wrong number. The receiver corrects that with its own
//! (RFC 9293 §3.10.7.4), which a kernel without the connection answers with a valid reset. A
//! connection that still works ignores the exchange.

use etherparse::PacketBuilder;
use serde::{Deserialize, Serialize};
use socket2::{Domain, Socket, Type};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Bounds the wait for room in the send buffer.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
/// Packets for a dead neighbour occupy the buffer until ARP gives up.
const SEND_BUFFER_BYTES: usize = 4 << 20;
const HOP_LIMIT: u8 = 64;
/// Sequence and acknowledgement numbers. Conntrack calls a segment invalid if either lies ahead of
/// the window, and one of these pairs lies behind it in both.
const NUMBERS: [(u32, u32); 4] = [(0, 0), (0, 1 << 31), (1 << 31, 0), (1 << 31, 1 << 31)];

/// The ends of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Ends {
    pub local: SocketAddr,
    pub peer: SocketAddr,
}

/// The segment that a prompt consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PromptKind {
    /// For a connection that is lost anyway. A NAT gateway may answer it with a reset of its own.
    Ack,
    /// For a connection that may still work. A NAT gateway takes it for a late copy of the
    /// handshake's, and passes it on.
    SynAck,
}

/// Prompts each peer in the name of the local end, whose address need not be on this machine.
pub fn prompt(connections: &[Ends], kind: PromptKind) -> io::Result<()> {
    let (ipv4, ipv6): (Vec<Ends>, Vec<Ends>) =
        connections.iter().partition(|ends| ends.peer.is_ipv4());
    prompt_family(&ipv4, kind).and(prompt_family(&ipv6, kind))
}

fn prompt_family(connections: &[Ends], kind: PromptKind) -> io::Result<()> {
    let Some(first) = connections.first() else { return Ok(()) };
    // With this protocol, the socket takes whole packets and receives nothing (raw(7)).
    let raw = libc::IPPROTO_RAW.into();
    let socket = Socket::new(Domain::for_address(first.peer), Type::RAW.cloexec(), Some(raw))?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    rustix::net::sockopt::set_socket_send_buffer_size_force(&socket, SEND_BUFFER_BYTES).ok();
    for ends in connections {
        for numbers in NUMBERS {
            let Some(packet) = acknowledgement(ends, kind, numbers) else { continue };
            match socket.send_to(&packet, &SocketAddr::new(ends.peer.ip(), 0).into()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
                // With direct routing, a director may have no route to some clients.
                Ok(_) | Err(_) => {}
            }
        }
    }
    Ok(())
}

fn acknowledgement(
    ends: &Ends,
    kind: PromptKind,
    (sequence, acknowledged): (u32, u32),
) -> Option<Vec<u8>> {
    let ip = match (ends.local.ip(), ends.peer.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            PacketBuilder::ipv4(from.octets(), to.octets(), HOP_LIMIT)
        }
        (IpAddr::V6(from), IpAddr::V6(to)) => {
            PacketBuilder::ipv6(from.octets(), to.octets(), HOP_LIMIT)
        }
        _ => return None,
    };
    let mut packet = Vec::new();
    let segment = ip.tcp(ends.local.port(), ends.peer.port(), sequence, u16::MAX).ack(acknowledged);
    let segment = if kind == PromptKind::SynAck { segment.syn() } else { segment };
    segment.write(&mut packet, &[]).ok().map(|()| packet)
}
