//! The lab's clock, commands, processes and network namespaces.

use crate::plan::topology::Host;
use anyhow::{Context, Result, ensure};
use rustix::{
    process::{Pid, Signal},
    thread::{LinkNameSpaceType, move_into_link_name_space},
    time::{ClockId, clock_gettime},
};
use std::{
    fs::File,
    os::fd::AsFd,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

/// The monotonic time, which is virtual.
pub fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().expect("the monotonic clock is not negative")
}

/// Runs a program that ends promptly, and returns its output.
pub fn run(words: &[&str]) -> Result<String> {
    let output = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("start {}", words[0]))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {}", words.join(" "), errors.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub fn shell(host: Host, script: &str) -> Result<String> {
    run(&["on", host.name(), "sh", "-c", script])
}

/// The directory with the host's `etc` and `var`, which survives a power loss.
pub fn disk(host: Host) -> PathBuf {
    format!("/run/lvs-lab/disk/{host}").into()
}

/// The host's /run/lvs-agent.
pub fn runtime(host: Host) -> PathBuf {
    format!("/run/lvs-lab/runtime/{host}").into()
}

pub fn logs() -> PathBuf {
    std::env::var_os("LVS_LAB_LOG").unwrap_or_default().into()
}

/// Returns the PID of the host's `guard` or `worker`.
pub fn agent_pid(host: Host, process: &str) -> Option<Pid> {
    let listed = run(&["agent-pids", host.name()]).ok()?;
    let pid = listed.lines().find_map(|line| line.strip_prefix(process))?;
    Pid::from_raw(pid.trim().parse().ok()?)
}

/// Parses one PID on each line.
pub fn parse_pids(listed: &str) -> Vec<Pid> {
    listed.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).collect()
}

pub fn is_alive(pid: Pid) -> bool {
    rustix::process::test_kill_process(pid).is_ok()
}

/// Sends a signal, unless the process has ended.
pub fn signal(pid: Pid, signal: Signal) {
    let _ = rustix::process::kill_process(pid, signal);
}

/// Moves the calling thread into the host's network namespace.
pub fn enter(host: Host) -> Result<()> {
    join(&File::open(format!("/run/netns/{host}"))?)
}

/// Runs `open` in the host's network namespace. Its sockets stay there.
pub fn within<T>(host: Host, open: impl FnOnce() -> std::io::Result<T>) -> Result<T> {
    let home = File::open("/proc/thread-self/ns/net")?;
    enter(host)?;
    let opened = open();
    join(&home)?;
    Ok(opened?)
}

fn join(namespace: &File) -> Result<()> {
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}
