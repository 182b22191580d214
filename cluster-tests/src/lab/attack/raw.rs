//! Sends UDP with a spoofed source address through a raw socket.

use super::packet::Datagram;
use anyhow::{Context, Result};
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, sendto, socket_with};
use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU32,
    os::fd::OwnedFd,
};

/// A raw socket on the caller's host.
pub struct Sender {
    socket: OwnedFd,
    /// IP ID of the next datagram. Never 0, or the kernel would give each fragment a different ID.
    id: u16,
}

impl Sender {
    /// Needs CAP_NET_RAW.
    pub fn open() -> Result<Self> {
        // With IPPROTO_RAW the caller supplies the IP header (raw(7)).
        let protocol = NonZeroU32::new(libc::IPPROTO_RAW.unsigned_abs());
        let protocol = protocol.map(rustix::net::Protocol::from_raw);
        let socket =
            socket_with(AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC, protocol)
                .context("open a raw socket")?;
        Ok(Self { socket, id: 1 })
    }

    /// Sends one datagram, fragmented if necessary.
    pub fn send(&mut self, datagram: &Datagram) -> Result<()> {
        let to = SocketAddr::new(IpAddr::V4(*datagram.to.ip()), 0);
        for packet in datagram.packets(self.id) {
            sendto(&self.socket, &packet, SendFlags::empty(), &to)
                .with_context(|| format!("send to {to}"))?;
        }
        self.id = self.id.checked_add(1).unwrap_or(1);
        Ok(())
    }
}
