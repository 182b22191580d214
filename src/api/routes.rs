//! The routing table and handlers: decode, validate, call the [`Admin`], encode.

mod lifecycle;
mod machines;
mod vips;

use super::{
    Admin, AdminError, ApplyOutcome, CHANGE_DEADLINE, IDENTITY_TTL_S, JOIN_DEADLINE,
    MAX_REQUEST_BYTES, OMITTED_PREFIX, READ_DEADLINE, TOKEN_TTL_S, TOKEN_USES,
    access::{RequestOrigin, Requester, RouteAccess, authenticate, authorise},
    failure::FailureResponse,
    maintenance::{MaintenanceList, MaintenanceRequest, MaintenanceResponse},
    message::{
        ApplyRequest, ApplyResponse, CreatedIdentity, CreatedToken, EventsQuery, IdentityRequest,
        IdentityStatus, InitRequest, InitResponse, JoinClusterRequest, JoinClusterResponse,
        LeaveRequest, PlanRequest, PlanResponse, RolesRequest, ServiceQuery, TokenRequest,
        TokenStatus, Version, WithdrawResponse,
    },
    status::Status,
};
use axum::{
    Extension, Json, Router,
    extract::{
        DefaultBodyLimit, Path, Query, State,
        rejection::{JsonRejection, PathRejection, QueryRejection},
    },
    http::StatusCode,
    middleware::from_fn_with_state,
    response::{IntoResponse, Response},
    routing::{delete, get, post, put},
};
use lvs_events::EventHistory;
use lvs_model::{
    IdentityName, Level, NodeName, Roles, TokenId,
    config::{Problems, cluster},
    shared::Shared,
    state::{Difference, RuleSet, Warning, diff, removals},
};
use serde::Serialize;
use std::{future::Future, ops::RangeInclusive, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// Handler state: the agent and the lock that serialises changes. Clones share the lock.
#[derive(Clone)]
pub(super) struct Api {
    admin: Arc<dyn Admin>,
    /// One change at a time.
    change: Arc<Semaphore>,
}

impl Api {
    pub(super) fn new(admin: Arc<dyn Admin>) -> Self {
        Self { admin, change: Arc::new(Semaphore::new(1)) }
    }

    /// Returns all routes, without the authentication layer that [`for_peer`] adds.
    pub(super) fn routes(&self) -> Router {
        let slow_read = Router::new()
            .route("/v1/status", get(status))
            .route("/v1/version", get(version))
            .route("/v1/export", get(export_rules))
            .route("/v1/plan", post(plan))
            .route("/v1/verify", get(machines::verify))
            .route("/v1/ipvs", get(machines::ipvs))
            .route("/v1/ipvs/state", get(machines::ipvs_state))
            .route("/v1/upgrade", get(lifecycle::upgrade_status))
            .route("/v1/events", get(events))
            .route("/v1/maintenance", get(list_maintenance))
            .route("/v1/next-holder", get(vips::next_holder))
            .route_layer(from_fn_with_state(RouteAccess::Read, authorise));
        let secrets = Router::new()
            .route("/v1/tokens", get(tokens))
            .route("/v1/identities", get(identities))
            .route_layer(from_fn_with_state(RouteAccess::Secrets, authorise));
        let change = Router::new()
            .route("/v1/apply", post(apply))
            .route("/v1/ipvs/zero", post(machines::zero_counters))
            .route("/v1/maintenance", post(maintain))
            .route("/v1/switchover", post(vips::switch_over))
            .route("/v1/node-maintenance", post(vips::maintain_node))
            .route("/v1/tokens", post(create_token))
            .route("/v1/tokens/{id}", delete(revoke_token))
            .route("/v1/nodes/{name}", delete(remove_node))
            .route("/v1/nodes/{name}/allow", post(allow_node))
            .route("/v1/nodes/{name}/roles", put(set_roles))
            .route("/v1/upgrade/finish", post(lifecycle::finish_upgrade))
            .route("/v1/keys/rotate", post(rotate_keys))
            .route("/v1/ca/rotate", post(rotate_authority))
            .route("/v1/identities", post(create_identity))
            .route("/v1/identities/{name}", delete(revoke_identity))
            .route_layer(from_fn_with_state(RouteAccess::Change, authorise));
        let local_only = Router::new()
            .route("/v1/init", post(init))
            .route("/v1/join", post(join))
            .route("/v1/leave", post(leave))
            .route("/v1/backup", get(lifecycle::backup))
            .route("/v1/recover", post(lifecycle::recover))
            .route("/v1/withdraw", post(withdraw))
            .route("/v1/restart-worker", post(restart_worker))
            .route_layer(from_fn_with_state(RouteAccess::LocalOnly, authorise));
        slow_read
            .merge(secrets)
            .merge(change)
            .merge(local_only)
            .fallback(async || FailureResponse::new(StatusCode::NOT_FOUND, "no such route"))
            .method_not_allowed_fallback(async || {
                FailureResponse::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed")
            })
            .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
            .with_state(self.clone())
    }

    /// Runs `work` to completion even if the client disconnects. Returns its result, or a timeout
    /// error after `deadline`.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        deadline: Duration,
        work: impl Future<Output = Result<T, AdminError>> + Send + 'static,
    ) -> Result<T, FailureResponse> {
        let Ok(permit) =
            timeout(READ_DEADLINE.min(deadline), self.change.clone().acquire_owned()).await
        else {
            return Err(FailureResponse::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "another change is in progress: try again when it has finished",
            ));
        };
        let task = tokio::spawn(async move {
            let done = timeout(deadline * 2, work).await;
            drop(permit);
            done
        });
        match timeout(deadline, task).await {
            Ok(Ok(Ok(done))) => Ok(done?),
            Ok(Ok(Err(_))) | Err(_) => Err(timeout_error(deadline)),
            Ok(Err(panicked)) => Err(AdminError::Internal(panicked.to_string()).into()),
        }
    }

    /// Runs a change that returns no data.
    async fn change_unit<F: Future<Output = Result<(), AdminError>> + Send + 'static>(
        &self,
        deadline: Duration,
        work: impl FnOnce(Arc<dyn Admin>) -> F,
    ) -> EmptyResponse {
        self.change(deadline, work(self.admin.clone())).await.map(|()| Json(serde_json::json!({})))
    }
}

