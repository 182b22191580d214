//! Finds the hosts that answer for an address, by ARP or neighbour discovery.

use crate::guard::{arp, nd};
use lvs_dataplane::kernel::io::{PacketSocket, arp_socket, neighbour_socket, own_ipv6_addresses};
use lvs_model::Mac;
use socket2::SockAddr;
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};
use tokio::{
    io::unix::AsyncFd,
    time::{Instant, timeout_at},
};

/// Attempts per unanswered address, since frames can be lost.
const ROUNDS: u32 = 3;
/// Wait per attempt. A host on the same LAN responds within a millisecond or two.
const ROUND: Duration = Duration::from_millis(150);
/// Limit on frames read, in case of a flood.
const MAX_FRAMES: usize = 4096;

/// Returns the MACs of all hosts on `interface`'s LAN that answer for each address. IPv6 addresses
/// are omitted if the interface has no IPv6 source address. Takes 150 ms, or three times that if an
/// address is unanswered.
///
/// The queries cannot poison caches: IPv4 ones have no sender address, and IPv6 ones use the
/// interface's own.
pub async fn resolve_owners(
    interface: &str,
    addresses: &BTreeSet<IpAddr>,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    let (mut v4, mut v6) = (BTreeSet::new(), BTreeSet::new());
    for address in addresses {
        match address {
            IpAddr::V4(address) => drop(v4.insert(*address)),
            IpAddr::V6(address) => drop(v6.insert(*address)),
        }
    }
    let (mut found, of_ipv6) =
        tokio::try_join!(by_arp(interface, &v4), by_neighbour_discovery(interface, &v6))?;
    found.extend(of_ipv6);
    Ok(found)
}

async fn by_arp(
    interface: &str,
    addresses: &BTreeSet<Ipv4Addr>,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    if addresses.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (socket, arp, mac) = arp_socket(interface)?;
    query_all(
        socket,
        (&arp, mac),
        addresses,
        |address| arp::query(mac, address).to_vec(),
        arp::sender,
    )
    .await
}

async fn by_neighbour_discovery(
    interface: &str,
    addresses: &BTreeSet<Ipv6Addr>,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    if addresses.is_empty() {
        return Ok(BTreeMap::new());
    }
    // The link-local address sorts last.
    let Some(own) = own_ipv6_addresses(interface)?.pop_last() else { return Ok(BTreeMap::new()) };
    let (socket, to, mac) = neighbour_socket(interface)?;
    query_all(
        socket,
        (&to, mac),
        addresses,
        |address| nd::query(mac, own, address).to_vec(),
        nd::sender,
    )
    .await
}

async fn query_all<A: Ord + Copy + Into<IpAddr>>(
    socket: PacketSocket,
    (to, mac): (&SockAddr, Mac),
    addresses: &BTreeSet<A>,
    query: impl Fn(A) -> Vec<u8>,
    sender: impl Fn(&[u8]) -> Option<(A, Mac)>,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    // SAFETY: the socket stays open and is not replaced while it is registered.
    let socket = unsafe { AsyncFd::register(socket) }?;
    let mut found: BTreeMap<A, BTreeSet<Mac>> =
        addresses.iter().map(|address| (*address, BTreeSet::new())).collect();
    let mut frames = 0;
    for _ in 0..ROUNDS {
        let ends = Instant::now() + ROUND;
        for (address, _) in found.iter().filter(|(_, macs)| macs.is_empty()) {
            // Treat a full queue as a lost frame.
            if let Err(error) = socket.get_ref().send_to(&query(*address), to)
                && error.kind() != io::ErrorKind::WouldBlock
            {
                return Err(error);
            }
        }
        // Wait for the whole round, since several hosts may answer. Cancel-safe: unread frames stay
        // in the socket.
        while frames < MAX_FRAMES
            && let Ok(ready) = timeout_at(ends, socket.readable()).await
        {
            let mut ready = ready?;
            let mut frame = [0; nd::FRAME_BYTES];
            match ready.try_io(|socket| (&**socket.get_ref()).read(&mut frame)) {
                Ok(read) => {
                    frames += 1;
                    if let Some((address, by)) = sender(&frame[..read?])
                        && by != mac
                        && let Some(macs) = found.get_mut(&address)
                    {
                        macs.insert(by);
                    }
                }
                Err(_would_block) => {}
            }
        }
        if frames >= MAX_FRAMES || found.values().all(|macs| !macs.is_empty()) {
            break;
        }
    }
    Ok(found.into_iter().map(|(address, macs)| (address.into(), macs)).collect())
}
