//! RPCs about a single machine: inspection queries, VIP handovers and counter resets.

mod connections;
pub mod counters_task;
pub mod handover;
mod lanes_task;
pub mod local_vips_task;
mod open;
mod open_task;
mod query;
mod responses;
pub mod table_cache_task;
mod task;

pub use connections::PackedConnections;
pub use open::OpenConnections;
pub use query::{MachineQuery, MachineResponse};
pub use task::{Machine, run};
