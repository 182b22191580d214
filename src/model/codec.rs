//! The project's binary codec: bincode with size limits in both directions and no trailing bytes.
//!
//! bincode 2 is unmaintained (RUSTSEC-2025-0141), so only this module refers to it.

use super::levels::{Reader, Schema, Writer};
use crate::Level;
use serde::{Serialize, de::DeserializeOwned};
use std::{io, marker::PhantomData};

#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    #[error("message of {bytes} bytes is longer than the limit of {limit}")]
    TooLong { bytes: usize, limit: usize },
    #[error("value cannot be encoded")]
    Encode(#[source] bincode::error::EncodeError),
    /// The value uses a feature that builds of this level do not support.
    #[error("`{key}` needs cluster level {needed}, and the cluster is at level {level}")]
    NeedsLevel {
        /// The feature's user-facing name.
        key: &'static str,
        /// The level that introduced it.
        needed: Level,
        /// The level requested for encoding.
        level: Level,
    },
    /// A newer build wrote the bytes.
    #[error("the data is at cluster level {0}, but this version of lvs-agent supports levels up to {max}", max = Level::MAX)]
    UnsupportedLevel(Level),
    #[error("message cannot be decoded")]
    Decode(#[source] bincode::error::DecodeError),
    #[error("message cannot be compressed or decompressed")]
    Compression(#[source] io::Error),
    #[error("{0} trailing bytes after the message")]
    TrailingBytes(usize),
}

/// Encodes a message in at most `limit` bytes. Messages keep the layout of level 1.
pub fn encode<T: Serialize>(value: &T, limit: usize) -> Result<Vec<u8>, CodecError> {
    encode_at(value, Level::FIRST, limit)
}

/// Encodes `value` for builds of `level`, in at most `limit` bytes.
pub fn encode_at<T: Serialize>(
    value: &T,
    level: Level,
    limit: usize,
) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::new();
    write_at(value, level, &mut bytes)?;
    if bytes.len() > limit {
        return Err(CodecError::TooLong { bytes: bytes.len(), limit });
    }
    Ok(bytes)
}

/// Writes the bytes of [`encode_at`] without holding them in memory.
pub fn write_at<T: Serialize>(
    value: &T,
    level: Level,
    mut out: &mut dyn io::Write,
) -> Result<(), CodecError> {
    let schema = &Schema::at(level);
    let written = bincode::serde::encode_into_std_write(
        Writer(value, schema),
        &mut out,
        bincode::config::standard(),
    );
    written.map(drop).map_err(|error| match schema.refused() {
        Some(added) => {
            CodecError::NeedsLevel { key: added.key, needed: added.level, level: schema.level }
        }
        None => CodecError::Encode(error),
    })
}

/// Batches values into lists of bounded size, which [`decode`] reads as `Vec`s. Each value is
/// encoded once, when pushed. Buffers are reused.
#[derive(Debug)]
pub struct ListBatcher<T> {
    limit: usize,
    /// Encoded values, concatenated.
    values: Vec<u8>,
    /// End offset of each value.
    ends: Vec<usize>,
    list: Vec<u8>,
    marker: PhantomData<fn(T)>,
}

impl<T: Serialize> ListBatcher<T> {
    /// Bytes reserved for a list's length prefix. Lists are split before the count outgrows it.
    const COUNT_BYTES: usize = 3;

    /// `limit` is the maximum size of each list in bytes.
    pub fn new(limit: usize) -> Self {
        Self { limit, values: Vec::new(), ends: Vec::new(), list: Vec::new(), marker: PhantomData }
    }

    pub fn push(&mut self, value: &T) -> Result<(), CodecError> {
        let begin = self.values.len();
        let encoded = bincode::serde::encode_into_std_write(
            value,
            &mut self.values,
            bincode::config::standard(),
        );
        let bytes = self.values.len() - begin + Self::COUNT_BYTES;
        let refused = match encoded {
            Err(error) => CodecError::Encode(error),
            Ok(_) if bytes > self.limit => CodecError::TooLong { bytes, limit: self.limit },
            Ok(_) => {
                self.ends.push(self.values.len());
                return Ok(());
            }
        };
        self.values.truncate(begin);
        Err(refused)
    }

    /// Emits all values in order, in as few lists as possible, and clears the batch.
    pub fn drain(&mut self, mut each: impl FnMut(&[u8])) {
        let mut first = 0;
        let mut from = 0;
        while first < self.ends.len() {
            let fits = |end: &usize| *end - from + Self::COUNT_BYTES <= self.limit;
            let count = self.ends[first..]
                .iter()
                .take(usize::from(u16::MAX))
                .take_while(|end| fits(end))
                .count();
            let to = self.ends[first + count - 1];
            self.list.clear();
            // Same layout as a `Vec`: the count, then the elements.
            bincode::serde::encode_into_std_write(
                count,
                &mut self.list,
                bincode::config::standard(),
            )
            .expect("writing to a Vec cannot fail");
            self.list.extend_from_slice(&self.values[from..to]);
            each(&self.list);
            first += count;
            from = to;
        }
        self.values.clear();
        self.ends.clear();
    }
}

/// Decodes exactly one value from at most `limit` bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T, CodecError> {
    decode_at(bytes, Level::FIRST, limit)
}

