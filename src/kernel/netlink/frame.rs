//! Netlink message framing and attributes (`include/uapi/linux/netlink.h`, RFC 3549 §2.3).

use crate::DataPlaneError;
use netlink_packet_core::{
    NLA_F_NESTED, NLA_HEADER_SIZE, NLA_TYPE_MASK, NLM_F_ACK, NLM_F_ACK_TLVS, NLM_F_CAPPED,
    NLM_F_REQUEST,
};

pub const NLMSG_ERROR: u16 = 2;
pub const NLMSG_DONE: u16 = 3;
/// Size of `struct nlmsghdr`.
pub const HEADER_BYTES: usize = 16;
/// Size of `struct genlmsghdr`.
pub const GENERIC_HEADER_BYTES: usize = 4;
const ERROR_ATTRIBUTE_TEXT: u16 = 1;

/// A generic-netlink request without a sequence number.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request(Vec<u8>);

impl Request {
    /// A request that expects an acknowledgement.
    pub fn new(family: u16, command: u8, attributes: &Attributes) -> Self {
        Self::with_flags(family, command, NLM_F_REQUEST | NLM_F_ACK, attributes)
    }

    /// A dump request.
    pub fn dump(family: u16, command: u8, attributes: &Attributes) -> Self {
        Self::with_flags(
            family,
            command,
            NLM_F_REQUEST | netlink_packet_core::NLM_F_DUMP,
            attributes,
        )
    }

    fn with_flags(family: u16, command: u8, flags: u16, attributes: &Attributes) -> Self {
        let length = HEADER_BYTES + GENERIC_HEADER_BYTES + attributes.0.len();
        let length = u32::try_from(length).expect("a request is a few hundred bytes");
        let mut bytes = Vec::with_capacity(length as usize);
        bytes.extend(length.to_ne_bytes());
        bytes.extend(family.to_ne_bytes());
        bytes.extend(flags.to_ne_bytes());
        bytes.extend([0; 8]); // sequence number and port, set by the socket
        bytes.extend([command, 1, 0, 0]); // version 1 of the family, two reserved bytes
        bytes.extend(&attributes.0);
        Self(bytes)
    }

    /// The bytes to send, with the sequence number filled in.
    pub fn with_sequence(&self, sequence: u32) -> impl Iterator<Item = u8> + '_ {
        self.0[..8]
            .iter()
            .copied()
            .chain(sequence.to_ne_bytes())
            .chain(self.0[12..].iter().copied())
    }

    /// The same request, to which the kernel responds only if it fails.
    pub(crate) fn without_acknowledgement(&self) -> Self {
        let mut bytes = self.0.clone();
        let flags = u16::from_ne_bytes([bytes[6], bytes[7]]) & !NLM_F_ACK;
        bytes[6..8].copy_from_slice(&flags.to_ne_bytes());
        Self(bytes)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

/// A builder for a sequence of encoded attributes.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Attributes(Vec<u8>);

impl Attributes {
    pub fn put(mut self, kind: u16, value: &[u8]) -> Self {
        let length =
            u16::try_from(NLA_HEADER_SIZE + value.len()).expect("our attributes are under 64 KiB");
        self.0.extend(length.to_ne_bytes());
        self.0.extend(kind.to_ne_bytes());
        self.0.extend(value);
        self.0.resize(self.0.len().next_multiple_of(4), 0);
        self
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Adds a number in native byte order.
    pub fn put_u16(self, kind: u16, value: u16) -> Self {
        self.put(kind, &value.to_ne_bytes())
    }

    /// Adds a number in native byte order.
    pub fn put_u32(self, kind: u16, value: u32) -> Self {
        self.put(kind, &value.to_ne_bytes())
    }

    /// Adds a signed or unsigned number of 32 bits in network byte order.
    pub fn put_be32(self, kind: u16, value: impl Into<i64>) -> Self {
        self.put(kind, &(value.into() as u32).to_be_bytes())
    }

    pub fn concat(parts: &[Self]) -> Self {
        Self(parts.iter().map(Self::bytes).collect::<Vec<_>>().concat())
    }

    /// Adds a NUL-terminated string.
    pub fn put_text(self, kind: u16, text: &str) -> Self {
        self.put(kind, &[text.as_bytes(), &[0]].concat())
    }

    /// Adds nested attributes.
    pub fn nest(self, kind: u16, inner: &Attributes) -> Self {
        self.put(kind | NLA_F_NESTED, &inner.0)
    }
}

/// A message from the kernel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame<'a> {
    /// `NLMSG_*`, or a family ID.
    pub kind: u16,
    /// `NLM_F_*`.
    pub flags: u16,
    /// The sequence number of the request.
    pub sequence: u32,
    pub payload: &'a [u8],
}

/// Splits a datagram into frames. Stops after the first malformed one, since the start of the next
/// is unknown.
pub fn frames(datagram: &[u8]) -> impl Iterator<Item = Result<Frame<'_>, DataPlaneError>> {
    let mut rest = datagram;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let frame = split_frame(rest);
        rest = frame.as_ref().map_or(&[], |(_, rest)| *rest);
        Some(frame.map(|(frame, _)| frame))
    })
}

