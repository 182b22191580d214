//! Tests that hold this build to the fixtures in `cluster-tests/releases/`; see docs/releases.md.

mod fixtures;
mod messages;
mod tests;
