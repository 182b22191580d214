//! Endpoints for switchover and node maintenance.

use super::{config::RulesAdmin, servers::ServerOfService};
use crate::{
    access::{
        Author,
        RouteAccess::{Change, Read},
    },
    change::{TrafficGuard, reason},
    error::AdminFuture,
    failure::FailureResponse,
    handler::{Api, JsonBody, UrlQuery, slow_read},
    limits::switchover_deadline,
    route::ApiRoute,
};
use axum::{
    Json,
    extract::{Query, State},
};
use lvs_model::{NodeName, VipName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{net::IpAddr, time::Duration};

/// VIP placement.
pub trait VipsAdmin: RulesAdmin {
    /// Moves VIP groups from their active director to another one.
    fn switch_over(&self, request: SwitchoverRequest) -> AdminFuture<'_, SwitchoverResponse>;

    /// Starts or ends the maintenance of a node.
    fn maintain_node(
        &self,
        request: NodeMaintenanceRequest,
        author: String,
        guard: TrafficGuard,
    ) -> AdminFuture<'_, NodeMaintenanceResponse>;

    /// Returns the director that would take over a VIP group, and how many of the group's
    /// connections it has synced. `None` if there is no candidate, or if either director cannot
    /// count its connections in time.
    fn next_holder(&self, group: VipName) -> AdminFuture<'_, Option<NextHolder>>;
}

pub(crate) fn routes() -> Vec<ApiRoute<dyn VipsAdmin>> {
    vec![
        ApiRoute::get(Read, "/v1/next-holder", next_holder, "Get a VIP group's next director"),
        ApiRoute::post(Change, "/v1/switchover", switch_over, "Move VIP groups"),
        ApiRoute::post(Change, "/v1/node-maintenance", maintain_node, "Start or end maintenance"),
    ]
}

/// Request to move VIP groups to another director.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchoverRequest {
    /// `None` selects all groups active on the node that receives the request.
    #[serde(default)]
    pub group: Option<VipName>,
    /// `None` selects the fittest director.
    #[serde(default)]
    pub to: Option<NodeName>,
    /// With VRRP, release the group even if no other director can take over. A non-member router
    /// may.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// The result of a switchover.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SwitchoverResponse {
    /// In the order in which they happened.
    pub moves: Vec<MovedGroup>,
}

/// A VIP group that moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MovedGroup {
    pub group: VipName,
    /// The previous active director.
    pub from: NodeName,
    /// The new active director, equal to `from` if no move was needed. `None` if `router` is set.
    pub to: Option<NodeName>,
    /// The address of the non-member VRRP router that took over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub router: Option<IpAddr>,
    /// The gap measured by the previous director: from the start of its release until it received
    /// another host's ARP or neighbour advertisement for the group. `None` if it received none, as
    /// with a group that has a virtual MAC address.
    pub outage_us: Option<u64>,
    /// The nodes that confirmed the move: the new director, and the previous one if it received the
    /// announcement.
    pub confirmed_by: Vec<NodeName>,
    /// `None` if a director could not count the connections in time.
    pub connections: Option<MovedConnections>,
}

/// Counts of a VIP group's TCP and SCTP connections at the time of a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MovedConnections {
    /// The number of open connections on the previous director.
    pub open: u64,
    /// The number that the new holder knows beforehand. It copies the others after a planned move.
    /// `None` before a move if sync does not fill that director's IPVS table.
    /// Connections through `source_nat` never count, because every move resets them.
    pub known: Option<u64>,
    /// True if `known` comes from a sample of the connections.
    #[serde(default)]
    pub estimated: bool,
    /// The number of connections in their handshake.
    pub opening: u64,
}

/// Query parameter of `GET /v1/next-holder`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupQuery {
    pub group: VipName,
}

/// The director that would take over a VIP group, and the effect on connections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NextHolder {
    pub node: NodeName,
    /// The connections, if the group moved now.
    #[serde(flatten)]
    pub connections: MovedConnections,
}

/// Request to start or end the maintenance of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeMaintenanceRequest {
    /// `None` selects the node that receives the request.
    #[serde(default)]
    pub node: Option<NodeName>,
    pub on: bool,
    /// Proceed even if no other director can take over the node's VIP groups.
    #[serde(default)]
    pub force: bool,
    /// The reason, which `status` shows: 100 characters at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The result of starting or ending node maintenance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeMaintenanceResponse {
    /// False if the node was already in this state.
    pub changed: bool,
    pub node: NodeName,
    pub on: bool,
    /// The VIP groups that were moved away.
    pub moves: Vec<MovedGroup>,
    /// When maintenance starts: all of the node's drained servers. When it ends: those that the
    /// maintenance had drained.
    pub servers: Vec<ServerOfService>,
    /// Effects that clients will notice, one line each.
    pub warnings: Vec<String>,
    /// Raft log index of the change.
    pub log_index: u64,
}

async fn switch_over(
    State(api): State<Api<dyn VipsAdmin>>,
    body: JsonBody<SwitchoverRequest>,
) -> Result<Json<SwitchoverResponse>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    let deadline = deadline(&api).await;
    api.change(deadline, async move { admin.switch_over(request).await }).await.map(Json)
}

async fn maintain_node(
    State(api): State<Api<dyn VipsAdmin>>,
    Author(author): Author,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<NodeMaintenanceRequest>,
) -> Result<Json<NodeMaintenanceResponse>, FailureResponse> {
    let Json(mut request) = body?;
    let guard = guard?.0;
    request.reason = reason(request.reason)?;
    let admin = api.admin.clone();
    let deadline = deadline(&api).await;
    api.change(deadline, async move { admin.maintain_node(request, author, guard).await })
        .await
        .map(Json)
}

async fn next_holder(
    State(api): State<Api<dyn VipsAdmin>>,
    query: UrlQuery<GroupQuery>,
) -> Result<Json<Option<NextHolder>>, FailureResponse> {
    let Query(GroupQuery { group }) = query?;
    slow_read(api.admin.next_holder(group)).await.map(Json)
}

/// Allows time for every VIP group to move. Outside a cluster the request fails immediately anyway.
async fn deadline(api: &Api<dyn VipsAdmin>) -> Duration {
    switchover_deadline(api.admin.rules().await.map_or(0, |(_, rules)| rules.vips.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{fake::Fake, handler::ChangeLock};
    use lvs_model::state::{RuleSet, fixture};
    use std::sync::Arc;

    #[tokio::test]
    async fn switchover_timeout_grows_with_the_group_count() {
        let fake = Arc::new(Fake::default());
        let api = Api::<dyn VipsAdmin>::new(fake.clone(), &ChangeLock::default());
        let none = deadline(&api).await;
        let vips = (0..200_u8).map(|number| fixture::vip(&format!("vip{number}"), number));
        let rules = RuleSet {
            vips: vips.map(|vip| (vip.name.clone(), vip)).collect(),
            ..RuleSet::default()
        };
        *fake.rules.lock().unwrap() = (1, rules.into());
        assert_eq!(deadline(&api).await, none + Duration::from_secs(400));
    }
}
