//! Access to files and names: all the I/O of an import.

use glob::{MatchOptions, Pattern};
use lvs_base::io::{
    plain_file,
    port_names::PortNames,
    root_only::{Exposure, Writers},
};
use lvs_config::read_bytes;
use std::{
    cell::OnceCell,
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    net::{IpAddr, ToSocketAddrs},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// The largest file that is read.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// The part of a script that is examined.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
/// The most files of one import.
pub(crate) const MAX_FILES: usize = 10_000;

/// Wildcards as in glob(3).
const MATCHING: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};

/// The machine on which an import runs.
pub trait FileAccess {
    /// # Errors
    /// The file is unreadable or too large.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads the start of a program, only to examine it. It may belong to any user.
    ///
    /// # Errors
    /// It is unreadable, or no regular file.
    fn script(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.read(path)
    }

    /// Lists the regular files that match a glob(3) pattern, sorted.
    fn glob(&self, pattern: &str) -> Vec<PathBuf>;

    fn is_directory(&self, path: &Path) -> bool;

    fn is_executable(&self, _path: &Path) -> bool {
        false
    }

    /// True if a user with only this group may run a file.
    fn may_run(&self, path: &Path, _uid: u32, _gid: u32) -> bool {
        self.is_executable(path)
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    /// Looks up a host name. Only called if the user asked for that.
    fn resolve(&self, _host: &str) -> Vec<IpAddr> {
        Vec::new()
    }

    /// Looks up a port name, as in services(5).
    fn port(&self, _protocol: &str, _name: &str) -> Option<u16> {
        None
    }

    /// Finds a way for another user to change the programs of a command line.
    fn exposure(&self, _line: &str, _writers: Writers) -> Option<Exposure> {
        None
    }

    /// True if the original is known to run on this machine, with these users and files.
    fn is_director(&self) -> bool {
        false
    }
}

/// The local machine. The path `-` is stdin.
#[derive(Debug, Default)]
pub struct LocalFiles {
    ports: OnceCell<PortNames>,
}

impl FileAccess for LocalFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if path == Path::new("-") {
            return read_bytes(io::stdin().lock(), MAX_FILE_BYTES);
        }
        read_bytes(File::open(path)?, MAX_FILE_BYTES)
    }

    fn script(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut file = plain_file::open(path)?;
        let mut bytes = Vec::new();
        // The first block tells a binary, whose rest is of no use.
        file.by_ref().take(4096).read_to_end(&mut bytes)?;
        if !bytes.contains(&0) {
            file.take(MAX_SCRIPT_BYTES).read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    }

    fn glob(&self, pattern: &str) -> Vec<PathBuf> {
        let found = glob::glob_with(pattern, MATCHING).into_iter().flatten().flatten();
        found.filter(|path| path.is_file()).take(MAX_FILES + 1).collect()
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn is_executable(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o111 != 0)
    }

    fn may_run(&self, path: &Path, uid: u32, gid: u32) -> bool {
        let Ok(file) = path.metadata() else { return false };
        let bits = match uid {
            0 => 0o111,
            _ if uid == file.uid() => 0o100,
            _ if gid == file.gid() => 0o010,
            _ => 0o001,
        };
        file.is_file() && file.mode() & bits != 0
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
    }

    fn resolve(&self, host: &str) -> Vec<IpAddr> {
        (host, 0).to_socket_addrs().into_iter().flatten().map(|address| address.ip()).collect()
    }

    fn port(&self, protocol: &str, name: &str) -> Option<u16> {
        self.ports.get_or_init(PortNames::load).port(protocol, name)
    }

    /// A program that is missing or unreadable here may be fine on the director.
    fn exposure(&self, line: &str, writers: Writers) -> Option<Exposure> {
        let exposure = writers.check_command(line).err();
        exposure.filter(|it| matches!(it, Exposure::Owner { .. } | Exposure::Writable(_)))
    }
}

/// Files held in memory, by path.
#[derive(Clone, Debug, Default)]
pub struct MemoryFiles(BTreeMap<PathBuf, Vec<u8>>);

impl MemoryFiles {
    #[must_use]
    pub fn with(mut self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.0.insert(path.into(), content.as_ref().to_vec());
        self
    }
}

impl FileAccess for MemoryFiles {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn glob(&self, pattern: &str) -> Vec<PathBuf> {
        let Ok(pattern) = Pattern::new(pattern) else { return Vec::new() };
        self.0.keys().filter(|path| pattern.matches_path_with(path, MATCHING)).cloned().collect()
    }

    fn is_directory(&self, path: &Path) -> bool {
        self.0.keys().any(|file| file != path && file.starts_with(path))
    }
}
