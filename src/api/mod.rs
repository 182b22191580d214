//! The admin protocol: HTTP/JSON on a root-only unix socket, and over mutual TLS on TCP where `[api] listen` says so.
//!
//! | request | body | answer | through TLS |
//! |---|---|---|---|
//! | `GET /v1/status` | | [`Status`] | all |
//! | `GET /v1/version` | | [`Version`] | all |
//! | `GET /v1/export` | | the cluster file, as text | all |
//! | `GET /v1/verify?node=NAME` | | [`Verification`](crate::verify::Verification), of all nodes without `node` | all |
//! | `GET /v1/ipvs?node=NAME` | | list of [`NodeTable`], of all directors without `node` | all |
//! | `GET /v1/ipvs/state?node=NAME&connections=true&service=VIP:PORT&protocol=udp` | | list of [`NodeIpvs`]: timeouts, sync daemons and, if asked for, connections, all of them without `service` | all |
//! | `GET /v1/events?since_unix_ms=N` | | [`EventHistory`](crate::events::EventHistory): what has happened, of all members that are heard | all |
//! | `GET /v1/maintenance` | | [`MaintenanceList`]: servers that are drained, disabled or have another weight, with their connections | all |
//! | `GET /v1/next-holder?group=NAME` | | [`NextHolder`], or `null`: nobody could take the VIP group, or connections cannot be counted soon | all |
//! | `GET /v1/upgrade` | | [`UpgradeStatus`] | all |
//! | `POST /v1/plan` | [`PlanRequest`] | [`PlanAnswer`] | all |
//! | `POST /v1/apply` | [`ApplyRequest`] | [`ApplyAnswer`] | admin |
//! | `POST /v1/ipvs/zero` | [`ZeroRequest`] | list of [`NodeZeroed`] | admin |
//! | `POST /v1/maintenance` | [`MaintenanceRequest`] | [`MaintenanceAnswer`] | admin |
//! | `POST /v1/switchover` | [`SwitchoverRequest`] | [`SwitchoverAnswer`] | admin |
//! | `POST /v1/node-maintenance` | [`NodeMaintenanceRequest`] | [`NodeMaintenanceAnswer`] | admin |
//! | `GET /v1/tokens` | | list of [`TokenStatus`] | admin |
//! | `POST /v1/tokens` | [`TokenRequest`] | [`TokenMade`] | admin |
//! | `DELETE /v1/tokens/ID` | | `{}` | admin |
//! | `DELETE /v1/nodes/NAME` | | `{}` | admin |
//! | `POST /v1/nodes/NAME/allow` | | `{}` | admin |
//! | `PUT /v1/nodes/NAME/roles` | [`RolesRequest`] | `{}` | admin |
//! | `POST /v1/keys/rotate` | | `{}`: begun, see `security` in the status | admin |
//! | `POST /v1/ca/rotate` | | `{}`: begun, see `security` in the status | admin |
//! | `GET /v1/identities` | | list of [`IdentityStatus`] | admin |
//! | `POST /v1/identities` | [`IdentityRequest`] | [`IdentityMade`] | admin |
//! | `DELETE /v1/identities/NAME` | | `{}` | admin |
//! | `POST /v1/upgrade/finish` | | [`FinishAnswer`] | admin |
//! | `GET /v1/backup` | | [`BackupAnswer`], which holds the CA's key | nobody |
//! | `POST /v1/recover` | [`RecoverRequest`] | [`RecoverAnswer`] | nobody |
//! | `POST /v1/init` | [`InitRequest`] | [`InitAnswer`] | nobody |
//! | `POST /v1/join` | [`JoinOrder`] | [`JoinAnswer`] | nobody |
//! | `POST /v1/leave` | [`LeaveRequest`] or `null` | `{}` | nobody |
//! | `POST /v1/withdraw` | | [`WithdrawAnswer`] | nobody |
//! | `POST /v1/restart-worker` | | `{}`: about to end, see `pid` of [`Version`] | nobody |
//!
//! Errors are an [`ErrorBody`]: 400 not understood, 401 no certificate, 403 not with this certificate, 404/405 no such request, 409 refused by the
//! cluster's state, 413 too long, 422 an invalid file or value, 424 the member has not started,
//! 428 a `leave` or `recover` that needs `confirmed`, 500 internal error, 502 no seed answered,
//! 503 no quorum or another change is under way, 504 no answer in time.

