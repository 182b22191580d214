//! Cargo's build script: names the commit being built, and fixes the seed of the property tests.

use std::{
    env,
    io::{self, Write},
    path::Path,
    process::Command,
};

fn main() {
    tell_cargo("rerun-if-changed=scripts/build.rs");
    set_default("LVS_AGENT_COMMIT", checked_out_commit);
    // Cargo also sets these variables for the tests that it runs. scripts/properties tries others.
    set_default("PROPTEST_RNG_SEED", || Some("1".to_owned()));
}

/// Sets a variable for the crate, unless the caller of cargo has set it.
fn set_default(name: &str, default: impl FnOnce() -> Option<String>) {
    tell_cargo(&format!("rerun-if-env-changed={name}"));
    if env::var_os(name).is_none()
        && let Some(value) = default()
    {
        tell_cargo(&format!("rustc-env={name}={value}"));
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
            tell_cargo(&format!("rerun-if-changed={path}"));
        }
    }
    Some(commit)
}

fn git(args: &[&str]) -> Option<String> {
    let output =
        Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

fn tell_cargo(instruction: &str) {
    writeln!(io::stdout(), "cargo::{instruction}").expect("cargo reads the script's output");
}
