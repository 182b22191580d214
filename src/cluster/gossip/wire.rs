//! Parses and re-encodes chitchat's messages.
//!
//! chitchat trusts its peers: it asserts invariants that its own code upholds, decompresses
//! anything, and keeps what it reads. A member's bytes are therefore decompressed here within
//! limits, and rejected unless a correct chitchat could have written them. chitchat reads only the
//! output of [`Message::write`]. The layout is that of chitchat 0.11 (its `message.rs`,
//! `digest.rs`, `delta.rs` and `serialize.rs`).

pub mod craft;

use super::{keys::MAX_VALUE_BYTES, refusal::Refusal};
use chitchat::{ChitchatId, ChitchatMessage, Deserializable, Serializable};
use std::collections::BTreeSet;

/// Largest accepted version or heartbeat: beyond any real count, and far enough from overflow.
pub const MAX_NUMBER: u64 = 1 << 62;
/// Blocks per message. With [`BLOCK_BYTES`] this allows 2 MiB, more than an honest datagram expands
/// to.
const MAX_BLOCKS: usize = 128;
/// chitchat's block size before compression. A 64 KiB block can compress to 14 bytes, so an
/// unchecked datagram could expand to 300 MB.
const BLOCK_BYTES: usize = 16_384;
/// A key names a service and a server, of at most 63 bytes each.
const MAX_KEY_BYTES: usize = 256;

const PREFIX: [u8; 3] = [0x53, 0xb0, 0];
const SYN: u8 = 0;
const SYN_ACK: u8 = 1;
const ACK: u8 = 2;
const BAD_CLUSTER: u8 = 3;
const END: u8 = 0;
const COMPRESSED: u8 = 1;
const PLAIN: u8 = 2;
const NODE: u8 = 0;
const KEY_VALUE: u8 = 1;
const SET_MAX_VERSION: u8 = 2;
/// Set or deleted. chitchat's delete-after-TTL status is not used.
const STATUSES: [u8; 2] = [0, 1];

/// A parsed chitchat message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    kind: u8,
    /// Present only in a SYN.
    pub cluster_id: Option<String>,
    /// The versions that the sender has of each node.
    pub digest: Vec<Mention>,
    /// The changes that it sends.
    pub delta: Vec<Part>,
}

/// The sender's knowledge of one incarnation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mention {
    pub id: ChitchatId,
    pub heartbeat: u64,
    /// Tombstones up to this version have been collected.
    pub last_gc_version: u64,
    /// Version of the latest change.
    pub max_version: u64,
}

/// Changes of one incarnation, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    pub id: ChitchatId,
    /// Tombstones up to this version have been collected.
    pub last_gc_version: u64,
    /// The delta contains all changes after this version.
    pub from_version: u64,
    /// Version of the last change; 0 if there is none.
    pub max_version: u64,
    /// Number of changes.
    pub count: usize,
    /// The changes, still encoded.
    pub changes: Vec<u8>,
    closed: bool,
}

impl Message {
    /// Parses a message.
    ///
    /// # Errors
    /// A correct chitchat would not have written it.
    pub fn read(mut bytes: &[u8]) -> Result<Self, Refusal> {
        let bytes = &mut bytes;
        if get::<[u8; 3]>(bytes)? != PREFIX {
            return Err(Refusal::Layout);
        }
        let mut message = Self { kind: get(bytes)?, cluster_id: None, digest: Vec::new(), delta: Vec::new() };
        match message.kind {
            SYN => {
                message.digest = digest(bytes)?;
                message.cluster_id = Some(get(bytes)?);
            }
            SYN_ACK => {
                message.digest = digest(bytes)?;
                message.delta = parts(&unpack(bytes)?)?;
            }
            ACK => message.delta = parts(&unpack(bytes)?)?,
            BAD_CLUSTER => {}
            _ => return Err(Refusal::Layout),
        }
        if bytes.is_empty() { Ok(message) } else { Err(Refusal::Layout) }
    }

    pub fn is_question(&self) -> bool {
        self.kind == SYN
    }

    pub fn is_answer(&self) -> bool {
        self.kind == SYN_ACK
    }

    pub fn is_last(&self) -> bool {
        self.kind == ACK
    }

    /// Converts the message to chitchat's type.
    ///
    /// # Errors
    /// A string is not UTF-8.
    pub fn write(&self) -> Result<ChitchatMessage, Refusal> {
        ChitchatMessage::deserialize(&mut &self.to_bytes()?[..]).map_err(|_| Refusal::Layout)
    }

    fn to_bytes(&self) -> Result<Vec<u8>, Refusal> {
        let mut bytes = PREFIX.to_vec();
        bytes.push(self.kind);
        if [SYN, SYN_ACK].contains(&self.kind) {
            u16::try_from(self.digest.len()).map_err(|_| Refusal::Layout)?.serialize(&mut bytes);
            for Mention { id, heartbeat, last_gc_version, max_version } in &self.digest {
                id.serialize(&mut bytes);
                [heartbeat, last_gc_version, max_version].into_iter().for_each(|number| number.serialize(&mut bytes));
            }
        }
        if let Some(cluster_id) = &self.cluster_id {
            cluster_id.serialize(&mut bytes);
        }
        if [SYN_ACK, ACK].contains(&self.kind) {
            self.write_delta(&mut bytes);
        }
        Ok(bytes)
    }