mod access;
mod admin;
mod client;
mod connection_limit;
mod error;
mod failure;
#[cfg(test)]
pub(crate) mod fake;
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

pub use access::{Authoriser, RemoteAdmin};
pub use admin::{
    Admin, ApplyOutcome, LifecycleAdmin, MachinesAdmin, MembersAdmin, RulesAdmin, SecurityAdmin, ServersAdmin, VipsAdmin,
};
pub use client::{Client, ClientError, RemoteAgent};
pub use error::AdminError;
pub use formats::Formats;
pub use ipvs::{NodeIpvs, NodeTable, NodeZeroed, WhichIpvs, ZeroRequest};
pub use lifecycle::{BackupAnswer, FinishAnswer, NodeVersion, RecoverAnswer, RecoverRequest, UpgradeStatus};
pub use maintenance::{
    MaintainedServer, MaintenanceAnswer, MaintenanceList, MaintenanceRequest, MaintenanceStatus, ServerOfService,
};
pub use message::{
    ApplyAnswer, ApplyRequest, ErrorBody, IdentityMade, IdentityRequest, IdentityStatus, InitAnswer, InitRequest, JoinAnswer,
    JoinOrder, LeaveRequest, PlanAnswer, PlanRequest, RolesRequest, SinceWhen, TokenMade, TokenRequest, TokenStatus, Version,
    WhichNode, WhichService, WithdrawAnswer,
};
pub use remote::serve_remote;
pub use server::serve;
pub use socket::{AdminListener, BindError};
pub use status::Status;
pub use switchover::{
    MovedConnections, MovedGroup, NextHolder, NodeMaintenanceAnswer, NodeMaintenanceRequest, SwitchoverAnswer, SwitchoverRequest,
    WhichGroup,
};

use crate::config::cluster::MAX_FILE_BYTES;
use std::{ops::RangeInclusive, time::Duration};

/// Longest request body: the longest cluster file as a JSON text fits, with its line ends and quotes escaped. In tests less: they send one that is too long, and a
/// build without optimisation encrypts a few MB a second.
pub const MAX_REQUEST_BYTES: usize = if cfg!(test) { 8 << 20 } else { 2 * MAX_FILE_BYTES };
/// Longest answer that a client takes: the plan that makes a full-size cluster of none.
pub const MAX_ANSWER_BYTES: usize = 256 << 20;
/// Deadline of an answer that only reads the agent's state.
pub const READ_DEADLINE: Duration = Duration::from_secs(5);
/// Deadline of a change through Raft; after it the result is unknown.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(20);
/// Rules that are read, compared or written take so much longer: this many bytes of a cluster file a second, on a slow machine.
const SLOWEST_BYTES_PER_S: usize = 256 << 10;
/// Deadline of a move of VIP groups, beside what each of them takes: a successor may have to ask the voters first.
const SWITCHOVER_DEADLINE: Duration = Duration::from_secs(60);
/// They are moved one after the other. Mostly one takes half a second, and longer where the former holder does not hear the announcement of the next.
const LONGEST_MOVE_S: u64 = 2;
/// Joining asks seeds again and again, and may wait for a snapshot.
pub const JOIN_DEADLINE: Duration = Duration::from_secs(90);
/// Begins each comment of an export that names something which the file leaves out.
pub const LEFT_OUT: &str = "# not in this file: ";
/// HTTP status of a `leave` that wants `confirmed` first.
pub const UNCONFIRMED: u16 = 428;
/// Lifetime of a join token, in seconds: a minute to 30 days.
pub const TOKEN_TTL_S: RangeInclusive<u64> = 60..=30 * 86_400;
/// How many nodes may join with one token.
pub const TOKEN_USES: RangeInclusive<u32> = 1..=1000;
/// How long a remote identity's certificate may last, in seconds: a minute to a year.
pub const IDENTITY_TTL_S: RangeInclusive<u64> = 60..=365 * 86_400;

/// Deadline of a move of so many VIP groups.
const fn switchover_deadline(groups: usize) -> Duration {
    SWITCHOVER_DEADLINE.saturating_add(Duration::from_secs(LONGEST_MOVE_S * groups as u64))
}

/// How much longer than others a request may take that comes with a text of so many bytes, or is answered with one.
const fn for_text(bytes: usize) -> Duration {
    Duration::from_secs((bytes / SLOWEST_BYTES_PER_S) as u64)
}
