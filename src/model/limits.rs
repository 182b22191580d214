//! Limits on servers, which bind both the cluster file and the pools that select members.

/// Summed over all services.
pub const MAX_SERVERS: usize = 262_144;
/// Servers with a health check. Every observer gossips its result for each.
pub const MAX_CHECKED: usize = 16384;
