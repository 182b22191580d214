//! Sets a guest's wall clock, and protects the host's clock from everything that runs in a lab.

use anyhow::{Context, Result, bail};
use rustix::{
    thread::{CapabilitySet, remove_capability_from_bounding_set},
    time::{ClockId, Timespec, clock_gettime, clock_settime},
};
use std::time::Duration;

/// Only a guest kernel has this on its command line.
const GUEST_MARK: &str = "LVS_LAB_JOB=";

/// On the host kernel, drops the capabilities to set the clock and to reboot, which no namespace
/// confines.
pub fn protect_host() -> Result<()> {
    for capability in [CapabilitySet::SYS_TIME, CapabilitySet::SYS_BOOT] {
        remove_capability_from_bounding_set(capability)
            .with_context(|| format!("drop {capability:?}"))?;
    }
    Ok(())
}

fn is_guest(command_line: &str) -> bool {
    command_line.split_whitespace().any(|word| word.starts_with(GUEST_MARK))
}

/// Advances a guest's wall clock. Monotonic clocks are unaffected.
pub fn advance(by: Duration) -> Result<()> {
    let command_line = std::fs::read_to_string("/proc/cmdline").context("read /proc/cmdline")?;
    if !is_guest(&command_line) {
        bail!("this lab has no kernel of its own, and the host's clock must not be changed");
    }
    let Timespec { tv_sec, tv_nsec } = clock_gettime(ClockId::Realtime);
    let then = Timespec { tv_sec: tv_sec.saturating_add(i64::try_from(by.as_secs())?), tv_nsec };
    clock_settime(ClockId::Realtime, then).context("set the clock")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_is_not_mistaken_for_a_guest() {
        assert!(is_guest("root=/dev/root LVS_LAB_JOB=/dev/shm/x mem=1024M\n"));
        assert!(!is_guest("BOOT_IMAGE=/vmlinuz root=/dev/vda1 quiet\n"));
        assert!(!is_guest(""));
    }

    #[test]
    fn setting_the_clock_is_refused_outside_a_guest() {
        assert!(advance(Duration::ZERO).unwrap_err().to_string().contains("no kernel of its own"));
    }
}
