//! Destinations whose connections keep their conntrack entry (`IP_VS_CONN_F_NFCT`), which source
//! NAT needs.
//!
//! Netlink masks this flag in both directions and clears it with every edit. Only the older socket
//! options carry it, and they know IPv4 only (`do_ip_vs_set_ctl` in
//! net/netfilter/ipvs/ip_vs_ctl.c).

use crate::{
    Dest, DestKey, Family, Forward, IpvsStep, ServiceKey,
    netlink::{frame::KernelRefusal, io::socket::RequestResult},
};
use lvs_model::Protocol;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsRawFd, OwnedFd},
};

// Numbers and layouts are those of include/uapi/linux/ip_vs.h.
pub(super) const BASE: i32 = 1152; // IP_VS_BASE_CTL
const ADD_DEST: i32 = BASE + 7;
const EDIT_DEST: i32 = BASE + 9;
const GET_DESTS: i32 = BASE + 4;
const CONNTRACK: u32 = 1 << 16; // IP_VS_CONN_F_NFCT
/// Size of `struct ip_vs_service_user`.
const SERVICE_BYTES: usize = 44;
/// Size of `struct ip_vs_get_dests` before its entries, which contain 64-bit counters.
const HEADER_BYTES: usize = aligned(20);
/// Size of `struct ip_vs_dest_entry`: nine 32-bit fields, then `struct ip_vs_stats_user`.
const ENTRY_BYTES: usize = aligned(36) + aligned(aligned(12) + 36);

const fn aligned(bytes: usize) -> usize {
    bytes.next_multiple_of(align_of::<u64>())
}

/// Whether the step has to go through [`change`] instead of netlink.
pub(super) fn is_tracked(step: &IpvsStep) -> bool {
    request(step).is_some()
}

/// Adds or edits a tracked destination in one call, so that no connection starts without the flag.
pub(crate) fn change(step: &IpvsStep) -> RequestResult {
    let Some((option, bytes)) = request(step) else {
        return RequestResult::Unknown("not a tracked destination".to_owned());
    };
    let socket = match open() {
        Ok(socket) => socket,
        Err(error) => return RequestResult::Unknown(format!("cannot open a socket: {error}")),
    };
    match set_option(&socket, option, &bytes) {
        Ok(()) => RequestResult::Done,
        Err(error) => {
            let errno = error.raw_os_error().unwrap_or(libc::EIO);
            RequestResult::Refused(KernelRefusal { errno, text: None })
        }
    }
}

pub(super) fn set_option(socket: &OwnedFd, option: i32, bytes: &[u8]) -> io::Result<()> {
    let length = libc::socklen_t::try_from(bytes.len()).map_err(io::Error::other)?;
    // SAFETY: the kernel reads `length` bytes, which is the length of `bytes`.
    match unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IP,
            option,
            bytes.as_ptr().cast(),
            length,
        )
    } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Fills in [`Dest::conntrack`] for destinations that netlink has listed.
///
/// If the query fails they count as untracked, so a tracked one is written again.
pub(super) fn read_flags(service: &ServiceKey, dests: &mut [(DestKey, Dest)]) {
    if service.family() != Family::V4
        || !dests.iter().any(|(_, dest)| dest.forward == Forward::Masquerade)
    {
        return;
    }
    let Ok(entries) = list(service, dests.len()) else { return };
    let (entries, _) = entries[HEADER_BYTES..].as_chunks::<ENTRY_BYTES>();
    let tracked: BTreeSet<DestKey> =
        entries.iter().filter_map(|entry| tracked_key(entry)).collect();
    for (key, dest) in dests {
        dest.conntrack = tracked.contains(key);
    }
}

