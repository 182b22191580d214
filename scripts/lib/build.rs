//! Cargo's build script: passes the commit being built to `main`, as `LVS_AGENT_COMMIT`.

use std::{
    env,
    io::{self, Write},
    path::Path,
    process::Command,
};

fn main() {
    emit("rerun-if-changed=scripts/lib/build.rs");
    emit("rerun-if-env-changed=LVS_AGENT_COMMIT");
    if env::var_os("LVS_AGENT_COMMIT").is_none()
        && let Some(commit) = checked_out_commit()
    {
        emit(&format!("rustc-env=LVS_AGENT_COMMIT={commit}"));
    }
}

/// The first eight digits of HEAD, or `None` without git or outside a clone.
fn checked_out_commit() -> Option<String> {
    // An unpacked archive may lie inside an unrelated repository.
    if !Path::new(".git").exists() {
        return None;
    }
    let commit = git(&["rev-parse", "--verify", "HEAD"])?.get(..8)?.to_owned();
    // The reflog covers a branch whose ref is packed. Cargo reruns the script on every build for
    // a path that does not exist, so those are left out.
    let branch = git(&["symbolic-ref", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        if let Some(path) =
            git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists())
        {
            emit(&format!("rerun-if-changed={path}"));
        }
    }
    Some(commit)
}

fn git(args: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn emit(instruction: &str) {
    writeln!(io::stdout(), "cargo::{instruction}").expect("cargo reads the script's output");
}
