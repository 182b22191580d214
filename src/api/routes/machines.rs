//! Handlers for `verify` and the IPVS routes.

use super::{Api, JsonBody, UrlQuery, look};
use crate::{CHANGE_DEADLINE, failure::FailureResponse, ipvs::{NodeIpvs, NodeTable, NodeZeroed, WhichIpvs, ZeroRequest}, message::WhichNode, verification::Verification};
use axum::{
    Json,
    extract::{Query, State},
};

pub(super) async fn verify(State(api): State<Api>, which: UrlQuery<WhichNode>) -> Result<Json<Verification>, FailureResponse> {
    let Query(WhichNode { node }) = which?;
    look(api.admin.verify(node)).await.map(Json)
}

pub(super) async fn ipvs(State(api): State<Api>, which: UrlQuery<WhichNode>) -> Result<Json<Vec<NodeTable>>, FailureResponse> {
    let Query(WhichNode { node }) = which?;
    look(api.admin.ipvs(node)).await.map(Json)
}

pub(super) async fn ipvs_state(
    State(api): State<Api>,
    which: UrlQuery<WhichIpvs>,
) -> Result<Json<Vec<NodeIpvs>>, FailureResponse> {
    let Query(which) = which?;
    let wanted = which.wanted();
    look(api.admin.ipvs_state(which.node, wanted)).await.map(Json)
}

pub(super) async fn zero_counters(
    State(api): State<Api>,
    body: JsonBody<ZeroRequest>,
) -> Result<Json<Vec<NodeZeroed>>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.zero_counters(request).await }).await.map(Json)
}
