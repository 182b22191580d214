//! Common setup of the guard's child processes.

use crate::guard::io::notify::ENVIRONMENT;
use lvs_base::io::inherit;
use rustix::process::Signal;
use std::{
    io,
    os::{fd::RawFd, unix::process::CommandExt},
    process::Command,
};

/// Configures `command` so that the child gets `signal` when the spawning thread exits for any
/// reason. The child has its own process group, so that Ctrl-C reaches only the guard, and no
/// systemd notification variables. `kept` stay open across the exec.
///
/// # Safety
/// `kept` must be open when the command is spawned.
pub unsafe fn tie_to_guard(command: &mut Command, signal: Signal, kept: Vec<RawFd>) {
    let guard = rustix::process::getpid();
    for name in ENVIRONMENT {
        command.env_remove(name);
    }
    command.process_group(0);
    // SAFETY: between fork and exec there are only system calls on values created before the fork.
    // The caller guarantees that `kept` are open.
    unsafe {
        command.pre_exec(move || {
            rustix::process::set_parent_process_death_signal(Some(signal))?;
            if rustix::process::getppid() != Some(guard) {
                // The guard died before the signal was armed.
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            kept.iter().try_for_each(|fd| inherit::keep_open(*fd))
        });
    }
}