fn list(service: &ServiceKey, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = identity(service);
    bytes.extend(u32::try_from(count).map_err(io::Error::other)?.to_ne_bytes());
    bytes.resize(HEADER_BYTES + count * ENTRY_BYTES, 0);
    let mut length = libc::socklen_t::try_from(bytes.len()).map_err(io::Error::other)?;
    let socket = open()?;
    // SAFETY: the kernel reads and writes at most `length` bytes, which is the length of `bytes`.
    let done = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IP,
            GET_DESTS,
            bytes.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    if done == 0 { Ok(bytes) } else { Err(io::Error::last_os_error()) }
}

/// Address, port and flags start both `struct ip_vs_dest_entry` and `struct ip_vs_dest_user`.
fn tracked_key(entry: &[u8]) -> Option<DestKey> {
    let &[a, b, c, d, high, low, _, _, ref flags @ ..] = entry.first_chunk::<12>()?;
    let key = DestKey { address: [a, b, c, d].into(), port: u16::from_be_bytes([high, low]) };
    (u32::from_ne_bytes(*flags) & CONNTRACK != 0).then_some(key)
}

pub(crate) fn open() -> io::Result<OwnedFd> {
    Ok(socket_with(AddressFamily::INET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?)
}

/// The socket option, and `struct ip_vs_service_user` followed by `struct ip_vs_dest_user`.
fn request(step: &IpvsStep) -> Option<(i32, Vec<u8>)> {
    let (option, service, key, dest) = match step {
        IpvsStep::AddDest(service, key, dest) => (ADD_DEST, service, key, dest),
        IpvsStep::EditDest(service, key, dest) => (EDIT_DEST, service, key, dest),
        IpvsStep::AddService(..)
        | IpvsStep::EditService(..)
        | IpvsStep::RemoveService(_)
        | IpvsStep::RemoveDest(..) => {
            return None;
        }
    };
    let (IpAddr::V4(address), Family::V4, true) = (key.address, service.family(), dest.conntrack)
    else {
        return None;
    };
    let mut bytes = identity(service);
    bytes.resize(SERVICE_BYTES, 0);
    bytes.extend(endpoint(address, key.port));
    let numbers = [
        dest.forward.number() | CONNTRACK,
        dest.weight,
        dest.upper_threshold,
        dest.lower_threshold,
    ];
    bytes.extend(numbers.into_iter().flat_map(u32::to_ne_bytes));
    Some((option, bytes))
}

/// Protocol, address, port and mark. The kernel requires a valid protocol even with a mark.
fn identity(service: &ServiceKey) -> Vec<u8> {
    let (protocol, address, mark) = match *service {
        ServiceKey::Address { protocol, address: IpAddr::V4(address), .. } => {
            (protocol, address, 0)
        }
        ServiceKey::Address { protocol, address: IpAddr::V6(_), .. } => {
            (protocol, Ipv4Addr::UNSPECIFIED, 0)
        }
        ServiceKey::Mark { mark, .. } => (Protocol::Tcp, Ipv4Addr::UNSPECIFIED, mark),
    };
    let protocol = crate::ipvs::wire::protocol_number(protocol).to_ne_bytes();
    [&protocol[..], &[0; 2], &endpoint(address, service.port()), &mark.to_ne_bytes()].concat()
}

fn endpoint(address: Ipv4Addr, port: u16) -> Vec<u8> {
    [&address.octets()[..], &port.to_be_bytes(), &[0; 2]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{ForwardMethod, Weight};

    #[test]
    fn only_flagged_ipv4_destinations_use_socket_options() {
        let key = DestKey { address: [192, 0, 2, 21].into(), port: 8080 };
        let step = |family, conntrack| {
            let dest = Dest { conntrack, ..Dest::plain(Weight(3), ForwardMethod::SourceNat) };
            IpvsStep::EditDest(ServiceKey::Mark { mark: 7, family }, key, dest)
        };
        assert!(!is_tracked(&step(Family::V4, false)) && !is_tracked(&step(Family::V6, true)));
        let (option, bytes) = request(&step(Family::V4, true)).unwrap();
        assert_eq!(
            (option, bytes.len(), tracked_key(&bytes[SERVICE_BYTES..])),
            (EDIT_DEST, 68, Some(key))
        );
    }
}
