//! The admin API: HTTP/JSON on a root-only unix socket and, if `[api] listen` is set, over mutual
//! TLS.
//!
//! docs/automation.md lists the routes, the access that each requires and the error statuses. Every
//! error response is an [`ErrorBody`].

mod access;
mod admin;
mod client;
mod connection_limit;
mod error;
mod failure;
#[cfg(any(test, feature = "testing"))]
pub mod fake;
mod formats;
mod ipvs;
mod lifecycle;
mod maintenance;
mod message;
mod remote;
mod routes;
mod server;
mod socket;
pub mod status;
mod switchover;
pub mod verification;

pub use access::{Authoriser, RemoteAdmin};
pub use admin::{
    Admin, ApplyOutcome, LifecycleAdmin, MachinesAdmin, MembersAdmin, RulesAdmin, SecurityAdmin,
    ServersAdmin, VipsAdmin,
};
pub use client::{Client, ClientError, RemoteAgent};
pub use error::AdminError;
pub use formats::Formats;
pub use ipvs::{IpvsStateQuery, NodeIpvs, NodeTable, NodeZeroed, ZeroRequest};
pub use lifecycle::{
    BackupResponse, FinishResponse, NodeVersion, RecoverRequest, RecoverResponse, UpgradeStatus,
};
pub use maintenance::{
    MaintainedServer, MaintenanceList, MaintenanceRequest, MaintenanceResponse, MaintenanceStatus,
    ServerOfService,
};
pub use message::{
    ApplyRequest, ApplyResponse, CreatedIdentity, CreatedToken, ErrorBody, EventsQuery,
    IdentityRequest, IdentityStatus, InitRequest, InitResponse, JoinClusterRequest,
    JoinClusterResponse, LeaveRequest, NodeQuery, PlanRequest, PlanResponse, RolesRequest,
    ServiceQuery, TokenRequest, TokenStatus, Version, WithdrawResponse,
};
pub use remote::serve_remote;
pub use server::serve;
pub use socket::{AdminListener, BindError};
pub use status::Status;
pub use switchover::{
    GroupQuery, MovedConnections, MovedGroup, NextHolder, NodeMaintenanceRequest,
    NodeMaintenanceResponse, SwitchoverRequest, SwitchoverResponse,
};

use lvs_model::config::cluster::MAX_FILE_BYTES;
use std::{ops::RangeInclusive, time::Duration};

/// Maximum request body: the largest cluster file fits, JSON-escaped. Smaller in tests, which send
/// an oversized body: an unoptimised build encrypts only a few MB per second.
pub const MAX_REQUEST_BYTES: usize = if cfg!(test) { 8 << 20 } else { 2 * MAX_FILE_BYTES };
/// Maximum response that a client accepts. The largest is the plan for a full-size configuration
/// against an empty cluster.
pub const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Timeout for requests that only read the agent's own state.
pub const READ_DEADLINE: Duration = Duration::from_secs(5);
/// Timeout for a change through Raft. After it, the outcome is unknown.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(20);
/// Cluster file bytes that a slow machine parses, compares or writes per second. Scales timeouts.
const SLOWEST_BYTES_PER_S: usize = 256 << 10;
/// Base timeout for a switchover: the new director may have to request a lease first.
const SWITCHOVER_DEADLINE: Duration = Duration::from_secs(60);
/// Extra timeout per VIP group, since groups move one at a time. A move usually takes half a
/// second, or longer if the old director misses the new one's announcement.
const LONGEST_MOVE_S: u64 = 2;
/// A join retries its seeds and may wait for a snapshot.
pub const JOIN_DEADLINE: Duration = Duration::from_secs(90);
/// Prefix of export comments that list overrides which the file does not contain.
pub const OMITTED_PREFIX: &str = "# not in this file: ";
/// HTTP status of a request that must be repeated with `confirmed`.
pub const UNCONFIRMED: u16 = 428;
/// Allowed join token lifetime in seconds: one minute to 30 days.
pub const TOKEN_TTL_S: RangeInclusive<u64> = 60..=30 * 86_400;
/// Allowed number of uses of a join token.
pub const TOKEN_USES: RangeInclusive<u32> = 1..=1000;
/// Allowed lifetime of a remote identity's certificate in seconds: one minute to one year.
pub const IDENTITY_TTL_S: RangeInclusive<u64> = 60..=365 * 86_400;

/// Timeout for a switchover of `groups` VIP groups.
const fn switchover_deadline(groups: usize) -> Duration {
    SWITCHOVER_DEADLINE.saturating_add(Duration::from_secs(LONGEST_MOVE_S * groups as u64))
}

/// Extra time for a request or response that carries a cluster file of `bytes` bytes.
const fn time_for_bytes(bytes: usize) -> Duration {
    Duration::from_secs((bytes / SLOWEST_BYTES_PER_S) as u64)
}
