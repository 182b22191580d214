//! Safely opens files that other programs may have created.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Opens a regular file for reading. Never blocks, as opening a FIFO without a writer would.
///
/// # Errors
/// The file cannot be opened, or is a FIFO, a directory or a device.
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(io::Error::other("not a regular file")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fifo_and_directory_are_rejected_without_blocking() {
        let directory =
            std::env::temp_dir().join(format!("lvs-agent-plain-file-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let pipe = directory.join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        assert_eq!(open(&pipe).unwrap_err().to_string(), "not a regular file");
        assert_eq!(open(&directory).unwrap_err().to_string(), "not a regular file");
        assert_eq!(open(directory.join("none")).unwrap_err().kind(), io::ErrorKind::NotFound);
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