/// Adds authentication for one connection's peer.
pub(super) fn for_peer(routes: Router, peer: RequestOrigin) -> Router {
    routes.layer(from_fn_with_state(peer, authenticate))
}

type JsonBody<T> = Result<Json<T>, JsonRejection>;
type PathName<T> = Result<Path<T>, PathRejection>;
type UrlQuery<T> = Result<Query<T>, QueryRejection>;
/// `{}`.
type EmptyResponse = Result<Json<serde_json::Value>, FailureResponse>;

async fn version(State(api): State<Api>) -> Json<Version> {
    Json(Version::running_at(api.admin.level()))
}

async fn status(
    State(api): State<Api>,
    query: UrlQuery<ServiceQuery>,
) -> Result<Json<Status>, FailureResponse> {
    let Query(ServiceQuery { mut service }) = query?;
    // Outside a cluster there is no configuration to look in; the status reports that.
    if let (Some(name), Ok((_, rules))) = (&mut service, api.admin.rules().await) {
        let unknown = || {
            AdminError::Refused(format!(
                "no service named {name}: `lvs-agent export` lists all services"
            ))
        };
        *name =
            rules.services.keys().find(|known| known.matches(name)).ok_or_else(unknown)?.clone();
    }
    read(async { Ok(api.admin.status(service).await) }).await.map(Json)
}

async fn events(
    State(api): State<Api>,
    since: UrlQuery<EventsQuery>,
) -> Result<Json<EventHistory>, FailureResponse> {
    let Query(EventsQuery { since_unix_ms }) = since?;
    slow_read(api.admin.events(since_unix_ms)).await.map(Json)
}

async fn list_maintenance(
    State(api): State<Api>,
) -> Result<Json<MaintenanceList>, FailureResponse> {
    slow_read(api.admin.list_maintenance()).await.map(Json)
}

async fn maintain(
    State(api): State<Api>,
    body: JsonBody<MaintenanceRequest>,
) -> Result<Json<MaintenanceResponse>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.maintain(request).await }).await.map(Json)
}

