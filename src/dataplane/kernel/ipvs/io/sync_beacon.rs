//! Beacons: datagrams that travel like IPVS's sync messages, and prove the path while no connection
//! needs announcing.
//!
//! A beacon is a version 1 message with no connections, so every sync daemon ignores it. It has the
//! full length of a sync message, to meet the same MTU limits.

use crate::kernel::{
    SyncDaemon,
    bpf::{JUMP_IF_EQUAL, LOAD_BYTE, RETURN},
};
use lvs_model::NodeId;
use socket2::{Domain, InterfaceIndexOrAddress, Protocol, SockFilter, Socket, Type};
use std::{io, net::SocketAddr};
use tokio::net::UdpSocket;

const MAGIC: [u8; 4] = *b"lvsb";
const BEACON_BYTES: usize = 28;
const UDP_HEADER_BYTES: u32 = 8;

/// A director's heartbeat on the sync network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Beacon {
    /// The sender.
    pub node: NodeId,
    /// Changes when its daemons restart, which discards the messages that they had queued.
    pub generation: u64,
}

impl Beacon {
    fn encode(self, id: u8, length: u16) -> Vec<u8> {
        let header = [&[0, id][..], &length.to_be_bytes(), &[0, 1, 0, 0]].concat();
        let mut message =
            [&header[..], &MAGIC, &self.node.0.to_be_bytes(), &self.generation.to_be_bytes()]
                .concat();
        message.resize(usize::from(length).max(BEACON_BYTES), 0);
        message
    }

    fn decode(id: u8, message: &[u8]) -> Option<Self> {
        let number =
            |at: usize| Some(u64::from_be_bytes(message.get(at..at + 8)?.try_into().ok()?));
        let beacon = Self { node: NodeId(number(12)?), generation: number(20)? };
        (message[1] == id && message[8..12] == MAGIC).then_some(beacon)
    }
}

/// A socket beside the backup daemon's, on the same group, port and interface.
pub struct BeaconSocket {
    socket: UdpSocket,
    daemon: SyncDaemon,
}

impl BeaconSocket {
    /// `index` is that of the daemon's interface.
    pub fn open(daemon: &SyncDaemon, index: u32) -> io::Result<Self> {
        let socket = Socket::new(
            Domain::for_address(daemon.group),
            Type::DGRAM.cloexec().nonblocking(),
            Some(Protocol::UDP),
        )?;
        socket.set_reuse_address(true)?;
        socket.bind_device(Some(daemon.interface.as_bytes()))?;
        // Real sync messages never wake the worker: only those with a count of 0 pass.
        let count = SockFilter::new(LOAD_BYTE, 0, 0, UDP_HEADER_BYTES + 4);
        let is_zero = SockFilter::new(JUMP_IF_EQUAL, 0, 1, 0);
        let accept = SockFilter::new(RETURN, 0, 0, 64);
        let reject = SockFilter::new(RETURN, 0, 0, 0);
        socket.attach_filter(&[count, is_zero, accept, reject])?;
        socket.bind(&daemon.group.into())?;
        match daemon.group {
            SocketAddr::V4(group) => {
                socket.join_multicast_v4_n(group.ip(), &InterfaceIndexOrAddress::Index(index))?;
                socket.set_multicast_ttl_v4(daemon.ttl.into())?;
                socket.set_multicast_loop_v4(false)?;
            }
            SocketAddr::V6(group) => {
                socket.join_multicast_v6(group.ip(), index)?;
                socket.set_multicast_hops_v6(daemon.ttl.into())?;
                socket.set_multicast_loop_v6(false)?;
            }
        }
        Ok(Self { socket: UdpSocket::from_std(socket.into())?, daemon: daemon.clone() })
    }

    /// Sends one beacon to the group.
    pub async fn send(&self, beacon: Beacon) -> io::Result<()> {
        self.socket
            .send_to(&beacon.encode(self.id(), self.daemon.max_bytes), self.daemon.group)
            .await
            .map(drop)
    }

    /// The beacons that have arrived since the last call. It reads a bounded number, as anyone on
    /// the network can send them.
    pub fn received(&self) -> Vec<Beacon> {
        let mut buffer = [0; BEACON_BYTES];
        let next = || {
            self.socket
                .try_recv(&mut buffer)
                .ok()
                .map(|length| Beacon::decode(self.id(), &buffer[..length]))
        };
        std::iter::from_fn(next).take(1024).flatten().collect()
    }

    fn id(&self) -> u8 {
        self.daemon.id.to_le_bytes()[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beacon_is_an_empty_sync_message() {
        let beacon = Beacon { node: NodeId(7), generation: 9 };
        let message = beacon.encode(3, 1472);
        assert_eq!((message.len(), &message[..8]), (1472, &[0, 3, 5, 192, 0, 1, 0, 0][..]));
        assert_eq!(Beacon::decode(3, &message), Some(beacon));
        assert_eq!([Beacon::decode(4, &message), Beacon::decode(3, &message[..27])], [None; 2]);
    }
}
