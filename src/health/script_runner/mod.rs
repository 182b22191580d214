//! Runs check, track and notify scripts as an unprivileged user.
//!
//! The worker's `io::client` sends `messages` over a socket to `io::server`, which is a separate
//! process. `slots` limits the scripts that run at a time.

pub(crate) mod io;
pub(crate) mod messages;
mod slots;

pub use io::server::{RunnerError, run};
