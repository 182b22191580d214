//! Lists the processes in /proc.

use super::cpu_deadline::{CpuDeadline, TIME_LIMIT};
use std::{fs, io};

/// The PID of every visible process. The time limit includes the caller's work for each. Blocking.
pub fn process_ids() -> io::Result<impl Iterator<Item = io::Result<i32>>> {
    let deadline = CpuDeadline::after(TIME_LIMIT);
    Ok(fs::read_dir("/proc")?.filter_map(move |entry| match deadline.check().and(entry) {
        Ok(entry) => entry.file_name().to_str()?.parse().ok().map(Ok),
        Err(error) => Some(Err(error)),
    }))
}

/// The PID and name of every visible process. Blocking.
pub fn process_names() -> io::Result<Vec<(i32, String)>> {
    let mut names = Vec::new();
    for pid in process_ids()? {
        let pid = pid?;
        match process_name(pid) {
            Ok(name) => names.push((pid, name)),
            Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                return Err(error);
            }
            // It has exited, or is hidden.
            Err(_) => {}
        }
    }
    Ok(names)
}

pub fn process_name(pid: i32) -> io::Result<String> {
    let mut name = fs::read_to_string(format!("/proc/{pid}/comm"))?;
    name.truncate(name.trim_end_matches('\n').len());
    Ok(name)
}
