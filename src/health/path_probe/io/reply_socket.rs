//! A packet socket that receives the replies to path probes on all interfaces.

use crate::path_probe::packets::{SOURCE_PORT, ServerReply, reply};
use lvs_kernel::{
    bpf::{
        JUMP_IF_EQUAL, LOAD_BYTE, LOAD_BYTE_AFTER_X, LOAD_HALF, LOAD_HALF_AFTER_X, RETURN,
        SET_X_TO_IPV4_LENGTH,
    },
    io::{PacketSocket, link_address},
};
use socket2::{SockFilter, Socket};
use std::{
    io::{self, Read},
    ops::RangeInclusive,
    os::fd::AsRawFd,
};
use tokio::io::{Interest, unix::AsyncFd};

/// Bytes read of each frame.
const HEAD_BYTES: usize = 256;
/// `ETH_P_ALL`.
const ETH_P_ALL: u16 = 3;
/// `PACKET_IGNORE_OUTGOING` of linux/if_packet.h, since Linux 4.20.
const IGNORE_OUTGOING: libc::c_int = 23;
/// Ports above the default `net.ipv4.ip_local_port_range`.
const SPARE_PORTS: RangeInclusive<u16> = 61_000..=u16::MAX;

/// Receives TCP segments to [`SOURCE_PORT`] and echo replies with that identifier. Also used to
/// send frames.
#[derive(Debug)]
pub struct ReplySocket {
    socket: AsyncFd<PacketSocket>,
    port: u16,
}

impl ReplySocket {
    /// Opens the socket and starts receiving.
    ///
    /// # Errors
    /// Any socket error. This needs `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        Self::open_on(SOURCE_PORT)
    }

    /// Like [`Self::open`], on a random port, for probes outside the health checks. If one's reset
    /// is lost, the server ignores other SYNs from that port for a minute.
    pub fn open_once() -> io::Result<Self> {
        Self::open_on(rand::random_range(SPARE_PORTS))
    }

    /// Like [`Self::open`], for the replies to another TCP port.
    pub(super) fn open_on(port: u16) -> io::Result<Self> {
        let socket = PacketSocket::open()?;
        socket.attach_filter(&reply_filter(port))?;
        // Without this the kernel copies every packet that a busy director sends. Old kernels lack
        // the option.
        let _ = ignore_outgoing(&socket);
        socket.bind(&link_address(0, ETH_P_ALL)?)?;
        // Register for reading only: write readiness would wake the process after every frame.
        // SAFETY: the socket keeps the same descriptor open while it is registered.
        let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?;
        Ok(Self { socket, port })
    }

    pub fn close(self) {
        self.socket.into_inner().close_on_pool();
    }

    /// Waits for the next reply. Cancel-safe.
    pub async fn receive(&self) -> io::Result<ServerReply> {
        loop {
            let mut ready = self.socket.readable().await?;
            let Ok(read) = ready.try_io(|_| self.read()) else { continue };
            if let Some(reply) = read? {
                return Ok(reply);
            }
        }
    }

    /// Reads one frame without blocking. Returns `None` if there is none or it is not a reply.
    pub fn try_receive(&self) -> io::Result<Option<ServerReply>> {
        self.read().or_else(|error| {
            if error.kind() == io::ErrorKind::WouldBlock { Ok(None) } else { Err(error) }
        })
    }

    fn read(&self) -> io::Result<Option<ServerReply>> {
        let mut head = [0; HEAD_BYTES];
        let read = self.socket().read(&mut head)?;
        Ok(reply(self.port, &head[..read]))
    }

    pub(super) const fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn socket(&self) -> &Socket {
        self.socket.get_ref()
    }
}

