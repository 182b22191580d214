//! Parses rtnetlink link and address messages (`include/uapi/linux/rtnetlink.h`, `if_link.h`,
//! `if_addr.h`).
//!
//! Only the needed fields are parsed. A full decoder rejects whole messages about unknown kinds of
//! interface.

use super::{LinkState, NetworkChange};
use crate::{
    DataPlaneError,
    netlink::frame::{Attributes, Frame, attributes_of, text_of, u32_at},
};
use std::{collections::BTreeSet, net::IpAddr};

pub(super) const RTM_NEWLINK: u16 = 16;
const RTM_DELLINK: u16 = 17;
pub(super) const RTM_GETLINK: u16 = 18;
const RTM_NEWADDR: u16 = 20;
const RTM_DELADDR: u16 = 21;

/// Sizes of `struct ifinfomsg` and `struct ifaddrmsg`.
const LINK_HEADER_BYTES: usize = 16;
const ADDRESS_HEADER_BYTES: usize = 8;

const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_EXT_MASK: u16 = 29;
const IFLA_PROP_LIST: u16 = 52;
const IFLA_ALT_IFNAME: u16 = 53;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;

/// Omits statistics from responses (`RTEXT_FILTER_SKIP_STATS`).
const SKIP_STATS: u32 = 1 << 3;

const IFF_UP: u32 = 1;
const IFF_RUNNING: u32 = 0x40;
const IFF_NOARP: u32 = 0x80;
const IFF_LOWER_UP: u32 = 0x1_0000;

/// The body of an [`RTM_GETLINK`] for one interface, or with index 0 for a dump.
pub(super) fn link_request(index: u32) -> Vec<u8> {
    let mut request = [[0; 4], index.to_ne_bytes()].concat();
    request.resize(LINK_HEADER_BYTES, 0);
    request.extend(Attributes::default().put_u32(IFLA_EXT_MASK, SKIP_STATS).bytes());
    request
}

pub(super) fn has_carrier(link: &[u8]) -> bool {
    u32_at(link, 8).is_some_and(|flags| flags & IFF_LOWER_UP != 0)
}

/// Parses a message. Returns `None` if it is not about a link or an address.
pub(super) fn change(frame: &Frame<'_>) -> Result<Option<NetworkChange>, DataPlaneError> {
    match frame.kind {
        RTM_NEWLINK | RTM_DELLINK => link(frame.payload, frame.kind == RTM_DELLINK),
        RTM_NEWADDR | RTM_DELADDR => address(frame.payload, frame.kind == RTM_DELADDR),
        _ => Ok(None),
    }
}

const SHORT: DataPlaneError = DataPlaneError::Malformed("truncated link or address message");

fn link(payload: &[u8], gone: bool) -> Result<Option<NetworkChange>, DataPlaneError> {
    let family = payload.first().ok_or(SHORT)?;
    let index = u32_at(payload, 4).ok_or(SHORT)?;
    let flags = u32_at(payload, 8).ok_or(SHORT)?;
    // Bridges report their ports with the same messages (family AF_BRIDGE). A port that leaves a
    // bridge still exists.
    if *family != 0 {
        return Ok(None);
    }
    if gone {
        return Ok(Some(NetworkChange::LinkGone { index }));
    }
    let mut name = None;
    let mut other_names = BTreeSet::new();
    let mut mac = None;
    for attribute in attributes_of(payload.get(LINK_HEADER_BYTES..).ok_or(SHORT)?) {
        match attribute? {
            (IFLA_ADDRESS, bytes) => mac = bytes.try_into().ok(),
            (IFLA_IFNAME, text) => name = Some(text_of(text)),
            (IFLA_PROP_LIST, properties) => {
                for property in attributes_of(properties) {
                    if let (IFLA_ALT_IFNAME, text) = property? {
                        other_names.insert(text_of(text));
                    }
                }
            }
            _ => (),
        }
    }
    let name = name.ok_or(DataPlaneError::Malformed("an interface without a name"))?;
    Ok(Some(NetworkChange::Link {
        index,
        name,
        alt_names: other_names,
        state: state(flags),
        has_arp: flags & IFF_NOARP == 0,
        mac,
    }))
}

/// `IFF_RUNNING` means that the RFC 2863 operational state is up or unknown.
fn state(flags: u32) -> LinkState {
    if flags & IFF_UP == 0 {
        LinkState::SetDown
    } else if flags & IFF_LOWER_UP == 0 {
        LinkState::NoCarrier
    } else if flags & IFF_RUNNING == 0 {
        LinkState::NotOperational
    } else {
        LinkState::Up
    }
}

