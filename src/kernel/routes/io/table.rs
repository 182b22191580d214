//! Lists routes and policy rules. A router may have a million routes. The kernel filters them, but
//! still walks each table that a query covers.

use crate::{
    Family, Sample,
    netlink::{
        frame::{Attributes, attributes_of, u32_at},
        io::{
            dump::Dump,
            exchange::{Exchange, is_gone},
        },
    },
    nftables::expr::octets,
};
use libc::NETLINK_ROUTE;
use lvs_model::{IpPrefix, host_prefix};
use netlink_packet_core::Parseable;
use rtnetlink::packet_route::{
    AddressFamily,
    route::{
        RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteNextHopAttribute,
        RouteNextHopFlags,
    },
    rule::RuleMessage,
};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// Size of `struct rtmsg` and of `struct fib_rule_hdr`, and offsets in the former.
const HEADER_BYTES: usize = 12;
const PREFIX_LENGTH_AT: usize = 1;
const PROTOCOL_AT: usize = 5;

#[derive(Clone, Copy, Debug)]
pub struct RouteQuery {
    family: Family,
    table: Option<u32>,
    protocol: Option<u8>,
}

impl RouteQuery {
    pub const fn all(family: Family) -> Self {
        Self { family, table: None, protocol: None }
    }

    pub const fn table(family: Family, table: u32) -> Self {
        Self { family, table: Some(table), protocol: None }
    }

    pub fn main(family: Family) -> Self {
        Self::table(family, RouteHeader::RT_TABLE_MAIN.into())
    }

    /// Only the routes with this protocol number, which names the program that added them.
    pub const fn by(self, protocol: u8) -> Self {
        Self { protocol: Some(protocol), ..self }
    }

    pub fn list(self) -> io::Result<Vec<RouteMessage>> {
        self.list_where(|_| true)
    }

    pub fn defaults(self) -> io::Result<Vec<RouteMessage>> {
        self.list_where(|entry| entry.get(PREFIX_LENGTH_AT) == Some(&0))
    }

    /// Converts the routes to an interface that have no gateway. Every link has some, and a decoded
    /// route takes kilobytes.
    pub fn direct<T>(self, convert: impl Fn(&RouteMessage) -> Option<T>) -> io::Result<Vec<T>> {
        empty_if_absent(self.dump().collect(|frame| {
            let is_direct = attribute(frame.payload, libc::RTA_GATEWAY).is_none()
                && attribute(frame.payload, libc::RTA_OIF).is_some();
            if is_direct { convert(&self.decode(frame.payload)?) } else { None }
        }))
    }

    /// Converts the first routes. Default routes are first for IPv4, and last for IPv6.
    pub fn first<T>(
        self,
        limit: usize,
        convert: impl Fn(&RouteMessage) -> T,
    ) -> io::Result<Sample<T>> {
        match self.dump().sample(limit, |frame| self.decode(frame.payload).as_ref().map(&convert)) {
            Err(error) if is_absent(&error) => Ok(Sample::whole(Vec::new())),
            listed => listed,
        }
    }

    /// `is_wanted` gets the kernel's bytes, since decoding costs more than listing.
    fn list_where(self, is_wanted: impl Fn(&[u8]) -> bool) -> io::Result<Vec<RouteMessage>> {
        let select = |entry: &[u8]| if is_wanted(entry) { self.decode(entry) } else { None };
        empty_if_absent(self.dump().collect(|frame| select(frame.payload)))
    }

    fn dump(self) -> Dump {
        let mut request = header(self.family);
        request[PROTOCOL_AT] = self.protocol.unwrap_or(0);
        if let Some(table) = self.table {
            request.extend(Attributes::default().put_u32(libc::RTA_TABLE, table).bytes());
        }
        Dump::new(NETLINK_ROUTE, libc::RTM_GETROUTE, request)
    }

