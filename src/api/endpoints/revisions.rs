//! Endpoints for the revision history, and for following a change until it is known to work.

use super::config::{ApplyOutcome, ApplyResponse, Compared, RulesAdmin, commit};
use crate::{
    access::{
        Author,
        RouteAccess::{self, Read},
    },
    change::{Change, ChangeOptions, PendingPart, Rollout, ServiceProbes, TrafficGuard},
    error::AdminError,
    failure::FailureResponse,
    handler::{Api, JsonBody, LargeJson, UrlQuery, json_response, read, run_blocking, slow_read},
    limits::CHANGE_DEADLINE,
    route::ApiRoute,
};
use axum::{
    Json,
    extract::{Query, State},
};
use lvs_base::clock::{BootClock, Clock};
use lvs_config::diff;
use lvs_model::{
    NodeName, ServerName, ServiceName, is_default,
    state::{
        ChangeNote, ChangeSource, ClusterState, CommandRefusal, Difference, Revision,
        RevisionStanding,
    },
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Maximum changes listed for each revision of the history.
const MAX_CHANGES: usize = 1000;

pub(crate) fn routes() -> Vec<ApiRoute<dyn RulesAdmin>> {
    vec![
        ApiRoute::get(Read, "/v1/history", history, "List the revisions of the configuration"),
        ApiRoute::get(Read, "/v1/diff", compare, "Compare two revisions"),
        ApiRoute::post(
            RouteAccess::Change,
            "/v1/rollback",
            rollback,
            "Return to an earlier revision",
        ),
        ApiRoute::post(RouteAccess::Change, "/v1/confirm", confirm, "Keep an unconfirmed change"),
        ApiRoute::get(Read, "/v1/rollout", rollout, "List the nodes that lack a revision"),
        ApiRoute::get(Read, "/v1/probes", probes, "Probe every service through its VIP"),
    ]
}

/// Selects entries of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// Only this revision.
    pub revision: Option<u64>,
    /// Only this many of the newest revisions.
    pub limit: Option<usize>,
    /// Include each revision's changes.
    #[serde(default)]
    pub changes: bool,
}

/// The revision history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct History {
    /// The current revision.
    pub revision: u64,
    /// Oldest first.
    pub revisions: Vec<HistoryEntry>,
    /// The current revision is rolled back at this time, unless it is confirmed.
    pub confirm_by_unix_s: Option<u64>,
    /// Removed servers that still have their connections.
    pub draining: Vec<DrainingStatus>,
}

/// One revision.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEntry {
    pub revision: u64,
    pub unix_s: u64,
    /// A local user, a remote identity, or `lvs-agent`.
    pub author: String,
    /// The director on which the change was made.
    pub node: NodeName,
    pub message: Option<String>,
    /// `apply`, `edit`, `rollback`, `unconfirmed`, `backup`, `label` or `recovery`.
    pub source: String,
    /// The revision that a rollback returned to.
    pub rollback_to: Option<u64>,
    /// How it was made and what it changed, in one line.
    pub summary: String,
    /// The first 1,000 changes, if they were requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<Vec<Difference>>,
    /// The number of further changes, which `diff` lists.
    #[serde(default, skip_serializing_if = "is_default")]
    pub more_changes: usize,
}

/// A removed server that is draining.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DrainingStatus {
    pub service: ServiceName,
    pub server: ServerName,
    pub address: IpAddr,
    pub until_unix_s: u64,
}

/// Selects two revisions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiffQuery {
    /// By default, the one before `to`.
    pub from: Option<u64>,
    /// By default, the current one.
    pub to: Option<u64>,
}

/// The changes between two revisions. Secrets are redacted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DiffResponse {
    pub from: u64,
    pub to: u64,
    pub changes: Vec<Difference>,
}

/// Request to make a new revision with the configuration of an earlier one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RollbackRequest {
    /// By default the previous one, unless the current revision has undone that.
    #[serde(default)]
    pub revision: Option<u64>,
    /// Refuse the change if the current revision differs from this one.
    #[serde(default)]
    pub base_revision: Option<u64>,
    /// Allow a revision without VIP groups.
    #[serde(default)]
    pub prune: bool,
    #[serde(default)]
    pub options: ChangeOptions,
}

