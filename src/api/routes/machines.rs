//! Handlers for `verify` and the IPVS routes.

use super::{Api, JsonBody, UrlQuery, slow_read};
use crate::{
    CHANGE_DEADLINE,
    failure::FailureResponse,
    ipvs::{IpvsStateQuery, NodeIpvs, NodeTable, NodeZeroed, ZeroRequest},
    message::NodeQuery,
    verification::Verification,
};
use axum::{
    Json,
    extract::{Query, State},
};

pub(super) async fn verify(
    State(api): State<Api>,
    query: UrlQuery<NodeQuery>,
) -> Result<Json<Verification>, FailureResponse> {
    let Query(NodeQuery { node }) = query?;
    slow_read(api.admin.verify(node)).await.map(Json)
}

pub(super) async fn ipvs(
    State(api): State<Api>,
    query: UrlQuery<NodeQuery>,
) -> Result<Json<Vec<NodeTable>>, FailureResponse> {
    let Query(NodeQuery { node }) = query?;
    slow_read(api.admin.ipvs(node)).await.map(Json)
}

pub(super) async fn ipvs_state(
    State(api): State<Api>,
    query: UrlQuery<IpvsStateQuery>,
) -> Result<Json<Vec<NodeIpvs>>, FailureResponse> {
    let Query(query) = query?;
    let wanted = query.wanted();
    slow_read(api.admin.ipvs_state(query.node, wanted)).await.map(Json)
}

pub(super) async fn zero_counters(
    State(api): State<Api>,
    body: JsonBody<ZeroRequest>,
) -> Result<Json<Vec<NodeZeroed>>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.zero_counters(request).await }).await.map(Json)
}
