//! The VRRP checksum, with or without the IP pseudo header.

use etherparse::checksum::Sum16BitWords;
use std::net::IpAddr;

/// VRRP's IP protocol number (RFC 9568 §5.1.1.4).
pub const PROTOCOL: u8 = 112;

/// Coverage of the version 3 checksum over IPv4. IPv6 always includes the pseudo header; version 2
/// never does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChecksumForm {
    /// The message and the pseudo header, as keepalived and FRR interpret RFC 5798 §5.2.8.
    PseudoHeader,
    /// The message only (RFC 9568 §5.2.8).
    MessageOnly,
}

/// The RFC 1071 checksum. Zero if `message` already contains its correct checksum.
pub(super) fn checksum(
    message: &[u8],
    form: ChecksumForm,
    source: IpAddr,
    destination: IpAddr,
) -> u16 {
    let mut sum = Sum16BitWords::new().add_slice(message);
    if form == ChecksumForm::PseudoHeader {
        let length = u32::try_from(message.len()).expect("a message has at most 255 addresses");
        // The IPv4 and IPv6 pseudo headers differ only in order and zeros, which do not affect the
        // sum.
        sum = sum.add_4bytes(length.to_be_bytes()).add_2bytes([0, PROTOCOL]);
        for address in [source, destination] {
            sum = match address {
                IpAddr::V4(address) => sum.add_4bytes(address.octets()),
                IpAddr::V6(address) => sum.add_16bytes(address.octets()),
            };
        }
    }
    u16::from_be(sum.ones_complement())
}
