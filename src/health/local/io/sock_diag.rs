//! Checks whether a local process listens on a TCP or UDP address, with one sock_diag(7) lookup.

use libc::NETLINK_SOCK_DIAG;
use lvs_base::io::local_users::is_system_account;
use lvs_model::check::steps::Transport;
use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::{
    SockDiagMessage,
    constants::{AF_INET, AF_INET6, IPPROTO_TCP, IPPROTO_UDP},
    inet::{ExtensionFlags, InetRequest, SocketId, StateFlags},
};
use netlink_sys::{Socket, SocketAddr as NetlinkAddr};
use std::{io, net::SocketAddr};

/// A response with the default attributes is a few hundred bytes.
const RESPONSE_BYTES: usize = 4096;
/// Matches any socket at the given addresses (`INET_DIAG_NOCOOKIE`).
const NO_COOKIE: [u8; 8] = [0xff; 8];
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// A sock_diag netlink socket.
pub struct SockDiag {
    socket: Socket,
    sequence: u32,
}

impl SockDiag {
    /// Opens a socket in the network namespace of the calling thread.
    ///
    /// # Errors
    /// The kernel has no sock_diag, or there are no descriptors left.
    pub fn open() -> io::Result<Self> {
        Ok(Self { socket: connect()?, sequence: 0 })
    }

    /// Returns true if a socket listens on this address or on the wildcard address, and
    /// `None` if any user could have opened that socket.
    ///
    /// # Errors
    /// The netlink request failed.
    pub fn is_listening(
        &mut self,
        transport: Transport,
        local: SocketAddr,
    ) -> io::Result<Option<bool>> {
        self.sequence = self.sequence.wrapping_add(1);
        self.socket.send(&request(transport, local, self.sequence), 0)?;
        let mut response = [0; RESPONSE_BYTES];
        loop {
            let length = self.socket.recv(&mut response, 0)?;
            let message = NetlinkMessage::<SockDiagMessage>::deserialize(&response[..length])
                .map_err(io::Error::other)?;
            // A leftover response to an earlier request.
            if message.header.sequence_number != self.sequence {
                continue;
            }
            return match message.payload {
                NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => {
                    let is_privileged = local.port() < FIRST_UNPRIVILEGED_PORT;
                    Ok((is_privileged || is_system_account(found.header.uid)).then_some(true))
                }
                NetlinkPayload::Error(error) => match error.to_io() {
                    error if error.raw_os_error() == Some(libc::ENOENT) => Ok(Some(false)),
                    error => Err(error),
                },
                _ => Err(io::Error::other("unexpected netlink message")),
            };
        }
    }
}

fn connect() -> io::Result<Socket> {
    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.bind_auto()?;
    socket.connect(&NetlinkAddr::new(0, 0))?;
    // The kernel responds during the `send` call.
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn request(transport: Transport, local: SocketAddr, sequence: u32) -> Vec<u8> {
    let (family, id) = if local.is_ipv4() {
        (AF_INET, SocketId::new_v4())
    } else {
        (AF_INET6, SocketId::new_v6())
    };
    let port = local.port();
    let address = local.ip();
    let (protocol, states, socket_id) = match transport {
        Transport::Tcp => (
            IPPROTO_TCP,
            StateFlags::LISTEN,
            SocketId { source_port: port, source_address: address, cookie: NO_COOKIE, ..id },
        ),
        // For UDP the local address goes in the destination fields (`udp_dump_one` in
        // net/ipv4/udp_diag.c). The empty source excludes connected sockets.
        Transport::Udp => (
            IPPROTO_UDP,
            StateFlags::CLOSE,
            SocketId {
                destination_port: port,
                destination_address: address,
                cookie: NO_COOKIE,
                ..id
            },
        ),
    };
    let inet_request =
        InetRequest { family, protocol, extensions: ExtensionFlags::empty(), states, socket_id };
    encode(inet_request, NLM_F_REQUEST, sequence)
}

fn encode(inet_request: InetRequest, flags: u16, sequence: u32) -> Vec<u8> {
    let mut header = NetlinkHeader::default();
    header.flags = flags;
    header.sequence_number = sequence;
    let mut message =
        NetlinkMessage::new(header, SockDiagMessage::InetRequest(inet_request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::io::test_support::wait_until;
    use std::net::{TcpListener, UdpSocket};

    /// `socket` must be bound to `local`.
    async fn assert_found_until_closed<S>(transport: Transport, local: SocketAddr, socket: S) {
        let mut listeners = SockDiag::open().unwrap();
        // An address that no other test uses.
        let queried = if local.ip().is_unspecified() {
            SocketAddr::new([127, 3, 2, 2].into(), local.port())
        } else {
            local
        };
        assert_eq!(
            listeners.is_listening(transport, queried).unwrap(),
            Some(true),
            "{transport} {local}"
        );
        drop(socket);
        // A child of another test may have inherited the socket for a moment.
        let is_closed = || listeners.is_listening(transport, queried).unwrap() == Some(false);
        wait_until(&format!("{transport} {local} to close"), is_closed).await;
    }

    async fn assert_both_transports_are_found(local: &str) {
        let listener = TcpListener::bind(local).unwrap();
        assert_found_until_closed(Transport::Tcp, listener.local_addr().unwrap(), listener).await;
        let socket = UdpSocket::bind(local).unwrap();
        assert_found_until_closed(Transport::Udp, socket.local_addr().unwrap(), socket).await;
    }

    #[tokio::test]
    async fn listener_is_found_until_closed() {
        assert_both_transports_are_found("127.3.2.2:0").await;
        assert_both_transports_are_found("0.0.0.0:0").await;
    }

    #[tokio::test]
    #[ignore = "needs IPv6"]
    async fn ipv6_listener_is_found_until_closed() {
        assert_both_transports_are_found("[::1]:0").await;
        assert_both_transports_are_found("[::]:0").await;
    }

    #[test]
    fn connected_udp_socket_is_no_listener() {
        let socket = UdpSocket::bind("127.3.2.2:0").unwrap();
        socket.connect("127.0.0.1:9").unwrap();
        let local = socket.local_addr().unwrap();
        let found = SockDiag::open().unwrap().is_listening(Transport::Udp, local);
        assert_eq!(found.unwrap(), Some(false));
    }

    #[test]
    #[ignore = "needs root"]
    fn users_listener_proves_nothing() {
        let listener = TcpListener::bind("127.3.2.2:0").unwrap();
        let local = listener.local_addr().unwrap();
        for (uid, expected) in [(105, Some(true)), (4000, None)] {
            std::os::unix::fs::fchown(&listener, Some(uid), None).unwrap();
            let found = SockDiag::open().unwrap().is_listening(Transport::Tcp, local);
            assert_eq!(found.unwrap(), expected);
        }
    }
}
