//! Raw VRRP sockets on one interface: a listener, and a sender per source address.

use crate::vrrp::{MULTICAST_V4, MULTICAST_V6, PROTOCOL};
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_kernel::{bpf::RETURN, io::address::interface_index};
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, SockAddr, SockFilter, Socket, Type};
use std::{
    io::{self, Read},
    mem,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6},
    os::fd::{AsRawFd, RawFd},
    sync::{Arc, OnceLock},
    task::Context,
    thread,
    time::Duration,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::Notify,
};

/// Fits a message with 255 IPv6 addresses, or an IPv4 message with a 60-byte header.
const MAX_PACKET_BYTES: usize = 4200;
/// DSCP CS6 (network control), as other routers use.
const TRAFFIC_CLASS: u32 = 0xc0;
/// Lets receivers verify that the packet was not routed (RFC 9568 §5.1.1.3).
const HOP_LIMIT: u32 = 255;
/// Stack of the short-lived join and close threads.
const STACK_BYTES: usize = 256 << 10;
/// Retry interval after a failed multicast join.
const JOIN_RETRY: Duration = Duration::from_secs(1);

/// A received packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct RawPacket {
    pub source: IpAddr,
    pub destination: IpAddr,
    /// TTL in IPv4.
    pub hop_limit: u8,
    pub payload: Vec<u8>,
}

/// A socket in a multicast group. Joining and leaving take `rtnl_lock` (`ip_mc_drop_socket` in
/// net/ipv4/igmp.c), so both run on their own threads.
#[derive(Debug)]
struct MulticastSocket(Option<Socket>);

impl MulticastSocket {
    fn socket(&self) -> &Socket {
        self.0.as_ref().expect("taken only on drop")
    }
}

impl AsRawFd for MulticastSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.socket().as_raw_fd()
    }
}

impl Drop for MulticastSocket {
    fn drop(&mut self) {
        let socket = self.0.take();
        // If no thread can be spawned, the socket is closed here.
        let _ = thread::Builder::new()
            .name("close-vrrp".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || drop(socket));
    }
}

/// Receives the advertisements on an interface.
#[derive(Debug)]
pub(super) struct RawListener {
    socket: AsyncFd<MulticastSocket>,
    is_ipv4: bool,
    /// The result of the multicast join, once known.
    is_member: Arc<OnceLock<bool>>,
    opened: BootInstant,
}

impl RawListener {
    /// `joined` is notified when the multicast join succeeds or fails.
    pub(super) fn open(interface: &str, is_ipv4: bool, joined: Arc<Notify>) -> io::Result<Self> {
        let index = interface_index(interface).map_err(io::Error::other)?;
        let socket = raw_socket(interface, is_ipv4)?;
        if !is_ipv4 {
            socket.set_recv_hoplimit_v6(true)?;
            receive_destination(&socket)?;
        }
        let joining = socket.try_clone()?;
        let interface = interface.to_owned();
        let is_member = Arc::new(OnceLock::new());
        let answer = is_member.clone();
        thread::Builder::new().name("join-vrrp".to_owned()).stack_size(STACK_BYTES).spawn(move || {
            let result = if is_ipv4 {
                joining.join_multicast_v4_n(&MULTICAST_V4, &InterfaceIndexOrAddress::Index(index))
            } else {
                joining.join_multicast_v6(&MULTICAST_V6, index)
            };
            if let Err(error) = &result {
                tracing::error!(
                    interface, %error,
                    "cannot join the VRRP multicast group; this node does not take part in VRRP \
                     on the interface"
                );
            }
            answer.get_or_init(|| result.is_ok());
            joined.notify_one();
        })?;
        // SAFETY: the socket stays open and is not replaced while it is registered.
        let socket = unsafe {
            AsyncFd::register_with_interest(MulticastSocket(Some(socket)), Interest::READABLE)
        }?;
        Ok(Self { socket, is_ipv4, is_member, opened: BootClock.now() })
    }