    fn write_delta(&self, bytes: &mut Vec<u8>) {
        let mut items = Vec::new();
        for part in &self.delta {
            items.push(NODE);
            part.id.serialize(&mut items);
            [part.last_gc_version, part.from_version].into_iter().for_each(|number| number.serialize(&mut items));
            items.extend_from_slice(&part.changes);
        }
        for block in items.chunks(BLOCK_BYTES) {
            bytes.push(PLAIN);
            u16::try_from(block.len()).expect("a block has at most 16 KiB").serialize(bytes);
            bytes.extend_from_slice(block);
        }
        bytes.push(END);
    }
}

fn get<T: Deserializable>(bytes: &mut &[u8]) -> Result<T, Refusal> {
    T::deserialize(bytes).map_err(|_| Refusal::Layout)
}

fn number(bytes: &mut &[u8]) -> Result<u64, Refusal> {
    let number = get(bytes)?;
    if number > MAX_NUMBER { Err(Refusal::Number) } else { Ok(number) }
}

fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Refusal> {
    let length = usize::from(get::<u16>(bytes)?);
    let (taken, rest) = bytes.split_at_checked(length).ok_or(Refusal::Layout)?;
    *bytes = rest;
    Ok(taken)
}

fn digest(bytes: &mut &[u8]) -> Result<Vec<Mention>, Refusal> {
    let (mut mentions, mut seen) = (Vec::new(), BTreeSet::new());
    for _ in 0..get::<u16>(bytes)? {
        let id: ChitchatId = get(bytes)?;
        if !seen.insert(id.clone()) {
            return Err(Refusal::Twice);
        }
        let [heartbeat, last_gc_version, max_version] = [number(bytes)?, number(bytes)?, number(bytes)?];
        mentions.push(Mention { id, heartbeat, last_gc_version, max_version });
    }
    Ok(mentions)
}

fn unpack(bytes: &mut &[u8]) -> Result<Vec<u8>, Refusal> {
    let (mut items, mut block) = (Vec::new(), vec![0; BLOCK_BYTES]);
    for _ in 0..=MAX_BLOCKS {
        match get::<u8>(bytes)? {
            END => return Ok(items),
            COMPRESSED => {
                let packed = take(bytes)?;
                let length = zstd::bulk::decompress_to_buffer(packed, &mut block[..]).map_err(|_| Refusal::Packing)?;
                items.extend_from_slice(&block[..length]);
            }
            PLAIN => match take(bytes)? {
                plain if plain.len() <= BLOCK_BYTES => items.extend_from_slice(plain),
                _ => return Err(Refusal::Packing),
            },
            _ => return Err(Refusal::Layout),
        }
    }
    Err(Refusal::Packing)
}

fn parts(mut items: &[u8]) -> Result<Vec<Part>, Refusal> {
    let items = &mut items;
    let (mut parts, mut seen) = (Vec::<Part>::new(), BTreeSet::new());
    while !items.is_empty() {
        let begun = *items;
        match get::<u8>(items)? {
            NODE => {
                let id: ChitchatId = get(items)?;
                if !seen.insert(id.clone()) {
                    return Err(Refusal::Twice);
                }
                let [last_gc_version, from_version] = [number(items)?, number(items)?];
                let (max_version, count, changes, closed) = Default::default();
                parts.push(Part { id, last_gc_version, from_version, max_version, count, changes, closed });
            }
            KEY_VALUE => {
                let (key, value) = (take(items)?, take(items)?);
                // Keys must be ASCII, because chitchat slices them after the first byte.
                if !key.is_ascii() || key.len() > MAX_KEY_BYTES || value.len() > MAX_VALUE_BYTES {
                    return Err(Refusal::Text);
                }
                let version = number(items)?;
                if !STATUSES.contains(&get(items)?) {
                    return Err(Refusal::Layout);
                }
                let part = parts.last_mut().filter(|part| !part.closed).ok_or(Refusal::Order)?;
                part.add(version, &begun[..begun.len() - items.len()])?;
            }
            SET_MAX_VERSION => {
                let version = number(items)?;
                // Valid only as the sole item of a node's delta.
                let part = parts.last_mut().filter(|part| part.count == 0).ok_or(Refusal::Order)?;
                part.add(version, &begun[..begun.len() - items.len()])?;
                part.closed = true;
            }
            _ => return Err(Refusal::Layout),
        }
    }
    Ok(parts)
}

impl Part {
    /// Appends a change. Versions must increase, starting above `from_version`.
    fn add(&mut self, version: u64, change: &[u8]) -> Result<(), Refusal> {
        if version <= self.max_version.max(self.from_version) {
            return Err(Refusal::Order);
        }
        self.max_version = version;
        self.count += 1;
        self.changes.extend_from_slice(change);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