async fn export_rules(
    State(api): State<Api>,
    Extension(who): Extension<Requester>,
) -> Result<String, FailureResponse> {
    let (revision, mut rules) = read(api.admin.rules()).await?;
    if !who.may_see_secrets() {
        rules.hide_secrets();
    }
    let empty_hint = if rules.vips.is_empty() {
        "# the configuration is empty: `lvs-agent apply` accepts this file only with --prune\n"
    } else {
        ""
    };
    let omitted: String = api
        .admin
        .overrides()
        .await
        .iter()
        .map(|line| format!("{OMITTED_PREFIX}{line}\n"))
        .collect();
    Ok(format!(
        "# lvs-agent cluster file, exported at revision {revision}\n{empty_hint}{omitted}\n{}",
        cluster::to_toml(&rules)
    ))
}

async fn plan(
    State(api): State<Api>,
    body: JsonBody<PlanRequest>,
) -> Result<Response, FailureResponse> {
    let Json(request) = body?;
    let (revision, rules) = read(api.admin.rules()).await?;
    let (wanted, changes, removals) =
        parse(request.file_name, request.text, request.prune, rules).await?;
    let warnings = [read(api.admin.warnings(&wanted)).await?, removals].concat();
    let notes = read(notes(&api, notes_of_rules(&api, &wanted).await)).await?;
    json_response(PlanResponse { revision, changes, warnings, notes }).await
}

async fn apply(
    State(api): State<Api>,
    body: JsonBody<ApplyRequest>,
) -> Result<Response, FailureResponse> {
    let Json(request) = body?;
    let (_, before) = read(api.admin.rules()).await?;
    let (wanted, changes, removals) =
        parse(request.file_name, request.text, request.prune, before).await?;
    let (admin, of_rules) = (api.admin.clone(), notes_of_rules(&api, &wanted).await);
    // Hold the change lock across both, so that this node changes nothing in between.
    let work = async move {
        let warnings = [admin.warnings(&wanted).await?, removals].concat();
        if request.strict && !warnings.is_empty() {
            return Err(AdminError::Warned(
                warnings.iter().map(|warning| format!("warning: {warning}")).collect(),
            ));
        }
        admin.apply(wanted, request.base_revision).await.map(|applied| (applied, warnings))
    };
    let (ApplyOutcome { revision, changed }, warnings) = api.change(CHANGE_DEADLINE, work).await?;
    // The change is committed, so a failure to get the notes must not fail the request.
    let notes = read(notes(&api, of_rules)).await.unwrap_or_default();
    json_response(ApplyResponse { revision, changed, changes, warnings, notes }).await
}

async fn notes_of_rules(api: &Api, rules: &RuleSet) -> Vec<String> {
    rules.notes().into_iter().chain(api.admin.override_notes(rules).await).collect()
}

async fn notes(api: &Api, of_rules: Vec<String>) -> Result<Vec<String>, AdminError> {
    Ok(of_rules.into_iter().chain(api.admin.notes().await).collect())
}

async fn init(
    State(api): State<Api>,
    body: JsonBody<InitRequest>,
) -> Result<Json<InitResponse>, FailureResponse> {
    let level = body?.level.unwrap_or(Level::MAX);
    require_range("level", level, &(Level::FIRST..=Level::MAX))?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.init(level).await }).await.map(Json)
}

async fn join(
    State(api): State<Api>,
    body: JsonBody<JoinClusterRequest>,
) -> Result<Json<JoinClusterResponse>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(JOIN_DEADLINE, async move { admin.join(request.seeds, request.token).await })
        .await
        .map(Json)
}

async fn leave(State(api): State<Api>, body: JsonBody<Option<LeaveRequest>>) -> EmptyResponse {
    let request = body?.0.unwrap_or_default();
    api.change_unit(JOIN_DEADLINE, move |admin| async move { admin.leave(request).await }).await
}

async fn withdraw(State(api): State<Api>) -> Result<Json<WithdrawResponse>, FailureResponse> {
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.withdraw().await }).await.map(Json)
}

async fn restart_worker(State(api): State<Api>) -> EmptyResponse {
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.restart_worker().await }).await
}

async fn tokens(State(api): State<Api>) -> Result<Json<Vec<TokenStatus>>, FailureResponse> {
    read(api.admin.tokens()).await.map(Json)
}

async fn create_token(
    State(api): State<Api>,
    body: JsonBody<TokenRequest>,
) -> Result<Json<CreatedToken>, FailureResponse> {
    let Json(request) = body?;
    require_range("ttl_s", request.ttl_s, &TOKEN_TTL_S)?;
    require_range("uses", request.uses, &TOKEN_USES)?;
    require_roles(&request.roles)?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.create_token(request).await }).await.map(Json)
}

