//! Checksummed records on disk. The checksum covers the key too, so it detects swapped records as
//! well as flipped bits.

use lvs_model::codec::{self, CodecError};
use ring::digest::{Context, SHA256};
use serde::{Serialize, de::DeserializeOwned};

/// Half a SHA-256, ample against accidents.
const CHECKSUM_BYTES: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum BadRecord {
    #[error("{key} has a bad checksum")]
    Checksum { key: String },
    /// The checksum matches, but this version cannot decode the content.
    #[error("{key} cannot be decoded by this version")]
    Content {
        key: String,
        #[source]
        source: CodecError,
    },
}

/// Encodes `value`, in at most `limit` bytes, for storage under a key.
pub fn seal<T: Serialize>(key: &str, value: &T, limit: usize) -> Result<Vec<u8>, CodecError> {
    let content = codec::encode(value, limit)?;
    let mut record = checksum(key, &content).to_vec();
    record.extend_from_slice(&content);
    Ok(record)
}

/// Verifies and decodes the record stored under a key.
pub fn open<T: DeserializeOwned>(key: &str, record: &[u8], limit: usize) -> Result<T, BadRecord> {
    let whole = record
        .split_at_checked(CHECKSUM_BYTES)
        .filter(|(sum, content)| *sum == checksum(key, content));
    let Some((_, content)) = whole else { return Err(BadRecord::Checksum { key: key.to_owned() }) };
    codec::decode(content, limit)
        .map_err(|source| BadRecord::Content { key: key.to_owned(), source })
}

fn checksum(key: &str, content: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut context = Context::new(&SHA256);
    context.update(key.as_bytes());
    context.update(&[0]);
    context.update(content);
    let digest = context.finish();
    let mut sum = [0; CHECKSUM_BYTES];
    sum.copy_from_slice(&digest.as_ref()[..CHECKSUM_BYTES]);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::assert_matches;

    const LIMIT: usize = 1 << 16;

    proptest! {
        #[test]
        fn any_bit_flip_is_detected(value: Vec<u16>, bit: prop::sample::Index) {
            let mut record = seal("entry 7", &value, LIMIT).unwrap();
            prop_assert_eq!(&open::<Vec<u16>>("entry 7", &record, LIMIT).unwrap(), &value);
            let bit = bit.index(record.len() * 8);
            record[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(open::<Vec<u16>>("entry 7", &record, LIMIT).is_err());
        }
    }

    #[test]
    fn moved_or_truncated_record_is_rejected() {
        let record = seal("entry 7", &7_u64, LIMIT).unwrap();
        assert_matches!(open::<u64>("entry 8", &record, LIMIT), Err(BadRecord::Checksum { .. }));
        for length in 0..record.len() {
            assert!(
                open::<u64>("entry 7", &record[..length], LIMIT).is_err(),
                "{length} bytes were accepted"
            );
        }
    }

    #[test]
    fn wrong_type_is_a_content_error() {
        let record = seal("entry 7", &"text", LIMIT).unwrap();
        assert_matches!(open::<u64>("entry 7", &record, LIMIT), Err(BadRecord::Content { .. }));
    }
}
