//! Handlers for switchover and node maintenance.

use super::{Api, JsonBody, UrlQuery, slow_read};
use crate::{
    GroupQuery, NextHolder, NodeMaintenanceRequest, NodeMaintenanceResponse, SwitchoverRequest,
    SwitchoverResponse, failure::FailureResponse, switchover_deadline,
};
use axum::{
    Json,
    extract::{Query, State},
};
use std::time::Duration;

pub(super) async fn switch_over(
    State(api): State<Api>,
    body: JsonBody<SwitchoverRequest>,
) -> Result<Json<SwitchoverResponse>, FailureResponse> {
    let Json(request) = body?;
    let (admin, deadline) = (api.admin.clone(), deadline(&api).await);
    api.change(deadline, async move { admin.switch_over(request).await }).await.map(Json)
}

pub(super) async fn maintain_node(
    State(api): State<Api>,
    body: JsonBody<NodeMaintenanceRequest>,
) -> Result<Json<NodeMaintenanceResponse>, FailureResponse> {
    let Json(request) = body?;
    let (admin, deadline) = (api.admin.clone(), deadline(&api).await);
    api.change(deadline, async move { admin.maintain_node(request).await }).await.map(Json)
}

pub(super) async fn next_holder(
    State(api): State<Api>,
    query: UrlQuery<GroupQuery>,
) -> Result<Json<Option<NextHolder>>, FailureResponse> {
    let Query(GroupQuery { group }) = query?;
    slow_read(api.admin.next_holder(group)).await.map(Json)
}

/// Allows time for every VIP group to move. Outside a cluster the request fails immediately anyway.
async fn deadline(api: &Api) -> Duration {
    switchover_deadline(api.admin.rules().await.map_or(0, |(_, rules)| rules.vips.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;
    use lvs_model::state::{RuleSet, fixture};
    use std::sync::Arc;

    #[tokio::test]
    async fn switchover_timeout_grows_with_the_group_count() {
        let fake = Arc::new(Fake::default());
        let api = Api::new(fake.clone());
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
