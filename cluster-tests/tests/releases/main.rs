//! Compatibility tests against the fixtures in `cluster-tests/releases/`
//! (docs/internals/compatibility.md).

#![allow(clippy::unwrap_used, reason = "test helpers")]

mod fixtures;
mod messages;
mod tests;
