//! Small utilities shared by all other crates. Nothing here knows about clusters or IPVS.
//!
//! - Time: [`clock`], [`debounce`], [`lasting`], [`backoff`] and [`budget`].
//! - Tasks: [`tasks`] supervises them.
//! - Limits per peer: [`allowance`], [`host`], [`per_source`] and [`rate_limit`].
//! - Messages: [`errors`] formats error chains. [`repeats`] and [`log_filter`] limit the log.
//! - Input: [`text`] decodes files and detects pasting mistakes. [`shell`] reads shell code.
//! - The operating system: [`io`] has durable files, privileges and memory locking. [`accounts`]
//!   parses the lists of users and groups.
//! - [`build_info`] has the version and commit.

pub mod accounts;
pub mod allowance;
pub mod backoff;
pub mod budget;
pub mod build_info;
pub mod clock;
pub mod debounce;
pub mod errors;
pub mod host;
pub mod io;
pub mod lasting;
pub mod log_filter;
pub mod per_source;
pub mod rate_limit;
pub mod repeats;
pub mod shell;
pub mod tasks;
#[cfg(feature = "testing")]
pub mod test_effort;
pub mod text;
