//! Asks the kernel whether the wall clock is synchronised.

use std::mem;

/// Returns true if a time daemon disciplines the clock (adjtimex(2)), or `None` if the kernel does
/// not say.
pub fn is_synchronised() -> Option<bool> {
    // SAFETY: all zeros is a valid `timex`, and with `modes` 0 the call only fills it in.
    let state = unsafe { libc::adjtimex(&mut mem::zeroed()) };
    (state >= 0).then_some(state != libc::TIME_ERROR)
}
