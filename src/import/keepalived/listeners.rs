//! Translates what a virtual server listens on: an address, a firewall mark or a
//! `virtual_server_group`.

use super::{node::Node, words};
use crate::plan::{Listener, address_range};
use lvs_model::{IpPrefix, Protocol};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// The most addresses in one line of a group.
const MAX_RANGE: usize = 4096;

#[derive(Default)]
pub(super) struct Endpoints {
    /// The addresses of each port.
    ports: BTreeMap<u16, BTreeSet<IpAddr>>,
    /// Each mark, and whether it is for IPv6 if the line says so.
    marks: Vec<(u32, Option<bool>)>,
}

impl Endpoints {
    /// Reads `ADDRESS [PORT]` or `fwmark MARK`.
    pub fn of_server(words: &[String]) -> Option<Self> {
        let mut endpoints = Self::default();
        if words.first()? == "fwmark" {
            endpoints.marks.push((mark(words.get(1)?)?, None));
        } else {
            let (address, port) = words::endpoint(words)?;
            endpoints.ports.insert(port, [address].into());
        }
        Some(endpoints)
    }

    /// Reads a line of a group, and returns the number of addresses that it adds.
    pub fn add_line(&mut self, line: Node<'_>) -> usize {
        if line.keyword() == "fwmark" {
            let family = match line.args().get(1).map(String::as_str) {
                Some(family @ ("inet" | "inet6")) => Some(Some(family == "inet6")),
                Some(_) => None,
                None => Some(None),
            };
            match line.arg().and_then(mark).zip(family) {
                Some(mark) => self.marks.push(mark),
                None => line.ignore("the mark or its family is invalid"),
            }
            return 0;
        }
        let range = words::endpoint(line.words())
            .and_then(|(first, port)| Some((first, last_address(first, line.keyword())?, port)));
        let Some((first, last, port)) = range else {
            line.ignore("the address, range or port is invalid");
            return 0;
        };
        let Some(addresses) = address_range(first, last, MAX_RANGE) else {
            line.refuse(format!("the range has more than {MAX_RANGE} addresses: use a `mark`"));
            return 0;
        };
        self.ports.entry(port).or_default().extend(&addresses);
        addresses.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ports.is_empty() && self.marks.is_empty()
    }

    pub fn address_count(&self) -> usize {
        self.ports.values().map(BTreeSet::len).sum()
    }

    pub fn has_all_ports(&self) -> bool {
        self.ports.contains_key(&0)
    }

    /// Returns whether the addresses are IPv6, if they are all of one family.
    pub fn family(&self) -> Option<bool> {
        let mut families = self.ports.values().flatten().map(IpAddr::is_ipv6);
        families.next().filter(|first| families.all(|other| other == *first))
    }

    /// Returns one listener per set of addresses, with all ports that the set has.
    pub fn listeners(&self, protocol: Protocol, marks_are_ipv6: bool) -> Vec<Listener> {
        let mut ports = BTreeMap::<(Vec<IpAddr>, bool), Vec<u16>>::new();
        for (port, addresses) in &self.ports {
            let (ipv4, ipv6): (Vec<IpAddr>, _) = addresses.iter().partition(|it| it.is_ipv4());
            for addresses in [ipv4, ipv6].into_iter().filter(|all| !all.is_empty()) {
                ports.entry((addresses, *port == 0)).or_default().push(*port);
            }
        }
        let by_port = ports.into_iter().map(|((addresses, _), ports)| Listener::Ports {
            protocol,
            addresses,
            ports,
        });
        let by_mark = self.marks.iter().map(|(mark, is_ipv6)| Listener::Mark {
            mark: *mark,
            is_ipv6: is_ipv6.unwrap_or(marks_are_ipv6),
        });
        by_port.chain(by_mark).collect()
    }
}

fn mark(word: &str) -> Option<u32> {
    u32::try_from(words::leading_integer(word)?).ok().filter(|mark| *mark != 0)
}

/// Returns the end of `10.0.0.1-9`, `10.0.0.1-10.0.1.9` or `10.0.0.8/29`.
fn last_address(first: IpAddr, text: &str) -> Option<IpAddr> {
    if let Some((_, length)) = text.split_once('/') {
        let length: u8 = length.parse().ok().filter(|length| *length > 0)?;
        IpPrefix::new(first, length).filter(|network| network.address == first)?;
        let last: IpAddr = match first {
            IpAddr::V4(first) => {
                let hosts = u32::MAX.checked_shr(length.into()).unwrap_or(0);
                Ipv4Addr::from_bits(first.to_bits() | hosts).into()
            }
            IpAddr::V6(first) => {
                let hosts = u128::MAX.checked_shr(length.into()).unwrap_or(0);
                Ipv6Addr::from_bits(first.to_bits() | hosts).into()
            }
        };
        return Some(last);
    }
    let Some((_, end)) = text.split_once('-') else { return Some(first) };
    let last: IpAddr = match (end.parse(), first) {
        (Ok(last), _) => last,
        (_, IpAddr::V4(first)) => {
            Ipv4Addr::from_bits(first.to_bits() & !0xff | u32::from(end.parse::<u8>().ok()?)).into()
        }
        (_, IpAddr::V6(first)) => {
            let end = u16::from_str_radix(end, 16).ok()?;
            Ipv6Addr::from_bits(first.to_bits() & !0xffff | u128::from(end)).into()
        }
    };
    (first.is_ipv4() == last.is_ipv4() && first <= last).then_some(last)
}