/// Like [`decode`], for bytes encoded at `level`.
pub fn decode_at<T: DeserializeOwned>(
    bytes: &[u8],
    level: Level,
    limit: usize,
) -> Result<T, CodecError> {
    if !level.is_supported() {
        return Err(CodecError::UnsupportedLevel(level));
    }
    if bytes.len() > limit {
        return Err(CodecError::TooLong { bytes: bytes.len(), limit });
    }
    // A false length prefix allocates little: `Reader` checks those of strings and bytes against
    // the input, and serde caps the capacity that it reserves for a list.
    let schema = Schema::at(level);
    let seed = Reader(PhantomData, &schema);
    let (value, used) =
        bincode::serde::seed_decode_from_slice(seed, bytes, bincode::config::standard())
            .map_err(CodecError::Decode)?;
    match bytes.len() - used {
        0 => Ok(value),
        rest => Err(CodecError::TrailingBytes(rest)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::{assert_matches, collections::BTreeMap};

    type Sample = BTreeMap<String, Vec<u64>>;

    proptest! {
        #![proptest_config(crate::test_effort::cases(32))]

        #[test]
        fn values_round_trip(sample: Sample) {
            let bytes = encode(&sample, 1 << 20).unwrap();
            prop_assert_eq!(decode::<Sample>(&bytes, bytes.len()).unwrap(), sample);
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            if let Ok(sample) = decode::<Sample>(&bytes, 1 << 20) {
                prop_assert!(encode(&sample, 1 << 20).is_ok());
            }
        }
    }

    proptest! {
        #![proptest_config(crate::test_effort::cases(24))]

        #[test]
        fn lists_keep_order_and_are_minimal(values in proptest::collection::vec("[a-z]{0,60}", 0..400)) {
            let mut lists = ListBatcher::new(100);
            for _ in 0..2 {
                values.iter().for_each(|value| lists.push(value).unwrap());
                let mut found: Vec<Vec<String>> = Vec::new();
                lists.drain(|list| found.push(decode(list, 100).unwrap()));
                prop_assert_eq!(found.concat(), values.clone());
                for pair in found.windows(2) {
                    let and_one_more = [&pair[0][..], &pair[1][..1]].concat();
                    prop_assert!(encode(&and_one_more, usize::MAX).unwrap().len() + 2 > 100, "{:?} fits", and_one_more);
                }
            }
        }
    }

    #[test]
    fn oversized_value_is_rejected_and_others_remain() {
        let mut lists = ListBatcher::new(20);
        lists.push(&"one".to_owned()).unwrap();
        assert_matches!(
            lists.push(&"x".repeat(17)),
            Err(CodecError::TooLong { bytes: 21, limit: 20 })
        );
        lists.push(&"two".to_owned()).unwrap();
        let mut found: Vec<Vec<String>> = Vec::new();
        lists.drain(|list| found.push(decode(list, 20).unwrap()));
        assert_eq!(found, [["one", "two"]]);
    }

    #[test]
    fn size_limit_applies_in_both_directions() {
        let text = "x".repeat(100);
        assert_matches!(encode(&text, 100), Err(CodecError::TooLong { bytes: 101, limit: 100 }));
        let bytes = encode(&text, 101).unwrap();
        assert_matches!(
            decode::<String>(&bytes, 100),
            Err(CodecError::TooLong { bytes: 101, limit: 100 })
        );
    }

    #[test]
    fn trailing_bytes_are_rejected() {
        let mut bytes = encode(&7_u32, 10).unwrap();
        bytes.push(0);
        assert_matches!(decode::<u32>(&bytes, 10), Err(CodecError::TrailingBytes(1)));
    }

    #[test]
    fn bogus_length_is_rejected_before_allocating() {
        // A length prefix of 2^60.
        let mut bytes = vec![253];
        bytes.extend_from_slice(&(1_u64 << 60).to_le_bytes());
        assert_matches!(decode::<String>(&bytes, 100), Err(CodecError::Decode(_)));
        assert_matches!(decode::<serde_bytes::ByteBuf>(&bytes, 100), Err(CodecError::Decode(_)));
        assert_matches!(decode::<Vec<u64>>(&bytes, 100), Err(CodecError::Decode(_)));
        bytes.insert(0, 1);
        assert_matches!(decode::<Sample>(&bytes, 100), Err(CodecError::Decode(_)));
        assert_matches!(decode::<Option<String>>(&bytes, 100), Err(CodecError::Decode(_)));
        assert_matches!(decode::<Result<(), String>>(&bytes, 100), Err(CodecError::Decode(_)));
    }
}
