//! Writes to stdout and stderr without `println!`, which panics on a closed pipe.

use std::{fmt::Display, io::Write};

/// Writes a line to stdout, ignoring errors.
pub fn line(text: impl Display) {
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// Writes a line to stderr, ignoring errors.
pub fn note(text: impl Display) {
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}
