//! Endpoints for cluster membership and for taking this node out of service.

use super::security::CreatedToken;
use crate::{
    access::{
        Author,
        RouteAccess::{Change, LocalOnly},
    },
    change::{self, ChangeOptions, TrafficEffect, TrafficGuard},
    error::AdminFuture,
    failure::FailureResponse,
    handler::{
        Api, EmptyResponse, JsonBody, PathName, UrlQuery, require_range, require_roles, slow_read,
    },
    limits::{CHANGE_DEADLINE, DEPARTURE_DEADLINE, JOIN_DEADLINE},
    route::ApiRoute,
};
use axum::{
    Json,
    extract::{Path, State},
};
use lvs_model::{LabelName, Labels, Level, MAX_LABELS, NodeName, Roles, state::ChangeSource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
};
use zeroize::Zeroizing;

/// Cluster membership.
pub trait MembersAdmin: Send + Sync + 'static {
    /// Creates a cluster with this node as its first member.
    fn init(&self, level: Level) -> AdminFuture<'_, InitResponse>;

    /// Joins the cluster through `seeds`, or through the seeds in agent.toml if that is empty.
    ///
    /// No token is needed by a node that the cluster already knows or that has a certificate from
    /// an external CA. A member that is given a token of its own cluster adopts the CA named in the
    /// token.
    fn join(
        &self,
        seeds: Vec<SocketAddr>,
        token: Option<Zeroizing<String>>,
    ) -> AdminFuture<'_, JoinClusterResponse>;

    /// Leaves the cluster and reverts the agent's changes to this machine. With `force`, the other
    /// nodes are not notified.
    fn leave(&self, request: LeaveRequest, guard: TrafficGuard) -> AdminFuture<'_, ()>;

    /// Takes this node out of service until the agent restarts, and reverts its kernel changes. The
    /// node stays a member. Without a running member, only the kernel is reverted.
    fn withdraw(&self, guard: TrafficGuard) -> AdminFuture<'_, WithdrawResponse>;

    /// Shuts the worker down cleanly. The guard keeps running and starts the binary now on disk.
    fn restart_worker(&self) -> AdminFuture<'_, ()>;

    /// Asks the nodes that must not restart together with this one whether they are restarting.
    fn other_restarts(&self) -> AdminFuture<'_, OtherRestarts>;

    /// Removes another node permanently and revokes its certificate and keys. With an external CA
    /// its name is barred, even if it is no longer a member.
    fn remove_node(&self, name: NodeName, guard: TrafficGuard) -> AdminFuture<'_, ()>;

    /// Lifts the bar on a node name.
    fn allow_node(&self, name: NodeName) -> AdminFuture<'_, ()>;

    fn set_roles(&self, name: NodeName, roles: Roles, guard: TrafficGuard) -> AdminFuture<'_, ()>;

    /// Sets and removes labels of members, all at once. The history records that as `change`.
    fn label_nodes(
        &self,
        request: LabelRequest,
        change: change::Change,
    ) -> AdminFuture<'_, LabelResponse>;

    /// Returns the effect that a change of members would have on clients. Changes nothing.
    fn plan_members(&self, request: MemberPlanRequest) -> AdminFuture<'_, TrafficEffect>;
}

pub(crate) fn routes() -> Vec<ApiRoute<dyn MembersAdmin>> {
    vec![
        ApiRoute::post(LocalOnly, "/v1/init", init, "Create a cluster"),
        ApiRoute::post(LocalOnly, "/v1/join", join, "Join a cluster"),
        ApiRoute::post(LocalOnly, "/v1/leave", leave, "Leave the cluster"),
        ApiRoute::post(LocalOnly, "/v1/withdraw", withdraw, "Take this node out of service"),
        ApiRoute::post(LocalOnly, "/v1/restart-worker", restart_worker, "Restart the worker"),
        ApiRoute::get(LocalOnly, "/v1/restarts", other_restarts, "List other nodes that restart"),
        ApiRoute::delete(Change, "/v1/nodes/{name}", remove_node, "Remove a node"),
        ApiRoute::post(Change, "/v1/nodes/{name}/allow", allow_node, "Readmit a removed node"),
        ApiRoute::put(Change, "/v1/nodes/{name}/roles", set_roles, "Set a node's roles"),
        ApiRoute::post(Change, "/v1/labels", label_nodes, "Set or remove labels of nodes"),
        ApiRoute::post(Change, "/v1/plan/members", plan_members, "Preview a change of members"),
    ]
}

