//! Loopback addresses for tests that bind them later.

use std::{
    net::{SocketAddr, TcpListener, UdpSocket},
    sync::{
        LazyLock,
        atomic::{AtomicU16, Ordering},
    },
};

/// Holds one port for both transports, so that the kernel gives it neither to a wildcard socket nor
/// to another test process.
static RESERVED: LazyLock<(TcpListener, UdpSocket)> = LazyLock::new(|| {
    let reserve = |_| {
        let listener = TcpListener::bind("127.4.0.0:0").ok()?;
        let socket = UdpSocket::bind(listener.local_addr().ok()?).ok()?;
        Some((listener, socket))
    };
    (0..100).find_map(reserve).expect("a loopback port is free for both TCP and UDP")
});

/// Returns the reserved port on a new IP address. No other test takes it, even while it is closed.
pub fn free_addr() -> SocketAddr {
    static GIVEN: AtomicU16 = AtomicU16::new(1);
    let [third, fourth] = GIVEN.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let port = RESERVED.0.local_addr().expect("the listener is bound").port();
    ([127, 4, third, fourth], port).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_free_but_not_for_wildcard_sockets() {
        let addresses = [free_addr(), free_addr()];
        let wildcard = ("0.0.0.0", addresses[0].port());
        assert!(TcpListener::bind(wildcard).is_err() && UdpSocket::bind(wildcard).is_err());
        let _listeners = addresses.map(|address| TcpListener::bind(address).unwrap());
        let _sockets = addresses.map(|address| UdpSocket::bind(address).unwrap());
    }
}
