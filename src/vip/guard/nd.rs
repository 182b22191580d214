//! Builds and parses IPv6 neighbour advertisements and solicitations (RFC 4861 §4.3, §4.4).

use crate::lease::ArpKind;
use etherparse::checksum::Sum16BitWords;
use lvs_model::Mac;
use std::net::Ipv6Addr;

/// Frame length of an advertisement or a query.
pub const FRAME_BYTES: usize = 86;
pub const PROBE_BYTES: usize = 78;

/// The MAC of the all-nodes group `ff02::1` (RFC 2464 §7).
const ALL_NODES: [u8; 6] = [0x33, 0x33, 0, 0, 0, 1];
const BROADCAST: [u8; 6] = [0xff; 6];
const ICMP6: u8 = 58;
const ECHO_REQUEST: u8 = 128;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// Without it, hosts drop their default route through the address (RFC 4861 §7.2.5).
const ROUTER: u8 = 0x80;
/// Makes neighbours replace their cache entry.
const OVERRIDE: u8 = 0x20;
const LINK_ADDRESS_OF_SENDER: u8 = 1;
const LINK_ADDRESS_OF_TARGET: u8 = 2;

/// An unsolicited advertisement of `vip` to all nodes.
pub fn announcement(mac: Mac, vip: Ipv6Addr, is_router: bool) -> [u8; FRAME_BYTES] {
    let flags = if is_router { ROUTER | OVERRIDE } else { OVERRIDE };
    let message = |[high, low]: [u8; 2]| {
        let head = [ADVERTISEMENT, 0, high, low, flags, 0, 0, 0];
        [&head[..], &vip.octets(), &[LINK_ADDRESS_OF_TARGET, 1], &mac.0].concat()
    };
    let to = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
    frame((mac, vip), (ALL_NODES, to), message)
        .try_into()
        .expect("the fields of an advertisement are 86 bytes")
}

/// A solicitation from `own`, by a host that does not want the address. The owner replies by
/// unicast (RFC 4861 §7.2.4); with two owners, multicast replies would make every neighbour cache
/// the last one.
pub fn query(mac: Mac, own: Ipv6Addr, address: Ipv6Addr) -> [u8; FRAME_BYTES] {
    let [.., a, b, c] = address.octets();
    let sent = solicitation(
        (mac, own),
        [0x33, 0x33, 0xff, a, b, c],
        address,
        &[&[LINK_ADDRESS_OF_SENDER, 1][..], &mac.0].concat(),
    );
    sent.try_into().expect("a query has 86 bytes")
}

/// A duplicate address probe, with no source address (RFC 4862 §5.4.2). The owner replies to all
/// nodes.
///
/// It uses the Ethernet broadcast address, because other probing directors must see it and are not
/// in the solicited-node group. The IPv6 destination is still that group, so the owner responds.
pub fn probe(mac: Mac, address: Ipv6Addr) -> [u8; PROBE_BYTES] {
    let sent = solicitation((mac, Ipv6Addr::UNSPECIFIED), BROADCAST, address, &[]);
    sent.try_into().expect("the fields of a probe are 78 bytes")
}

/// An echo request to all nodes (RFC 4443 §4.1).
pub fn echo_to_all(mac: Mac, own: Ipv6Addr) -> Vec<u8> {
    let message = |[high, low]: [u8; 2]| vec![ECHO_REQUEST, 0, high, low, 0, 0, 0, 0];
    frame((mac, own), (ALL_NODES, Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1)), message)
}

/// The source address of an IPv6 frame, if it has one.
pub fn source(frame: &[u8]) -> Option<Ipv6Addr> {
    let address = Ipv6Addr::from(*frame.get(22..)?.first_chunk()?);
    (frame[12..14] == [0x86, 0xdd] && !address.is_unspecified()).then_some(address)
}

fn solicitation(
    from: (Mac, Ipv6Addr),
    to_mac: [u8; 6],
    address: Ipv6Addr,
    option: &[u8],
) -> Vec<u8> {
    let message = |[high, low]: [u8; 2]| {
        [&[SOLICITATION, 0, high, low, 0, 0, 0, 0][..], &address.octets(), option].concat()
    };
    // The solicited-node multicast address (RFC 4291 §2.7.1).
    let [.., a, b, c] = address.octets();
    let to = Ipv6Addr::from([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, a, b, c]);
    frame(from, (to_mac, to), message)
}

/// The target address and sender MAC, if the frame is an advertisement.
pub fn sender(frame: &[u8]) -> Option<(Ipv6Addr, Mac)> {
    let target = frame.get(62..78)?;
    let is_advertisement =
        frame[12..14] == [0x86, 0xdd] && frame[20] == ICMP6 && frame[54] == ADVERTISEMENT;
    is_advertisement
        .then_some((Ipv6Addr::from(*target.first_chunk()?), Mac(*frame[6..].first_chunk()?)))
}