    /// Returns true if the socket should be reopened.
    pub(super) fn has_failed(&self, now: BootInstant) -> bool {
        self.is_member.get() == Some(&false) && now >= self.opened + JOIN_RETRY
    }

    pub(super) fn has_joined(&self) -> bool {
        self.is_member.get() == Some(&true)
    }

    pub(super) fn is_ready(&self, context: &mut Context<'_>) -> bool {
        self.socket.poll_read_ready(context).is_ready()
    }

    /// Reads the next packet regardless of tokio's readiness, because everything received before a
    /// deadline must count. `None` for a truncated packet.
    pub(super) fn next(&self) -> io::Result<Option<RawPacket>> {
        let socket = self.socket.get_ref().socket();
        let packet = if self.is_ipv4 { receive_v4(socket) } else { receive_v6(socket) };
        if matches!(&packet, Err(error) if error.kind() == io::ErrorKind::WouldBlock) {
            // Clear readiness, so that the next packet wakes the loop.
            let _ = self
                .socket
                .try_io(Interest::READABLE, |_| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
        }
        packet
    }
}

/// Sends from one address of an interface.
#[derive(Debug)]
pub(super) struct RawSender {
    socket: Socket,
    /// The interface index, needed for link-local addresses.
    scope: u32,
}

impl RawSender {
    pub(super) fn open(interface: &str, source: IpAddr) -> io::Result<Self> {
        let scope = interface_index(interface).map_err(io::Error::other)?;
        let socket = raw_socket(interface, source.is_ipv4())?;
        // Drop all incoming packets: BPF_RET with length 0.
        socket.attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)])?;
        match source {
            IpAddr::V4(_) => {
                socket.set_ttl_v4(HOP_LIMIT)?;
                socket.set_multicast_ttl_v4(HOP_LIMIT)?;
                socket.set_multicast_loop_v4(false)?;
                socket.set_tos_v4(TRAFFIC_CLASS)?;
            }
            IpAddr::V6(_) => {
                socket.set_unicast_hops_v6(HOP_LIMIT)?;
                socket.set_multicast_hops_v6(HOP_LIMIT)?;
                socket.set_multicast_loop_v6(false)?;
                socket.set_multicast_if_v6(scope)?;
                socket.set_tclass_v6(TRAFFIC_CLASS)?;
                // The source is tentative for up to 2 s after its link comes up. A Master that
                // could not advertise meanwhile would let a second one arise.
                socket.set_freebind_v6(true)?;
            }
        }
        socket.bind(&on_link(source, scope))?;
        Ok(Self { socket, scope })
    }

    /// Treats a full queue as a lost packet.
    pub(super) fn send(&self, message: &[u8], to: IpAddr) -> io::Result<()> {
        match self.socket.send_to(message, &on_link(to, self.scope)) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

fn on_link(address: IpAddr, scope: u32) -> SockAddr {
    match address {
        IpAddr::V4(address) => SocketAddr::new(address.into(), 0).into(),
        IpAddr::V6(address) => SocketAddrV6::new(address, 0, 0, scope).into(),
    }
}

/// Opens a raw socket bound to the interface.
fn raw_socket(interface: &str, is_ipv4: bool) -> io::Result<Socket> {
    let domain = if is_ipv4 { Domain::IPV4 } else { Domain::IPV6 };
    let socket = Socket::new(
        domain,
        Type::RAW.nonblocking().cloexec(),
        Some(Protocol::from(i32::from(PROTOCOL))),
    )?;
    socket.bind_device(Some(interface.as_bytes()))?;
    Ok(socket)
}

/// IPv4 raw sockets include the IP header (raw(7)).
fn receive_v4(mut socket: &Socket) -> io::Result<Option<RawPacket>> {
    let mut bytes = [0; MAX_PACKET_BYTES];
    let read = socket.read(&mut bytes)?;
    Ok(parse_ipv4(&bytes[..read]))
}

/// Parses an IPv4 packet (RFC 791 §3.1). `None` if the header is truncated.
fn parse_ipv4(bytes: &[u8]) -> Option<RawPacket> {
    let header = bytes.first_chunk::<20>()?;
    let address = |at: usize| {
        IpAddr::from(Ipv4Addr::new(header[at], header[at + 1], header[at + 2], header[at + 3]))
    };
    let payload = bytes.get(usize::from(header[0] & 0x0f) * 4..)?.to_vec();
    Some(RawPacket { source: address(12), destination: address(16), hop_limit: header[8], payload })
}

/// Enables `IPV6_RECVPKTINFO`, which reports each packet's destination (ipv6(7)).
fn receive_destination(socket: &Socket) -> io::Result<()> {
    let on: libc::c_int = 1;
    let length = libc::socklen_t::try_from(size_of_val(&on)).expect("an int has four bytes");
    // SAFETY: the pointer is to a live local of that length, which the call only reads.
    match unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IPV6,
            libc::IPV6_RECVPKTINFO,
            (&raw const on).cast(),
            length,
        )
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// IPv6 header fields arrive as control messages.
fn receive_v6(socket: &Socket) -> io::Result<Option<RawPacket>> {
    let mut bytes = [0_u8; MAX_PACKET_BYTES];
    // Aligned for `cmsghdr`, with room to spare.
    let mut control = [0_u64; 32];
    let mut part = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
    // SAFETY: both contain only integers and pointers, so all zeros is valid.
    let (mut from, mut message) =
        unsafe { (mem::zeroed::<libc::sockaddr_in6>(), mem::zeroed::<libc::msghdr>()) };
    message.msg_name = (&raw mut from).cast();
    message.msg_namelen =
        libc::socklen_t::try_from(size_of_val(&from)).expect("a sockaddr_in6 has 28 bytes");
    message.msg_iov = &raw mut part;
    message.msg_iovlen = 1;
    message.msg_control = control.as_mut_ptr().cast();
    message.msg_controllen = size_of_val(&control);
    // SAFETY: all pointers in `message` are to live locals of the stated lengths.
    let read = unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut message, 0) };
    let read = usize::try_from(read).map_err(|_| io::Error::last_os_error())?;
    let mut destination = None;
    let mut hop_limit = None;
    // SAFETY: the kernel wrote whole headers into `control`, and the cmsg(3) macros stay within
    // them.
    unsafe {
        let mut next = libc::CMSG_FIRSTHDR(&raw const message);
        while let Some(header) = next.as_ref() {
            let data = libc::CMSG_DATA(header);
            if (header.cmsg_level, header.cmsg_type) == (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) {
                destination = Some(Ipv6Addr::from(
                    data.cast::<libc::in6_pktinfo>().read_unaligned().ipi6_addr.s6_addr,
                ));
            } else if (header.cmsg_level, header.cmsg_type)
                == (libc::IPPROTO_IPV6, libc::IPV6_HOPLIMIT)
            {
                hop_limit = u8::try_from(data.cast::<libc::c_int>().read_unaligned()).ok();
            }
            next = libc::CMSG_NXTHDR(&raw const message, header);
        }
    }
    let source = Ipv6Addr::from(from.sin6_addr.s6_addr).into();
    let of = |(destination, hop_limit): (Ipv6Addr, u8)| RawPacket {
        source,
        destination: destination.into(),
        hop_limit,
        payload: bytes[..read].to_vec(),
    };
    Ok(destination.zip(hop_limit).map(of))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_header_with_options_is_parsed() {
        let mut bytes = vec![
            0x46, 0xc0, 0, 36, 0, 0, 0, 0, 255, 112, 0, 0, 10, 0, 0, 12, 224, 0, 0, 18, 0x94, 4, 0,
            0,
        ];
        bytes.extend([0x31, 51]);
        let source = "10.0.0.12".parse().unwrap();
        let destination = "224.0.0.18".parse().unwrap();
        assert_eq!(
            parse_ipv4(&bytes),
            Some(RawPacket { source, destination, hop_limit: 255, payload: vec![0x31, 51] })
        );
        assert_eq!(parse_ipv4(&bytes[..19]), None);
        assert_eq!(parse_ipv4(&bytes[..23]), None, "truncated options");
    }
}
