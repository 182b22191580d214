//! IPVS: its services, connections and sync daemons. `wire` encodes the requests that `io` sends.

pub(crate) mod connection_list;
pub(crate) mod connection_scan;
pub mod hash_order;
pub(crate) mod io;
pub mod listing;
pub(crate) mod slices;
pub(crate) mod sync_daemon;
pub(crate) mod sync_entry;
pub(crate) mod sync_message;
pub mod table_size;
pub mod wire;
