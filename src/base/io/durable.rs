//! Atomic, crash-safe writes of small files: a power cut leaves the old content or the new. Files
//! have mode 0600 unless written as world-readable.

use super::write_failures;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// A failed file operation.
#[derive(Debug, thiserror::Error)]
#[error("cannot {operation} {}", path.display())]
pub struct FileIoError {
    /// `read`, `write` or `remove`.
    pub operation: &'static str,
    pub path: PathBuf,
    #[source]
    pub source: io::Error,
}

fn file_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FileIoError {
    move |source| FileIoError { operation, path: path.to_owned(), source }
}

/// Replaces the file atomically and returns once the new content is on disk.
///
/// # Errors
/// Any I/O error. The old content is then intact.
pub fn write(path: &Path, content: &[u8]) -> Result<(), FileIoError> {
    replace(path, content, 0o600)
}

/// Like [`write()`], but with mode 0644 regardless of the umask.
///
/// # Errors
/// Any I/O error. The old content is then intact.
pub fn write_world_readable(path: &Path, content: &[u8]) -> Result<(), FileIoError> {
    replace(path, content, 0o644)
}

fn replace(path: &Path, content: &[u8], mode: u32) -> Result<(), FileIoError> {
    let mut temp_path = path.as_os_str().to_owned();
    temp_path.push(".new");
    let temp_path = Path::new(&temp_path);
    let write = || {
        // An interrupted write may have left a temporary file. Create the new one exclusively, so
        // that a planted symlink is never followed.
        ignore_not_found(fs::remove_file(temp_path))?;
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(mode).open(temp_path)?;
        file.write_all(content)?;
        file.set_permissions(fs::Permissions::from_mode(mode))?;
        file.sync_all()?;
        fs::rename(temp_path, path)?;
        sync_parent(path)
    };
    write().map_err(|error| {
        write_failures::record(path, &error);
        // A partial file would use up the last space.
        let _ = fs::remove_file(temp_path);
        file_error("write", path)(error)
    })
}

/// Overwrites a few bytes with as many or more. This needs no free space on most file systems, and
/// is atomic because it changes one sector.
///
/// # Errors
/// Any I/O error.
pub fn overwrite(path: &Path, content: &[u8]) -> Result<(), FileIoError> {
    let write = || {
        let mut file = OpenOptions::new().write(true).custom_flags(libc::O_NOFOLLOW).open(path)?;
        file.write_all(content)?;
        file.sync_all()
    };
    write().map_err(file_error("write", path))
}

/// Reads a file of at most `limit` bytes. Returns `None` if it does not exist.
///
/// # Errors
/// Any I/O error, or the file exceeds `limit`.
pub fn read(path: &Path, limit: u64) -> Result<Option<Vec<u8>>, FileIoError> {
    let read = || {
        let mut content = Vec::new();
        File::open(path)?.take(limit + 1).read_to_end(&mut content)?;
        if content.len() as u64 > limit {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                format!("file is larger than {limit} bytes"),
            ));
        }
        Ok(content)
    };
    match read() {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error("read", path)(error)),
    }
}

/// Removes the file durably. A missing file is not an error.
///
/// # Errors
/// Any I/O error.
pub fn remove(path: &Path) -> Result<(), FileIoError> {
    // A read-only file system also refuses to remove a file that does not exist.
    ignore_not_found(fs::symlink_metadata(path).and_then(|_| fs::remove_file(path)))
        .and_then(|()| sync_parent(path))
        .map_err(file_error("remove", path))
}

/// Syncs the parent directory, which makes a created or removed name durable.
///
/// # Errors
/// Any I/O error.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let directory =
        path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

/// Treats `NotFound` as success.
///
/// # Errors
/// Any other error.
pub fn ignore_not_found(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_sets_mode_and_remove_is_idempotent() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-durable-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join("record");
        assert_eq!(read(&path, 10).unwrap(), None);
        fs::write(dir.join("record.new"), "half of an earlier write").unwrap();
        write(&path, b"old").unwrap();
        write(&path, b"new").unwrap();
        assert_eq!(read(&path, 3).unwrap().as_deref(), Some(&b"new"[..]));
        assert_eq!(read(&path, 2).unwrap_err().source.kind(), io::ErrorKind::FileTooLarge);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        write_world_readable(&path, b"new").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o644);
        assert!(!dir.join("record.new").exists());
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert!(
            write(&dir.join("no such directory/record"), b"x")
                .unwrap_err()
                .to_string()
                .starts_with("cannot write")
        );
        fs::remove_dir_all(dir).unwrap();
    }
}
