//! The file `guard-vips` in the data directory lists the addresses that the guard may have
//! installed. After a crash the next guard removes them, even on kernels before 5.18, which cannot
//! mark addresses.
//!
//! Each line is `interface address`. A dedicated thread writes it, so that a hung disk delays no
//! deadline. There is no fsync, because a power cut clears the interfaces too.

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
};

/// Pairs of interface and address.
pub type Placed = BTreeSet<(String, IpAddr)>;

/// Exceeds the size needed for all addresses that a cluster can have.
const MAX_BYTES: u64 = 16 << 20;

/// Rewrites the file whenever the set changes.
#[derive(Debug)]
pub struct VipFile {
    writer: Sender<Placed>,
    last: Placed,
}

impl VipFile {
    pub fn path(data_dir: &Path) -> PathBuf {
        data_dir.join("guard-vips")
    }

    /// Starts the writer thread. `last` is the file's current content.
    pub fn open(data_dir: &Path, last: Placed) -> io::Result<Self> {
        let path = Self::path(data_dir);
        // Unbounded, but the guard sends only when VIP groups change and the thread keeps only the
        // newest set.
        let (writer, sets) = channel();
        thread::Builder::new()
            .name("guard-vips".to_owned())
            .spawn(move || write_all(&path, &sets))?;
        Ok(Self { writer, last })
    }

    /// Writes `placed` asynchronously.
    pub fn set(&mut self, placed: &Placed) {
        if self.last != *placed {
            self.last.clone_from(placed);
            // The thread runs as long as this sender exists.
            let _ = self.writer.send(placed.clone());
        }
    }
}

fn write_all(path: &Path, sets: &Receiver<Placed>) {
    while let Ok(mut placed) = sets.recv() {
        while let Ok(newer) = sets.try_recv() {
            placed = newer;
        }
        if let Err(error) = write(path, &placed) {
            tracing::warn!(%error, path = %path.display(), "cannot record the installed VIPs");
        }
    }
}

/// Replaces the file atomically.
fn write(path: &Path, placed: &Placed) -> io::Result<()> {
    let mut text = String::new();
    for (interface, address) in placed {
        let _ = writeln!(text, "{interface} {address}");
    }
    let new = path.with_extension("new");
    fs::write(&new, text)?;
    fs::rename(new, path)
}

/// Empties the file. No guard may be running.
pub fn clear(data_dir: &Path) -> io::Result<()> {
    write(&VipFile::path(data_dir), &Placed::new())
}

/// Returns true if a guard has ever had a VIP here. Its fence outlasts the VIPs.
pub fn exists(data_dir: &Path) -> bool {
    VipFile::path(data_dir).exists()
}

/// Reads the file; a missing one is empty. Invalid lines are skipped, since an address that is
/// missed expires by its lifetime.
pub fn read(data_dir: &Path) -> io::Result<Placed> {
    let path = VipFile::path(data_dir);
    match fs::metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Placed::new()),
        Err(error) => return Err(error),
        Ok(found) if found.len() > MAX_BYTES => return Ok(Placed::new()),
        Ok(_) => (),
    }
    Ok(String::from_utf8_lossy(&fs::read(path)?).lines().filter_map(parse_line).collect())
}

fn parse_line(line: &str) -> Option<(String, IpAddr)> {
    let (interface, address) = line.split_once(' ')?;
    Some((interface.to_owned(), address.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_skips_invalid_lines() {
        let dir = std::env::temp_dir().join(format!("lvs-agent-vips-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        assert_eq!(read(&dir).unwrap(), Placed::new());
        let placed: Placed = [
            ("eth0".to_owned(), "192.0.2.10".parse().unwrap()),
            ("eth1".to_owned(), "2001:db8::1".parse().unwrap()),
        ]
        .into();
        let path = VipFile::path(&dir);
        write(&path, &placed).unwrap();
        fs::write(&path, fs::read_to_string(&path).unwrap() + "eth2\n\neth3 nonsense\n").unwrap();
        assert_eq!(read(&dir).unwrap(), placed);
        clear(&dir).unwrap();
        assert_eq!(read(&dir).unwrap(), Placed::new());
        fs::remove_dir_all(dir).unwrap();
    }
}
