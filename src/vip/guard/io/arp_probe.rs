//! Finds the hosts that answer for an address, by ARP or neighbour discovery.

use super::channel::OWN_GUARD;
use crate::guard::{arp, nd, protocol::ArpGrant};
use lvs_kernel::io::{
    PacketSocket, address::interface_index, arp_socket, neighbour_socket, own_ipv6_addresses,
    parent_index,
};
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

/// The kind of the probed addresses. It selects the request for switches that drop sender 0.0.0.0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Targets {
    /// Their holder's guard is asked, since a proxy's reply would look like a conflict.
    Vips,
    /// Some of the VIPs that a change adds, of which this many are IPv4. No guard holds them.
    NewVips(usize),
    /// An ordinary request finds the MAC that the kernel would use.
    Servers,
}

/// Returns the MACs of all hosts on `interface`'s LAN that answer for each address. IPv6 addresses
/// are omitted if the interface has no IPv6 source address. Takes 150 ms, or three times that if an
/// address is unanswered.
///
/// An ARP limit can make it take longer. After `patience` it waits no more for the budget, and omits
/// the addresses that it has not asked for often enough.
///
/// The queries cannot poison caches: their sender is the interface's own address, or none.
pub async fn resolve_owners(
    interface: &str,
    addresses: &BTreeSet<IpAddr>,
    targets: Targets,
    patience: Duration,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    let mut v4 = BTreeSet::new();
    let mut v6 = BTreeSet::new();
    for address in addresses {
        match address {
            IpAddr::V4(address) => drop(v4.insert(*address)),
            IpAddr::V6(address) => drop(v6.insert(*address)),
        }
    }
    let (mut found, of_ipv6) = tokio::try_join!(
        by_arp(interface, &v4, targets, patience),
        by_neighbour_discovery(interface, &v6)
    )?;
    found.extend(of_ipv6);
    Ok(found)
}

async fn by_arp(
    interface: &str,
    addresses: &BTreeSet<Ipv4Addr>,
    targets: Targets,
    patience: Duration,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    if addresses.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (socket, arp, mac) = arp_socket(interface)?;
    let index = parent_index(interface).map_or_else(|| interface_index(interface), Ok);
    let new_vips = match targets {
        Targets::NewVips(count) => count,
        Targets::Vips | Targets::Servers => 0,
    };
    let budget = ArpCharge {
        interface: index.map_err(io::Error::other)?,
        until: Instant::now() + patience,
        new_vips,
    };
    let query = |address, attempt: u32, own| match (targets, attempt, own) {
        (Targets::Vips, 1, Some(sender)) => {
            arp::ArpQuestion { mac, sender, vip: address, is_probe: false }.frame().to_vec()
        }
        (Targets::Servers, 1.., Some(own)) if own != address => {
            arp::request(mac, own, address).to_vec()
        }
        _ => arp::query(mac, address).to_vec(),
    };
    query_all(socket, (&arp, mac), addresses, Some(budget), query, arp::sender).await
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
        None,
        |address, _, _| nd::query(mac, own, address).to_vec(),
        nd::sender,
    )
    .await
}

/// The ARP budget to charge, and the end of the wait for it.
#[derive(Clone, Copy)]
struct ArpCharge {
    interface: u32,
    until: Instant,
    new_vips: usize,
}

async fn grant(budget: Option<ArpCharge>, wanted: usize) -> io::Result<ArpGrant> {
    match budget.zip(OWN_GUARD.get()) {
        Some((budget, guard)) => guard
            .arp_frames(budget.interface, wanted, budget.new_vips)
            .await
            .map_err(io::Error::other),
        None => Ok(ArpGrant { frames: wanted, sender: None }),
    }
}

/// `query` builds the frame for an address from the number of earlier attempts and the sender that
/// the guard suggests.
async fn query_all<A: Ord + Copy + Into<IpAddr>>(
    socket: PacketSocket,
    (to, mac): (&SockAddr, Mac),
    addresses: &BTreeSet<A>,
    budget: Option<ArpCharge>,
    query: impl Fn(A, u32, Option<Ipv4Addr>) -> Vec<u8>,
    sender: impl Fn(&[u8]) -> Option<(A, Mac)>,
) -> io::Result<BTreeMap<IpAddr, BTreeSet<Mac>>> {
    // SAFETY: the socket stays open and is not replaced while it is registered.
    let socket = unsafe { AsyncFd::register(socket) }?;
    let mut found: BTreeMap<A, BTreeSet<Mac>> =
        addresses.iter().map(|address| (*address, BTreeSet::new())).collect();
    let mut frames = 0;
    let mut pending: BTreeMap<A, u32> = addresses.iter().map(|address| (*address, 0)).collect();
    while !pending.is_empty() && frames < MAX_FRAMES {
        let granted = grant(budget, pending.len()).await?;
        let gives_up = granted.frames < pending.len()
            && budget.is_some_and(|budget| Instant::now() >= budget.until);
        let ends = Instant::now() + ROUND;
        // An owner usually answers the first query, so those precede all repeats.
        let mut turns: Vec<_> = pending.iter_mut().collect();
        turns.sort_by_key(|(_, attempts)| **attempts);
        for (address, attempts) in turns.into_iter().take(granted.frames) {
            let frame = query(*address, *attempts, granted.sender);
            *attempts += 1;
            // Treat a full queue as a lost frame.
            if let Err(error) = socket.get_ref().send_to(&frame, to)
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
        // An announcement shows one owner, but only a query shows all.
        pending.retain(|address, attempts| {
            *attempts == 0 || (*attempts < ROUNDS && found[address].is_empty())
        });
        if gives_up {
            break;
        }
    }
    found.retain(|address, _| !pending.contains_key(address));
    Ok(found.into_iter().map(|(address, macs)| (address.into(), macs)).collect())
}
