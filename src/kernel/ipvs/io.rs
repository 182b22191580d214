//! Reads and changes IPVS tables over generic netlink.

mod client;
mod connections;
mod hash_tables;
mod import;
mod method_change;
mod mixed_families;
mod orphans;
pub(crate) mod relay_daemons;
mod summary;
pub(crate) mod sync_binding;
pub mod table_size;
mod tracked;
mod tunnel_types;

pub(crate) use super::slices::{MIN_SLICE, Slices, size};
pub(crate) use super::wire::listing::TIMEOUT_ATTRIBUTES;
pub use client::{Ipvs, load_modules};
pub(crate) use connections::quick_look;
pub use connections::{
    connections, connections_to, inherited_connections, sample_connections, visit_connections,
};
pub(crate) use hash_tables::HashTables;
pub use import::{ImportResult, import_connections, schedules_mid_stream};
pub(crate) use method_change::MethodChanges;
pub(crate) use orphans::Orphans;
pub(crate) use summary::ServiceHashes;
