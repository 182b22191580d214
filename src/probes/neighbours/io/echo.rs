//! Sends an ICMP echo request from a local address and waits for the reply (RFC 792, RFC 4443).

use lvs_health::ping::{is_reply, request};
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::{
    io::{self, Read},
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::unix::AsyncFd,
    time::{Instant, timeout_at},
};

/// A gateway on the LAN replies within a few milliseconds, but a busy one forwards first.
const TIMEOUT: Duration = Duration::from_millis(250);

/// Returns true if `gateway` replies to a request sent on `interface` from `source`, or from the
/// kernel's choice of address. The reply goes to the MAC that the gateway has cached for the
/// source.
pub async fn ping(interface: &str, source: Option<IpAddr>, gateway: IpAddr) -> io::Result<bool> {
    let (domain, protocol) = match gateway {
        IpAddr::V4(_) => (Domain::IPV4, Protocol::ICMPV4),
        IpAddr::V6(_) => (Domain::IPV6, Protocol::ICMPV6),
    };
    let socket = Socket::new(domain, Type::RAW.nonblocking().cloexec(), Some(protocol))?;
    // This also gives a link-local gateway its scope.
    socket.bind_device(Some(interface.as_bytes()))?;
    if let Some(source) = source {
        // The kernel rejects a non-local address, so nothing is sent from a released VIP.
        socket.bind(&address(source))?;
    }
    socket.connect(&address(gateway))?;
    let request = request(gateway, rand::random());
    // SAFETY: the socket stays open, and is not replaced, while it is registered.
    let socket = unsafe { AsyncFd::register(socket) }?;
    socket.get_ref().send(&request)?;
    let deadline = Instant::now() + TIMEOUT;
    // Cancel-safe: unread packets stay in the socket.
    while let Ok(ready) = timeout_at(deadline, socket.readable()).await {
        let mut ready = ready?;
        let mut packet = [0; 128];
        if let Ok(read) = ready.try_io(|socket| socket.get_ref().read(&mut packet))
            && is_reply(gateway, &packet[..read?], &request)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn address(of: IpAddr) -> SockAddr {
    SocketAddr::new(of, 0).into()
}
