//! Pins each guest kernel to one CPU, a separate one where possible.
//!
//! User-Mode Linux switches between host processes at every system call, and each switch across
//! CPUs costs a wake-up. Unpinned, a scenario takes about three times as long, and in real time it
//! loses requests and leases.

use anyhow::{Context, Result};
use rustix::{
    fs::FlockOperation,
    thread::{CpuSet, sched_getaffinity, sched_setaffinity},
};
use std::{
    fs::{File, OpenOptions},
    path::{Path, PathBuf},
};

/// Guests per CPU. Further guests run unpinned.
const MAX_GUESTS_PER_CPU: usize = 8;

/// A guest's slot on a CPU, held until this is dropped.
#[derive(Debug)]
pub struct Slot {
    pub processor: usize,
    lock: File,
}

impl Drop for Slot {
    fn drop(&mut self) {
        // Closing is not enough: a child that another thread forks shares the file until its exec.
        let _ = rustix::fs::flock(&self.lock, FlockOperation::Unlock);
    }
}

/// Pins this process, and so its guest, to the CPU with the fewest guests (the highest-numbered on
/// a tie). Returns `None` if all slots are taken.
///
/// # Errors
/// The affinity cannot be set, or the slots cannot be locked.
pub fn bind() -> Result<Option<Slot>> {
    let allowed = sched_getaffinity(None).context("get the CPU affinity")?;
    let processors: Vec<usize> =
        (0..CpuSet::MAX_CPU).rev().filter(|&processor| allowed.is_set(processor)).collect();
    let Some(slot) = take(&lock_directory(), &processors)? else { return Ok(None) };
    let mut one = CpuSet::new();
    one.set(slot.processor);
    sched_setaffinity(None, &one)
        .with_context(|| format!("pin the guest to CPU {}", slot.processor))?;
    Ok(Some(slot))
}

/// Directory of the slot locks, shared by all labs on the machine.
fn lock_directory() -> PathBuf {
    let shared = Path::new("/run/lock");
    if shared.is_dir() { shared.to_owned() } else { std::env::temp_dir() }
}

fn take(folder: &Path, processors: &[usize]) -> Result<Option<Slot>> {
    for guest in 0..MAX_GUESTS_PER_CPU {
        for &processor in processors {
            let path = folder.join(format!("lvs-lab-processor.{processor}.{guest}"));
            let open = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
            let lock = open.with_context(|| format!("open {}", path.display()))?;
            match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Ok(Some(Slot { processor, lock })),
                Err(rustix::io::Errno::WOULDBLOCK) => {}
                Err(error) => {
                    return Err(error).with_context(|| format!("lock {}", path.display()));
                }
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guests_are_spread_and_freed_slots_reused() {
        let folder =
            std::env::temp_dir().join(format!("lvs-lab-processor-test.{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let next = || take(&folder, &[1, 0]).unwrap();
        let mut taken: Vec<Slot> = (0..5).map(|_| next().unwrap()).collect();
        assert_eq!(taken.iter().map(|slot| slot.processor).collect::<Vec<_>>(), [1, 0, 1, 0, 1]);
        drop(taken.remove(1));
        assert_eq!(next().unwrap().processor, 0);
        let full: Vec<Slot> = std::iter::from_fn(next).collect();
        assert!(next().is_none(), "a slot is left after {} more were taken", full.len());
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
