//! Writes to stdout without `println!`, which panics on a closed pipe.

use std::{fmt::Display, io::Write};

pub fn line(text: impl Display) {
    let _ = std::io::stdout().lock().write_all(format!("{text}\n").as_bytes());
}
