//! Packet sockets for ARP and neighbour discovery (packet(7)).

use crate::{
    addresses::io::address::interface_index,
    bpf::{INTERFACE_INDEX, JUMP_IF_EQUAL, LOAD_BYTE, LOAD_WORD, PACKET_TYPE, RETURN},
};
use lvs_model::Mac;
use socket2::{Domain, SockAddr, SockFilter, Socket, Type};
use std::{
    io, mem,
    ops::Deref,
    os::fd::{AsRawFd, RawFd},
    thread,
};

/// The EtherType of ARP.
pub const ETH_P_ARP: u16 = 0x0806;
/// The EtherType of IPv6.
pub const ETH_P_IPV6: u16 = 0x86dd;

/// Stack size of the thread that closes a socket.
const STACK_BYTES: usize = 64 << 10;

/// A packet socket that is closed on a separate thread. Closing waits for an RCU grace period,
/// often 15 ms (`packet_release` in net/packet/af_packet.c).
#[derive(Debug)]
pub struct PacketSocket(Option<Socket>);

impl PacketSocket {
    /// Opens a socket that receives nothing until it is bound to a protocol.
    pub fn open() -> io::Result<Self> {
        Socket::new(Domain::PACKET, Type::RAW.nonblocking().cloexec(), None)
            .map(|socket| Self(Some(socket)))
    }

    /// Like [`Self::open`], for packets without their link-layer header.
    pub(super) fn open_cooked() -> io::Result<Self> {
        Socket::new(Domain::PACKET, Type::DGRAM.nonblocking().cloexec(), None)
            .map(|socket| Self(Some(socket)))
    }

    /// Closes the socket on tokio's blocking pool. That is cheaper than a new thread, for a caller
    /// that closes sockets all the time.
    pub fn close_on_pool(mut self) {
        let socket = self.0.take();
        tokio::task::spawn_blocking(move || drop(socket));
    }
}

impl Deref for PacketSocket {
    type Target = Socket;

    fn deref(&self) -> &Socket {
        self.0.as_ref().expect("present until dropped")
    }
}

impl AsRawFd for PacketSocket {
    fn as_raw_fd(&self) -> RawFd {
        (**self).as_raw_fd()
    }
}

impl Drop for PacketSocket {
    fn drop(&mut self) {
        let Some(socket) = self.0.take() else { return };
        // If spawning fails, the closure is dropped and the socket closes here.
        let _ = thread::Builder::new()
            .name("close-packets".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || drop(socket));
    }
}

/// Returns an ARP socket on `interface`, the address to send to, and the interface's MAC address.
pub fn arp_socket(interface: &str) -> io::Result<(PacketSocket, SockAddr, Mac)> {
    let index = interface_index(interface).map_err(io::Error::other)?;
    // Set the protocol only when binding, so that no frame from another interface arrives first.
    let socket = PacketSocket::open()?;
    filter_own_network(&socket, index, [SockFilter::new(RETURN, 0, 0, u32::MAX)])?;
    let arp = link_address(index, ETH_P_ARP)?;
    socket.bind(&arp)?;
    let mac = hardware_address(&socket)?;
    Ok((socket, arp, mac))
}

/// Like [`arp_socket`], for neighbour discovery. Receives only ICMPv6 with a hop limit of 255 (RFC
/// 4861 §7.1), and echo replies.
pub fn neighbour_socket(interface: &str) -> io::Result<(PacketSocket, SockAddr, Mac)> {
    let index = interface_index(interface).map_err(io::Error::other)?;
    let socket = PacketSocket::open()?;
    let discovery = [
        SockFilter::new(LOAD_BYTE, 0, 0, 20),
        SockFilter::new(JUMP_IF_EQUAL, 0, 4, 58),
        SockFilter::new(LOAD_BYTE, 0, 0, 21),
        SockFilter::new(JUMP_IF_EQUAL, 3, 0, 255),
        SockFilter::new(LOAD_BYTE, 0, 0, 54),
        SockFilter::new(JUMP_IF_EQUAL, 1, 0, 129),
        SockFilter::new(RETURN, 0, 0, 0),
        SockFilter::new(RETURN, 0, 0, u32::MAX),
    ];
    filter_own_network(&socket, index, discovery)?;
    let ipv6 = link_address(index, ETH_P_IPV6)?;
    socket.bind(&ipv6)?;
    let mac = hardware_address(&socket)?;
    Ok((socket, ipv6, mac))
}

/// Attaches `filter` behind one that drops the frames of other VLANs. A socket on a trunk gets them
/// with the index of their VLAN's interface, or as frames for another host if there is none
/// (`__netif_receive_skb_core` in net/core/dev.c).
fn filter_own_network(
    socket: &Socket,
    index: u32,
    filter: impl IntoIterator<Item = SockFilter>,
) -> io::Result<()> {
    let mut program = vec![
        SockFilter::new(LOAD_WORD, 0, 0, INTERFACE_INDEX),
        SockFilter::new(JUMP_IF_EQUAL, 0, 2, index),
        SockFilter::new(LOAD_WORD, 0, 0, PACKET_TYPE),
        SockFilter::new(JUMP_IF_EQUAL, 0, 1, libc::PACKET_OTHERHOST.into()),
        SockFilter::new(RETURN, 0, 0, 0),
    ];
    program.extend(filter);
    socket.attach_filter(&program)
}

/// The `sockaddr_ll` of an interface.
pub fn link_address(index: u32, protocol: u16) -> io::Result<SockAddr> {
    let index = i32::try_from(index).map_err(io::Error::other)?;
    // SAFETY: all zeros is a valid `sockaddr_ll`. It fits the storage, and `length` is set to its
    // size.
    let ((), address) = unsafe {
        SockAddr::try_init(|storage, length| {
            let mut link: libc::sockaddr_ll = mem::zeroed();
            link.sll_family =
                u16::try_from(libc::AF_PACKET).expect("an address family has 16 bits");
            link.sll_protocol = protocol.to_be();
            link.sll_ifindex = index;
            storage.cast::<libc::sockaddr_ll>().write(link);
            *length =
                u32::try_from(size_of::<libc::sockaddr_ll>()).expect("sockaddr_ll is 20 bytes");
            Ok(())
        })?
    };
    Ok(address)
}

/// A bound packet socket's own address holds the interface's hardware address (packet(7)).
pub fn hardware_address(socket: &Socket) -> io::Result<Mac> {
    let address = socket.local_addr()?;
    if i32::from(address.family()) != libc::AF_PACKET {
        return Err(io::ErrorKind::InvalidData.into());
    }
    // SAFETY: the family is AF_PACKET, and the storage is large and aligned enough for any address.
    let link = unsafe { address.as_ptr().cast::<libc::sockaddr_ll>().read() };
    match link.sll_halen {
        6 => Ok(Mac(*link.sll_addr.first_chunk().expect("sll_addr has 8 bytes"))),
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, "the interface has no MAC address")),
    }
}
