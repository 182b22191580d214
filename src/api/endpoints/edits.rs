//! The endpoint that adds, changes or removes one item of the configuration.

use super::config::{ApplyResponse, RulesAdmin};
use crate::{
    access::{Author, RouteAccess},
    change::{Change, ChangeOptions, TrafficGuard},
    error::AdminError,
    failure::FailureResponse,
    handler::{Api, JsonBody, LargeJson, UrlQuery, json_response, read},
    limits::CHANGE_DEADLINE,
    route::ApiRoute,
};
use axum::{Json, extract::State};
use lvs_config::cluster::{EditAction, Item, ItemKind, SingleEdit};
use lvs_model::{is_default, state::ChangeSource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(crate) fn routes() -> Vec<ApiRoute<dyn RulesAdmin>> {
    vec![ApiRoute::post(RouteAccess::Change, "/v1/edit", edit, "Add, change or remove one item")]
}

/// Request to add, change or remove one VIP group, service, pool or server. It applies to the
/// newest configuration, and so never overwrites a concurrent change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EditRequest {
    pub action: EditAction,
    pub kind: ItemKind,
    /// For a server, `SERVICE/SERVER` or `POOL/SERVER`.
    pub name: String,
    /// Keys of the cluster file, such as `weight` or `check.path`. Each value is plain text, or a
    /// TOML list, table or string.
    #[serde(default, skip_serializing_if = "is_default")]
    pub set: BTreeMap<String, String>,
    /// Keys that return to their defaults.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unset: Vec<String>,
    /// Removing an item or unsetting a key that does not exist is no error.
    #[serde(default, skip_serializing_if = "is_default")]
    pub if_exists: bool,
    /// Refuse the change if the current revision differs from this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_revision: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: ChangeOptions,
}

async fn edit(
    State(api): State<Api<dyn RulesAdmin>>,
    author: Author,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<EditRequest>,
) -> Result<LargeJson<ApplyResponse>, FailureResponse> {
    let Json(EditRequest { action, kind, name, set, unset, if_exists, base_revision, options }) =
        body?;
    let item = Item::parse(kind, &name).map_err(AdminError::Invalid)?;
    let edit = SingleEdit { action, item, set, unset, if_exists };
    let (_, rules) = read(api.admin.rules()).await?;
    let what = edit.item_in(&rules).to_string();
    let mut change = Change::new(author, ChangeSource::Edit { what }, options)?;
    change.guard = guard?.0;
    let admin = api.admin.clone();
    let work = async move { admin.edit(edit, base_revision, change).await };
    json_response(api.change(CHANGE_DEADLINE, work).await?).await
}
