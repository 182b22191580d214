//! PID 1 of the lab: sets it up, runs the script, records its exit status and shuts down.

use super::{
    each,
    job::{self, Job},
    mounts, paths, report,
    script::{self, SETUP_FAILED},
    setup, wall_clock,
};
use anyhow::{Context, Result};
use rustix::system::RebootCommand;
use std::{fs::OpenOptions, os::fd::AsRawFd, path::Path};

/// Entry point for PID 1 of a guest kernel.
pub fn guest(job_folder: &Path) -> ! {
    let status = console()
        .and_then(|()| mounts::guest(job_folder))
        .and_then(|()| run_job(Path::new(paths::JOB)))
        .unwrap_or_else(setup_failed);
    let _ = std::fs::write(Path::new(paths::JOB).join(job::STATUS), status.to_string());
    for fd in [1, 2] {
        // SAFETY: waits for the console to drain. The kernel rejects a descriptor that is not a
        // terminal.
        let _ = unsafe { libc::tcdrain(fd) };
    }
    rustix::fs::sync();
    let _ = rustix::system::reboot(RebootCommand::PowerOff);
    std::process::exit(status)
}

/// Entry point for PID 1 of a private PID namespace on the host kernel.
pub fn on_host_kernel(job_folder: &Path) -> Result<i32> {
    wall_clock::protect_host()?;
    mounts::host(job_folder)?;
    run_job(Path::new(paths::JOB))
}

/// Reports an error of the lab itself, and returns the exit status that tells it from a failed check.
pub fn setup_failed(error: anyhow::Error) -> i32 {
    report::note(format!("lab: {error:#}"));
    SETUP_FAILED
}

fn run_job(job_folder: &Path) -> Result<i32> {
    let job = Job::read(job_folder)?;
    if job.each {
        return each::run(job, job_folder);
    }
    setup::set_up(&job, job_folder).context("the lab could not be set up")?;
    let status = script::run(&job, &job.script, None)?;
    if job.keep {
        report::note(format!(
            "lab: the script exited with status {status}; the lab stays up until this shell exits"
        ));
        script::shell(&job)?;
    }
    Ok(status)
}

/// Connects stdout and stderr to two consoles, in raw mode so that no byte is altered.
fn console() -> Result<()> {
    let null = OpenOptions::new().read(true).open("/dev/null").context("open /dev/null")?;
    let out = OpenOptions::new().write(true).open("/dev/tty1").context("open /dev/tty1")?;
    let err = OpenOptions::new().write(true).open("/dev/tty2").context("open /dev/tty2")?;
    for (file, fd) in [(null, 0), (out, 1), (err, 2)] {
        // SAFETY: plain system calls on descriptors we own; termios is plain data, for which zeroes
        // are valid.
        unsafe {
            let mut mode: libc::termios = std::mem::zeroed();
            if libc::tcgetattr(file.as_raw_fd(), &raw mut mode) == 0 {
                libc::cfmakeraw(&raw mut mode);
                libc::tcsetattr(file.as_raw_fd(), libc::TCSANOW, &raw const mode);
            }
            libc::dup2(file.as_raw_fd(), fd);
        }
    }
    Ok(())
}
