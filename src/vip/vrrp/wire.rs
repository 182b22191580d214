//! Encodes and decodes VRRP advertisements, versions 2 (RFC 3768 §5.1) and 3 (RFC 9568 §5.1).

use lvs_model::vrrp_router::{Advertisement, Authentication, Password, VrrpVersion};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ops::Range,
    time::Duration,
};

mod checksum;

use checksum::checksum;
pub use checksum::{ChecksumForm, PROTOCOL};

/// RFC 9568 §5.1.1.2.
pub const MULTICAST_V4: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 18);
/// RFC 9568 §5.1.2.2.
pub const MULTICAST_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x12);

/// The only message type (RFC 9568 §5.2.2).
const ADVERTISEMENT: u8 = 1;
/// Bytes before the addresses.
const HEADER_BYTES: usize = 8;
/// Position of the checksum.
pub(super) const CHECKSUM: Range<usize> = 6..HEADER_BYTES;
/// Bytes after the addresses in version 2, even without authentication.
const PASSWORD_BYTES: usize = 8;
/// Length of the signature trailer.
pub(super) const TRAILER_BYTES: usize = 28;
/// A packet that arrives with this TTL has not crossed a router.
const HOP_LIMIT: u8 = 255;
/// The version 3 interval field has 12 bits.
const MAX_CENTISECONDS: u16 = 0x0fff;

/// An encoded signature, appended to the message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Trailer(pub(super) [u8; TRAILER_BYTES]);

/// Reason to discard a malformed packet (RFC 9568 §7.1).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum WireError {
    /// The packet may come from another network.
    #[error("VRRP packet has TTL or hop limit {0} instead of 255")]
    HopLimit(u8),
    #[error("VRRP message is truncated: {length} of {needed} bytes")]
    Short { length: usize, needed: usize },
    /// Neither 2 nor 3, or version 2 over IPv6.
    #[error("unsupported VRRP version {0}")]
    Version(u8),
    #[error("unknown VRRP message type {0}")]
    Type(u8),
    #[error("VRRP advertisement has virtual router id 0")]
    Vrid,
    /// Neither none nor a simple text password (version 2).
    #[error("VRRP authentication type {0} is not supported")]
    Authentication(u8),
    /// The message is corrupt, or its sender computes the checksum differently.
    #[error("VRRP message has a wrong checksum")]
    Checksum,
    #[error("VRRP advertisement has interval 0")]
    Interval,
    /// Indicates a bug in the driver.
    #[error("VRRP packet has source and destination addresses of different families")]
    Families,
}

/// Checks a received packet's TTL or hop limit (RFC 9568 §7.1). The driver skips this for unicast
/// peers, which may be routed.
pub fn check_hop_limit(received: u8) -> Result<(), WireError> {
    if received == HOP_LIMIT { Ok(()) } else { Err(WireError::HopLimit(received)) }
}

/// The virtual router id of a message, even one that [`decode`] rejects. 0 if it is too short.
pub fn vrid(payload: &[u8]) -> u8 {
    payload.get(1).copied().unwrap_or_default()
}

/// Decodes the payload of an IP packet, ignoring trailing bytes. For IPv6 any address may come
/// first: keepalived sends a link-local one (RFC 9568 §5.2.9) only if configured. It
/// also sends no address at all for an instance that has none.
pub fn decode(
    payload: &[u8],
    source: IpAddr,
    destination: IpAddr,
) -> Result<Advertisement, WireError> {
    let short = |needed| WireError::Short { length: payload.len(), needed };
    let header = payload.first_chunk::<HEADER_BYTES>().ok_or(short(HEADER_BYTES))?;
    let [version_and_type, vrid, priority, _, fifth, sixth, _, _] = *header;
    if source.is_ipv4() != destination.is_ipv4() {
        return Err(WireError::Families);
    }
    let is_v2 = match version_and_type >> 4 {
        2 if source.is_ipv4() => true,
        3 => false,
        other => return Err(WireError::Version(other)),
    };
    match version_and_type & 0x0f {
        ADVERTISEMENT => {}
        other => return Err(WireError::Type(other)),
    }
    let (end, length) = end_offsets(header, source);
    let message = payload.get(..length).ok_or(short(length))?;

    // For IPv6 the sender's kernel computes the checksum, over the whole payload.
    let summed = if source.is_ipv6() && is_signed(payload, source) { payload } else { message };
    let is_valid = |form| checksum(summed, form, source, destination) == 0;
    if !checksum_forms(is_v2, source).iter().any(|form| is_valid(*form)) {
        return Err(WireError::Checksum);
    }
    let (version, interval) = if is_v2 {
        (
            VrrpVersion::V2(authentication(fifth, &message[end..])?),
            Duration::from_secs(sixth.into()),
        )
    } else {
        let centiseconds = u16::from_be_bytes([fifth, sixth]) & MAX_CENTISECONDS;
        (VrrpVersion::V3, Duration::from_millis(u64::from(centiseconds) * 10))
    };
    let addresses: Vec<IpAddr> = message[HEADER_BYTES..end]
        .chunks_exact(address_bytes(source))
        .filter_map(address)
        .collect();
    if vrid == 0 {
        Err(WireError::Vrid)
    } else if interval.is_zero() {
        Err(WireError::Interval)
    } else {
        Ok(Advertisement { version, vrid, priority, interval, addresses })
    }
}

