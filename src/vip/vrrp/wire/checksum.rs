//! The VRRP checksum, with or without the IP pseudo header.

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
    let mut sum = sum_of(message);
    if form == ChecksumForm::PseudoHeader {
        let length = u32::try_from(message.len()).expect("a message has at most 255 addresses");
        // The IPv4 and IPv6 pseudo headers differ only in order and zeros, which do not affect the
        // sum.
        sum += sum_of_address(source) + sum_of_address(destination) + length + u32::from(PROTOCOL);
    }
    while let carry @ 1.. = sum >> 16 {
        sum = (sum & 0xffff) + carry;
    }
    !u16::try_from(sum).expect("no carry is left")
}

fn sum_of_address(address: IpAddr) -> u32 {
    match address {
        IpAddr::V4(address) => sum_of(&address.octets()),
        IpAddr::V6(address) => sum_of(&address.octets()),
    }
}

/// VRRP messages have an even length and aligned fields. 4 KiB cannot overflow the sum.
fn sum_of(bytes: &[u8]) -> u32 {
    bytes.as_chunks::<2>().0.iter().map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum()
}
