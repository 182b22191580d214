//! Handles SIGTERM, which makes a probe or watcher stop early and print its results.

use anyhow::{Context, Result};
use std::sync::atomic::{AtomicBool, Ordering};

static RECEIVED: AtomicBool = AtomicBool::new(false);

extern "C" fn handler(_: libc::c_int) {
    RECEIVED.store(true, Ordering::Relaxed);
}

/// Installs the SIGTERM handler. The signal interrupts a wait.
pub fn install() -> Result<()> {
    // SAFETY: plain data for which zeroes are valid, and a handler that only stores a flag.
    let done = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as *const () as libc::sighandler_t;
        libc::sigaction(libc::SIGTERM, &raw const action, std::ptr::null_mut())
    };
    if done == 0 {
        Ok(())
    } else {
        Err(std::io::Error::last_os_error()).context("install the SIGTERM handler")
    }
}

/// Returns true once SIGTERM has arrived.
pub fn received() -> bool {
    RECEIVED.load(Ordering::Relaxed)
}
