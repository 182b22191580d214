//! Asks who has a VIP, by ARP or neighbour discovery.
//!
//! The requests come from an unused address, so that the replies do not correct the client's own
//! neighbour cache.

use crate::plan::topology::Host;
use anyhow::Result;
use socket2::{Domain, Protocol, SockAddr, SockAddrStorage, SockFilter, Socket, Type};
use std::{
    io::Read,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

const ASKER_V4: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 200);
const ASKER_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x200);
const CLIENT_MAC: [u8; 6] = [2, 0, 10, 0, 0, 10];
const ARP: u16 = 0x0806;
const IPV6: u16 = 0x86dd;
const ICMPV6: u8 = 58;

pub struct Asker {
    pub socket: Socket,
    vip: IpAddr,
    request: Vec<u8>,
}

impl Asker {
    /// Opens a packet socket on the calling thread's eth0.
    pub fn open(vip: IpAddr) -> Result<Self> {
        let (ethertype, request) = match vip {
            IpAddr::V4(vip) => (ARP, arp_request(vip)),
            IpAddr::V6(vip) => (IPV6, solicitation(vip)),
        };
        let protocol = Protocol::from(i32::from(ethertype.to_be()));
        let socket = Socket::new(Domain::PACKET, Type::RAW.nonblocking(), Some(protocol))?;
        if vip.is_ipv6() {
            // Load the next header, and accept the frame only if that is ICMPv6.
            socket.attach_filter(&[
                SockFilter::new(0x30, 0, 0, 20),
                SockFilter::new(0x15, 0, 1, ICMPV6.into()),
                SockFilter::new(0x06, 0, 0, 128),
                SockFilter::new(0x06, 0, 0, 0),
            ])?;
        }
        let index = rustix::net::netdevice::name_to_index(&socket, "eth0")?;
        let mut storage = SockAddrStorage::zeroed();
        // SAFETY: the storage fits any socket address, and all zeros are a valid `sockaddr_ll`.
        let address = unsafe {
            let link = storage.view_as::<libc::sockaddr_ll>();
            link.sll_family = libc::AF_PACKET as u16;
            link.sll_protocol = ethertype.to_be();
            link.sll_ifindex = index.try_into()?;
            SockAddr::new(storage, size_of::<libc::sockaddr_ll>() as u32)
        };
        socket.bind(&address)?;
        Ok(Self { socket, vip, request })
    }

    pub fn ask(&self) {
        // A lost request only leaves this round without an answer.
        let _ = self.socket.send(&self.request);
    }

    /// Reads one frame, and returns its sender if it is a reply.
    pub fn answer(&self) -> Option<Host> {
        let mut frame = [0; 128];
        let _ = (&self.socket).read(&mut frame).ok()?;
        let is_reply = match self.vip {
            IpAddr::V4(vip) => {
                frame[21] == 2
                    && frame[28..32] == vip.octets()
                    && frame[38..42] == ASKER_V4.octets()
            }
            IpAddr::V6(vip) => {
                frame[54] == 136
                    && frame[62..78] == vip.octets()
                    && frame[38..54] == ASKER_V6.octets()
            }
        };
        Host::MACHINES.into_iter().find(|host| is_reply && host.number() == frame[11])
    }
}

/// RFC 826.
fn arp_request(vip: Ipv4Addr) -> Vec<u8> {
    let ethernet = [&[0xff; 6][..], &CLIENT_MAC, &ARP.to_be_bytes()].concat();
    let header = [0, 1, 8, 0, 6, 4, 0, 1];
    [&ethernet[..], &header, &CLIENT_MAC, &ASKER_V4.octets(), &[0; 6], &vip.octets()].concat()
}

/// RFC 4861, section 4.3.
fn solicitation(vip: Ipv6Addr) -> Vec<u8> {
    let vip = vip.octets();
    let group = [&[0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff], &vip[13..]].concat();
    let addresses = [&ASKER_V6.octets(), &group[..]].concat();
    let mut message = [&[135, 0, 0, 0, 0, 0, 0, 0][..], &vip, &[1, 1], &CLIENT_MAC].concat();
    let length = message.len() as u8;
    let summed = [&addresses[..], &[0, length, 0, ICMPV6], &message].concat();
    let sum: u32 = summed.chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
    message[2..4].copy_from_slice(&(!((sum % 0xffff) as u16)).to_be_bytes());
    let ethernet = [&[0x33, 0x33], &group[12..], &CLIENT_MAC, &IPV6.to_be_bytes()].concat();
    [&ethernet[..], &[0x60, 0, 0, 0, 0, length, ICMPV6, 255], &addresses, &message].concat()
}
