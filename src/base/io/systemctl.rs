//! Runs systemctl with a timeout.

use crate::errors::with_sources;
use std::{
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};
use tokio::{process::Command, time::timeout};

/// The agent's unit.
pub const UNIT: &str = "lvs-agent.service";
/// Exists if systemd is the init system (sd_booted(3)).
const BOOTED: &str = "/run/systemd/system";

/// Returns true if systemd is the init system.
pub fn has_systemd() -> bool {
    Path::new(BOOTED).is_dir()
}

/// Runs systemctl and returns its stdout.
///
/// # Errors
/// It could not be run, timed out or failed. A failure includes the first line of its stderr.
pub async fn run_checked(argv: &[&str], limit: Duration) -> Result<String, String> {
    let output = run(argv, limit).await?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr =
        stderr.trim().lines().next().unwrap_or("no error message").trim_end_matches('.').to_owned();
    Err(format!("`systemctl {}` failed: {stderr}", argv.join(" ")))
}

/// Runs systemctl and returns its output, whatever the exit status.
///
/// # Errors
/// It could not be run, or timed out.
pub async fn run(argv: &[&str], limit: Duration) -> Result<Output, String> {
    let line = format!("`systemctl {}`", argv.join(" "));
    let mut command = Command::new("systemctl");
    command
        .args(["--no-pager", "--no-ask-password"])
        .args(argv)
        .kill_on_drop(true)
        .stdin(Stdio::null());
    match timeout(limit, command.output()).await {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(error)) => Err(format!("cannot run {line}: {}", with_sources(&error))),
        Err(_) => Err(format!(
            "{line} did not finish within {} s: see `systemctl status {UNIT}` and `systemctl \
             list-jobs`",
            limit.as_secs()
        )),
    }
}

/// Extracts a property from the output of `systemctl show`.
pub fn property<'a>(shown: &'a str, name: &str) -> Option<&'a str> {
    shown.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}
