//! Sends ARP requests from the client's interface and counts the replies.

use super::{
    hosts::{Host, mac_text},
    namespaces,
};
use anyhow::{Context, Result};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
};

const ETH_P_ARP: u16 = 0x0806;
const REPLY: [u8; 2] = [0, 2];

/// Repeatedly resolves one address and counts the MACs that reply.
#[derive(Debug)]
pub struct ArpProber {
    socket: OwnedFd,
    target: Ipv4Addr,
    /// MACs that replied to the current request.
    round: BTreeSet<[u8; 6]>,
    /// Most MACs that replied to one request.
    pub max_macs: usize,
    /// Requests that got replies from two or more MACs.
    pub duplicate_rounds: u64,
    /// Reply counts by MAC.
    pub replies: BTreeMap<[u8; 6], usize>,
}

impl ArpProber {
    /// Opens a packet socket on the client.
    pub fn new(target: Ipv4Addr) -> Result<Self> {
        let socket = namespaces::within_net(Host::client(), packet_socket)
            .context("listen for ARP on the client")?;
        Ok(Self {
            socket,
            target,
            round: BTreeSet::new(),
            max_macs: 0,
            duplicate_rounds: 0,
            replies: BTreeMap::new(),
        })
    }

    /// Ends the current round and broadcasts a new request.
    pub fn send_request(&mut self) -> Result<()> {
        self.receive_replies();
        self.round.clear();
        rustix::net::send(
            &self.socket,
            &request_frame(self.target),
            rustix::net::SendFlags::empty(),
        )
        .context("send an ARP request")?;
        Ok(())
    }

    /// Reads all pending replies.
    pub fn receive_replies(&mut self) {
        let mut frame = [0u8; 128];
        while let Ok(length) = rustix::io::read(&self.socket, &mut frame) {
            if let Some(mac) = reply_mac(&frame[..length], self.target) {
                let is_another = self.round.insert(mac);
                self.duplicate_rounds += u64::from(is_another && self.round.len() == 2);
                self.max_macs = self.max_macs.max(self.round.len());
                *self.replies.entry(mac).or_insert(0) += 1;
            }
        }
    }

    /// Reply counts by host, such as `d1:12,d2:3`. Unknown senders are shown by MAC.
    pub fn summary(&self) -> String {
        let counts: Vec<String> = self
            .replies
            .iter()
            .map(|(&mac, count)| {
                format!(
                    "{}:{count}",
                    Host::by_mac(mac)
                        .map_or_else(|| mac_text(mac).replace(':', "-"), |host| host.to_string())
                )
            })
            .collect();
        if counts.is_empty() { "-".to_owned() } else { counts.join(",") }
    }
}

impl AsFd for ArpProber {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn packet_socket() -> Result<OwnedFd> {
    let kind = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: a plain system call that returns a new descriptor.
    let fd = unsafe { libc::socket(libc::AF_PACKET, kind, i32::from(ETH_P_ARP.to_be())) };
    if fd < 0 {
        return Err(std::io::Error::last_os_error()).context("open a packet socket");
    }
    // SAFETY: the descriptor was just created and has no other owner.
    let socket = unsafe { OwnedFd::from_raw_fd(fd) };
    // SAFETY: sockaddr_ll is plain data, for which zeroes are valid; the pointer and length
    // describe it.
    let bound = unsafe {
        let mut address: libc::sockaddr_ll = std::mem::zeroed();
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = ETH_P_ARP.to_be();
        address.sll_ifindex = i32::try_from(libc::if_nametoindex(c"eth0".as_ptr())).unwrap_or(0);
        libc::bind(
            socket.as_raw_fd(),
            (&raw const address).cast(),
            size_of::<libc::sockaddr_ll>() as u32,
        )
    };
    if bound != 0 {
        return Err(std::io::Error::last_os_error()).context("bind a packet socket to eth0");
    }
    Ok(socket)
}

/// Builds the client's broadcast ARP request for `target`.
fn request_frame(target: Ipv4Addr) -> Vec<u8> {
    let client = Host::client();
    let mut frame = vec![0xff; 6];
    frame.extend_from_slice(&client.mac());
    frame.extend_from_slice(&ETH_P_ARP.to_be_bytes());
    // Ethernet, IPv4, their address lengths, request
    frame.extend_from_slice(&[0, 1, 8, 0, 6, 4, 0, 1]);
    frame.extend_from_slice(&client.mac());
    frame.extend_from_slice(&client.address().octets());
    frame.extend_from_slice(&[0; 6]);
    frame.extend_from_slice(&target.octets());
    frame
}

/// Returns the sender MAC from the ARP payload, if the frame is a reply to the client for `target`.
/// Announcements are ignored: after a move, one may arrive in the same round as the old holder's
/// reply.
fn reply_mac(frame: &[u8], target: Ipv4Addr) -> Option<[u8; 6]> {
    let arp = frame.get(14..42)?;
    let is_to_client = arp[24..28] == Host::client().address().octets();
    (frame[12..14] == ETH_P_ARP.to_be_bytes()
        && arp[6..8] == REPLY
        && arp[14..18] == target.octets()
        && is_to_client)
        .then(|| arp[8..14].try_into().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replies_for_the_target_count() {
        let vip = Ipv4Addr::new(10, 0, 0, 100);
        let d1 = Host::founder();
        let mut frame = request_frame(vip);
        assert_eq!(reply_mac(&frame, vip), None);
        frame[21] = 2;
        frame[22..28].copy_from_slice(&d1.mac());
        frame[28..32].copy_from_slice(&vip.octets());
        assert_eq!(reply_mac(&frame, vip), None, "an announcement");
        frame[38..42].copy_from_slice(&Host::client().address().octets());
        assert_eq!(reply_mac(&frame, vip), Some(d1.mac()));
        assert_eq!(reply_mac(&frame, Ipv4Addr::LOCALHOST), None);
        assert_eq!(reply_mac(&frame[..30], vip), None);
    }
}
