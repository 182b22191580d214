//! Tells whether packets for some addresses still arrive. The counters of IPVS lag by seconds, and
//! stop with `run_estimation = 0`.

use super::packet::{PacketSocket, link_address};
use crate::{
    addresses::io::address::interface_index,
    bpf::{INTERFACE_INDEX, JUMP_IF_EQUAL, LOAD_WORD, PACKET_TYPE, PROTOCOL, RETURN},
};
use lvs_model::bgp::SERVING_INTERFACE;
use socket2::SockFilter;
use std::{
    io::{self, Read},
    net::IpAddr,
};

const ETH_P_ALL: u16 = 3;
/// Covers the IP header and the ports.
const HEAD_BYTES: u32 = 64;
const LOOPBACK_INDEX: u32 = 1;

/// `SKF_NET_OFF`
const NETWORK_HEADER: u32 = 0xfff0_0000;
const PACKET_HOST: u32 = 0;

/// A packet socket that receives the start of each packet for the addresses.
#[derive(Debug)]
pub struct Arrivals(PacketSocket);

impl Arrivals {
    /// Keeps the filter within the socket's option memory (`net.core.optmem_max`). Routers move all
    /// addresses of a director at about the same time, so a sample is enough.
    pub const MAX_ADDRESSES: usize = 64;

    /// Starts watching. Packets that have not left this machine do not count.
    pub fn watch(addresses: impl Iterator<Item = IpAddr>) -> io::Result<Self> {
        let arrivals = Self(PacketSocket::open_cooked()?);
        arrivals.select(addresses)?;
        arrivals.0.bind(&link_address(0, ETH_P_ALL)?)?;
        Ok(arrivals)
    }

    /// Replaces the addresses.
    pub fn select(&self, addresses: impl Iterator<Item = IpAddr>) -> io::Result<()> {
        let probes = interface_index(SERVING_INTERFACE).unwrap_or(0);
        self.0.attach_filter(&filter(addresses.take(Self::MAX_ADDRESSES), probes))
    }

    /// Returns some of the IP packets that have arrived since the last call.
    pub fn take(&self) -> Vec<Vec<u8>> {
        /// About as many as the buffer holds.
        const MAX_READS: usize = 256;
        let read = |_| {
            let mut head = [0; HEAD_BYTES as usize];
            (&*self.0).read(&mut head).ok().map(|length| head[..length].to_vec())
        };
        (0..MAX_READS).map_while(read).collect()
    }
}

fn filter(addresses: impl Iterator<Item = IpAddr>, ignored_interface: u32) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let mut program = vec![
        step(LOAD_WORD, 0, 0, PACKET_TYPE),
        step(JUMP_IF_EQUAL, 0, 3, PACKET_HOST),
        step(LOAD_WORD, 0, 0, INTERFACE_INDEX),
        step(JUMP_IF_EQUAL, 1, 0, LOOPBACK_INDEX),
        step(JUMP_IF_EQUAL, 0, 1, ignored_interface),
        step(RETURN, 0, 0, 0),
    ];
    for address in addresses {
        let (protocol, offset, octets) = match address {
            IpAddr::V4(address) => (0x0800, 16, address.octets().to_vec()),
            IpAddr::V6(address) => (0x86dd, 24, address.octets().to_vec()),
        };
        let words = octets.as_chunks::<4>().0.iter().map(|word| u32::from_be_bytes(*word));
        let places = (NETWORK_HEADER + offset..).step_by(4);
        let tests: Vec<_> = [(PROTOCOL, protocol)].into_iter().chain(places.zip(words)).collect();
        let mut remaining = u8::try_from(2 * tests.len()).expect("there are at most five tests");
        for (place, value) in tests {
            remaining -= 2;
            // A mismatch skips to the next address.
            program.push(step(LOAD_WORD, 0, 0, place));
            program.push(step(JUMP_IF_EQUAL, 0, remaining + 1, value));
        }
        program.push(step(RETURN, 0, 0, HEAD_BYTES));
    }
    program.push(step(RETURN, 0, 0, 0));
    program
}
