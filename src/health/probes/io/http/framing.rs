//! Finds the body of an HTTP/1 response in the bytes after its head (RFC 9112 §6, §7.1). Like curl,
//! it accepts LF for CRLF and ignores anything after the end. Pure.

/// The position in a body.
///
/// ```text
/// ChunkSize ──▶ ChunkExtension ── size 0 ──▶ Trailer ──▶ Length(0)
///     ▲               │
///  ChunkEnd ◀────── Chunk
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Framing {
    /// This many bytes are left. The body is complete at 0.
    Length(u64),
    /// The body ends with the connection.
    UntilClose,
    /// In the size of a chunk, with the value of its digits so far.
    ChunkSize(Option<u64>),
    /// In the rest of that line.
    ChunkExtension(u64),
    /// In a chunk, of which this many bytes are left.
    Chunk(u64),
    /// In the line end after a chunk.
    ChunkEnd,
    /// After the last chunk.
    Trailer {
        /// True while the current line is empty.
        is_blank: bool,
    },
}

/// A chunk without a valid size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the response has a malformed chunk")]
pub struct BadChunk;

impl Framing {
    /// The start of a chunked body.
    pub const CHUNKED: Self = Self::ChunkSize(None);

    pub fn is_complete(self) -> bool {
        self == Self::Length(0)
    }

    /// Returns true if the connection may end here without truncating the body.
    pub fn may_end(self) -> bool {
        matches!(self, Self::Length(0) | Self::UntilClose | Self::Trailer { .. })
    }

    /// Passes the parts of `bytes` that belong to the body to `content`.
    ///
    /// # Errors
    /// [`BadChunk`]; do not call it again then.
    pub fn feed(
        &mut self,
        mut bytes: &[u8],
        mut content: impl FnMut(&[u8]),
    ) -> Result<(), BadChunk> {
        while let [byte, rest @ ..] = bytes {
            let mut part = |left: u64| {
                let (part, rest) =
                    bytes.split_at(bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
                content(part);
                (left - part.len() as u64, rest)
            };
            (*self, bytes) = match (*self, byte) {
                (Self::Length(0), _) => break,
                (Self::UntilClose, _) => (Self::UntilClose, part(u64::MAX).1),
                (Self::Length(left), _) => {
                    let (left, rest) = part(left);
                    (Self::Length(left), rest)
                }
                (Self::Chunk(left), _) => match part(left) {
                    (0, rest) => (Self::ChunkEnd, rest),
                    (left, rest) => (Self::Chunk(left), rest),
                },
                (Self::ChunkSize(size), _) => match char::from(*byte).to_digit(16) {
                    Some(digit) => {
                        let shifted = size.unwrap_or(0).checked_mul(16).ok_or(BadChunk)?;
                        (Self::ChunkSize(Some(shifted + u64::from(digit))), rest)
                    }
                    None => (Self::ChunkExtension(size.ok_or(BadChunk)?), bytes),
                },
                (Self::ChunkExtension(0), b'\n') | (Self::Trailer { is_blank: false }, b'\n') => {
                    (Self::Trailer { is_blank: true }, rest)
                }
                (Self::ChunkExtension(size), b'\n') => (Self::Chunk(size), rest),
                (Self::ChunkEnd, b'\n') => (Self::CHUNKED, rest),
                (Self::Trailer { is_blank: true }, b'\n') => (Self::Length(0), rest),
                (Self::ChunkExtension(_) | Self::ChunkEnd, _) | (Self::Trailer { .. }, b'\r') => {
                    (*self, rest)
                }
                (Self::Trailer { .. }, _) => (Self::Trailer { is_blank: false }, rest),
            };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(mut framing: Framing, bytes: &str, piece: usize) -> Result<(String, bool), BadChunk> {
        let mut body = Vec::new();
        bytes
            .as_bytes()
            .chunks(piece)
            .try_for_each(|piece| framing.feed(piece, |part| body.extend_from_slice(part)))?;
        Ok((String::from_utf8(body).unwrap(), framing.is_complete()))
    }

    #[test]
    fn split_input_gives_the_same_body() {
        for (framing, bytes, expected) in [
            (Framing::Length(2), "ok\r\n", Ok(("ok", true))),
            (Framing::Length(3), "ok", Ok(("ok", false))),
            (Framing::UntilClose, "ok\n", Ok(("ok\n", false))),
            (
                Framing::CHUNKED,
                "1;a=b\r\no\r\n0A \r\nk12345678\n\r\n0\r\nX: y\r\n\r\nmore",
                Ok(("ok12345678\n", true)),
            ),
            (Framing::CHUNKED, "2\nok\n0\n\n", Ok(("ok", true))),
            (Framing::CHUNKED, "2\r\nok\r\n", Ok(("ok", false))),
            (Framing::CHUNKED, "ok\r\n", Err(BadChunk)),
            (Framing::CHUNKED, "10000000000000000\r\n", Err(BadChunk)),
        ] {
            for piece in 1..=bytes.len() {
                assert_eq!(
                    read(framing, bytes, piece),
                    expected.map(|(body, whole)| (body.to_owned(), whole)),
                    "{bytes:?}"
                );
            }
        }
    }
}
