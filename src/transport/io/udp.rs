//! UDP sockets that never fragment datagrams.

use rustix::net::sockopt::{
    Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery, set_ip_mtu_discover, set_ipv6_mtu_discover,
};
use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

/// Binds a non-blocking socket that sets the don't-fragment bit.
///
/// Sending fails with `EMSGSIZE` if the interface MTU is too small. ICMP "fragmentation needed" is
/// ignored because it is easily forged, and `MAX_DATAGRAM_BYTES` already fits the minimum MTU.
pub fn bind(listen: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(listen)?;
    socket.set_nonblocking(true)?;
    if listen.is_ipv4() {
        set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::PROBE)?;
    } else {
        set_ipv6_mtu_discover(&socket, Ipv6PathMtuDiscovery::PROBE)?;
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::sockopt::{ip_mtu_discover, ipv6_mtu_discover};

    #[test]
    fn fragmentation_is_off_for_ipv4() {
        let four = bind(([127, 0, 0, 1], 0).into()).unwrap();
        assert_eq!(ip_mtu_discover(&four).unwrap(), Ipv4PathMtuDiscovery::PROBE);
    }

    #[test]
    #[ignore = "needs IPv6"]
    fn fragmentation_is_off_for_ipv6() {
        let six = bind("[::1]:0".parse().unwrap()).unwrap();
        assert_eq!(ipv6_mtu_discover(&six).unwrap(), Ipv6PathMtuDiscovery::PROBE);
    }
}
