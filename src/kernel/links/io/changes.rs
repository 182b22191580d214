//! Lists interfaces and addresses, and subscribes to their changes over rtnetlink multicast.

mod wire;

use crate::{
    DataPlaneError,
    addresses::{
        error::AddressError,
        io::table::{ALL_INTERFACES, address_dump, interface_index},
    },
    netlink::{
        frame::frames,
        io::{
            dump::Dump,
            exchange::{Exchange, receive},
        },
    },
};
use libc::NETLINK_ROUTE;
use netlink_sys::Socket;
use std::{collections::BTreeSet, io, net::IpAddr};
use tokio::io::{Interest, unix::AsyncFd};

/// The multicast groups: `RTNLGRP_LINK`, `RTNLGRP_IPV4_IFADDR`, `RTNLGRP_IPV6_IFADDR`.
pub(crate) const GROUPS: [u32; 3] = [1, 5, 9];
/// An address or interface event takes about 1 KiB. An overflow forces a new listing.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// Datagrams read per call, so that a host starting a thousand containers cannot starve the caller.
const MAX_DATAGRAMS_PER_READ: usize = 64;

/// Whether an interface can carry traffic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    Up,
    /// Administratively down.
    SetDown,
    /// No cable, or no link partner.
    NoCarrier,
    /// Has a carrier but is not operational, for example not yet authorised (RFC 2863).
    NotOperational,
}

/// An interface or address event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NetworkChange {
    /// An interface was added or changed.
    Link {
        index: u32,
        name: String,
        /// Alternative names (`ip link property`), which the kernel accepts like names.
        alt_names: BTreeSet<String>,
        state: LinkState,
        /// False for interfaces without neighbour resolution, such as dummies and tunnels.
        has_arp: bool,
        /// The Ethernet address, if it has one.
        mac: Option<[u8; 6]>,
    },
    /// An interface was removed.
    LinkGone { index: u32 },
    /// An address was added, changed or removed.
    Address {
        /// The interface index.
        index: u32,
        address: IpAddr,
        /// Prefix length in bits.
        prefix: u8,
        gone: bool,
    },
}

/// The result of draining the socket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrainedChanges {
    /// All pending events.
    All(Vec<NetworkChange>),
    /// Some of the pending events. [`LinkEvents::readable`] returns immediately.
    Partial(Vec<NetworkChange>),
    /// Events were lost or could not be parsed. The caller must list again.
    Lost,
}

/// A subscription to interface and address events.
#[derive(Debug)]
pub struct LinkEvents {
    socket: AsyncFd<Socket>,
    /// The last read left events in the socket.
    pending: bool,
}

impl LinkEvents {
    /// Subscribes in the calling thread's network namespace, on the current runtime.
    pub fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        for group in GROUPS {
            socket.add_membership(group)?;
        }
        // Exceeding rmem_max needs CAP_NET_ADMIN. Without it an overflow forces a new listing.
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&socket, RECEIVE_BUFFER_BYTES).ok();
        // SAFETY: a `Socket` keeps its descriptor open, and the same, for as long as it lives.
        let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?;
        Ok(Self { socket, pending: false })
    }

    /// Waits for events. Cancel-safe. The caller must then drain the socket: readiness is not
    /// signalled again until more events arrive.
    pub async fn readable(&self) -> io::Result<()> {
        if !self.pending {
            // Clear before draining, so that an event after the last read signals readiness again.
            self.socket.readable().await?.clear_ready();
        }
        Ok(())
    }

    /// Returns true if the last read left events in the socket.
    pub fn has_pending(&self) -> bool {
        self.pending
    }

    /// Reads pending events without blocking.
    ///
    /// The kernel sends an event before it acknowledges the request that caused it, so the caller's
    /// own changes are included.
    pub fn take(&mut self) -> DrainedChanges {
        self.pending = false;
        let mut changes = Vec::new();
        for _ in 0..MAX_DATAGRAMS_PER_READ {
            match receive(self.socket.get_ref()) {
                Ok(datagram) => match read(&datagram, &mut changes) {
                    Ok(()) => (),
                    Err(_) => return DrainedChanges::Lost,
                },
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return DrainedChanges::All(changes);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
                // ENOBUFS, mostly.
                Err(_) => return DrainedChanges::Lost,
            }
        }
        self.pending = true;
        DrainedChanges::Partial(changes)
    }
}

