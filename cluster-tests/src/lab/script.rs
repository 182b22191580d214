//! Runs a script or a shell as a child of PID 1, and reaps exited processes.

use super::job::Job;
use anyhow::{Context, Result};
use rustix::process::{Pid, WaitOptions};
use std::{
    fs::{File, OpenOptions},
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Command, Stdio},
};

/// Exit status of a lab that could not be set up.
pub const SETUP_FAILED: i32 = 98;

/// Runs a script with its arguments and returns its exit status. Its output goes to `output`, or to
/// the lab's.
pub fn run(job: &Job, script: &[PathBuf], output: Option<File>) -> Result<i32> {
    let mut command = Command::new("/bin/bash");
    command.args(script).current_dir(&job.cwd);
    if job.guest {
        command.stdin(Stdio::null());
    }
    if let Some(output) = output {
        command.stderr(output.try_clone().context("duplicate the script's output")?).stdout(output);
    }
    let script = command.spawn().with_context(|| format!("start bash in {}", job.cwd.display()))?;
    reap_until(script.id())
}

/// Reaps all children, which must already be exiting.
pub fn reap_all() -> Result<()> {
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(rustix::io::Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error).context("wait for killed processes"),
        }
    }
}

/// Reaps children, as PID 1 must, until `child` has exited.
pub fn reap_until(child: u32) -> Result<i32> {
    let child = i32::try_from(child).ok().and_then(Pid::from_raw).context("invalid child PID")?;
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == child => {
                let signal = status.terminating_signal().map(|signal| 128 + signal);
                return Ok(status.exit_status().or(signal).unwrap_or(SETUP_FAILED));
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("wait for the script"),
        }
    }
}

/// Runs an interactive shell on the lab's terminal.
pub fn shell(job: &Job) -> Result<()> {
    let mut command = Command::new("/bin/bash");
    command.args(["--norc", "-i"]).env("PS1", "lab:\\w\\$ ").current_dir(&job.cwd);
    if job.guest {
        let tty = || {
            OpenOptions::new().read(true).write(true).open("/dev/tty1").context("open /dev/tty1")
        };
        command.stdin(tty()?).stdout(tty()?).stderr(tty()?);
        // SAFETY: system calls only; zeroed termios is overwritten by tcgetattr before it is used.
        unsafe {
            command.pre_exec(|| {
                rustix::process::setsid()?;
                libc::ioctl(0, libc::TIOCSCTTY, 0);
                let mut mode: libc::termios = std::mem::zeroed();
                if libc::tcgetattr(0, &raw mut mode) == 0 {
                    mode.c_iflag |= libc::ICRNL;
                    mode.c_oflag |= libc::OPOST | libc::ONLCR;
                    mode.c_lflag |= libc::ISIG
                        | libc::ICANON
                        | libc::ECHO
                        | libc::ECHOE
                        | libc::ECHOK
                        | libc::IEXTEN;
                    libc::tcsetattr(0, libc::TCSANOW, &raw const mode);
                }
                Ok(())
            });
        }
    }
    let shell = command.spawn().context("start a shell")?;
    reap_until(shell.id()).map(drop)
}
