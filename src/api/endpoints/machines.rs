//! Endpoints that query other nodes: `verify`, IPVS tables and the event history.

use crate::{
    access::RouteAccess::{Change, Read},
    error::AdminFuture,
    failure::FailureResponse,
    handler::{Api, JsonBody, UrlQuery, slow_read},
    limits::CHANGE_DEADLINE,
    route::ApiRoute,
    verification::Verification,
};
use axum::{
    Json,
    extract::{Query, State},
};
use lvs_events::EventHistory;
use lvs_kernel::{IpvsState, Listing, ServiceKey, WantedConnections};
use lvs_model::{NodeName, Protocol};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Queries that are forwarded to other nodes.
pub trait MachinesAdmin: Send + Sync + 'static {
    /// Runs the `verify` checks on `node`, or on all nodes.
    fn verify(&self, node: Option<NodeName>) -> AdminFuture<'_, Verification>;

    /// Returns the IPVS table of `node`, or of every director.
    fn ipvs(&self, node: Option<NodeName>) -> AdminFuture<'_, Vec<NodeTable>>;

    /// Returns IPVS timeouts, sync daemons and connections of `node`, or of every director.
    fn ipvs_state(
        &self,
        node: Option<NodeName>,
        wanted: WantedConnections,
    ) -> AdminFuture<'_, Vec<NodeIpvs>>;

    /// Zeroes the IPVS counters on one node or on every director.
    fn zero_counters(&self, request: ZeroRequest) -> AdminFuture<'_, Vec<NodeZeroed>>;

    /// Returns the cluster's events since the given time.
    fn events(&self, since_unix_ms: u64) -> AdminFuture<'_, EventHistory>;
}

pub(crate) fn routes() -> Vec<ApiRoute<dyn MachinesAdmin>> {
    vec![
        ApiRoute::get(Read, "/v1/verify", verify, "Verify the network setup"),
        ApiRoute::get(Read, "/v1/events", events, "List the events"),
        ApiRoute::get(Read, "/v1/ipvs", ipvs, "List the IPVS tables"),
        ApiRoute::get(Read, "/v1/ipvs/state", ipvs_state, "List connections, timeouts and daemons"),
        ApiRoute::post(Change, "/v1/ipvs/zero", zero_counters, "Zero the IPVS counters"),
    ]
}

/// Query parameter that selects one node, or all if absent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
}

/// Query parameter of `GET /v1/events`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// 0 returns all retained events.
    #[serde(default)]
    pub since_unix_ms: u64,
}

/// Query parameters of `GET /v1/ipvs/state`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IpvsStateQuery {
    /// `None` selects all directors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Include the connection table.
    #[serde(default)]
    pub connections: bool,
    /// Only connections to this address and port. Port 0 matches every port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<SocketAddr>,
    /// Defaults to TCP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
}

impl IpvsStateQuery {
    /// Returns the connection filter.
    pub fn wanted(&self) -> WantedConnections {
        match (self.connections, self.service) {
            (false, _) => WantedConnections::None,
            (true, None) => WantedConnections::All,
            (true, Some(service)) => {
                WantedConnections::To { protocol: self.protocol.unwrap_or(Protocol::Tcp), service }
            }
        }
    }
}

/// Request to zero the IPVS counters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ZeroRequest {
    /// `None` selects all directors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// One service and its servers, or all if `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceKey>,
}

/// The result of zeroing the counters on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeZeroed {
    pub node: NodeName,
    pub error: Option<String>,
}

/// One node's IPVS table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeTable {
    pub node: NodeName,
    /// `None` if IPVS is not loaded or the node did not respond.
    pub table: Option<Listing>,
    /// Set if the node did not respond.
    pub error: Option<String>,
}

/// One node's IPVS timeouts, sync daemons and connections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeIpvs {
    pub node: NodeName,
    /// Empty if the node did not respond.
    pub state: IpvsState,
    /// Set if the node did not respond.
    pub error: Option<String>,
}

async fn verify(
    State(api): State<Api<dyn MachinesAdmin>>,
    query: UrlQuery<NodeQuery>,
) -> Result<Json<Verification>, FailureResponse> {
    let Query(NodeQuery { node }) = query?;
    slow_read(api.admin.verify(node)).await.map(Json)
}

async fn ipvs(
    State(api): State<Api<dyn MachinesAdmin>>,
    query: UrlQuery<NodeQuery>,
) -> Result<Json<Vec<NodeTable>>, FailureResponse> {
    let Query(NodeQuery { node }) = query?;
    slow_read(api.admin.ipvs(node)).await.map(Json)
}

async fn ipvs_state(
    State(api): State<Api<dyn MachinesAdmin>>,
    query: UrlQuery<IpvsStateQuery>,
) -> Result<Json<Vec<NodeIpvs>>, FailureResponse> {
    let Query(query) = query?;
    let wanted = query.wanted();
    slow_read(api.admin.ipvs_state(query.node, wanted)).await.map(Json)
}

async fn zero_counters(
    State(api): State<Api<dyn MachinesAdmin>>,
    body: JsonBody<ZeroRequest>,
) -> Result<Json<Vec<NodeZeroed>>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.zero_counters(request).await }).await.map(Json)
}

async fn events(
    State(api): State<Api<dyn MachinesAdmin>>,
    since: UrlQuery<EventsQuery>,
) -> Result<Json<EventHistory>, FailureResponse> {
    let Query(EventsQuery { since_unix_ms }) = since?;
    slow_read(api.admin.events(since_unix_ms)).await.map(Json)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{extract::Query, http::Uri};

    #[test]
    fn query_selects_connections_by_service() {
        let wanted = |query: &str| {
            let uri: Uri = format!("/v1/ipvs/state?{query}").parse().unwrap();
            Query::<IpvsStateQuery>::try_from_uri(&uri).unwrap().0.wanted()
        };
        let to = |protocol, service: &str| WantedConnections::To {
            protocol,
            service: service.parse().unwrap(),
        };
        assert_eq!(wanted("connections=false"), WantedConnections::None);
        assert_eq!(wanted("connections=true&node=d1"), WantedConnections::All);
        assert_eq!(
            wanted("connections=true&service=10.0.0.100:80"),
            to(Protocol::Tcp, "10.0.0.100:80")
        );
        assert_eq!(
            wanted("connections=true&service=[2001:db8::1]:53&protocol=udp"),
            to(Protocol::Udp, "[2001:db8::1]:53")
        );
    }
}
