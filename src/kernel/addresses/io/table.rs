//! Lists the kernel's addresses, and keeps only those that the caller selects.

use crate::{
    Family, Sample,
    addresses::{error::AddressError, installed::InstalledAddress},
    netlink::{
        frame::u16_at,
        io::{dump::Dump, exchange::is_gone},
    },
};
use libc::NETLINK_ROUTE;
use netlink_packet_core::Parseable;
use rtnetlink::packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv6Addr},
    os::unix::net::UnixDatagram,
};

/// The kernel's value for an infinite lifetime.
pub(super) const FOREVER: u32 = u32::MAX;
/// Size of `struct ifaddrmsg`.
const HEADER_BYTES: usize = 8;
/// Index 0 selects all interfaces.
pub const ALL_INTERFACES: u32 = 0;
const MAX_SOURCES: usize = 64;

/// The addresses of all interfaces that `is_wanted` accepts.
pub fn addresses_where(
    is_wanted: impl Fn(&InstalledAddress) -> bool,
) -> Result<Vec<InstalledAddress>, AddressError> {
    select_addresses(ALL_INTERFACES, |found, _| is_wanted(&found).then_some(found))
}

/// The same for one interface, which need not exist. The kernel does not visit the others.
pub fn addresses_on(
    interface: &str,
    is_wanted: impl Fn(&InstalledAddress) -> bool,
) -> Result<Vec<InstalledAddress>, AddressError> {
    match interface_index(interface) {
        Err(AddressError::NoInterface { .. }) => Ok(Vec::new()),
        index => select_addresses(index?, |found, _| is_wanted(&found).then_some(found)),
    }
}

pub fn select_addresses<T>(
    index: u32,
    mut select: impl FnMut(InstalledAddress, AddressMessage) -> Option<T>,
) -> Result<Vec<T>, AddressError> {
    let socket = ioctl_socket().map_err(AddressError::List)?;
    let listed = address_dump(None, index).collect(|frame| {
        let message = AddressMessage::parse(frame.payload).ok()?;
        let is_asked_for = [ALL_INTERFACES, message.header.index].contains(&index);
        select(parse_address(&socket, &message).filter(|_| is_asked_for)?, message)
    });
    match listed {
        Err(error) if is_gone(&error) => Ok(Vec::new()),
        listed => listed.map_err(AddressError::List),
    }
}

/// The first IPv6 addresses of all interfaces, each with whether it is usable yet.
pub(super) fn first_ipv6_addresses(limit: usize) -> io::Result<Sample<(InstalledAddress, bool)>> {
    let socket = ioctl_socket()?;
    address_dump(Some(Family::V6), ALL_INTERFACES).sample(limit, |frame| {
        let message = AddressMessage::parse(frame.payload).ok()?;
        Some((parse_address(&socket, &message)?, has_passed_dad(&message)))
    })
}

/// Addresses of an interface that can serve as a source: the highest ones, which include a
/// link-local address. Excludes host addresses, and therefore VIPs.
pub fn own_ipv6_addresses(interface: &str) -> io::Result<BTreeSet<Ipv6Addr>> {
    let mut sources = BTreeSet::new();
    let index = match interface_index(interface) {
        Err(AddressError::NoInterface { .. }) => return Ok(sources),
        index => index.map_err(io::Error::other)?,
    };
    let listed = select_addresses::<()>(index, |found, message| {
        if let IpAddr::V6(address) = found.address
            && !found.is_host()
            && has_passed_dad(&message)
        {
            sources.insert(address);
        }
        if sources.len() > MAX_SOURCES {
            sources.pop_first();
        }
        None
    });
    listed.map(|_| sources).map_err(io::Error::other)
}

/// Returns false while duplicate address detection is pending, or if it has failed.
pub(super) fn has_passed_dad(message: &AddressMessage) -> bool {
    !message.header.flags.intersects(AddressHeaderFlags::Tentative | AddressHeaderFlags::DadFailed)
}

pub fn address_dump(family: Option<Family>, index: u32) -> Dump {
    let request = [[family.map_or(0, Family::number), 0, 0, 0], index.to_ne_bytes()].concat();
    // The first attribute is the address.
    Dump::new(NETLINK_ROUTE, libc::RTM_GETADDR, request).identified_by(|entry| {
        entry.get(..HEADER_BYTES + usize::from(u16_at(entry, HEADER_BYTES)?))
    })
}

pub(super) fn parse_address(
    socket: &UnixDatagram,
    message: &AddressMessage,
) -> Option<InstalledAddress> {
    let mut address = None;
    let mut proto = None;
    let mut valid_lft = None;
    for attribute in &message.attributes {
        match attribute {
            // On IPv4 `Local` is the address and `Address` its peer; IPv6 mostly has `Address`
            // alone.
            AddressAttribute::Local(local) => address = Some(*local),
            AddressAttribute::Address(other) => address = address.or(Some(*other)),
            AddressAttribute::Protocol(mark) => proto = Some(u8::from(*mark)),
            AddressAttribute::CacheInfo(cache) => {
                valid_lft = (cache.ifa_valid != FOREVER).then_some(cache.ifa_valid)
            }
            _ => (),
        }
    }
    let index = message.header.index;
    // Skip the address if its interface has just been removed.
    let interface = rustix::net::netdevice::index_to_name(socket, index).ok()?;
    Some(InstalledAddress {
        interface,
        index,
        address: address?,
        prefix: message.header.prefix_len,
        proto,
        valid_lft,
    })
}

pub fn interface_index(interface: &str) -> Result<u32, AddressError> {
    let index = ioctl_socket()
        .and_then(|socket| Ok(rustix::net::netdevice::name_to_index(&socket, interface)?));
    index.map_err(|source| match source.raw_os_error() {
        Some(libc::ENODEV) => AddressError::NoInterface { interface: interface.to_owned(), source },
        _ => AddressError::Kernel {
            what: format!("find {interface}"),
            interface: interface.to_owned(),
            source,
        },
    })
}

/// A socket for the ioctls that map interface names and indexes. Any kind works.
pub fn ioctl_socket() -> io::Result<UnixDatagram> {
    UnixDatagram::unbound()
}
