//! Finds the hosts that have an address, through a netlink socket kept open in each host's
//! namespace.

use super::{hosts::Host, namespaces};
use anyhow::{Context, Result, bail};
use std::{
    net::Ipv4Addr,
    os::fd::{AsRawFd, FromRawFd, OwnedFd},
};

const NLMSG_DONE: u16 = 3;
const NLMSG_ERROR: u16 = 2;
const RTM_NEWADDR: u16 = 20;
const RTM_GETADDR: u16 = 22;
const IFA_LOCAL: u16 = 2;
/// Scope of loopback addresses. A VIP on a real server's `lo` does not count as held.
const RT_SCOPE_HOST: u8 = 254;

/// Polls one host's addresses.
pub struct Watcher {
    host: Host,
    /// The socket and the inode of its namespace. A different inode means that the host has
    /// rebooted.
    socket_in_namespace: Option<(u64, OwnedFd)>,
    buffer: Vec<u8>,
}

impl Watcher {
    /// The host may be powered off.
    pub fn new(host: Host) -> Self {
        Self { host, socket_in_namespace: None, buffer: vec![0; 64 * 1024] }
    }

    /// True while an interface other than `lo` of the host has the address.
    pub fn has(&mut self, address: Ipv4Addr) -> Result<bool> {
        let host = self.host;
        // The namespace may disappear at any moment, and then holds nothing.
        let Some(inode) = namespaces::inode(host) else {
            self.socket_in_namespace = None;
            return Ok(false);
        };
        if self.socket_in_namespace.as_ref().is_none_or(|(known, _)| *known != inode) {
            let socket = namespaces::within_net_if_up(host, netlink)
                .with_context(|| format!("open netlink on {host}"))?;
            self.socket_in_namespace = socket.map(|socket| (inode, socket));
        }
        match &self.socket_in_namespace {
            Some((_, socket)) => dump_has(socket, &mut self.buffer, address)
                .with_context(|| format!("read the addresses of {host}")),
            None => Ok(false),
        }
    }
}

fn netlink() -> Result<OwnedFd> {
    // SAFETY: a plain system call that returns a new descriptor.
    let fd = unsafe {
        libc::socket(libc::AF_NETLINK, libc::SOCK_RAW | libc::SOCK_CLOEXEC, libc::NETLINK_ROUTE)
    };
    if fd < 0 {
        return Err(std::io::Error::last_os_error()).context("open a netlink socket");
    }
    // SAFETY: the descriptor was just created and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Builds the `nlmsghdr` and `ifaddrmsg` that dump all IPv4 addresses.
fn request() -> [u8; 24] {
    let mut message = [0u8; 24];
    message[0..4].copy_from_slice(&24u32.to_ne_bytes());
    message[4..6].copy_from_slice(&RTM_GETADDR.to_ne_bytes());
    // NLM_F_REQUEST | NLM_F_DUMP
    message[6..8].copy_from_slice(&0x301u16.to_ne_bytes());
    message[16] = 2; // AF_INET
    message
}

fn dump_has(socket: &OwnedFd, buffer: &mut [u8], address: Ipv4Addr) -> Result<bool> {
    rustix::io::write(socket, &request()).context("send the dump request")?;
    let mut found = false;
    loop {
        // SAFETY: the buffer outlives the call and its length is passed.
        let got =
            unsafe { libc::recv(socket.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len(), 0) };
        let Ok(got) = usize::try_from(got) else {
            return Err(std::io::Error::last_os_error()).context("receive the dump");
        };
        let part = scan(&buffer[..got], address)?;
        found |= part.found;
        if part.done {
            return Ok(found);
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Part {
    found: bool,
    done: bool,
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N]> {
    match bytes.get(at..at + N).and_then(|part| part.try_into().ok()) {
        Some(part) => Ok(part),
        None => bail!("short netlink message"),
    }
}

/// Reads the messages of one datagram.
fn scan(mut bytes: &[u8], address: Ipv4Addr) -> Result<Part> {
    let mut part = Part::default();
    while bytes.len() >= 16 {
        let length = u32::from_ne_bytes(number(bytes, 0)?) as usize;
        if length < 16 || length > bytes.len() {
            bail!("netlink message of {length} bytes in a datagram of {}", bytes.len());
        }
        match u16::from_ne_bytes(number(bytes, 4)?) {
            NLMSG_DONE => part.done = true,
            NLMSG_ERROR => {
                bail!("netlink error: errno {}", -i32::from_ne_bytes(number(bytes, 16)?))
            }
            RTM_NEWADDR => part.found |= has_address(&bytes[16..length], address)?,
            _ => {}
        }
        bytes = &bytes[length.next_multiple_of(4).min(bytes.len())..];
    }
    Ok(part)
}

/// Returns true if an `ifaddrmsg` has this address on an interface other than `lo`.
fn has_address(message: &[u8], address: Ipv4Addr) -> Result<bool> {
    let [scope] = number(message, 3)?;
    let index = u32::from_ne_bytes(number(message, 4)?);
    if scope == RT_SCOPE_HOST || index == 1 {
        return Ok(false);
    }
    let mut rest = &message[8..];
    while rest.len() >= 4 {
        let length = u16::from_ne_bytes(number(rest, 0)?) as usize;
        if length < 4 || length > rest.len() {
            bail!("netlink attribute of {length} bytes");
        }
        if u16::from_ne_bytes(number(rest, 2)?) == IFA_LOCAL && rest[4..length] == address.octets()
        {
            return Ok(true);
        }
        rest = &rest[length.next_multiple_of(4).min(rest.len())..];
    }
    Ok(false)
}

/// Returns the hosts that currently have an address.
pub fn find(address: Ipv4Addr) -> Result<Vec<Host>> {
    let mut holders = Vec::new();
    for host in Host::all() {
        if Watcher::new(host).has(address)? {
            holders.push(host);
        }
    }
    Ok(holders)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address_message(index: u32, scope: u8, address: [u8; 4]) -> Vec<u8> {
        let mut message = vec![0u8; 24];
        message[0..4].copy_from_slice(&32u32.to_ne_bytes());
        message[4..6].copy_from_slice(&RTM_NEWADDR.to_ne_bytes());
        message[19] = scope;
        message[20..24].copy_from_slice(&index.to_ne_bytes());
        message.extend_from_slice(&8u16.to_ne_bytes());
        message.extend_from_slice(&IFA_LOCAL.to_ne_bytes());
        message.extend_from_slice(&address);
        message
    }

    #[test]
    fn address_counts_on_eth0_but_not_on_lo() {
        let vip = Ipv4Addr::new(10, 0, 0, 100);
        assert_eq!(
            scan(&address_message(2, 0, vip.octets()), vip).unwrap(),
            Part { found: true, done: false }
        );
        assert_eq!(scan(&address_message(1, 254, vip.octets()), vip).unwrap(), Part::default());
        assert_eq!(scan(&address_message(2, 0, [10, 0, 0, 11]), vip).unwrap(), Part::default());
    }

    #[test]
    fn wrong_message_length_is_rejected() {
        let mut message = address_message(2, 0, [10, 0, 0, 100]);
        message[0] = 200;
        assert!(scan(&message, Ipv4Addr::LOCALHOST).is_err());
    }

    #[test]
    fn dump_works_on_this_kernel() {
        let socket = netlink().unwrap();
        assert!(!dump_has(&socket, &mut vec![0; 65536], Ipv4Addr::new(192, 0, 2, 77)).unwrap());
    }
}