/// Detects a trailer by the payload's length. The kernel has already stripped Ethernet padding.
pub(super) fn is_signed(payload: &[u8], source: IpAddr) -> bool {
    payload
        .first_chunk::<HEADER_BYTES>()
        .is_some_and(|header| payload.len() == end_offsets(header, source).1 + TRAILER_BYTES)
}

/// Returns the end offsets of the addresses and of the message.
fn end_offsets(header: &[u8; HEADER_BYTES], source: IpAddr) -> (usize, usize) {
    let end = HEADER_BYTES + usize::from(header[3]) * address_bytes(source);
    (end, if header[0] >> 4 == 2 { end + PASSWORD_BYTES } else { end })
}

fn address_bytes(of: IpAddr) -> usize {
    if of.is_ipv4() { 4 } else { 16 }
}

/// Encodes the payload of an IP packet, to be sent with TTL or hop limit 255.
///
/// Advertisements from `RouterSettings` always fit. For others the interval is clamped and
/// addresses after the 255th are dropped. `form` applies only to version 3 over IPv4.
pub fn encode(
    advertisement: &Advertisement,
    source: IpAddr,
    destination: IpAddr,
    form: ChecksumForm,
) -> Vec<u8> {
    encode_signed(advertisement, None, source, destination, form)
}

/// Like [`encode`], with an optional signature trailer.
pub fn encode_signed(
    advertisement: &Advertisement,
    trailer: Option<&Trailer>,
    source: IpAddr,
    destination: IpAddr,
    form: ChecksumForm,
) -> Vec<u8> {
    let mut payload = encode_without_checksum(advertisement);
    let length = payload.len();
    payload.extend(trailer.into_iter().flat_map(|trailer| trailer.0));
    let possible = checksum_forms(matches!(advertisement.version, VrrpVersion::V2(_)), source);
    let form = if possible.contains(&form) { form } else { possible[0] };
    let summed = if source.is_ipv6() { payload.len() } else { length };
    let sum = checksum(&payload[..summed], form, source, destination);
    payload[CHECKSUM].copy_from_slice(&sum.to_be_bytes());
    payload
}

/// Encodes the message with a zero checksum.
pub(super) fn encode_without_checksum(advertisement: &Advertisement) -> Vec<u8> {
    let Advertisement { version, vrid, priority, interval, addresses } = advertisement;
    let addresses = &addresses[..addresses.len().min(u8::MAX.into())];
    let count = u8::try_from(addresses.len()).expect("truncated to 255");
    let (number, [fifth, sixth], password) = match version {
        VrrpVersion::V2(authentication) => {
            let seconds = u8::try_from(interval.as_secs()).unwrap_or(u8::MAX);
            let (kind, password) = match authentication {
                Authentication::None => (0, [0; PASSWORD_BYTES]),
                Authentication::SimpleText(Password(bytes)) => (1, *bytes),
            };
            (2, [kind, seconds], Some(password))
        }
        VrrpVersion::V3 => {
            let centiseconds = u16::try_from(interval.as_millis() / 10).unwrap_or(u16::MAX);
            (3, centiseconds.min(MAX_CENTISECONDS).to_be_bytes(), None)
        }
    };
    let mut message =
        vec![number << 4 | ADVERTISEMENT, *vrid, *priority, count, fifth, sixth, 0, 0];
    for address in addresses {
        match address {
            IpAddr::V4(address) => message.extend(address.octets()),
            IpAddr::V6(address) => message.extend(address.octets()),
        }
    }
    message.extend(password.into_iter().flatten());
    message
}

/// The checksum forms valid for this version and family.
fn checksum_forms(is_v2: bool, source: IpAddr) -> &'static [ChecksumForm] {
    match source {
        IpAddr::V4(_) if is_v2 => &[ChecksumForm::MessageOnly],
        IpAddr::V4(_) => &[ChecksumForm::PseudoHeader, ChecksumForm::MessageOnly],
        IpAddr::V6(_) => &[ChecksumForm::PseudoHeader],
    }
}

/// Decodes version 2 authentication. Type 0 ignores the data bytes (RFC 3768 §5.3.10).
fn authentication(kind: u8, data: &[u8]) -> Result<Authentication, WireError> {
    match (kind, data.first_chunk()) {
        (0, _) => Ok(Authentication::None),
        (1, Some(password)) => Ok(Authentication::SimpleText(Password(*password))),
        (other, _) => Err(WireError::Authentication(other)),
    }
}

/// Decodes a 4- or 16-byte address.
fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests;
