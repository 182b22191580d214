//! Reads and changes addresses. `address` is the rtnetlink client, which routes and links use too.

pub mod address;
mod cache;
pub(crate) mod neighbour_cache;
pub(crate) mod network;
pub(crate) mod own_address;
pub(crate) mod secondaries;
pub(crate) mod table;
