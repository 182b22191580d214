//! Reads and changes IPVS tables over generic netlink.

mod beside;
mod calls;
mod daemons;
mod filling;
pub mod frame;
mod hash_tables;
mod listing;
mod slices;
pub mod socket;
mod summary;
mod tracked;
pub mod wire;

pub use calls::Ipvs;
pub use calls::load_modules;
pub use filling::{Filled, connections_to};
pub(crate) use hash_tables::HashTables;
pub use listing::sample_connections;
pub use listing::{TIMEOUT_ATTRIBUTES, connections};
pub(crate) use slices::{LEAST_SLICE, Slices, size};
pub(crate) use summary::Summary;