    /// Old kernels ignore the filters, and one without IPv6 responds with its other families.
    fn decode(self, entry: &[u8]) -> Option<RouteMessage> {
        let table = attribute(entry, libc::RTA_TABLE).and_then(|value| u32_at(value, 0));
        let matches = entry.first() == Some(&self.family.number())
            && self.protocol.is_none_or(|wanted| entry.get(PROTOCOL_AT) == Some(&wanted))
            && self.table.is_none_or(|wanted| table == Some(wanted));
        if matches { RouteMessage::parse(entry).ok() } else { None }
    }
}

/// Looks up the route to `address`, optionally through one interface.
pub fn route_to(address: IpAddr, interface: Option<u32>) -> Option<RouteMessage> {
    let mut request = header(Family::from_address(&address));
    request[PREFIX_LENGTH_AT] = host_prefix(&address);
    let attributes = Attributes::default().put(libc::RTA_DST, &octets(address));
    request.extend(attributes.put_u32(libc::RTA_OIF, interface.unwrap_or(0)).bytes());
    let response =
        Exchange::open(NETLINK_ROUTE).ok()?.request(libc::RTM_GETROUTE, &request).ok()??;
    RouteMessage::parse(response.as_slice()).ok()
}

/// The policy rules that `select` accepts. The kernel has no filter for them.
pub fn select_rules<T>(
    family: Family,
    select: impl Fn(RuleMessage) -> Option<T>,
) -> io::Result<Vec<T>> {
    let dump = Dump::new(NETLINK_ROUTE, libc::RTM_GETRULE, header(family));
    empty_if_absent(dump.collect(|frame| select(RuleMessage::parse(frame.payload).ok()?)))
}

fn header(family: Family) -> Vec<u8> {
    let mut header = vec![0; HEADER_BYTES];
    header[0] = family.number();
    header
}

fn attribute(entry: &[u8], wanted: u16) -> Option<&[u8]> {
    let mut attributes = attributes_of(entry.get(HEADER_BYTES..)?).flatten();
    attributes.find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// The table does not exist, or the kernel has no policy rules or no IPv6.
fn is_absent(error: &io::Error) -> bool {
    is_gone(error) || matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EAFNOSUPPORT))
}

fn empty_if_absent<T>(listed: io::Result<Vec<T>>) -> io::Result<Vec<T>> {
    listed.or_else(|error| if is_absent(&error) { Ok(Vec::new()) } else { Err(error) })
}

/// The interface index and gateway of each live next hop.
pub fn next_hops(route: &RouteMessage) -> Vec<(u32, Option<IpAddr>)> {
    let mut hops = Vec::new();
    for attribute in &route.attributes {
        match attribute {
            RouteAttribute::Oif(index) if !route.header.flags.contains(RouteFlags::Dead) => {
                hops.push((*index, gateway(&route.attributes)));
            }
            RouteAttribute::MultiPath(list) => {
                let alive = list.iter().filter(|hop| !hop.flags.contains(RouteNextHopFlags::Dead));
                hops.extend(alive.map(|hop| (hop.interface_index, hop_gateway(&hop.attributes))));
            }
            _ => {}
        }
    }
    hops
}

pub fn gateway(attributes: &[RouteAttribute]) -> Option<IpAddr> {
    attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Gateway(address) => ip(address),
        _ => None,
    })
}

fn hop_gateway(attributes: &[RouteNextHopAttribute]) -> Option<IpAddr> {
    attributes.iter().find_map(|attribute| match attribute {
        RouteNextHopAttribute::Gateway(address) => ip(address),
        _ => None,
    })
}

pub fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some((*address).into()),
        RouteAddress::Inet6(address) => Some((*address).into()),
        _ => None,
    }
}

pub fn destination(route: &RouteMessage) -> Option<IpPrefix> {
    let any = match route.header.address_family {
        AddressFamily::Inet => Ipv4Addr::UNSPECIFIED.into(),
        AddressFamily::Inet6 => Ipv6Addr::UNSPECIFIED.into(),
        _ => return None,
    };
    let address = route.attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Destination(address) => ip(address),
        _ => None,
    });
    IpPrefix::new(address.unwrap_or(any), route.header.destination_prefix_length)
}
