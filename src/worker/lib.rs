//! The worker process: its life cycle, the admin handlers, and the wiring between the other crates.
//! docs/internals/worker.md draws its threads, tasks and channels.
//!
//! A module uses only those that follow it in this list.
//!
//! - `process` is the main loop, `reload` loads edited files, and `admin` implements the admin API.
//! - `lifecycle` starts and stops the cluster member, and connects its tasks.
//! - `event_log` feeds the event log and the notifications.
//! - `verdict_task` commits verdicts; `expiry` removes dead servers, and `removed_servers_task`
//!   ends their drains.
//! - `dispatch` derives each task's inputs from the replicated state, gossip and local results.

mod admin;
mod dispatch;
mod event_log;
mod expiry;
mod faults_task;
mod lifecycle;
mod process;
mod reload;
mod removed_servers_task;
mod verdict_task;

pub use lifecycle::boot::add_boot_addresses;
pub use process::{AgentError, run};
pub use reload::SettingsSource;
