//! Does the work of an init system where the agent is the first process of a container.
//!
//! The kernel makes that process the parent of all orphans. The guard cannot reap them itself:
//! waiting for any child would take the exit status of those that it supervises.

use super::privilege::drop_privileges;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, setpgid, wait};
use std::{io, mem::MaybeUninit, ptr};

/// The signals that the guard handles.
const FORWARDED: [Signal; 3] = [Signal::TERM, Signal::INT, Signal::HUP];

/// In a process with PID 1, forks and returns in the child, while the parent reaps orphans until it
/// exits with the child's status. Elsewhere it does nothing.
///
/// # Errors
/// The process cannot fork.
///
/// # Safety
/// No other thread may exist.
pub unsafe fn leave_pid_1() -> io::Result<()> {
    if !getpid().is_init() {
        return Ok(());
    }
    let awaited = signal_set(FORWARDED.into_iter().chain([Signal::CHILD]));
    let mut previous = signal_set([]);
    // SAFETY: both sets are initialised, and the caller guarantees that this is the only thread.
    // An inherited SIG_IGN would discard the child's status.
    let forked = unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        libc::sigprocmask(libc::SIG_BLOCK, &raw const awaited, &raw mut previous);
        libc::fork()
    };
    if forked < 0 {
        return Err(io::Error::last_os_error());
    }
    if let Some(child) = Pid::from_raw(forked) {
        std::process::exit(reap_until_exit(child, &awaited));
    }
    // Ctrl-C must reach the child only once, since a second signal skips the handover.
    setpgid(None, None)?;
    // SAFETY: the set is initialised.
    unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const previous, ptr::null_mut()) };
    Ok(())
}

/// Returns the child's exit status as a shell would. `awaited` must be blocked.
fn reap_until_exit(child: Pid, awaited: &libc::sigset_t) -> i32 {
    // The child reports the same failure, and exits.
    let _ = drop_privileges(&[], &[]);
    loop {
        // SAFETY: the set is initialised, and the details of the signal are optional.
        let number = unsafe { libc::sigwaitinfo(awaited, ptr::null_mut()) };
        if let Some(signal) = FORWARDED.into_iter().find(|signal| signal.as_raw() == number) {
            // The child may have exited.
            let _ = kill_process(child, signal);
        }
        while let Ok(Some((process, status))) = wait(WaitOptions::NOHANG) {
            if process == child {
                let killed = || 128 + status.terminating_signal().unwrap_or_default();
                return status.exit_status().unwrap_or_else(killed);
            }
        }
    }
}

fn signal_set(signals: impl IntoIterator<Item = Signal>) -> libc::sigset_t {
    let mut set = MaybeUninit::zeroed();
    // SAFETY: the set is zeroed, and the signals are valid.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in signals {
            libc::sigaddset(set.as_mut_ptr(), signal.as_raw());
        }
        set.assume_init()
    }
}
