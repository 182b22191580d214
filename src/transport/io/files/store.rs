//! Reading and wiping files that may hold a private key.

use super::FileError;
use lvs_base::io::durable::{ignore_not_found, remove};
use std::{
    fs::{File, OpenOptions},
    io::{self, Read, Seek},
    os::unix::fs::PermissionsExt,
    path::Path,
};
use zeroize::Zeroizing;

/// Far larger than any key or certificate file.
pub(super) const MAX_FILE_BYTES: u64 = 1 << 20;
/// Permission bits that a private key must not have.
const GROUP_AND_WORLD: u32 = 0o077;

pub(super) fn io_error(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileError {
    move |source| FileError::Io { path: path.to_owned(), doing, source }
}

/// Reads a file, if it exists, into a buffer that is zeroed on drop.
pub(super) fn read(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, FileError> {
    open(path)?.map(|file| content(file).map_err(io_error("read", path))).transpose()
}

/// Like [`read`], but fails if other users can access the file.
pub(super) fn read_secret(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, FileError> {
    let Some(file) = open(path)? else { return Ok(None) };
    let mode = mode(&file).map_err(io_error("read", path))?;
    if mode & GROUP_AND_WORLD != 0 {
        return Err(FileError::Exposed { path: path.to_owned(), mode });
    }
    content(file).map(Some).map_err(io_error("read", path))
}

fn open(path: &Path) -> Result<Option<File>, FileError> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("read", path)(error)),
    }
}

/// The permission bits of an open file.
pub(super) fn mode(file: &File) -> io::Result<u32> {
    Ok(file.metadata()?.permissions().mode() & 0o7777)
}

/// Reads a whole file, up to the size limit.
pub(super) fn content(file: File) -> io::Result<Zeroizing<Vec<u8>>> {
    let length = file.metadata()?.len();
    if length > MAX_FILE_BYTES {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("{length} bytes exceed the limit of {MAX_FILE_BYTES}"),
        ));
    }
    // Allocate once, because reallocation would leave copies of the key in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1));
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Overwrites the file, then removes it.
pub(super) fn wipe(path: &Path) -> Result<(), FileError> {
    let overwrite = || {
        let mut file = OpenOptions::new().write(true).open(path)?;
        let length = file.metadata()?.len().min(MAX_FILE_BYTES);
        file.rewind()?;
        io::copy(&mut io::repeat(0).take(length), &mut file)?;
        file.sync_all()
    };
    ignore_not_found(overwrite()).map_err(io_error("remove", path))?;
    Ok(remove(path)?)
}