/// Request to keep a change that would otherwise be rolled back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmRequest {
    /// Refuse if the current revision differs from this one. By default, the caller's last change.
    #[serde(default)]
    pub revision: Option<u64>,
}

/// The result of a confirmation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfirmResponse {
    pub revision: u64,
    /// False if the revision needed no confirmation.
    pub changed: bool,
}

/// Selects the revision whose progress is reported.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RolloutQuery {
    /// By default, the current one.
    pub revision: Option<u64>,
}

async fn history(
    State(api): State<Api<dyn RulesAdmin>>,
    query: UrlQuery<HistoryQuery>,
) -> Result<LargeJson<History>, FailureResponse> {
    let Query(query) = query?;
    let state = read(api.admin.state()).await?;
    json_response(run_blocking(move || list(&state, query)).await??).await
}

fn list(state: &ClusterState, query: HistoryQuery) -> Result<History, AdminError> {
    let is_wanted = |kept: &Revision| query.revision.is_none_or(|wanted| wanted == kept.number);
    let wanted = state.revisions.iter().rev().filter(|kept| is_wanted(kept));
    let mut revisions: Vec<HistoryEntry> =
        wanted.take(query.limit.unwrap_or(usize::MAX)).map(entry).collect();
    if let Some(wanted) = query.revision.filter(|_| revisions.is_empty()) {
        return Err(AdminError::Invalid(format!(
            "revision {wanted} is not in the history: see `lvs-agent history`"
        )));
    }
    let newest = revisions.first().map_or(0, |newest| newest.revision);
    let back = state.rules_back().skip_while(|(number, _)| *number > newest);
    let mut back = back.map(|(_, rules)| rules).peekable();
    for entry in &mut revisions {
        let kept = state.revisions.iter().find(|kept| kept.number == entry.revision);
        let (Some(kept), Some(new), Some(old)) = (kept, back.next(), back.peek()) else { break };
        entry.summary = match &kept.note.source {
            ChangeSource::Edit { .. } => kept.describe(old, &new),
            source => format!("{source}: {}", kept.describe(old, &new)),
        };
        if query.changes {
            let mut changes = diff(old, &new);
            changes.extend(kept.labels.differences());
            entry.more_changes = changes.len().saturating_sub(MAX_CHANGES);
            changes.truncate(MAX_CHANGES);
            entry.changes = Some(changes);
        }
    }
    revisions.reverse();
    let draining = state.draining.by_service().iter().flat_map(|(service, servers)| {
        servers.iter().map(move |draining| DrainingStatus {
            service: service.clone(),
            server: draining.server.name.clone(),
            address: draining.server.address,
            until_unix_s: draining.until_unix_s,
        })
    });
    Ok(History {
        revision: state.revision,
        revisions,
        confirm_by_unix_s: state.revisions.unconfirmed.map(|pending| pending.until_unix_s),
        draining: draining.collect(),
    })
}

fn entry(revision: &Revision) -> HistoryEntry {
    let ChangeNote { author, node, message, source } = revision.note.clone();
    let (kind, rollback_to) = match source {
        ChangeSource::File => ("apply", None),
        ChangeSource::Edit { .. } => ("edit", None),
        ChangeSource::Rollback { to } => ("rollback", Some(to)),
        ChangeSource::Unconfirmed { to } => ("unconfirmed", Some(to)),
        ChangeSource::Backup => ("backup", None),
        ChangeSource::Labels { .. } => ("label", None),
        ChangeSource::Recovery { .. } => ("recovery", None),
    };
    HistoryEntry {
        revision: revision.number,
        unix_s: revision.unix_s,
        author,
        node,
        message,
        source: kind.to_owned(),
        rollback_to,
        summary: format!("{source}: {}", revision.summary),
        changes: None,
        more_changes: 0,
    }
}

