//! The agent operations that the admin API exposes.

use super::{
    error::AdminError,
    ipvs::{NodeIpvs, NodeTable, NodeZeroed, ZeroRequest},
    lifecycle::{BackupResponse, FinishResponse, RecoverResponse, UpgradeStatus},
    maintenance::{MaintenanceList, MaintenanceRequest, MaintenanceResponse},
    message::{
        CreatedIdentity, CreatedToken, IdentityRequest, IdentityStatus, InitResponse,
        JoinClusterResponse, LeaveRequest, TokenRequest, TokenStatus, WithdrawResponse,
    },
    status::Status,
    switchover::{
        NextHolder, NodeMaintenanceRequest, NodeMaintenanceResponse, SwitchoverRequest,
        SwitchoverResponse,
    },
};
use crate::verification::Verification;
use async_trait::async_trait;
use lvs_cluster::members::Backup;
use lvs_dataplane::kernel::WantedConnections;
use lvs_events::EventHistory;
use lvs_model::{
    IdentityName, Level, NodeName, Roles, ServiceName, TokenId, VipName,
    shared::Shared,
    state::{RuleSet, Warning},
};
use std::net::SocketAddr;
use zeroize::Zeroizing;

/// The result of an `apply` that was committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ApplyOutcome {
    /// The configuration revision after the apply.
    pub revision: u64,
    /// True if the apply changed the configuration.
    pub changed: bool,
}

/// The agent, as seen by the admin API.
///
/// Reads are cancelled when the client disconnects or the timeout passes. Changes are not: the
/// server runs them to completion, one at a time, each in its own task. A change must finish by
/// itself; the server aborts it after twice its timeout.
pub trait Admin:
    RulesAdmin
    + ServersAdmin
    + VipsAdmin
    + MembersAdmin
    + SecurityAdmin
    + MachinesAdmin
    + LifecycleAdmin
{
}

impl<
    A: RulesAdmin
        + ServersAdmin
        + VipsAdmin
        + MembersAdmin
        + SecurityAdmin
        + MachinesAdmin
        + LifecycleAdmin,
> Admin for A
{
}

/// Cluster configuration and status.
#[async_trait]
pub trait RulesAdmin: Send + Sync + 'static {
    /// Returns this agent's local view without querying other nodes. An agent without a running
    /// member returns [`Status::without_member`].
    async fn status(&self, service: Option<ServiceName>) -> Status;

    /// Returns the configuration that this node has applied, with its revision.
    async fn rules(&self) -> Result<(u64, Shared<RuleSet>), AdminError>;

    /// Describes the active drains and overrides, one line each.
    async fn overrides(&self) -> Vec<String> {
        Vec::new()
    }

    /// Describes the overrides that would mask part of `rules`, one line each.
    async fn override_notes(&self, _rules: &RuleSet) -> Vec<String> {
        Vec::new()
    }

    /// Finds settings that are valid but probably mistakes, given this node's view of the cluster.
    async fn warnings(&self, rules: &RuleSet) -> Result<Vec<Warning>, AdminError>;

    /// Returns only the notes of [`RulesAdmin::status`], which is much cheaper.
    async fn notes(&self) -> Vec<String> {
        self.status(None).await.notes
    }

    /// Replaces the configuration. Fails if `base` is given and is no longer the current revision.
    async fn apply(&self, rules: RuleSet, base: Option<u64>) -> Result<ApplyOutcome, AdminError>;
}

/// Overrides for individual real servers.
#[async_trait]
pub trait ServersAdmin: Send + Sync + 'static {
    /// Drains, disables, enables or reweights servers.
    async fn maintain(
        &self,
        request: MaintenanceRequest,
    ) -> Result<MaintenanceResponse, AdminError>;

    /// Lists servers with overrides and their connection counts. Queries every reachable director.
    async fn list_maintenance(&self) -> Result<MaintenanceList, AdminError>;
}

/// VIP placement.
#[async_trait]
pub trait VipsAdmin: Send + Sync + 'static {
    /// Moves VIP groups from their active director to another one.
    async fn switch_over(
        &self,
        request: SwitchoverRequest,
    ) -> Result<SwitchoverResponse, AdminError>;

    /// Starts or ends the maintenance of a node.
    async fn maintain_node(
        &self,
        request: NodeMaintenanceRequest,
    ) -> Result<NodeMaintenanceResponse, AdminError>;

    /// Returns the director that would take over a VIP group, and how many of the group's
    /// connections it has synced. `None` if there is no candidate, or if either director cannot
    /// count its connections in time.
    async fn next_holder(&self, group: VipName) -> Result<Option<NextHolder>, AdminError>;
}

