//! Encoding with compression for large values, used for RPC messages and on disk.

use super::codec::{self, CodecError};
use crate::Level;
use serde::{Serialize, de::DeserializeOwned};
use std::io::{self, Read};

/// Limit on the uncompressed size: enough for the state of a cluster with the maximum number of
/// servers.
pub const MAX_PLAIN_BYTES: usize = 192 << 20;
/// Shorter values are not compressed.
const COMPRESSION_THRESHOLD: usize = 4 << 10;
/// zstd's fastest non-negative level. It shrinks names and addresses to a tenth; higher levels take
/// three times as long for little gain.
const ZSTD_LEVEL: i32 = 1;

/// First byte: an uncompressed value follows.
const PLAIN: u8 = 0;
/// First byte: a zstd frame follows.
const COMPRESSED: u8 = 1;
/// First byte: a two-byte cluster level above 1 follows, then one of the other two kinds.
const LEVELLED: u8 = 2;

/// Encodes `value` at level 1.
///
/// # Errors
/// [`CodecError::TooLong`] if the result exceeds `limit` after compression.
pub fn pack<T: Serialize>(value: &T, limit: usize) -> Result<Vec<u8>, CodecError> {
    pack_at(value, Level::FIRST, limit)
}

/// Like [`pack`], at `level`. The output records its level, so [`unpack`] needs no hint.
///
/// # Errors
/// As [`pack`], and [`CodecError::NeedsLevel`].
pub fn pack_at<T: Serialize>(value: &T, level: Level, limit: usize) -> Result<Vec<u8>, CodecError> {
    let plain = codec::encode_at(value, level, MAX_PLAIN_BYTES)?;
    let (kind, body) = if plain.len() < COMPRESSION_THRESHOLD {
        (PLAIN, plain)
    } else {
        (COMPRESSED, zstd::bulk::compress(&plain, ZSTD_LEVEL).map_err(CodecError::Compression)?)
    };
    let [high, low] = level.0.to_be_bytes();
    let head: &[u8] = if level == Level::FIRST { &[kind] } else { &[LEVELLED, high, low, kind] };
    let bytes = head.len() + body.len();
    if bytes > limit {
        return Err(CodecError::TooLong { bytes, limit });
    }
    Ok([head, &body].concat())
}

/// The level at which these bytes were packed.
pub fn level_of(packed: &[u8]) -> Level {
    split_level(packed).0
}

/// True if [`unpack`] would have to inflate these bytes.
pub fn is_compressed(packed: &[u8]) -> bool {
    split_level(packed).1.first() == Some(&COMPRESSED)
}

fn split_level(packed: &[u8]) -> (Level, &[u8]) {
    match packed {
        [LEVELLED, high, low, rest @ ..] => (Level(u16::from_be_bytes([*high, *low])), rest),
        _ => (Level::FIRST, packed),
    }
}

/// Decodes the output of [`pack`].
///
/// # Errors
/// The input is invalid, exceeds `limit`, or expands beyond [`MAX_PLAIN_BYTES`].
pub fn unpack<T: DeserializeOwned>(packed: &[u8], limit: usize) -> Result<T, CodecError> {
    if packed.len() > limit {
        return Err(CodecError::TooLong { bytes: packed.len(), limit });
    }
    let (level, packed) = split_level(packed);
    match packed.split_first() {
        Some((&PLAIN, plain)) => codec::decode_at(plain, level, limit),
        Some((&COMPRESSED, frame)) => codec::decode_at(&inflate(frame)?, level, MAX_PLAIN_BYTES),
        _ => Err(CodecError::Compression(io::ErrorKind::InvalidData.into())),
    }
}

/// Decompresses, allocating only as output appears and never beyond the limit.
fn inflate(frame: &[u8]) -> Result<Vec<u8>, CodecError> {
    let mut plain = Vec::new();
    let reader =
        zstd::stream::read::Decoder::with_buffer(frame).map_err(CodecError::Compression)?;
    reader
        .take(MAX_PLAIN_BYTES as u64 + 1)
        .read_to_end(&mut plain)
        .map_err(CodecError::Compression)?;
    Ok(plain)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::assert_matches;

    proptest! {
        #![proptest_config(crate::test_effort::cases(32))]

        #[test]
        fn values_round_trip_and_junk_never_panics(text in "[a-c]{0,9000}", bytes: Vec<u8>) {
            let packed = pack(&text, 1 << 20).unwrap();
            prop_assert_eq!(unpack::<String>(&packed, packed.len()).unwrap(), text);
            prop_assert!(pack(&"", 0).is_err());
            let _ = unpack::<String>(&bytes, 1 << 20);
            let _ = unpack::<String>(&[&[COMPRESSED], &bytes[..]].concat(), 1 << 20);
        }
    }

    #[test]
    fn packed_bytes_name_their_level() {
        let packed = pack_at(&"text", Level::MAX, 100).unwrap();
        assert_eq!(
            (level_of(&packed), unpack::<String>(&packed, 100).unwrap()),
            (Level::MAX, "text".to_owned())
        );
        assert_eq!(level_of(&pack(&"text", 100).unwrap()), Level::FIRST);
        let newer = pack_at(&"text", Level(Level::MAX.0 + 1), 100).unwrap();
        assert_matches!(unpack::<String>(&newer, 100), Err(CodecError::UnsupportedLevel(_)));
    }

    #[test]
    fn limit_applies_to_compressed_size() {
        let long = "x".repeat(1 << 20);
        let packed = pack(&long, 1 << 10).unwrap();
        assert_matches!(
            unpack::<String>(&packed, packed.len() - 1),
            Err(CodecError::TooLong { .. })
        );
        assert_matches!(pack(&long, packed.len() - 1), Err(CodecError::TooLong { bytes, .. }) if bytes == packed.len());
    }

    #[test]
    fn decompression_bomb_is_rejected() {
        let bomb = zstd::bulk::compress(&vec![0; MAX_PLAIN_BYTES + 10], ZSTD_LEVEL).unwrap();
        assert!(bomb.len() < 64 << 10);
        let packed = [&[COMPRESSED], &bomb[..]].concat();
        assert_matches!(unpack::<String>(&packed, 1 << 20), Err(CodecError::TooLong { .. }));
    }
}