/// Classifies a frame as a claim of an address or a probe for it.
pub fn classify(frame: &[u8]) -> Option<(Ipv6Addr, Mac, ArpKind)> {
    if let Some((address, mac)) = sender(frame) {
        return Some((address, mac, ArpKind::Claim));
    }
    let solicitation_frame: &[u8; PROBE_BYTES] = frame.first_chunk()?;
    let target = Ipv6Addr::from(*solicitation_frame[62..].first_chunk()?);
    let mac = Mac(*solicitation_frame[6..].first_chunk()?);
    (*solicitation_frame == probe(mac, target)).then_some((target, mac, ArpKind::Probe))
}

/// Wraps an ICMPv6 message in IPv6 and Ethernet. `message` builds it for a given checksum.
fn frame(
    (mac, from): (Mac, Ipv6Addr),
    (to_mac, to): ([u8; 6], Ipv6Addr),
    message: impl Fn([u8; 2]) -> Vec<u8>,
) -> Vec<u8> {
    let blank = message([0, 0]);
    let length = u16::try_from(blank.len()).expect("the message is a few dozen bytes");
    // The checksum includes the pseudo header (RFC 8200 §8.1).
    let sum = Sum16BitWords::new()
        .add_16bytes(from.octets())
        .add_16bytes(to.octets())
        .add_2bytes(length.to_be_bytes())
        .add_2bytes([0, ICMP6])
        .add_slice(&blank);
    let [high, low] = length.to_be_bytes();
    // Version 6, no traffic class or flow label. Receivers require hop limit 255.
    let head = [0x60, 0, 0, 0, high, low, ICMP6, 255];
    // The sum is already in network byte order.
    let message = message(sum.ones_complement().to_ne_bytes());
    [&to_mac[..], &mac.0, &[0x86, 0xdd], &head, &from.octets(), &to.octets(), &message].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcement_matches_rfc_layout() {
        let vip = "2001:db8::100".parse().unwrap();
        assert_eq!(announcement(Mac([2, 0, 0, 0, 0, 1]), vip, true)[58], 0xa0);
        let frame = announcement(Mac([2, 0, 0, 0, 0, 1]), vip, false);
        let hex = data_encoding::HEXLOWER.encode(&frame);
        let address = "20010db8000000000000000000000100";
        let all = "ff020000000000000000000000000001";
        assert_eq!(
            hex[..56],
            ("333300000001".to_owned()
                + "020000000001"
                + "86dd"
                + "60000000"
                + "0020"
                + "3a"
                + "ff"
                + &address[..16])[..56]
        );
        assert_eq!(hex[44..108], (address.to_owned() + all)[..]);
        assert_eq!(hex[108..112], *"8800");
        assert_eq!(hex[116..], "20000000".to_owned() + address + "0201" + "020000000001");
        // A message with a correct checksum sums to zero.
        let pseudo = [&frame[22..54], &[0, 0, 0, 32, 0, 0, 0, ICMP6], &frame[54..]].concat();
        assert_eq!(Sum16BitWords::new().add_slice(&pseudo).ones_complement(), 0);
    }

    #[test]
    fn query_goes_to_solicited_node_group() {
        let mac = Mac([2, 0, 0, 0, 0, 1]);
        let own = "fe80::1".parse().unwrap();
        let vip = "2001:db8::100".parse().unwrap();
        let frame = query(mac, own, vip);
        let hex = data_encoding::HEXLOWER.encode(&frame);
        assert_eq!(
            hex[..44],
            ("3333ff000100".to_owned()
                + "020000000001"
                + "86dd"
                + "60000000"
                + "0020"
                + "3a"
                + "ff")[..]
        );
        assert_eq!(
            hex[44..108],
            ("fe800000000000000000000000000001".to_owned() + "ff0200000000000000000001ff000100")[..]
        );
        assert_eq!(hex[108..112], *"8700");
        assert_eq!(
            hex[116..],
            "00000000".to_owned() + "20010db8000000000000000000000100" + "0101" + "020000000001"
        );
        assert_eq!((sender(&frame), sender(&frame[..60])), (None, None));
        let other = Mac([2, 0, 0, 0, 0, 2]);
        assert_eq!(sender(&announcement(other, vip, false)), Some((vip, other)));
    }

    #[test]
    fn probe_is_broadcast_and_differs_from_query() {
        let mac = Mac([2, 0, 0, 0, 0, 1]);
        let vip = "2001:db8::100".parse().unwrap();
        let probe = probe(mac, vip);
        let query = query(mac, "fe80::1".parse().unwrap(), vip);
        assert_eq!(
            (&probe[..6], &probe[22..38]),
            (&[0xff; 6][..], &[0; 16][..]),
            "broadcast, without a source address"
        );
        assert_eq!(classify(&probe), Some((vip, mac, ArpKind::Probe)));
        assert_eq!(classify(&announcement(mac, vip, true)), Some((vip, mac, ArpKind::Claim)));
        assert_eq!((classify(&query), classify(&probe[..77])), (None, None));
    }
}
