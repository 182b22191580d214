//! Reads and changes IPVS tables over generic netlink.

mod client;
mod daemons;
pub mod frame;
mod hash_tables;
mod import;
mod listing;
mod runtime_state;
mod slices;
pub(crate) mod socket;
mod summary;
mod tracked;
pub mod wire;

pub use client::{Ipvs, load_modules};
pub(crate) use hash_tables::HashTables;
pub use import::{ImportResult, connections_to};
pub use listing::{TIMEOUT_ATTRIBUTES, connections, sample_connections};
pub(crate) use slices::{MIN_SLICE, Slices, size};
pub(crate) use summary::Summary;
