//! Reads, follows and creates interfaces, and opens packet sockets on them.

pub(crate) mod arrivals;
pub mod bonds;
pub mod changes;
pub mod lans;
pub(crate) mod neighbours;
pub(crate) mod offloads;
pub(crate) mod packet;
pub(crate) mod tunnels;
pub(crate) mod virtual_links;
pub(crate) mod vrf;
