//! Decides whether this director should hold VIPs, and keeps its connections in step.
//!
//! - `policy` combines `readiness`, `fitness` and `path_grace`. `groups` and `interfaces` derive
//!   the VIP groups for the guard. None of them waits or reads a clock.
//! - `relocation_task` moves groups on purpose.
//! - `connection_resync_task` and `sync_flow_task` keep connection tables in step.

pub mod connection_resync_task;
mod fitness;
pub mod groups;
pub mod interfaces;
mod path_grace;
pub mod policy;
pub mod readiness;
pub mod relocation_task;
mod sync_flow;
pub mod sync_flow_task;
pub mod sync_restarts;

#[cfg(test)]
mod tests;