/// Request to create a cluster. The node's name, roles and timing come from agent.toml.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// The initial level. Defaults to the highest that this build supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
}

/// The result of `init`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InitResponse {
    #[serde(flatten)]
    pub membership: JoinClusterResponse,
    /// The address at which the other nodes reach this one.
    pub seed: SocketAddr,
    /// A join token for any role. `None` with an external CA.
    pub token: Option<CreatedToken>,
    /// A join token that admits only real servers. `None` with an external CA.
    #[serde(default)]
    pub real_server_token: Option<CreatedToken>,
}

/// Request to join a cluster. `Debug` omits the token.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinClusterRequest {
    /// Members to contact. If empty, the seeds in agent.toml are used.
    #[serde(default)]
    pub seeds: Vec<SocketAddr>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub token: Option<Zeroizing<String>>,
}

impl fmt::Debug for JoinClusterRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "join {:?} {} a token",
            self.seeds,
            if self.token.is_some() { "with" } else { "without" }
        )
    }
}

/// The result of `join`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct JoinClusterResponse {
    pub cluster_id: String,
    pub node: NodeName,
}

/// Request to leave the cluster. Older clients send `null`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Remove the local data without notifying other nodes. The cluster still lists this node.
    #[serde(default)]
    pub force: bool,
    /// Leave even if this is the last node or the last reachable director. Without it, such a
    /// request gets 428.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirmed: bool,
}

/// The file in the data directory that `lvs-agent restart` locks to announce itself.
pub const RESTART_LOCK: &str = "restart.lock";

/// The other directors and voters that may be restarting. Empty on a node that is neither.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct OtherRestarts {
    /// The nodes on which `lvs-agent restart` has announced itself.
    pub announced: BTreeSet<NodeName>,
    /// The nodes that did not respond.
    pub silent: BTreeSet<NodeName>,
}

/// The result of `withdraw`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WithdrawResponse {
    /// False if the node was already withdrawn, or there was nothing to revert.
    pub changed: bool,
    pub node: NodeName,
    /// True if the node is out of service until its agent restarts. False if it is in no cluster.
    pub withdrawn: bool,
    /// Number of kernel changes reverted.
    pub changes: usize,
    /// Effects on the cluster, one line each.
    pub warnings: Vec<String>,
}

/// Request to change a node's roles.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolesRequest {
    /// The complete new set.
    pub roles: Roles,
}

/// Request to change the labels of members. Their other labels stay.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelRequest {
    pub nodes: BTreeSet<NodeName>,
    #[serde(default)]
    pub set: Labels,
    #[serde(default)]
    pub remove: BTreeSet<LabelName>,
}

/// The result of a change of labels.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LabelResponse {
    /// False if the nodes had these labels already.
    pub changed: bool,
    /// All labels of each named node.
    pub labels: BTreeMap<NodeName, Labels>,
    /// The revision after the request.
    pub revision: u64,
}

/// A change of members whose effect on clients is wanted. Parts that would be refused have none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberPlanRequest {
    /// The nodes that leave or are removed.
    #[serde(default)]
    pub remove: BTreeSet<NodeName>,
    #[serde(default)]
    pub labels: Option<LabelRequest>,
    /// The new roles of each node.
    #[serde(default)]
    pub roles: BTreeMap<NodeName, Roles>,
    /// A node whose agent stops.
    #[serde(default)]
    pub stop: Option<NodeName>,
}

