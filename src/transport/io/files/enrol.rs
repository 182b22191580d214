//! Loads the files that `secret_file` and `token_file` in agent.toml name.

use super::{FileError, store};
use crate::{enrol_secret::EnrolSecret, token::JoinToken};
use lvs_base::io::plain_file;
use std::path::Path;
use zeroize::Zeroizing;

/// Any access by other users, and write access by the group.
const EXPOSED: u32 = 0o027;

/// # Errors
/// The file is unreadable or not private, or the secret is weak.
pub fn enrol_secret(path: &Path) -> Result<EnrolSecret, FileError> {
    const HINT: &str = "create one with `head -c 32 /dev/urandom | base64`, for all directors";
    EnrolSecret::new(trimmed(&read_private(path)?)).map_err(|weak| invalid(path, &weak, HINT))
}

/// # Errors
/// The file is unreadable or not private, or holds no token.
pub fn join_token(path: &Path) -> Result<JoinToken, FileError> {
    let token = JoinToken::from_file(&read_private(path)?);
    token.map_err(|error| invalid(path, &error, "the file must contain nothing else"))
}

fn read_private(path: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
    let file = plain_file::open(path).map_err(store::io_error("read", path))?;
    let mode = store::mode(&file).map_err(store::io_error("read", path))?;
    if mode & EXPOSED != 0 {
        let why = format!("other users have access to it (mode {mode:04o})");
        return Err(invalid(path, &why, "run `chmod 600` on it"));
    }
    store::content(file).map_err(store::io_error("read", path))
}

/// Drops what editors add around a text. Binary content counts as it is.
fn trimmed(content: &[u8]) -> &[u8] {
    match str::from_utf8(content) {
        Ok(text) => text.trim_start_matches('\u{feff}').trim().as_bytes(),
        Err(_) => content,
    }
}

fn invalid(path: &Path, why: &dyn std::fmt::Display, hint: &str) -> FileError {
    FileError::Invalid { path: path.to_owned(), why: why.to_string(), hint: hint.to_owned() }
}
