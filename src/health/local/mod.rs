//! A real server's reports on itself, which can take it out of rotation without a vote.
//!
//! There are three sources, each with its own task: closed listening sockets, `process` checks and
//! override files. [`SelfReports`] merges them.

pub(crate) mod io;
mod listeners;
mod listeners_task;
mod overrides;
mod overrides_task;
pub(crate) mod processes;
mod processes_task;
mod self_reports;

pub use listeners_task::watch_listeners;
pub use overrides_task::{LocalNode, watch_overrides};
pub use processes_task::watch_processes;
pub use self_reports::SelfReports;