async fn revoke_token(State(api): State<Api>, id: PathName<TokenId>) -> EmptyResponse {
    let Path(id) = id?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.revoke_token(id).await }).await
}

async fn remove_node(State(api): State<Api>, name: PathName<NodeName>) -> EmptyResponse {
    let Path(name) = name?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.remove_node(name).await }).await
}

async fn allow_node(State(api): State<Api>, name: PathName<NodeName>) -> EmptyResponse {
    let Path(name) = name?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.allow_node(name).await }).await
}

async fn set_roles(
    State(api): State<Api>,
    name: PathName<NodeName>,
    body: JsonBody<RolesRequest>,
) -> EmptyResponse {
    let Path(name) = name?;
    let Json(RolesRequest { roles }) = body?;
    require_roles(&roles)?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.set_roles(name, roles).await })
        .await
}

async fn rotate_keys(State(api): State<Api>) -> EmptyResponse {
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.rotate_keys().await }).await
}

async fn rotate_authority(State(api): State<Api>) -> EmptyResponse {
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.rotate_authority().await }).await
}

async fn identities(State(api): State<Api>) -> Result<Json<Vec<IdentityStatus>>, FailureResponse> {
    read(api.admin.identities()).await.map(Json)
}

async fn create_identity(
    State(api): State<Api>,
    body: JsonBody<IdentityRequest>,
) -> Result<Json<CreatedIdentity>, FailureResponse> {
    let Json(request) = body?;
    require_range("ttl_s", request.ttl_s, &IDENTITY_TTL_S)?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.create_identity(request).await }).await.map(Json)
}

async fn revoke_identity(State(api): State<Api>, name: PathName<IdentityName>) -> EmptyResponse {
    let Path(name) = name?;
    api.change_unit(CHANGE_DEADLINE, |admin| async move { admin.revoke_identity(name).await }).await
}

fn require_roles(roles: &Roles) -> Result<(), FailureResponse> {
    match roles.iter().next() {
        Some(_) => Ok(()),
        None => Err(AdminError::Invalid(
            "`roles` is empty: use one or more of director, real-server and witness".to_owned(),
        )
        .into()),
    }
}

fn require_range<T: PartialOrd + std::fmt::Display>(
    what: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<(), FailureResponse> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(AdminError::Invalid(format!(
        "{what} {value} is out of range: use {} to {}",
        range.start(),
        range.end()
    ))
    .into())
}

/// Runs a read that queries other nodes, and so needs the longer timeout.
async fn slow_read<T>(
    work: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, FailureResponse> {
    match timeout(CHANGE_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(timeout_error(CHANGE_DEADLINE)),
    }
}

async fn read<T>(work: impl Future<Output = Result<T, AdminError>>) -> Result<T, FailureResponse> {
    match timeout(READ_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(timeout_error(READ_DEADLINE)),
    }
}

fn timeout_error(deadline: Duration) -> FailureResponse {
    let message = format!(
        "no result within {} s; check `lvs-agent status` before retrying",
        deadline.as_secs()
    );
    AdminError::Timeout(message).into()
}

/// Parses a cluster file and compares it with the current configuration. Runs on a blocking thread
/// because large files are slow.
async fn parse(
    file: String,
    text: String,
    prune: bool,
    current: Shared<RuleSet>,
) -> Result<(RuleSet, Vec<Difference>, Vec<Warning>), FailureResponse> {
    let compared = move || {
        let wanted = cluster::parse_to_apply(&file, &text, prune)?;
        let changes = diff(&current, &wanted);
        let removals = if prune { Vec::new() } else { removals(&current, &wanted) };
        Ok((wanted, changes, removals))
    };
    run_blocking(compared).await?.map_err(|problems: Problems| FailureResponse::from(problems))
}

/// Serialises a response on a blocking thread: it may list 250,000 changes.
async fn json_response<T: Serialize + Send + 'static>(
    answer: T,
) -> Result<Response, FailureResponse> {
    run_blocking(move || Json(answer).into_response()).await
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, FailureResponse> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|panicked| FailureResponse::from(AdminError::Internal(panicked.to_string())))
}
