//! Finds this machine's neighbours in the ARP table.

use crate::{
    Family, Sample,
    addresses::io::table::interface_index,
    netlink::{
        frame::{Attributes, attributes_of, u16_at},
        io::dump::Dump,
    },
};
use libc::NETLINK_ROUTE;
use std::{io, net::Ipv4Addr};

/// Size of `struct ndmsg`, and the offset of its state.
const HEADER_BYTES: usize = 12;
const STATE_AT: usize = 8;
const SAMPLED_ENTRIES: usize = 512;

/// Hosts that this machine has resolved on an interface, or has tried to.
pub fn arp_entries(interface: &str) -> io::Result<Sample<Ipv4Addr>> {
    let index = interface_index(interface).map_err(io::Error::other)?;
    let mut request = vec![Family::V4.number()];
    request.resize(HEADER_BYTES, 0);
    request.extend(Attributes::default().put_u32(libc::NDA_IFINDEX, index).bytes());
    let dump = Dump::new(NETLINK_ROUTE, libc::RTM_GETNEIGH, request);
    dump.sample(SAMPLED_ENTRIES, |frame| host(frame.payload))
}

/// `None` for broadcast and multicast addresses, which have entries too.
fn host(entry: &[u8]) -> Option<Ipv4Addr> {
    if u16_at(entry, STATE_AT)? & !libc::NUD_NOARP == 0 {
        return None;
    }
    let mut attributes = attributes_of(entry.get(HEADER_BYTES..)?).flatten();
    let (_, address) = attributes.find(|(kind, _)| *kind == libc::NDA_DST)?;
    <[u8; 4]>::try_from(address).ok().map(Ipv4Addr::from)
}
