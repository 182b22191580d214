//! Compatibility tests against the fixtures in `cluster-tests/releases/`
//! (docs/internals/compatibility.md).

mod fixtures;
mod messages;
mod tests;
