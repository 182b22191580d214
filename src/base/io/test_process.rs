//! Runs a test in a process of its own.

use std::{env, process::Command, thread};

const CHILD: &str = "LVS_AGENT_TEST_CHILD";

/// Starts the calling test again in a child process, and runs `test` only there.
pub fn run_alone(test: impl FnOnce()) {
    if env::var_os(CHILD).is_some() {
        return test();
    }
    let thread = thread::current();
    let name = thread.name().expect("a test's thread has the test's name");
    let output = Command::new(env::current_exe().expect("/proc is mounted"))
        .args(["--exact", name, "--include-ignored"])
        .env(CHILD, "1")
        .output()
        .expect("the test program can be started");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && stdout.contains(" 1 passed"), "{stdout}");
}
