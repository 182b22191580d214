//! Reads and changes IPVS tables over generic netlink.

mod runtime_state;
mod client;
mod daemons;
mod import;
pub mod frame;
mod hash_tables;
mod listing;
mod slices;
pub(crate) mod socket;
mod summary;
mod tracked;
pub mod wire;

pub use client::{Ipvs, load_modules};
pub use import::{ImportResult, connections_to};
pub(crate) use hash_tables::HashTables;
pub use listing::{sample_connections, TIMEOUT_ATTRIBUTES, connections};
pub(crate) use slices::{MIN_SLICE, Slices, size};
pub(crate) use summary::Summary;