async fn init(
    State(api): State<Api<dyn MembersAdmin>>,
    body: JsonBody<InitRequest>,
) -> Result<Json<InitResponse>, FailureResponse> {
    let level = body?.level.unwrap_or(Level::MAX);
    require_range("level", level, &(Level::MIN..=Level::MAX))?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.init(level).await }).await.map(Json)
}

async fn join(
    State(api): State<Api<dyn MembersAdmin>>,
    body: JsonBody<JoinClusterRequest>,
) -> Result<Json<JoinClusterResponse>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(JOIN_DEADLINE, async move { admin.join(request.seeds, request.token).await })
        .await
        .map(Json)
}

async fn leave(
    State(api): State<Api<dyn MembersAdmin>>,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<Option<LeaveRequest>>,
) -> EmptyResponse {
    let request = body?.0.unwrap_or_default();
    let guard = guard?.0;
    api.change_unit(
        DEPARTURE_DEADLINE,
        move |admin| async move { admin.leave(request, guard).await },
    )
    .await
}

async fn withdraw(
    State(api): State<Api<dyn MembersAdmin>>,
    guard: UrlQuery<TrafficGuard>,
) -> Result<Json<WithdrawResponse>, FailureResponse> {
    let guard = guard?.0;
    let admin = api.admin.clone();
    api.change(DEPARTURE_DEADLINE, async move { admin.withdraw(guard).await }).await.map(Json)
}

async fn restart_worker(State(api): State<Api<dyn MembersAdmin>>) -> EmptyResponse {
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.restart_worker().await }).await
}

async fn other_restarts(
    State(api): State<Api<dyn MembersAdmin>>,
) -> Result<Json<OtherRestarts>, FailureResponse> {
    slow_read(api.admin.other_restarts()).await.map(Json)
}

async fn remove_node(
    State(api): State<Api<dyn MembersAdmin>>,
    guard: UrlQuery<TrafficGuard>,
    name: PathName<NodeName>,
) -> EmptyResponse {
    let Path(name) = name?;
    let guard = guard?.0;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.remove_node(name, guard).await })
        .await
}

async fn allow_node(
    State(api): State<Api<dyn MembersAdmin>>,
    name: PathName<NodeName>,
) -> EmptyResponse {
    let Path(name) = name?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.allow_node(name).await }).await
}

async fn set_roles(
    State(api): State<Api<dyn MembersAdmin>>,
    name: PathName<NodeName>,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<RolesRequest>,
) -> EmptyResponse {
    let Path(name) = name?;
    let Json(RolesRequest { roles }) = body?;
    require_roles(&roles)?;
    let guard = guard?.0;
    api.change_unit(
        CHANGE_DEADLINE,
        |admin| async move { admin.set_roles(name, roles, guard).await },
    )
    .await
}

async fn label_nodes(
    State(api): State<Api<dyn MembersAdmin>>,
    author: Author,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<LabelRequest>,
) -> Result<Json<LabelResponse>, FailureResponse> {
    let Json(request) = body?;
    let count = request.set.len() + request.remove.len();
    require_range("the number of labels", count, &(1..=MAX_LABELS))?;
    let LabelRequest { nodes: names, set, remove } = request.clone();
    let source = ChangeSource::Labels { names, set, remove };
    let mut change = change::Change::new(author, source, ChangeOptions::default())?;
    change.guard = guard?.0;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.label_nodes(request, change).await })
        .await
        .map(Json)
}

async fn plan_members(
    State(api): State<Api<dyn MembersAdmin>>,
    body: JsonBody<MemberPlanRequest>,
) -> Result<Json<TrafficEffect>, FailureResponse> {
    let Json(request) = body?;
    slow_read(api.admin.plan_members(request)).await.map(Json)
}
