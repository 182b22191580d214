//! The domain model that all other crates share. It does no I/O.
//!
//! - The crate root exports the value types: names, nodes, VIP groups, services, events and
//!   conditions. Values are validated once, when they are parsed.
//! - [`bgp`] has the settings and states of groups that are announced by BGP.
//! - [`check`] defines the health check types.
//! - [`primary`] remembers which server has a role, and which are stale.
//! - [`state`] is the state that Raft replicates, and the commands that change it.
//! - [`verdict`] turns the observers' probe results into health verdicts.
//! - [`codec`], [`packed`] and [`levels`] encode values for the wire and the disk, at the cluster's
//!   compatibility level.
//! - [`manual`] shows the manual's texts outside it, as in `explain` and the JSON Schemas.
//! - [`vrrp_router`] derives the settings of a VRRP virtual router from a VIP group.

// For `state::strategies`.
#[cfg(test)]
extern crate self as lvs_model;

mod address_options;
pub mod address_set;
pub mod bgp;
pub mod check;
pub mod codec;
mod condition;
mod definitions;
mod duration;
mod event;
mod fitness;
mod forward;
mod group_move;
mod hook;
pub mod ipvs;
mod key;
mod labels;
mod lease_membership;
mod level;
pub mod levels;
pub mod limits;
mod listener;
mod mac;
mod maintenance;
pub mod manual;
mod name;
pub mod name_args;
mod neighbours;
mod network;
mod node;
pub mod notify;
pub mod packed;
mod pool;
mod preference;
mod prefix;
pub mod primary;
mod resource;
mod scheduler;
mod server;
mod service;
pub mod shared;
mod shell_command;
pub mod state;
#[cfg(test)]
mod test_effort;
mod track;
pub mod verdict;
mod vip;
mod vip_probe;
mod vip_routing;
mod vrrp;
mod vrrp_hmac;
pub mod vrrp_router;

pub use address_options::AddressOptions;
pub use check::{Check, CheckKind, ProbeAddress, ProbeSource, http::StatusRange};
pub use condition::{
    Code, Condition, ConditionCause, ConditionKey, Effect, Fault, Related, Scope, Severity,
    Subject, Topic,
};
pub use definitions::{Definitions, Keys, NamedPool, Selection, WrittenService};
pub use duration::DurationText;
pub use event::{Event, EventKind, KindSelector};
pub use fitness::{Degraded, DegradedGroups, Fitness, Penalties, Penalty};
pub use forward::{ForwardMethod, Tunnel, TunnelChecksum};
pub use group_move::{FifoLines, GroupMove, MoveReceiver, MoveState, MoveSubject, MoveTarget};
pub use hook::{Hook, HookSubject, MAX_HOOKS, NO_HOOK_TIMEOUT, Trigger};
pub use ipvs::{ConnectionSync, IpvsSettings, IpvsValues, SyncMode};
pub use key::{Access, Fingerprint, KeyId, PublicKey, Secret, TokenId};
pub use labels::{Labels, MAX_LABELS, describe_labels};
pub use lease_membership::{LeaseMembership, MembershipId};
pub use level::{Level, PREVIOUS_RELEASE, is_default};
pub use listener::{Listener, PortRange, Ports, Protocol};
pub use mac::Mac;
pub use maintenance::{Claim, Halt, Maintenance, MaintenanceChange, ServerSelector, Since};
pub use name::{
    BadName, CheckName, IdentityName, LabelName, LabelValue, NodeName, PoolName, ScriptName,
    ServerName, ServiceName, SyncName, TrackName, VipName, ZoneName,
};
pub use neighbours::{Lan, NeighbourReport};
pub use network::{MODULE_PACKAGES, NodeNetwork};
pub use node::{ADDRESS_FILE, NodeId, NodeRecord, Role, Roles, guard_addr};
pub use notify::{
    AlertFormat, Email, EventFormat, EventReceiver, NotifyTarget, ProxyChoice, ProxyUrl, SmtpTls,
    Webhook, WebhookFormat, WebhookUrl, public_key, short_digest,
};
pub use pool::{DEFAULT_DRAIN_FAILED, Floor, PathFaults, PoolQuorum, WhenDown};
pub use preference::{Preference, Rebalance};
pub use prefix::{IpPrefix, host_prefix, is_link_scoped, is_same_network};
pub use resource::{Resource, SHARED_DISK, UnitName};
pub use scheduler::{Persistence, PersistenceEngine, Scheduler, SchedulerFlags};
pub use server::{RealServer, ServerOrigin, Thresholds, Weight};
pub use service::Service;
pub use shell_command::{CommandId, Environment, RunAs, ScriptUser, ShellCommand};
pub use track::{FileExpectation, Track, TrackHealth, TrackKind, TrackReport, TrackTest, Trend};
pub use vip::{
    GroupMode, HoldBlockers, Holding, OnQuorumLoss, Ownership, TimingProfile, VipGroup,
    describe_address,
};
pub use vip_probe::{
    Caveat, Clients, GroupProbes, HolderEvidence, Layer, ProbeFailure, ProbeObstacle,
    RETURN_PATH_SOURCE, Suspicion, Symptom, VipProbeReport, WorkingShare,
};
pub use vip_routing::{VipRoute, VipRouting, VipRule};
pub use vrrp::{Preemption, VrrpChecksum, VrrpInstance, VrrpPriority, VrrpProtocol};
pub use vrrp_hmac::{VrrpHmac, VrrpHmacMode, VrrpKey};