fn address(payload: &[u8], gone: bool) -> Result<Option<NetworkChange>, DataPlaneError> {
    let prefix = *payload.get(1).ok_or(SHORT)?;
    let index = u32_at(payload, 4).ok_or(SHORT)?;
    let mut local = None;
    let mut other = None;
    for attribute in attributes_of(payload.get(ADDRESS_HEADER_BYTES..).ok_or(SHORT)?) {
        match attribute? {
            // On IPv4 `IFA_LOCAL` is the address and `IFA_ADDRESS` its peer; IPv6 mostly has
            // `IFA_ADDRESS` alone.
            (IFA_LOCAL, bytes) => local = ip(bytes),
            (IFA_ADDRESS, bytes) => other = ip(bytes),
            _ => (),
        }
    }
    let address = local.or(other);
    Ok(address.map(|address| NetworkChange::Address { index, address, prefix, gone }))
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: u16, payload: &[u8]) -> Result<Option<NetworkChange>, DataPlaneError> {
        change(&Frame { kind, flags: 0, sequence: 0, payload })
    }

    fn attributes(list: &[(u16, &[u8])]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (kind, value) in list {
            bytes.extend(u16::try_from(4 + value.len()).unwrap().to_ne_bytes());
            bytes.extend(kind.to_ne_bytes());
            bytes.extend(*value);
            bytes.resize(bytes.len().next_multiple_of(4), 0);
        }
        bytes
    }

    fn link_payload(family: u8, flags: u32, list: &[(u16, &[u8])]) -> Vec<u8> {
        let mut bytes = vec![family, 0, 0, 0];
        bytes.extend(7_u32.to_ne_bytes());
        bytes.extend(flags.to_ne_bytes());
        bytes.extend([0; 4]);
        bytes.extend(attributes(list));
        bytes
    }

    #[test]
    fn link_is_up_only_with_all_three_flags() {
        let properties =
            attributes(&[(IFLA_ALT_IFNAME, b"uplink\0"), (IFLA_ALT_IFNAME, b"enp3s0f1\0")]);
        for (flags, state) in [
            (IFF_UP | IFF_RUNNING | IFF_LOWER_UP, LinkState::Up),
            (IFF_UP | IFF_LOWER_UP, LinkState::NotOperational),
            (IFF_UP, LinkState::NoCarrier),
            (IFF_LOWER_UP | IFF_RUNNING | IFF_NOARP, LinkState::SetDown),
        ] {
            let bytes = link_payload(
                0,
                flags,
                &[
                    (IFLA_ADDRESS, &[2; 6]),
                    (IFLA_IFNAME, b"eth1\0"),
                    (IFLA_PROP_LIST | 0x8000, &properties),
                ],
            );
            let names = ["uplink", "enp3s0f1"].map(str::to_owned).into();
            let has_arp = flags & IFF_NOARP == 0;
            let expected = NetworkChange::Link {
                index: 7,
                name: "eth1".to_owned(),
                alt_names: names,
                state,
                has_arp,
                mac: Some([2; 6]),
            };
            assert_eq!(read(RTM_NEWLINK, &bytes).unwrap(), Some(expected));
        }
    }

    #[test]
    fn bridge_port_removal_is_ignored() {
        let name: &[(u16, &[u8])] = &[(IFLA_IFNAME, b"eth1\0")];
        assert_eq!(read(RTM_DELLINK, &link_payload(7, IFF_UP, name)).unwrap(), None);
        assert_eq!(
            read(RTM_DELLINK, &link_payload(0, IFF_UP, name)).unwrap(),
            Some(NetworkChange::LinkGone { index: 7 })
        );
    }

    #[test]
    fn local_address_is_preferred_over_peer() {
        let header = |prefix| [&[2, prefix, 0, 0][..], &3_u32.to_ne_bytes()].concat();
        let both =
            [header(24), attributes(&[(IFA_ADDRESS, &[10, 0, 0, 1]), (IFA_LOCAL, &[10, 0, 0, 2])])]
                .concat();
        let expected = |address: &str, prefix, gone| {
            Some(NetworkChange::Address {
                index: 3,
                address: address.parse().unwrap(),
                prefix,
                gone,
            })
        };
        assert_eq!(read(RTM_NEWADDR, &both).unwrap(), expected("10.0.0.2", 24, false));
        let v6 = [header(64), attributes(&[(IFA_ADDRESS, &[0x20; 16])])].concat();
        assert_eq!(
            read(RTM_DELADDR, &v6).unwrap(),
            expected("2020:2020:2020:2020:2020:2020:2020:2020", 64, true)
        );
    }

    #[test]
    fn truncated_messages_fail_and_unrelated_ones_are_ignored() {
        assert!(read(RTM_NEWLINK, &[0; 9]).is_err());
        assert!(read(RTM_NEWLINK, &link_payload(0, IFF_UP, &[])).is_err());
        assert!(read(RTM_NEWADDR, &[2, 24, 0]).is_err());
        let cut = [&[2, 24, 0, 0, 3, 0, 0, 0][..], &[200, 0, 2, 0]].concat();
        assert!(read(RTM_NEWADDR, &cut).is_err());
        assert_eq!(read(24, &[1, 2, 3]).unwrap(), None);
    }
}
