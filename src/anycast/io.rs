//! Reads the kernel's tables, and sends datagrams as frames.

use super::{
    daemon::LISTENING,
    datagram::{Datagram, expired},
    proc_sockets,
    sessions::{BGP_PORT, Sockets},
};
use lvs_host::HostFacts;
use lvs_kernel::io::{
    PacketSocket,
    address::{InstalledAddress, interface_index},
    is_own, link_address, read_proc_table, read_tcp_tables, tcp_sockets,
};
use lvs_model::{
    Mac,
    bgp::{PROBE_INTERFACE, SERVING_INTERFACE},
};
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read},
    net::SocketAddr,
    path::Path,
    time::Duration,
};

/// The kernel answers a UDP probe at once, unless it is overloaded.
const EXPIRY_TIME: Duration = Duration::from_millis(100);
/// Older kernels send at most `icmp_msgs_burst` (50) errors at once, and charge up to two for each.
const ICMP_BURST: usize = 24;
const MAX_ICMP_MESSAGES: usize = 1024;

/// The listeners on the BGP port, without the connections.
pub fn read_listeners() -> io::Result<Sockets> {
    let listeners = tcp_sockets::listeners(BGP_PORT)?.iter().map(|socket| socket.uid).collect();
    Ok(Sockets { listeners, ..Sockets::default() })
}

/// All sockets on the BGP port, for a kernel without `tcp_diag`.
pub fn read_sockets_from_proc() -> io::Result<Sockets> {
    let port = format!(":{BGP_PORT:04X} ");
    let table = read_tcp_tables(Path::new("/proc/self"), |line| line.contains(&port))?;
    Ok(proc_sockets::parse(&table))
}

/// The lines of /proc/net/unix that may be listeners. Not every kernel has `unix_diag`.
pub fn read_unix_listeners() -> io::Result<String> {
    read_proc_table("/proc/self/net/unix", |line| line.contains(LISTENING))
}

pub fn own_addresses(host: &HostFacts) -> Vec<InstalledAddress> {
    host.addresses.iter().filter(|address| is_own(address)).cloned().collect()
}

pub fn interface_mac(interface: &str) -> io::Result<Mac> {
    let text = fs::read_to_string(format!("/sys/class/net/{interface}/address"))?;
    text.trim().parse().map_err(io::Error::other)
}

pub fn send_frame(
    socket: &PacketSocket,
    interface: u32,
    datagram: &Datagram,
    (sender, receiver): (Mac, Mac),
) -> io::Result<()> {
    let frame = datagram.frame(sender, receiver).ok_or(io::ErrorKind::InvalidInput)?;
    socket.send_to(&frame, &link_address(interface, 0)?).map(drop)
}

/// Sends datagrams into this director's own network stack, and returns the destinations of those
/// whose hop limit has expired. That happens after the firewall, when IPVS has chosen a server
/// (`decrement_ttl` in net/netfilter/ipvs/ip_vs_xmit.c).
pub async fn expiring(
    socket: &PacketSocket,
    datagrams: &[Datagram],
) -> io::Result<BTreeSet<SocketAddr>> {
    let families: BTreeSet<bool> = datagrams.iter().map(|datagram| datagram.to.is_ipv4()).collect();
    let mut found = BTreeSet::new();
    for is_ipv4 in families {
        let (domain, protocol) = if is_ipv4 {
            (Domain::IPV4, Protocol::ICMPV4)
        } else {
            (Domain::IPV6, Protocol::ICMPV6)
        };
        let icmp = Socket::new(domain, Type::RAW.nonblocking().cloexec(), Some(protocol))?;
        let index = interface_index(PROBE_INTERFACE).map_err(io::Error::other)?;
        let ends = (interface_mac(PROBE_INTERFACE)?, interface_mac(SERVING_INTERFACE)?);
        let of_family: Vec<&Datagram> =
            datagrams.iter().filter(|datagram| datagram.to.is_ipv4() == is_ipv4).collect();
        for batch in of_family.chunks(ICMP_BURST) {
            for datagram in batch {
                send_frame(socket, index, datagram, ends)?;
            }
            tokio::time::sleep(EXPIRY_TIME).await;
            let mut message = [0; 128];
            for _ in 0..MAX_ICMP_MESSAGES {
                let Ok(length) = (&icmp).read(&mut message) else { break };
                found.extend(expired(&message[..length], is_ipv4));
            }
        }
    }
    Ok(found)
}