fn split_frame(bytes: &[u8]) -> Result<(Frame<'_>, &[u8]), DataPlaneError> {
    const TRUNCATED: DataPlaneError = DataPlaneError::Malformed("truncated message");
    let length = u32_at(bytes, 0).ok_or(TRUNCATED)? as usize;
    let kind = u16_at(bytes, 4).ok_or(TRUNCATED)?;
    let flags = u16_at(bytes, 6).ok_or(TRUNCATED)?;
    let sequence = u32_at(bytes, 8).ok_or(TRUNCATED)?;
    let payload = bytes.get(HEADER_BYTES..length).ok_or(TRUNCATED)?;
    // The last message of a datagram may come without its padding.
    let rest = bytes.get(length.next_multiple_of(4)..).unwrap_or(&[]);
    Ok((Frame { kind, flags, sequence, payload }, rest))
}

/// The kernel's error response to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KernelRefusal {
    /// Positive error number.
    pub errno: i32,
    /// The extended acknowledgement text, if any.
    pub text: Option<String>,
}

impl Frame<'_> {
    /// Parses an `NLMSG_ERROR`, where error 0 means success. Returns `None` for other messages.
    pub fn acknowledgement(&self) -> Option<Result<Result<(), KernelRefusal>, DataPlaneError>> {
        (self.kind == NLMSG_ERROR).then(|| {
            let error = u32_at(self.payload, 0)
                .ok_or(DataPlaneError::Malformed("an acknowledgement without an error number"))?;
            match error.cast_signed() {
                0 => Ok(Ok(())),
                error => Ok(Err(KernelRefusal {
                    errno: error.saturating_neg(),
                    text: self.extended_text(),
                })),
            }
        })
    }

    /// Finds `NLMSGERR_ATTR_MSG`. It follows the echoed request, or only its header if the
    /// acknowledgement is capped.
    fn extended_text(&self) -> Option<String> {
        if self.flags & NLM_F_ACK_TLVS == 0 {
            return None;
        }
        let echoed = self.payload.get(4..)?;
        let echoed_bytes =
            if self.flags & NLM_F_CAPPED != 0 { HEADER_BYTES } else { u32_at(echoed, 0)? as usize };
        let attributes = echoed.get(echoed_bytes.next_multiple_of(4)..)?;
        let text = attributes_of(attributes)
            .filter_map(Result::ok)
            .find(|(kind, _)| *kind == ERROR_ATTRIBUTE_TEXT)?
            .1;
        Some(text_of(text))
    }
}

/// Iterates over attribute types and values. Flag bits are masked out of the type.
///
/// A listing of 10,000 servers has a million of them, and the library's iterator took a fifth of a
/// scrape's time.
pub fn attributes_of(
    mut bytes: &[u8],
) -> impl Iterator<Item = Result<(u16, &[u8]), DataPlaneError>> {
    std::iter::from_fn(move || {
        let rest = std::mem::take(&mut bytes);
        if rest.is_empty() {
            return None;
        }
        let Some((kind, value)) = first_attribute(rest) else {
            return Some(Err(DataPlaneError::Malformed("truncated attribute")));
        };
        bytes = rest.get((NLA_HEADER_SIZE + value.len()).next_multiple_of(4)..).unwrap_or_default();
        Some(Ok((kind, value)))
    })
}

fn first_attribute(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let &[length_0, length_1, kind_0, kind_1] = bytes.first_chunk()?;
    let length = usize::from(u16::from_ne_bytes([length_0, length_1]));
    let kind = u16::from_ne_bytes([kind_0, kind_1]) & NLA_TYPE_MASK;
    Some((kind, bytes.get(NLA_HEADER_SIZE..length)?))
}

/// Decodes a string up to its first NUL.
pub fn text_of(bytes: &[u8]) -> String {
    let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    String::from_utf8_lossy(&bytes[..end]).into_owned()
}

/// Reads a number in native byte order.
pub fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    let bytes = bytes.get(at..at + 2)?;
    Some(u16::from_ne_bytes(bytes.try_into().expect("the slice has two bytes")))
}

/// Reads a number in native byte order.
pub fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..at + 4)?;
    Some(u32::from_ne_bytes(bytes.try_into().expect("the slice has four bytes")))
}

/// Reads a number in native byte order.
pub fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    let bytes = bytes.get(at..at + 8)?;
    Some(u64::from_ne_bytes(bytes.try_into().expect("the slice has eight bytes")))
}
