//! Datagram sizes and the format version.

use crate::node_key::SIGNATURE_BYTES;

pub const HEADER_BYTES: usize = 50;
/// Size of the AES-GCM tag.
pub(super) const TAG_BYTES: usize = 16;
/// Size of an X25519 public key.
pub(super) const PUBLIC_BYTES: usize = 32;
/// Session key and signature, which follow the body of a signed datagram.
pub(super) const TRAILER_BYTES: usize = PUBLIC_BYTES + SIGNATURE_BYTES;
/// Maximum overhead per datagram.
pub const ENVELOPE_BYTES: usize = HEADER_BYTES + TRAILER_BYTES + TAG_BYTES;
/// The minimum IPv6 MTU (1280 bytes, RFC 8200 §5) less the IPv6 and UDP headers. Datagrams are
/// never fragmented, because firewalls and some clouds drop fragments.
pub const MAX_DATAGRAM_BYTES: usize = 1280 - 40 - 8;
/// A body must fit either form, because a paired datagram may be retransmitted as a signed one.
pub const MAX_BODY_BYTES: usize = MAX_DATAGRAM_BYTES - ENVELOPE_BYTES;
/// Format version of both the header and the body.
pub const VERSION: u8 = 6;
