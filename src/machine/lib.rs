//! What members ask of each other's machines.
//!
//! - `task` serves and sends inspection queries and counter resets.
//! - `handover` keeps connections alive while a VIP moves, and `relocation_task` starts such moves.
//! - `connection_resync_task` and `sync_flow_task` keep the directors' connection tables in step.

mod connection_resync_task;
mod connections;
mod counters_task;
mod handover;
mod lanes_task;
mod local_vips_task;
mod open;
mod open_task;
mod query;
mod quota_task;
mod relocation_task;
mod responses;
mod sync_flow;
mod sync_flow_task;
mod table_cache_task;
mod task;

pub use connection_resync_task::ConnectionResync;
pub use counters_task::ZeroCounters;
pub use handover::{Handovers, after_stop, before_stop, message::Handover, run as run_handovers};
pub use local_vips_task::{MoveVip, OwnVips, VipMoved, vrrp_delay};
pub use relocation_task::Relocation;
pub use sync_flow_task::run as watch_sync_flow;
pub use table_cache_task::TableCache;

pub use connections::PackedConnections;
pub use open::OpenConnections;
pub use query::{MachineQuery, MachineResponse};
pub use task::{Machine, run};
