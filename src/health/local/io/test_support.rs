//! Helpers for tests that wait for the kernel or for other processes.

use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use std::{path::Path, process::Command, thread, time::Duration};

/// The real time after which a test counts as hung.
pub const HUNG: Duration = Duration::from_mins(5);

/// Polls in real time, so it also works while the runtime's clock is stopped.
pub async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let start = BootClock.now();
    while !holds() {
        assert!(BootClock.now() - start < HUNG, "timeout waiting for {what}");
        blocking(|| thread::sleep(Duration::from_millis(5))).await;
    }
}

/// Writes a file in a child process. If this process opened it, another test's child could inherit
/// the descriptor for a moment. That delays inotify's event, and makes exec fail with `ETXTBSY`.
pub fn write_and_close(path: &Path, text: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"printf %s "$1" >"$0""#]).arg(path).arg(text);
    assert!(shell.status().expect("sh can be started").success());
}
