//! Keeps a list of all addresses for as long as the kernel announces no change.

use super::table::{addresses_where, ioctl_socket, parse_address};
use crate::{
    addresses::{error::AddressError, installed::InstalledAddress},
    links::io::changes::GROUPS,
    netlink::{frame::frames, io::exchange::Exchange},
};
use libc::NETLINK_ROUTE;
use netlink_packet_core::Parseable;
use rtnetlink::packet_route::address::AddressMessage;
use std::io;

/// With more renewals than these, a new listing is cheaper.
const MAX_EVENTS: usize = 64;

#[derive(Debug, Default)]
pub(super) struct AddressCache {
    listed: Vec<InstalledAddress>,
    /// The events since the listing began. `None` if there is no valid listing.
    events: Option<Exchange>,
}

impl AddressCache {
    pub(super) fn list(&mut self) -> Result<Vec<InstalledAddress>, AddressError> {
        if self.apply_renewals().is_none() {
            self.events = None;
            let events = subscribe().ok();
            self.listed = addresses_where(|_| true)?;
            self.events = events;
        }
        Ok(self.listed.clone())
    }

    /// Returns `None` if anything else has happened.
    fn apply_renewals(&mut self) -> Option<()> {
        let place = |own: &InstalledAddress| (own.index, own.address, own.prefix);
        for _ in 0..MAX_EVENTS {
            let datagram = match self.events.as_ref()?.receive() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Some(()),
                received => received.ok()?,
            };
            for frame in frames(&datagram) {
                let frame = frame.ok().filter(|frame| frame.kind == libc::RTM_NEWADDR)?;
                let message = AddressMessage::parse(frame.payload).ok()?;
                let renewed = parse_address(&ioctl_socket().ok()?, &message)?;
                let known = self.listed.iter_mut().find(|own| place(own) == place(&renewed))?;
                *known = renewed;
            }
        }
        None
    }
}

fn subscribe() -> io::Result<Exchange> {
    let events = Exchange::open(NETLINK_ROUTE)?;
    for group in GROUPS {
        events.subscribe(group)?;
    }
    Ok(events)
}
