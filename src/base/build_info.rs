//! Version and commit of this build.

use std::{hint::black_box, sync::OnceLock};

/// `LVS_AGENT_VERSION` at build time, or else the version in `Cargo.toml`.
const VERSION: &str = match option_env!("LVS_AGENT_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

// The version appears in tables, gossip and package names.
const _: () = assert!(!VERSION.is_empty() && VERSION.len() <= 64);

/// The version of this program.
///
/// `black_box` stops the compiler from inlining the string in pieces, so the `upgrade` scenario can
/// patch it in the binary to fake another version.
pub fn version() -> &'static str {
    black_box(VERSION)
}

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit that the program was built from. Only `main` is compiled with it, so that a
/// new commit does not rebuild every crate.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit that the program was built from, if it is known.
pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied().filter(|commit| !commit.is_empty())
}
