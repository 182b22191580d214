//! Splits the kernel's sync messages into entries, and joins entries into messages. No I/O.
//!
//! An entry is passed on as it is, so it keeps the parts that we do not read, such as the data of a
//! persistence engine.

use super::sync_message::{
    CONNECTION_BYTES, FLAG_INACTIVE, FLAG_TEMPLATE, SyncedConnection, mark_address,
};
use crate::{Family, nftables::expr::address};
use lvs_model::Protocol;
use std::net::{IpAddr, SocketAddr};

pub(super) const HEADER_BYTES: usize = 8;
/// A message's entry count is one byte.
const MAX_PER_MESSAGE: usize = 255;
/// `SYNC_PROTO_VER`
const VERSION: u8 = 1;
/// `SVER_MASK`: the bits of an entry's length.
const LENGTH_MASK: u16 = 0x0fff;

/// `struct ip_vs_sync_v4` or `ip_vs_sync_v6`, with its options and padding.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SyncEntry<'a>(&'a [u8]);

impl<'a> SyncEntry<'a> {
    /// Splits a sequence of entries. It ends at the first malformed one.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let head = Self(bytes.get(..CONNECTION_BYTES)?);
            let length = usize::from(head.short(2) & LENGTH_MASK).next_multiple_of(4);
            let (entry, rest) = bytes.split_at_checked(length)?;
            bytes = rest;
            (length >= head.plain_length()).then_some(Self(entry))
        })
    }

    pub const fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// The address that stands for its service: the VIP, or the [`mark_address`].
    pub fn table_address(self) -> IpAddr {
        let vip = self.end(1).ip();
        match self.word(16) {
            0 => vip,
            mark => mark_address(mark, Family::from_address(&vip)),
        }
    }

    /// The connection or template, without the entry's options.
    pub fn connection(self) -> SyncedConnection {
        let protocol = match i32::from(self.0[1]) {
            libc::IPPROTO_UDP => Protocol::Udp,
            libc::IPPROTO_SCTP => Protocol::Sctp,
            _ => Protocol::Tcp,
        };
        SyncedConnection {
            protocol,
            ends: [self.end(0), self.end(1), self.end(2)],
            state: self.short(8),
            is_active: self.word(4) & (FLAG_INACTIVE | FLAG_TEMPLATE) == 0,
            expires_s: self.word(20),
        }
    }

    /// The same entry as an active one. Only that replaces an entry for another server.
    pub fn activated(self) -> Vec<u8> {
        [&self.0[..4], &(self.word(4) & !FLAG_INACTIVE).to_be_bytes(), &self.0[8..]].concat()
    }

    /// The same entry with a timeout of one second.
    pub(super) fn expiring(self) -> Vec<u8> {
        [&self.0[..20], &1_u32.to_be_bytes(), &self.0[24..]].concat()
    }

    /// Returns true if [`Self::connection`] leaves something out.
    pub fn has_options(self) -> bool {
        self.0.len() > self.plain_length()
    }

    fn address_length(self) -> usize {
        if self.0[0] == 0 { 4 } else { 16 }
    }

    fn plain_length(self) -> usize {
        CONNECTION_BYTES + 3 * self.address_length()
    }

    /// The client, the virtual service or the real server.
    fn end(self, nth: usize) -> SocketAddr {
        let length = self.address_length();
        let octets = &self.0[CONNECTION_BYTES + nth * length..][..length];
        SocketAddr::new(address(octets).expect("4 or 16 bytes"), self.short(10 + 2 * nth))
    }

    fn short(self, at: usize) -> u16 {
        u16::from_be_bytes([self.0[at], self.0[at + 1]])
    }

    fn word(self, at: usize) -> u32 {
        (u32::from(self.short(at)) << 16) | u32::from(self.short(at + 2))
    }
}

/// Appends the entries of a message to a sequence. The kernel does not pad the last one.
pub(super) fn append_entries(message: &[u8], entries: &mut Vec<u8>) {
    if let Some(([0, _, _, _, _, VERSION, 0, 0], body)) = message.split_first_chunk() {
        entries.extend_from_slice(body);
        entries.resize(entries.len().next_multiple_of(4), 0);
    }
}

/// Joins the entries into datagrams of at most `max_bytes` for sync ID `id`.
pub(super) fn messages(id: u8, max_bytes: usize, entries: &[SyncEntry<'_>]) -> Vec<Vec<u8>> {
    let mut messages: Vec<Vec<u8>> = Vec::new();
    for SyncEntry(entry) in entries {
        let has_room = |message: &Vec<u8>| {
            usize::from(message[4]) < MAX_PER_MESSAGE && message.len() + entry.len() <= max_bytes
        };
        if !messages.last().is_some_and(has_room) {
            messages.push(vec![0, id, 0, 0, 0, VERSION, 0, 0]);
        }
        let message = messages.last_mut().expect("there is a message with room");
        message.extend_from_slice(entry);
        let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
        message[2..4].copy_from_slice(&length.to_be_bytes());
        message[4] += 1;
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Forward,
        ipvs::sync_message::{SyncRoute, encode},
    };
    use proptest::prelude::*;

    fn connection(ends: [&str; 3]) -> SyncedConnection {
        let ends = ends.map(|end| end.parse().unwrap());
        SyncedConnection {
            protocol: Protocol::Tcp,
            ends,
            state: 1,
            is_active: true,
            expires_s: 900,
        }
    }

    #[test]
    fn entries_of_both_families_are_read_back() {
        let v4 = connection(["10.0.0.10:40000", "10.0.0.100:80", "10.0.0.21:8080"]);
        let v6 = connection(["[fd00::10]:40000", "[fd00::100]:80", "[fd00::21]:80"]).closed();
        let route = |mark| SyncRoute { forward: Forward::Direct, mark };
        let bytes = encode(&[(v4.clone(), route(7)), (v6.clone(), route(0))]);
        let read: Vec<_> = SyncEntry::all(&bytes)
            .map(|entry| (entry.connection(), entry.table_address()))
            .collect();
        let vip = v6.ends[1].ip();
        assert_eq!(read, [(v4, IpAddr::from([0, 0, 0, 7])), (v6, vip)]);
    }

    #[test]
    fn entry_with_options_is_padded_and_passed_on() {
        let plain = connection(["10.0.0.10:40000", "10.0.0.100:80", "10.0.0.21:80"]);
        let mut entry = encode(&[(plain, SyncRoute { forward: Forward::Direct, mark: 0 })]);
        entry[3] += 3;
        entry.extend([2, 1, b'x']);
        let message = [&[0, 1, 0, 47, 1, 1, 0, 0], &entry[..]].concat();
        let mut bytes = Vec::new();
        append_entries(&message, &mut bytes);
        append_entries(&message, &mut bytes);
        let entries: Vec<_> = SyncEntry::all(&bytes).collect();
        assert!(entries.iter().all(|entry| entry.has_options()));
        let expected = [&[0, 9, 0, 88, 2, 1, 0, 0], &entry[..], &[0], &entry[..], &[0]].concat();
        assert_eq!(messages(9, 1472, &entries), [expected]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_within_their_bounds(bytes in prop::collection::vec(prop_oneof![Just(0_u8), 0_u8..80], 0..400)) {
            let mut length = 0;
            for entry in SyncEntry::all(&bytes) {
                prop_assert_eq!(entry.connection().ends[1].is_ipv4(), entry.table_address().is_ipv4());
                length += entry.bytes().len();
            }
            prop_assert!(length <= bytes.len());
        }
    }
}
