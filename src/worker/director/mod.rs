//! Decides whether this director should hold VIPs, and preserves connections when they move.

pub mod connection_resync_task;
pub mod fitness;
pub mod handover;
pub mod local_vips_task;
pub mod path_grace;
pub mod relocation_task;
mod sync_flow;
pub mod sync_flow_task;
pub mod sync_restarts;
