//! Loads an edited agent.toml into the running worker, and applies its `cluster_file`.
//!
//! - `task` serves commands and signals, one at a time, and reports a `problem` with the files.
//! - `settings_io` checks and publishes agent.toml. `scope` names the edits that it cannot load.
//! - `cluster_file_io` applies the cluster file when `precedence` lets it, and `roles_io` an
//!   edit of `roles`. Both refuse an `outage`.
//! - `pending` is a start or reload that is not finished.
//! - `io` keeps what is in force for later workers.

mod cluster_file_io;
mod io;
mod outage;
mod pending;
mod precedence;
mod problem;
mod roles_io;
mod scope;
mod settings_io;
mod task;

pub use io::agent_file::SettingsSource;
pub use settings_io::LoadedSettings;
pub use task::Reloader;
