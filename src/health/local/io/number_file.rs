//! Reads the integer in a tracked or checked file.

use std::io::{self, Read};

const MAX_NUMBER_BYTES: u64 = 64;

/// Returns `None` if the file contains anything else.
pub(crate) fn number(file: std::fs::File) -> io::Result<Option<i64>> {
    let mut bytes = Vec::new();
    file.take(MAX_NUMBER_BYTES + 1).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.trim().parse().ok().filter(|_| bytes.len() as u64 <= MAX_NUMBER_BYTES))
}