/// The BPF program that passes only replies.
fn reply_filter(port: u16) -> [SockFilter; 24] {
    let step = SockFilter::new;
    let port = u32::from(port);
    [
        step(LOAD_HALF, 0, 0, 12),
        step(JUMP_IF_EQUAL, 11, 0, 0x86dd),
        step(JUMP_IF_EQUAL, 0, 19, 0x0800),
        // IPv4: the ICMP type and identifier, or the TCP port.
        step(SET_X_TO_IPV4_LENGTH, 0, 0, 14),
        step(LOAD_BYTE, 0, 0, 23),
        step(JUMP_IF_EQUAL, 5, 0, 6),
        step(JUMP_IF_EQUAL, 0, 15, 1),
        step(LOAD_BYTE_AFTER_X, 0, 0, 14),
        step(JUMP_IF_EQUAL, 0, 13, 0),
        step(LOAD_HALF_AFTER_X, 0, 0, 18),
        step(JUMP_IF_EQUAL, 12, 11, port),
        step(LOAD_HALF_AFTER_X, 0, 0, 16),
        step(JUMP_IF_EQUAL, 10, 9, port),
        // IPv6: the same.
        step(LOAD_BYTE, 0, 0, 20),
        step(JUMP_IF_EQUAL, 5, 0, 6),
        step(JUMP_IF_EQUAL, 0, 6, 58),
        step(LOAD_BYTE, 0, 0, 54),
        step(JUMP_IF_EQUAL, 0, 4, 129),
        step(LOAD_HALF, 0, 0, 58),
        step(JUMP_IF_EQUAL, 3, 2, port),
        step(LOAD_HALF, 0, 0, 56),
        step(JUMP_IF_EQUAL, 1, 0, port),
        step(RETURN, 0, 0, 0),
        step(RETURN, 0, 0, u32::MAX),
    ]
}

fn ignore_outgoing(socket: &Socket) -> io::Result<()> {
    let on: libc::c_int = 1;
    let length = libc::socklen_t::try_from(size_of_val(&on)).expect("an int is a few bytes");
    // SAFETY: the pointer refers to an int that outlives the call, and `length` is its size.
    let done = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            IGNORE_OUTGOING,
            std::ptr::from_ref(&on).cast(),
            length,
        )
    };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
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
    fn filter_passes_only_replies() {
        let (sender, receiver) = Socket::pair(Domain::UNIX, Type::DGRAM, None).unwrap();
        receiver.attach_filter(&reply_filter(SOURCE_PORT)).unwrap();
        receiver.set_nonblocking(true).unwrap();
        let passes = |packet: &[u8]| {
            sender.send(&frame(Mac([1; 6]), Mac([2; 6]), packet)).unwrap();
            (&receiver).read(&mut [0; HEAD_BYTES]).is_ok()
        };
        let v4 = || PacketBuilder::ipv4([192, 0, 2, 100], [192, 0, 2, 11], 64);
        let v6 = || PacketBuilder::ipv6([1; 16], [2; 16], 64);
        let both: [fn() -> PacketBuilderStep<IpHeaders>; 2] = [v4, v6];
        for (port, expected) in [(SOURCE_PORT, true), (80, false)] {
            for ip in both {
                let mut packet = Vec::new();
                ip().tcp(80, port, 5, 100).syn().ack(8).write(&mut packet, &[]).unwrap();
                assert_eq!(passes(&packet), expected, "tcp to {port}");
                let mut packet = Vec::new();
                ip().udp(80, port).write(&mut packet, &[0; 20]).unwrap();
                assert!(!passes(&packet), "udp to {port}");
            }
            let mut of_v4 = Vec::new();
            let mut of_v6 = Vec::new();
            v4().icmpv4_echo_reply(port, 0).write(&mut of_v4, &[0; 4]).unwrap();
            v6().icmpv6_echo_reply(port, 0).write(&mut of_v6, &[0; 4]).unwrap();
            assert_eq!(
                [passes(&of_v4), passes(&of_v6)],
                [expected; 2],
                "echo with identifier {port}"
            );
        }
        let mut request = Vec::new();
        v4().icmpv4_echo_request(SOURCE_PORT, 0).write(&mut request, &[0; 4]).unwrap();
        assert!(!passes(&request));
    }
}
