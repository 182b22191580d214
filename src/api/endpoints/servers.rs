//! Endpoints that drain, disable, enable and reweight real servers.

use crate::{
    access::{
        Author,
        RouteAccess::{Change, Read},
    },
    change::{TrafficGuard, reason},
    error::AdminFuture,
    failure::FailureResponse,
    handler::{Api, JsonBody, UrlQuery, require_range, slow_read},
    limits::CHANGE_DEADLINE,
    route::ApiRoute,
    status::MaintenanceStatus,
};
use axum::{Json, extract::State};
use lvs_model::{
    MaintenanceChange, NodeName, ServerName, ServerSelector, ServiceName, state::Target,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Maximum servers and nodes in one request. Every node searches the configuration for each.
const MAX_NAMED: usize = 1024;

/// Overrides for individual real servers.
pub trait ServersAdmin: Send + Sync + 'static {
    /// Drains, disables, enables or reweights servers.
    fn maintain(
        &self,
        request: MaintenanceRequest,
        author: String,
        guard: TrafficGuard,
    ) -> AdminFuture<'_, MaintenanceResponse>;

    /// Lists servers with overrides and their connection counts. Queries every reachable director.
    fn list_maintenance(&self) -> AdminFuture<'_, MaintenanceList>;
}

pub(crate) fn routes() -> Vec<ApiRoute<dyn ServersAdmin>> {
    vec![
        ApiRoute::get(Read, "/v1/maintenance", list_maintenance, "List the server overrides"),
        ApiRoute::post(Change, "/v1/maintenance", maintain, "Drain, enable or reweight servers"),
    ]
}

/// Request to drain, disable, enable or reweight servers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MaintenanceRequest {
    /// `web1`, `10.0.0.21` or `10.0.0.21:80` in every service that has it, `http/web1` in one. A
    /// name or address that no server has stands for the servers of the member that has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<ServerSelector>,
    /// Further servers, in the same form. Nothing changes unless each one matches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<ServerSelector>,
    /// Members whose servers all change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// Limits `nodes` to their servers in this service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// `"drain"`, `"disable"`, `"enable"`, `{"weight": 5}` or `"reset-weight"`.
    pub change: MaintenanceChange,
    /// The reason, which `status` shows: 100 characters at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Lets `"enable"` readmit a stale primary. The response is 428 otherwise.
    #[serde(default, skip_serializing_if = "lvs_model::is_default")]
    pub stale: bool,
}

impl MaintenanceRequest {
    /// `server` and `servers`.
    pub fn selectors(&self) -> impl Iterator<Item = &ServerSelector> {
        self.server.iter().chain(&self.servers)
    }
}

/// Confirms that the change is committed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceResponse {
    /// False if all the servers were already in this state.
    pub changed: bool,
    /// The affected servers.
    pub servers: Vec<ServerOfService>,
    /// Effects that clients will notice, one line each.
    pub warnings: Vec<String>,
    /// Raft log index of the change. A [`MaintenanceList`] with a lower index does not include it
    /// yet.
    pub log_index: u64,
    /// The servers that stay drained until the maintenance of their node ends.
    #[serde(default)]
    pub drained_by_node: Vec<ServerOfService>,
    /// The time after which each health check of the servers has a newer result than this change.
    #[serde(default)]
    pub check_round_ms: u64,
}

/// One real server of one service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServerOfService {
    pub service: ServiceName,
    pub server: ServerName,
}

impl From<Target> for ServerOfService {
    fn from(target: Target) -> Self {
        Self { service: target.service, server: target.server }
    }
}

/// All servers with overrides, and their connection counts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceList {
    /// Sorted by service and server.
    pub servers: Vec<MaintainedServer>,
    /// The last Raft log index that the responding node has applied.
    pub log_index: u64,
    /// Unreachable directors, whose connections are not counted.
    pub unheard: Vec<NodeName>,
    /// Reachable directors that did not respond, each with the error. If there are any, no
    /// connection counts are reported.
    pub silent: Vec<String>,
}

/// A server with overrides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MaintainedServer {
    #[serde(flatten)]
    pub of: ServerOfService,
    #[serde(flatten)]
    pub maintenance: MaintenanceStatus,
    /// Number of clients that persistence still directs to it.
    pub persistent: u64,
    /// True if some director still sends it new connections.
    pub takes_new: bool,
}

async fn list_maintenance(
    State(api): State<Api<dyn ServersAdmin>>,
) -> Result<Json<MaintenanceList>, FailureResponse> {
    slow_read(api.admin.list_maintenance()).await.map(Json)
}

async fn maintain(
    State(api): State<Api<dyn ServersAdmin>>,
    Author(author): Author,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<MaintenanceRequest>,
) -> Result<Json<MaintenanceResponse>, FailureResponse> {
    let Json(mut request) = body?;
    let guard = guard?.0;
    request.reason = reason(request.reason)?;
    let named = request.selectors().count() + request.nodes.len();
    require_range("the number of servers and nodes", named, &(1..=MAX_NAMED))?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.maintain(request, author, guard).await })
        .await
        .map(Json)
}
