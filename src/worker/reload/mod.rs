//! Loads an edited agent.toml into the running worker, and applies its `cluster_file`.
//!
//! - `task` serves commands and signals, one at a time, and reports a `problem` with the files.
//! - `settings_task` checks and publishes agent.toml. `scope` names the edits that it cannot load.
//! - `cluster_file_task` applies the cluster file when `precedence` lets it.

mod cluster_file_task;
mod precedence;
mod problem;
mod scope;
mod settings_task;
mod task;

pub use settings_task::{AgentFile, Settings};
pub use task::Reloader;
