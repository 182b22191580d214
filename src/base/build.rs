//! Which build of the program this is.

use std::hint::black_box;

/// What the build was told in `LVS_AGENT_VERSION`, else what `Cargo.toml` says.
const VERSION: &str = match option_env!("LVS_AGENT_VERSION") {
    Some(told) => told,
    None => env!("CARGO_PKG_VERSION"),
};

// It stands in tables, in gossip and in names of packages.
const _: () = assert!(!VERSION.is_empty() && VERSION.len() <= 64);

/// The commit that this program was built from, if the build knew it.
pub fn commit() -> Option<&'static str> {
    option_env!("LVS_AGENT_COMMIT").filter(|commit| !commit.is_empty())
}

/// The version of this program.
///
/// An optimising compiler would write short texts into its instructions, in pieces. This one stays whole, so that the scenario `upgrade` can
/// make a program of another version by replacing it.
pub fn version() -> &'static str {
    black_box(VERSION)
}
