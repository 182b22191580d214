//! Reads and changes routes and policy rules, and hands VIPs to a routing daemon.

pub(crate) mod bgp_links;
pub(crate) mod filters;
pub(crate) mod host_routes;
pub(crate) mod refused_calls;
pub(crate) mod reply_routes;
pub(crate) mod routing_entries;
pub mod table;
