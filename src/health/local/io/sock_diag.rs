//! Checks whether a local process listens on a TCP or UDP address, with one sock_diag(7) lookup.

use lvs_base::io::local_users::is_system_account;
use lvs_kernel::io::tcp_sockets::ListenerLookup;
use lvs_model::check::steps::Transport;
use std::{io, net::SocketAddr};

const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// A sock_diag netlink socket.
pub struct SockDiag(ListenerLookup);

impl SockDiag {
    /// Opens a socket in the network namespace of the calling thread.
    ///
    /// # Errors
    /// The kernel has no sock_diag, or there are no descriptors left.
    pub fn open() -> io::Result<Self> {
        ListenerLookup::open().map(Self)
    }

    /// Returns true if a socket listens on this address or on the wildcard address, and
    /// `None` if any user could have opened that socket.
    ///
    /// # Errors
    /// The netlink request failed.
    pub fn is_listening(
        &self,
        transport: Transport,
        local: SocketAddr,
    ) -> io::Result<Option<bool>> {
        let Some(uid) = self.0.owner(transport, local)? else { return Ok(Some(false)) };
        let is_privileged = local.port() < FIRST_UNPRIVILEGED_PORT;
        Ok((is_privileged || is_system_account(uid)).then_some(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::io::test_support::wait_until;
    use std::net::{TcpListener, UdpSocket};

    /// `socket` must be bound to `local`.
    async fn assert_found_until_closed<S>(transport: Transport, local: SocketAddr, socket: S) {
        let listeners = SockDiag::open().unwrap();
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
