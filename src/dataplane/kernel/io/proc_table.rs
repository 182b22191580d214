//! Reads a table of /proc that has no netlink equivalent on every kernel.

use super::cpu_deadline::{CpuDeadline, TIME_LIMIT};
use std::{
    fs::File,
    io::{self, BufRead, BufReader},
};

/// Returns all lines that `is_kept` accepts, or fails. Blocking.
pub fn read_proc_table(path: &str, is_kept: impl Fn(&str) -> bool) -> io::Result<String> {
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
