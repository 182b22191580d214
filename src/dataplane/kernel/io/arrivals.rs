//! Tells whether packets for some addresses still arrive. The counters of IPVS lag by seconds, and
//! stop with `run_estimation = 0`.

use super::{
    address::interface_index,
    packet::{PacketSocket, link_address},
};
use lvs_model::bgp::SERVING_INTERFACE;
use socket2::SockFilter;
use std::{
    io::{self, Read},
    net::IpAddr,
};

const ETH_P_ALL: u16 = 3;
/// Keeps the filter within the socket's option memory (`net.core.optmem_max`). Routers move all
/// addresses of a director at about the same time, so a sample is enough.
const MAX_ADDRESSES: usize = 64;

// See Linux's networking/filter.rst.
const LOAD_WORD: u16 = 0x20;
const JUMP_IF_EQUAL: u16 = 0x15;
const RETURN: u16 = 0x06;
/// `SKF_AD_OFF` plus `SKF_AD_PROTOCOL`, `SKF_AD_PKTTYPE` and `SKF_AD_IFINDEX`.
const PROTOCOL: u32 = 0xffff_f000;
const PACKET_TYPE: u32 = PROTOCOL + 4;
const INTERFACE: u32 = PROTOCOL + 8;
/// `SKF_NET_OFF`
const NETWORK_HEADER: u32 = 0xfff0_0000;
const PACKET_HOST: u32 = 0;

/// A packet socket that receives one byte of each packet for the addresses.
#[derive(Debug)]
pub struct Arrivals(PacketSocket);

impl Arrivals {
    /// Starts watching. The agent's own probes do not count.
    pub fn watch(addresses: impl Iterator<Item = IpAddr>) -> io::Result<Self> {
        let socket = PacketSocket::open()?;
        let probes = interface_index(SERVING_INTERFACE).unwrap_or(0);
        socket.attach_filter(&filter(addresses.take(MAX_ADDRESSES), probes))?;
        // The kernel's minimum, which holds a few packets.
        socket.set_recv_buffer_size(0)?;
        socket.bind(&link_address(0, ETH_P_ALL)?)?;
        Ok(Self(socket))
    }

    /// Returns true if a packet has arrived since the last call.
    pub fn take(&self) -> bool {
        /// More than the buffer holds.
        const MAX_READS: usize = 32;
        (0..MAX_READS).take_while(|_| (&*self.0).read(&mut [0]).is_ok()).count() > 0
    }
}

fn filter(addresses: impl Iterator<Item = IpAddr>, ignored_interface: u32) -> Vec<SockFilter> {
    let step = SockFilter::new;
    let mut program = vec![
        step(LOAD_WORD, 0, 0, PACKET_TYPE),
        step(JUMP_IF_EQUAL, 0, 2, PACKET_HOST),
        step(LOAD_WORD, 0, 0, INTERFACE),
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
        program.push(step(RETURN, 0, 0, 1));
    }
    program.push(step(RETURN, 0, 0, 0));
    program
}