/// Lists all interfaces, then all addresses. May block on the kernel's `rtnl_lock`. Apply the
/// events that [`LinkEvents`] received meanwhile on top of the result.
pub fn list() -> Result<Vec<NetworkChange>, DataPlaneError> {
    let failed =
        |source| DataPlaneError::Netlink { action: "list interfaces and addresses", source };
    let mut changes = list_links(|_| true).map_err(failed)?;
    changes.extend(list_addresses(|_| true).map_err(failed)?);
    Ok(changes)
}

/// Lists the interfaces that `is_kept` accepts. It may be asked more than once about each.
pub fn list_links(is_kept: impl FnMut(&NetworkChange) -> bool) -> io::Result<Vec<NetworkChange>> {
    let dump = Dump::new(NETLINK_ROUTE, wire::RTM_GETLINK, wire::link_request(ALL_INTERFACES));
    // By `ifi_index`.
    select(&dump.identified_by(|link| link.get(4..8)), is_kept)
}

/// Like [`list_links`], for addresses.
pub fn list_addresses(
    is_kept: impl FnMut(&NetworkChange) -> bool,
) -> io::Result<Vec<NetworkChange>> {
    select(&address_dump(None, ALL_INTERFACES), is_kept)
}

fn select(
    dump: &Dump,
    mut is_kept: impl FnMut(&NetworkChange) -> bool,
) -> io::Result<Vec<NetworkChange>> {
    let parsed = dump.collect(|frame| match wire::change(frame) {
        Ok(change) => change.filter(&mut is_kept).map(Ok),
        Err(error) => Some(Err(io::Error::other(error))),
    })?;
    parsed.into_iter().collect()
}

/// Returns whether the interface is up with a carrier, or `None` if it does not exist.
pub fn carrier_of(interface: &str) -> Result<Option<bool>, AddressError> {
    let request = match interface_index(interface) {
        Err(AddressError::NoInterface { .. }) => return Ok(None),
        index => wire::link_request(index?),
    };
    let exchange = Exchange::open(NETLINK_ROUTE).map_err(AddressError::Open)?;
    let link = exchange.request(wire::RTM_GETLINK, &request).map_err(AddressError::Interfaces)?;
    Ok(link.as_deref().map(wire::has_carrier))
}

/// Reads the events of one datagram.
fn read(datagram: &[u8], into: &mut Vec<NetworkChange>) -> Result<(), DataPlaneError> {
    for frame in frames(datagram) {
        into.extend(wire::change(&frame?)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{assert_matches, net::Ipv4Addr};

    #[tokio::test]
    async fn lists_loopback_before_its_address() {
        let listed = list().unwrap();
        let lo = |change: &NetworkChange| matches!(change, NetworkChange::Link { index: 1, name, .. } if name == "lo");
        let home = NetworkChange::Address {
            index: 1,
            address: Ipv4Addr::LOCALHOST.into(),
            prefix: 8,
            gone: false,
        };
        let link = listed.iter().position(lo).unwrap();
        let address = listed.iter().position(|change| *change == home).unwrap();
        assert!(link < address, "{listed:?}");
    }

    #[tokio::test]
    async fn readable_waits_for_an_event() {
        let mut changes = LinkEvents::open().unwrap();
        assert_matches!(changes.take(), DrainedChanges::All(_));
        // Another process may be changing an interface right now.
        while tokio::time::timeout(std::time::Duration::from_millis(20), changes.readable())
            .await
            .is_ok()
        {
            assert_matches!(changes.take(), DrainedChanges::All(_) | DrainedChanges::Partial(_));
        }
    }
}
