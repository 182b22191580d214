//! A netlink socket that never waits for a response: the kernel produces it within each call.

use crate::netlink::frame::{Frame, HEADER_BYTES, NLMSG_DONE, NLMSG_ERROR, frames, u32_at};
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST};
use netlink_sys::{Socket, SocketAddr};
use rustix::{
    buffer::spare_capacity,
    net::{RecvFlags, recv},
};
use std::io;

/// The kernel sends up to 32 KiB at once, unless one entry is larger.
const DATAGRAM_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub struct Exchange(Socket);

impl Exchange {
    /// Opens a socket in the calling thread's network namespace.
    pub fn open(protocol: i32) -> io::Result<Self> {
        let socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        // Without this, rtnetlink ignores the filters of a dump. It needs Linux 4.20.
        socket.set_netlink_strict_chk(true).ok();
        Ok(Self(socket))
    }

    pub fn subscribe(&self, group: u32) -> io::Result<()> {
        self.0.add_membership(group)
    }

    /// Looks up or deletes one object. Returns the response, which a deletion leaves empty, or
    /// `None` if the object is gone or has been replaced.
    pub fn request(&self, kind: u16, request: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.send(kind, NLM_F_ACK, request)?;
        let mut response = Vec::new();
        loop {
            for frame in frames(&self.receive()?) {
                let frame = frame.map_err(io::Error::other)?;
                match is_end(&frame) {
                    Ok(false) => response = frame.payload.to_vec(),
                    Ok(true) => return Ok(Some(response)),
                    Err(error) if is_gone(&error) => return Ok(None),
                    Err(error) => return Err(error),
                }
            }
        }
    }

    pub(super) fn send(&self, kind: u16, flags: u16, request: &[u8]) -> io::Result<()> {
        let length = u32::try_from(HEADER_BYTES + request.len()).map_err(io::Error::other)?;
        let mut message = length.to_ne_bytes().to_vec();
        message.extend(kind.to_ne_bytes());
        message.extend((NLM_F_REQUEST | flags).to_ne_bytes());
        message.resize(HEADER_BYTES, 0);
        message.extend(request);
        self.0.send(&message, 0).map(drop)
    }

    pub fn receive(&self) -> io::Result<Vec<u8>> {
        receive(&self.0)
    }
}

/// Returns the next datagram, or fails with `WouldBlock`.
pub fn receive(socket: &Socket) -> io::Result<Vec<u8>> {
    let mut datagram = Vec::with_capacity(DATAGRAM_BYTES);
    receive_into(socket, &mut datagram)?;
    Ok(datagram)
}

/// Like [`receive`], into the capacity of `datagram`, which need not be initialised first.
pub fn receive_into(socket: &Socket, datagram: &mut Vec<u8>) -> io::Result<()> {
    datagram.clear();
    let flags = RecvFlags::DONTWAIT | RecvFlags::TRUNC;
    let (_, length) = recv(socket, spare_capacity(datagram), flags)?;
    if length > datagram.len() { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(()) }
}

/// Returns true for the last frame of a response. A dump that fails halfway has its error there.
pub(super) fn is_end(frame: &Frame<'_>) -> io::Result<bool> {
    if ![NLMSG_DONE, NLMSG_ERROR].contains(&frame.kind) {
        return Ok(false);
    }
    match u32_at(frame.payload, 0).unwrap_or(0).cast_signed() {
        0.. => Ok(true),
        error => Err(io::Error::from_raw_os_error(error.saturating_neg())),
    }
}

/// Returns true if the object, table or interface that a request names does not exist.
pub fn is_gone(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESTALE | libc::ENODEV))
}
