//! The sockets of VIP probes.

pub(super) mod connect;
pub(super) mod host;
pub(super) mod link;
pub(super) mod probe;