/// Cluster membership.
#[async_trait]
pub trait MembersAdmin: Send + Sync + 'static {
    /// Creates a cluster with this node as its first member.
    async fn init(&self, level: Level) -> Result<InitResponse, AdminError>;

    /// Joins the cluster through `seeds`, or through the seeds in agent.toml if that is empty.
    ///
    /// No token is needed by a node that the cluster already knows or that has a certificate from
    /// an external CA. A member that is given a token of its own cluster adopts the CA named in the
    /// token.
    async fn join(
        &self,
        seeds: Vec<SocketAddr>,
        token: Option<Zeroizing<String>>,
    ) -> Result<JoinClusterResponse, AdminError>;

    /// Leaves the cluster and reverts the agent's changes to this machine. With `force`, the other
    /// nodes are not notified.
    async fn leave(&self, request: LeaveRequest) -> Result<(), AdminError>;

    /// Takes this node out of service until the agent restarts, and reverts its kernel changes. The
    /// node stays a member. Without a running member, only the kernel is reverted.
    async fn withdraw(&self) -> Result<WithdrawResponse, AdminError>;

    /// Shuts the worker down cleanly. The guard keeps running and starts the binary now on disk.
    async fn restart_worker(&self) -> Result<(), AdminError>;

    /// Removes another node permanently and revokes its certificate and keys. With an external CA
    /// its name is barred, even if it is no longer a member.
    async fn remove_node(&self, name: NodeName) -> Result<(), AdminError>;

    /// Lifts the bar on a node name.
    async fn allow_node(&self, name: NodeName) -> Result<(), AdminError>;

    async fn set_roles(&self, name: NodeName, roles: Roles) -> Result<(), AdminError>;
}

/// Upgrade, backup and recovery.
#[async_trait]
pub trait LifecycleAdmin: Send + Sync + 'static {
    /// The cluster's level; `None` without a running member.
    fn level(&self) -> Option<Level>;

    /// Returns the cluster's level and the level that each member supports.
    async fn upgrade_status(&self) -> Result<UpgradeStatus, AdminError>;

    /// Raises the cluster's level to this build's, unless a member blocks that.
    async fn finish_upgrade(&self) -> Result<FinishResponse, AdminError>;

    /// Returns the replicated state and the CA keys.
    async fn backup(&self) -> Result<BackupResponse, AdminError>;

    /// Makes this node the only voter of its cluster, or of the backup's.
    async fn recover(&self, backup: Option<Backup>) -> Result<RecoverResponse, AdminError>;
}

/// Queries that are forwarded to other nodes.
#[async_trait]
pub trait MachinesAdmin: Send + Sync + 'static {
    /// Runs the `verify` checks on `node`, or on all nodes.
    async fn verify(&self, node: Option<NodeName>) -> Result<Verification, AdminError>;

    /// Returns the IPVS table of `node`, or of every director.
    async fn ipvs(&self, node: Option<NodeName>) -> Result<Vec<NodeTable>, AdminError>;

    /// Returns IPVS timeouts, sync daemons and connections of `node`, or of every director.
    async fn ipvs_state(
        &self,
        node: Option<NodeName>,
        wanted: WantedConnections,
    ) -> Result<Vec<NodeIpvs>, AdminError>;

    /// Zeroes the IPVS counters on one node or on every director.
    async fn zero_counters(&self, request: ZeroRequest) -> Result<Vec<NodeZeroed>, AdminError>;

    /// Returns the cluster's events since the given time.
    async fn events(&self, since_unix_ms: u64) -> Result<EventHistory, AdminError>;
}

/// Join tokens, remote identities and key rotation.
#[async_trait]
pub trait SecurityAdmin: Send + Sync + 'static {
    async fn create_token(&self, request: TokenRequest) -> Result<CreatedToken, AdminError>;

    /// The valid join tokens, without their secrets.
    async fn tokens(&self) -> Result<Vec<TokenStatus>, AdminError>;

    async fn revoke_token(&self, id: TokenId) -> Result<(), AdminError>;

    /// Starts a gossip key rotation. [`Status`] shows its progress.
    async fn rotate_keys(&self) -> Result<(), AdminError>;

    /// Starts replacing the CA and all node certificates. [`Status`] shows the progress.
    async fn rotate_authority(&self) -> Result<(), AdminError>;

    /// Creates a client certificate for the remote API.
    async fn create_identity(
        &self,
        request: IdentityRequest,
    ) -> Result<CreatedIdentity, AdminError>;

    /// The identities that may use the remote API.
    async fn identities(&self) -> Result<Vec<IdentityStatus>, AdminError>;

    /// Revokes a remote identity's certificate.
    async fn revoke_identity(&self, name: IdentityName) -> Result<(), AdminError>;
}
