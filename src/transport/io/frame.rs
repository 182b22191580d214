//! Length-prefixed frames on a byte stream: a big-endian `u32`, then one encoded value.

use lvs_model::codec::{self, CodecError};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use zeroize::Zeroizing;

/// Initial buffer size for a frame. Frames that carry a private key are much shorter.
const INITIAL_CAPACITY: usize = 16 << 10;

/// Errors reading or writing a frame. The stream is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The stream failed, or ended inside a frame.
    #[error("stream failed")]
    Stream(#[source] std::io::Error),
    /// The peer announced a frame above the limit.
    #[error("frame of {bytes} bytes is longer than the limit of {limit}")]
    TooLong { bytes: usize, limit: usize },
    /// The frame cannot be decoded, or the encoded value is too long.
    #[error("invalid frame")]
    Codec(#[source] CodecError),
}

/// Frames between nodes contain only hellos and opaque bytes, which are the same at every level.
/// The guard's channel carries whole VIP groups and has its own version.
const LEVEL: lvs_model::Level = lvs_model::Level::MAX;

/// Reads one value, or `None` if the stream ended between frames.
///
/// Not cancel-safe: dropping the future loses the bytes already read, so give each reader its own
/// task. The caller sets any timeout.
pub async fn read_frame<T: DeserializeOwned>(
    reader: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Option<T>, FrameError> {
    let Some(bytes) = read_length(reader).await? else { return Ok(None) };
    if bytes > limit {
        return Err(FrameError::TooLong { bytes, limit });
    }
    // The buffer grows as data arrives, so a bogus length allocates little. Short frames may hold a
    // key and are never reallocated, which would leave copies in memory.
    let mut body = Zeroizing::new(Vec::with_capacity(bytes.min(INITIAL_CAPACITY) + 1));
    reader.take(bytes as u64).read_to_end(&mut body).await.map_err(FrameError::Stream)?;
    if body.len() < bytes {
        return Err(ended_inside_a_frame());
    }
    codec::decode_at(&body, LEVEL, limit).map(Some).map_err(FrameError::Codec)
}

/// Writes one value and flushes. Not cancel-safe: dropping the future may leave half a frame.
pub async fn write_frame<T: Serialize>(
    writer: &mut (impl AsyncWrite + Unpin),
    value: &T,
    limit: usize,
) -> Result<(), FrameError> {
    let body = Zeroizing::new(
        codec::encode_at(value, LEVEL, limit.min(u32::MAX as usize)).map_err(FrameError::Codec)?,
    );
    let length = u32::try_from(body.len()).expect("the encoder enforced this limit");
    // A single write keeps the length prefix out of a packet of its own.
    let mut frame = Zeroizing::new(Vec::with_capacity(4 + body.len()));
    frame.extend_from_slice(&length.to_be_bytes());
    frame.extend_from_slice(&body);
    writer.write_all(&frame).await.map_err(FrameError::Stream)?;
    writer.flush().await.map_err(FrameError::Stream)
}

async fn read_length(reader: &mut (impl AsyncRead + Unpin)) -> Result<Option<usize>, FrameError> {
    let mut length = [0_u8; 4];
    let mut filled = 0;
    while filled < length.len() {
        match reader.read(&mut length[filled..]).await.map_err(FrameError::Stream)? {
            0 if filled == 0 => return Ok(None),
            0 => return Err(ended_inside_a_frame()),
            count => filled += count,
        }
    }
    Ok(Some(u32::from_be_bytes(length) as usize))
}

fn ended_inside_a_frame() -> FrameError {
    FrameError::Stream(std::io::Error::new(
        std::io::ErrorKind::UnexpectedEof,
        "stream ended inside a frame",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    async fn written(text: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        write_frame(&mut bytes, &text, 1000).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn frames_round_trip_until_eof() {
        let bytes = [written("one").await, written("").await].concat();
        let mut reader = &bytes[..];
        assert_eq!(read_frame::<String>(&mut reader, 1000).await.unwrap().as_deref(), Some("one"));
        assert_eq!(read_frame::<String>(&mut reader, 1000).await.unwrap().as_deref(), Some(""));
        assert_eq!(read_frame::<String>(&mut reader, 1000).await.unwrap(), None);
    }

    #[tokio::test]
    async fn truncated_frame_is_an_error() {
        let bytes = written("hello").await;
        for end in 1..bytes.len() {
            let mut reader = &bytes[..end];
            assert!(
                matches!(read_frame::<String>(&mut reader, 1000).await, Err(FrameError::Stream(_))),
                "{end} bytes"
            );
        }
    }

    #[tokio::test]
    async fn oversized_length_is_rejected_unread() {
        let bytes = 1001_u32.to_be_bytes();
        let mut reader = &bytes[..];
        assert_matches!(
            read_frame::<String>(&mut reader, 1000).await,
            Err(FrameError::TooLong { bytes: 1001, limit: 1000 })
        );
    }

    #[tokio::test]
    async fn oversized_value_is_not_written() {
        let mut bytes = Vec::new();
        assert_matches!(
            write_frame(&mut bytes, &"hello", 3).await,
            Err(FrameError::Codec(CodecError::TooLong { .. }))
        );
        assert!(bytes.is_empty());
    }
}
