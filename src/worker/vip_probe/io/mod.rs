//! The sockets of VIP probes.

mod connect;
pub(super) mod host;
pub(super) mod probe;
