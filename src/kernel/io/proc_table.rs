//! Reads a table of /proc that has no netlink equivalent on every kernel.

use super::cpu_deadline::{CpuDeadline, TIME_LIMIT};
use std::{
    fs::File,
    io::{self, BufRead, BufReader},
    path::Path,
};

/// Returns all lines that `is_kept` accepts, or fails. Blocking.
pub fn read_proc_table(
    path: impl AsRef<Path>,
    is_kept: impl Fn(&str) -> bool,
) -> io::Result<String> {
    let deadline = CpuDeadline::after(TIME_LIMIT);
    let mut table = String::new();
    for line in BufReader::new(File::open(path)?).split(b'\n') {
        deadline.check()?;
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        if is_kept(&line) {
            table.extend([&*line, "\n"]);
        }
    }
    Ok(table)
}

/// The same for the TCP sockets of both families. `process` is a directory such as /proc/self.
pub fn read_tcp_tables(process: &Path, is_kept: impl Fn(&str) -> bool) -> io::Result<String> {
    let mut table = read_proc_table(process.join("net/tcp"), &is_kept)?;
    match read_proc_table(process.join("net/tcp6"), &is_kept) {
        // The kernel has no IPv6.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        lines => table.push_str(&lines?),
    }
    Ok(table)
}
