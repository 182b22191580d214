//! Limits the time for reading a kernel table.

use lvs_base::clock::thread_cpu_us;
use std::{io, time::Duration};

/// The usual limit of one reading.
pub const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Counts the calling thread's CPU time, so that a paused machine or a held lock fails no read.
#[derive(Clone, Copy, Debug)]
pub struct CpuDeadline(Duration);

impl CpuDeadline {
    pub fn after(limit: Duration) -> Self {
        Self(Duration::from_micros(thread_cpu_us()) + limit)
    }

    pub fn has_passed(self) -> bool {
        Duration::from_micros(thread_cpu_us()) >= self.0
    }

    pub fn check(self) -> io::Result<()> {
        if self.has_passed() { Err(too_large()) } else { Ok(()) }
    }
}

pub(crate) fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the kernel's table is too large to be read in time")
}