async fn compare(
    State(api): State<Api<dyn RulesAdmin>>,
    query: UrlQuery<DiffQuery>,
) -> Result<LargeJson<DiffResponse>, FailureResponse> {
    let Query(DiffQuery { from, to }) = query?;
    let state = read(api.admin.state()).await?;
    let to = to.unwrap_or(state.revision);
    let from = from.unwrap_or(to.saturating_sub(1));
    let compared = move || {
        let mut changes = diff(&state.rules_at(from)?, &state.rules_at(to)?);
        changes.extend(state.label_changes(from, to).differences());
        Ok::<_, AdminError>(changes)
    };
    json_response(DiffResponse { from, to, changes: run_blocking(compared).await?? }).await
}

async fn rollback(
    State(api): State<Api<dyn RulesAdmin>>,
    author: Author,
    guard: UrlQuery<TrafficGuard>,
    body: JsonBody<RollbackRequest>,
) -> Result<LargeJson<ApplyResponse>, FailureResponse> {
    let Json(request) = body?;
    let state = read(api.admin.state()).await?;
    // "Previous" must not come to mean another revision before the change is committed.
    let current = state.revision;
    if let Some(base) = request.base_revision.filter(|base| *base != current) {
        return Err(AdminError::from(CommandRefusal::Stale { base, current }).into());
    }
    let to = state.rollback_target(request.revision).map_err(AdminError::from)?;
    let mut change = Change::new(author, ChangeSource::Rollback { to }, request.options)?;
    change.guard = TrafficGuard { prune: request.prune, ..guard?.0 };
    let relabelled = state.label_changes(state.revision, to);
    let rebuilt = move || {
        let wanted = state.rules_at(to)?;
        let changes = diff(&state.rules, &wanted);
        Ok::<_, AdminError>((wanted, changes))
    };
    let (wanted, changes) = run_blocking(rebuilt).await??;
    if wanted.vips.is_empty() && !changes.is_empty() && !request.prune {
        return Err(AdminError::Invalid(format!(
            "revision {to} has no VIP groups, so returning to it would delete the whole \
             configuration: name another revision, or pass --prune"
        ))
        .into());
    }
    let changes = changes.into_iter().chain(relabelled.differences()).collect();
    let compared = Compared { wanted, changes, pitfalls: Vec::new() };
    json_response(commit(&api, compared, Some(current), change).await?).await
}

async fn confirm(
    State(api): State<Api<dyn RulesAdmin>>,
    Author(caller): Author,
    body: JsonBody<ConfirmRequest>,
) -> Result<Json<ConfirmResponse>, FailureResponse> {
    let Json(request) = body?;
    read(api.admin.state()).await?;
    let admin = api.admin.clone();
    let work = async move { admin.confirm(request.revision, &caller).await };
    let ApplyOutcome { revision, changed, .. } = api.change(CHANGE_DEADLINE, work).await?;
    Ok(Json(ConfirmResponse { revision, changed }))
}

async fn rollout(
    State(api): State<Api<dyn RulesAdmin>>,
    query: UrlQuery<RolloutQuery>,
) -> Result<Json<Rollout>, FailureResponse> {
    let Query(RolloutQuery { revision }) = query?;
    let mut rollout = read(api.admin.rollout(revision)).await?;
    // Nodes that run the rollback of a revision count as having it, so the state is read last.
    let state = read(api.admin.state()).await?;
    let revision = rollout.revision;
    rollout.confirm_within_s = state.confirm_within_s(revision, BootClock.unix_now().as_secs());
    if let RevisionStanding::Undone { by } = state.standing(revision) {
        rollout.undone_by = Some(by.number);
        rollout.pending = vec![PendingPart {
            subject: format!("revision {revision}"),
            why: format!("it was undone by revision {} ({})", by.number, by.note.source),
        }];
    }
    Ok(Json(rollout))
}

async fn probes(
    State(api): State<Api<dyn RulesAdmin>>,
) -> Result<LargeJson<ServiceProbes>, FailureResponse> {
    json_response(slow_read(api.admin.probe_services()).await?).await
}
