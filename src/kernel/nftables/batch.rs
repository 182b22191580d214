//! Frames nfnetlink messages and transactions (`include/uapi/linux/netfilter/nfnetlink.h`).

use super::uapi::{DELETE_TABLE, NEW_TABLE, nfta};
use crate::netlink::frame::{Attributes, HEADER_BYTES, attributes_of, text_of};
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST};

const SUBSYSTEM: u16 = libc::NFNL_SUBSYS_NFTABLES as u16;
const BATCH_BEGIN: u16 = libc::NFNL_MSG_BATCH_BEGIN as u16;
const BATCH_END: u16 = libc::NFNL_MSG_BATCH_END as u16;

/// An atomic transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    /// The encoded messages, sent in one call.
    pub bytes: Vec<u8>,
    /// The sequence number of the first message.
    pub first: u32,
    /// The sequence number of the message whose acknowledgement confirms the commit.
    pub last: u32,
    next: u32,
}

impl Batch {
    /// Starts a batch at sequence number `first`.
    pub fn begin(first: u32) -> Self {
        let mut batch = Self { bytes: Vec::with_capacity(2048), first, last: first, next: first };
        batch.add(BATCH_BEGIN, NLM_F_REQUEST, (0, SUBSYSTEM), &Attributes::default());
        batch
    }

    /// Ends the batch. Only the last message is acknowledged, but any message can return an error.
    pub fn end(mut self) -> Self {
        let last = self.last_message();
        let flags = u16::from_ne_bytes([self.bytes[last + 6], self.bytes[last + 7]]) | NLM_F_ACK;
        self.bytes[last + 6..last + 8].copy_from_slice(&flags.to_ne_bytes());
        self.last = self.next.wrapping_sub(1);
        self.add(BATCH_END, NLM_F_REQUEST, (0, SUBSYSTEM), &Attributes::default());
        self
    }

    /// The offset of the last message.
    fn last_message(&self) -> usize {
        let mut at = 0;
        let mut next = 0;
        while next < self.bytes.len() {
            at = next;
            let length = self.bytes[at..at + 4].try_into().expect("the slice has four bytes");
            next += u32::from_ne_bytes(length) as usize;
        }
        at
    }

    /// Adds a message. See [`write_message`].
    pub fn put(&mut self, kind: u16, flags: u16, family: u8, attributes: &Attributes) {
        self.add(kind, flags, (family, 0), attributes);
    }

    /// Creates a table unless it exists.
    pub fn create_table(&mut self, family: u8, table: &str) {
        self.put(NEW_TABLE, NLM_F_REQUEST, family, &in_table(table).put_be32(nfta::TABLE_FLAGS, 0));
    }

    /// Deletes a table if it exists. Deleting a missing table fails, so it is created first.
    pub fn remove_table(&mut self, family: u8, table: &str) {
        self.create_table(family, table);
        self.delete_table(family, table);
    }

    pub fn delete_table(&mut self, family: u8, table: &str) {
        self.put(DELETE_TABLE, NLM_F_REQUEST, family, &in_table(table));
    }

    fn add(&mut self, kind: u16, flags: u16, target: (u8, u16), attributes: &Attributes) {
        write_message(&mut self.bytes, kind, flags, self.next, target, attributes);
        self.next = self.next.wrapping_add(1);
    }
}

/// The start of any message about a table or its contents.
pub fn in_table(table: &str) -> Attributes {
    Attributes::default().put_text(nfta::TABLE, table)
}

/// The value at a path of nested attributes.
pub fn find<'a>(bytes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(bytes, |nest, wanted| {
        attributes_of(nest).flatten().find(|(kind, _)| kind == wanted).map(|(_, value)| value)
    })
}

/// Attributes are in network byte order.
pub fn number(bytes: &[u8], path: &[u16]) -> Option<u32> {
    find(bytes, path)?.try_into().ok().map(u32::from_be_bytes)
}

/// Empty if the attribute is missing.
pub fn text(bytes: &[u8], kind: u16) -> String {
    find(bytes, &[kind]).map_or_default(text_of)
}

/// Appends a message with its `NFT_MSG_*` type, `NLM_F_*` flags, sequence number and `struct
/// nfgenmsg` (usually `NFPROTO_*` and 0).
pub fn write_message(
    bytes: &mut Vec<u8>,
    kind: u16,
    flags: u16,
    sequence: u32,
    (family, resource): (u8, u16),
    attributes: &Attributes,
) {
    let length = HEADER_BYTES + 4 + attributes.bytes().len();
    bytes.extend(u32::try_from(length).expect("a message is at most 64 KiB").to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    bytes.extend([0; 4]); // port, set by the socket
    bytes.extend([family, 0]); // version 0
    bytes.extend(resource.to_be_bytes());
    bytes.extend(attributes.bytes());
}
