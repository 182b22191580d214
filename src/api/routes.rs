//! The routing table and handlers: decode, validate, call the [`Admin`], encode.

mod lifecycle;
mod machines;
mod vips;

use super::{
    Admin, AdminError, ApplyOutcome, CHANGE_DEADLINE, IDENTITY_TTL_S, JOIN_DEADLINE, LEFT_OUT, MAX_REQUEST_BYTES, READ_DEADLINE,
    TOKEN_TTL_S, TOKEN_USES,
    access::{RequestOrigin, Requester, RouteAccess, admit, check},
    failure::FailureResponse,
    maintenance::{MaintenanceAnswer, MaintenanceList, MaintenanceRequest},
    message::{
        ApplyAnswer, ApplyRequest, IdentityMade, IdentityRequest, IdentityStatus, InitAnswer, InitRequest, JoinAnswer, JoinOrder,
        LeaveRequest, PlanAnswer, PlanRequest, RolesRequest, SinceWhen, TokenMade, TokenRequest, TokenStatus, Version,
        WhichService, WithdrawAnswer,
    },
    status::Status,
};
use lvs_model::{shared::Shared, config::{Problems, cluster}, IdentityName, Level, NodeName, Roles, TokenId, state::{Difference, RuleSet, Warning, diff, removals}};
use lvs_events::EventHistory;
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
        let look = Router::new()
            .route("/v1/status", get(status))
            .route("/v1/version", get(version))
            .route("/v1/export", get(export_rules))
            .route("/v1/plan", post(plan))
            .route("/v1/verify", get(machines::verify))
            .route("/v1/ipvs", get(machines::ipvs))
            .route("/v1/ipvs/state", get(machines::ipvs_state))
            .route("/v1/upgrade", get(lifecycle::upgrade_status))
            .route("/v1/events", get(events))
            .route("/v1/maintenance", get(maintained))
            .route("/v1/next-holder", get(vips::next_holder))
            .route_layer(from_fn_with_state(RouteAccess::Look, check));
        let secrets = Router::new()
            .route("/v1/tokens", get(tokens))
            .route("/v1/identities", get(identities))
            .route_layer(from_fn_with_state(RouteAccess::Secrets, check));
        let change = Router::new()
            .route("/v1/apply", post(apply))
            .route("/v1/ipvs/zero", post(machines::zero_counters))
            .route("/v1/maintenance", post(maintain))
            .route("/v1/switchover", post(vips::switch_over))
            .route("/v1/node-maintenance", post(vips::maintain_node))
            .route("/v1/tokens", post(make_token))
            .route("/v1/tokens/{id}", delete(revoke_token))
            .route("/v1/nodes/{name}", delete(remove_node))
            .route("/v1/nodes/{name}/allow", post(allow_node))
            .route("/v1/nodes/{name}/roles", put(set_roles))
            .route("/v1/upgrade/finish", post(lifecycle::finish_upgrade))
            .route("/v1/keys/rotate", post(rotate_keys))
            .route("/v1/ca/rotate", post(rotate_authority))
            .route("/v1/identities", post(make_identity))
            .route("/v1/identities/{name}", delete(revoke_identity))
            .route_layer(from_fn_with_state(RouteAccess::Change, check));
        let here = Router::new()
            .route("/v1/init", post(init))
            .route("/v1/join", post(join))
            .route("/v1/leave", post(leave))
            .route("/v1/backup", get(lifecycle::backup))
            .route("/v1/recover", post(lifecycle::recover))
            .route("/v1/withdraw", post(withdraw))
            .route("/v1/restart-worker", post(restart_worker))
            .route_layer(from_fn_with_state(RouteAccess::Here, check));
        look.merge(secrets)
            .merge(change)
            .merge(here)
            .fallback(async || FailureResponse::new(StatusCode::NOT_FOUND, "no such route"))
            .method_not_allowed_fallback(async || FailureResponse::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed"))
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
        let Ok(turn) = timeout(READ_DEADLINE.min(deadline), self.change.clone().acquire_owned()).await else {
            return Err(FailureResponse::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "another change is in progress: try again when it has finished",
            ));
        };
        let task = tokio::spawn(async move {
            let done = timeout(deadline * 2, work).await;
            drop(turn);
            done
        });
        match timeout(deadline, task).await {
            Ok(Ok(Ok(done))) => Ok(done?),
            Ok(Ok(Err(_))) | Err(_) => Err(no_answer(deadline)),
            Ok(Err(panicked)) => Err(AdminError::Internal(panicked.to_string()).into()),
        }
    }

    /// Runs a change that returns no data.
    async fn order<F: Future<Output = Result<(), AdminError>> + Send + 'static>(
        &self,
        deadline: Duration,
        work: impl FnOnce(Arc<dyn Admin>) -> F,
    ) -> EmptyAnswer {
        self.change(deadline, work(self.admin.clone())).await.map(|()| Json(serde_json::json!({})))
    }
}

/// Adds authentication for one connection's peer.
pub(super) fn for_peer(routes: Router, peer: RequestOrigin) -> Router {
    routes.layer(from_fn_with_state(peer, admit))
}

type JsonBody<T> = Result<Json<T>, JsonRejection>;
type PathName<T> = Result<Path<T>, PathRejection>;
type UrlQuery<T> = Result<Query<T>, QueryRejection>;
/// `{}`.
type EmptyAnswer = Result<Json<serde_json::Value>, FailureResponse>;

async fn version(State(api): State<Api>) -> Json<Version> {
    Json(Version::running_at(api.admin.level()))
}

async fn status(State(api): State<Api>, which: UrlQuery<WhichService>) -> Result<Json<Status>, FailureResponse> {
    let Query(WhichService { mut service }) = which?;
    // Outside a cluster there is no configuration to look in; the status reports that.
    if let (Some(name), Ok((_, rules))) = (&mut service, api.admin.rules().await) {
        let unknown = || AdminError::Refused(format!("no service named {name}: `lvs-agent export` lists all services"));
        *name = rules.services.keys().find(|known| known.matches(name)).ok_or_else(unknown)?.clone();
    }
    read(async { Ok(api.admin.status(service).await) }).await.map(Json)
}

async fn events(State(api): State<Api>, since: UrlQuery<SinceWhen>) -> Result<Json<EventHistory>, FailureResponse> {
    let Query(SinceWhen { since_unix_ms }) = since?;
    look(api.admin.events(since_unix_ms)).await.map(Json)
}

async fn maintained(State(api): State<Api>) -> Result<Json<MaintenanceList>, FailureResponse> {
    look(api.admin.maintained()).await.map(Json)
}

async fn maintain(
    State(api): State<Api>,
    body: JsonBody<MaintenanceRequest>,
) -> Result<Json<MaintenanceAnswer>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.maintain(request).await }).await.map(Json)
}

async fn export_rules(State(api): State<Api>, Extension(who): Extension<Requester>) -> Result<String, FailureResponse> {
    let (revision, mut rules) = read(api.admin.rules()).await?;
    if !who.may_see_secrets() {
        rules.hide_secrets();
    }
    let nothing = if rules.vips.is_empty() { "# the configuration is empty: `lvs-agent apply` accepts this file only with --prune\n" } else { "" };
    let left_out: String = api.admin.overrides().await.iter().map(|line| format!("{LEFT_OUT}{line}\n")).collect();
    Ok(format!("# lvs-agent cluster file, exported at revision {revision}\n{nothing}{left_out}\n{}", cluster::to_toml(&rules)))
}

async fn plan(State(api): State<Api>, body: JsonBody<PlanRequest>) -> Result<Response, FailureResponse> {
    let Json(request) = body?;
    let (revision, rules) = read(api.admin.rules()).await?;
    let (wanted, changes, removals) = parse(request.file_name, request.text, request.prune, rules).await?;
    let warnings = [read(api.admin.warnings(&wanted)).await?, removals].concat();
    let notes = read(notes(&api, notes_of_rules(&api, &wanted).await)).await?;
    written(PlanAnswer { revision, changes, warnings, notes }).await
}

async fn apply(State(api): State<Api>, body: JsonBody<ApplyRequest>) -> Result<Response, FailureResponse> {
    let Json(request) = body?;
    let (_, before) = read(api.admin.rules()).await?;
    let (wanted, changes, removals) = parse(request.file_name, request.text, request.prune, before).await?;
    let (admin, of_rules) = (api.admin.clone(), notes_of_rules(&api, &wanted).await);
    // Hold the change lock across both, so that this node changes nothing in between.
    let work = async move {
        let warnings = [admin.warnings(&wanted).await?, removals].concat();
        if request.strict && !warnings.is_empty() {
            return Err(AdminError::Warned(warnings.iter().map(|warning| format!("warning: {warning}")).collect()));
        }
        admin.apply(wanted, request.base_revision).await.map(|applied| (applied, warnings))
    };
    let (ApplyOutcome { revision, changed }, warnings) = api.change(CHANGE_DEADLINE, work).await?;
    // The change is committed, so a failure to get the notes must not fail the request.
    let notes = read(notes(&api, of_rules)).await.unwrap_or_default();
    written(ApplyAnswer { revision, changed, changes, warnings, notes }).await
}

async fn notes_of_rules(api: &Api, rules: &RuleSet) -> Vec<String> {
    rules.notes().into_iter().chain(api.admin.override_notes(rules).await).collect()
}

async fn notes(api: &Api, of_rules: Vec<String>) -> Result<Vec<String>, AdminError> {
    Ok(of_rules.into_iter().chain(api.admin.notes().await).collect())
}

async fn init(State(api): State<Api>, body: JsonBody<InitRequest>) -> Result<Json<InitAnswer>, FailureResponse> {
    let level = body?.level.unwrap_or(Level::MAX);
    within("level", level, &(Level::FIRST..=Level::MAX))?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.init(level).await }).await.map(Json)
}

async fn join(State(api): State<Api>, body: JsonBody<JoinOrder>) -> Result<Json<JoinAnswer>, FailureResponse> {
    let Json(request) = body?;
    let admin = api.admin.clone();
    api.change(JOIN_DEADLINE, async move { admin.join(request.seeds, request.token).await }).await.map(Json)
}

async fn leave(State(api): State<Api>, body: JsonBody<Option<LeaveRequest>>) -> EmptyAnswer {
    let how = body?.0.unwrap_or_default();
    api.order(JOIN_DEADLINE, move |admin| async move { admin.leave(how).await }).await
}

async fn withdraw(State(api): State<Api>) -> Result<Json<WithdrawAnswer>, FailureResponse> {
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.withdraw().await }).await.map(Json)
}

async fn restart_worker(State(api): State<Api>) -> EmptyAnswer {
    api.order(CHANGE_DEADLINE, |admin| async move { admin.restart_worker().await }).await
}

async fn tokens(State(api): State<Api>) -> Result<Json<Vec<TokenStatus>>, FailureResponse> {
    read(api.admin.tokens()).await.map(Json)
}

async fn make_token(State(api): State<Api>, body: JsonBody<TokenRequest>) -> Result<Json<TokenMade>, FailureResponse> {
    let Json(request) = body?;
    within("ttl_s", request.ttl_s, &TOKEN_TTL_S)?;
    within("uses", request.uses, &TOKEN_USES)?;
    some(&request.roles)?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.make_token(request).await }).await.map(Json)
}

async fn revoke_token(State(api): State<Api>, id: PathName<TokenId>) -> EmptyAnswer {
    let Path(id) = id?;
    api.order(CHANGE_DEADLINE, |admin| async move { admin.revoke_token(id).await }).await
}

async fn remove_node(State(api): State<Api>, name: PathName<NodeName>) -> EmptyAnswer {
    let Path(name) = name?;
    api.order(CHANGE_DEADLINE, |admin| async move { admin.remove_node(name).await }).await
}

async fn allow_node(State(api): State<Api>, name: PathName<NodeName>) -> EmptyAnswer {
    let Path(name) = name?;
    api.order(CHANGE_DEADLINE, |admin| async move { admin.allow_node(name).await }).await
}

async fn set_roles(State(api): State<Api>, name: PathName<NodeName>, body: JsonBody<RolesRequest>) -> EmptyAnswer {
    let Path(name) = name?;
    let Json(RolesRequest { roles }) = body?;
    some(&roles)?;
    api.order(CHANGE_DEADLINE, |admin| async move { admin.set_roles(name, roles).await }).await
}

async fn rotate_keys(State(api): State<Api>) -> EmptyAnswer {
    api.order(CHANGE_DEADLINE, |admin| async move { admin.rotate_keys().await }).await
}

async fn rotate_authority(State(api): State<Api>) -> EmptyAnswer {
    api.order(CHANGE_DEADLINE, |admin| async move { admin.rotate_authority().await }).await
}

async fn identities(State(api): State<Api>) -> Result<Json<Vec<IdentityStatus>>, FailureResponse> {
    read(api.admin.identities()).await.map(Json)
}

async fn make_identity(State(api): State<Api>, body: JsonBody<IdentityRequest>) -> Result<Json<IdentityMade>, FailureResponse> {
    let Json(request) = body?;
    within("ttl_s", request.ttl_s, &IDENTITY_TTL_S)?;
    let admin = api.admin.clone();
    api.change(CHANGE_DEADLINE, async move { admin.make_identity(request).await }).await.map(Json)
}

async fn revoke_identity(State(api): State<Api>, name: PathName<IdentityName>) -> EmptyAnswer {
    let Path(name) = name?;
    api.order(CHANGE_DEADLINE, |admin| async move { admin.revoke_identity(name).await }).await
}

fn some(roles: &Roles) -> Result<(), FailureResponse> {
    match roles.iter().next() {
        Some(_) => Ok(()),
        None => {
            Err(AdminError::Invalid("`roles` is empty: use one or more of director, real-server and witness".to_owned()).into())
        }
    }
}

fn within<T: PartialOrd + std::fmt::Display>(what: &str, value: T, range: &RangeInclusive<T>) -> Result<(), FailureResponse> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(AdminError::Invalid(format!("{what} {value} is out of range: use {} to {}", range.start(), range.end())).into())
}

/// Runs a read that queries other nodes, and so needs the longer timeout.
async fn look<T>(work: impl Future<Output = Result<T, AdminError>>) -> Result<T, FailureResponse> {
    match timeout(CHANGE_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(no_answer(CHANGE_DEADLINE)),
    }
}

async fn read<T>(work: impl Future<Output = Result<T, AdminError>>) -> Result<T, FailureResponse> {
    match timeout(READ_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(no_answer(READ_DEADLINE)),
    }
}

fn no_answer(deadline: Duration) -> FailureResponse {
    let message = format!("no result within {} s; check `lvs-agent status` before retrying", deadline.as_secs());
    AdminError::Timeout(message).into()
}

/// Parses a cluster file and compares it with the current configuration. Runs on a blocking thread
/// because large files are slow.
async fn parse(
    file: String,
    text: String,
    prune: bool,
    present: Shared<RuleSet>,
) -> Result<(RuleSet, Vec<Difference>, Vec<Warning>), FailureResponse> {
    let compared = move || {
        let wanted = cluster::parse_to_apply(&file, &text, prune)?;
        let changes = diff(&present, &wanted);
        let removals = if prune { Vec::new() } else { removals(&present, &wanted) };
        Ok((wanted, changes, removals))
    };
    aside(compared).await?.map_err(|problems: Problems| FailureResponse::from(problems))
}

/// Serialises a response on a blocking thread: it may list 250,000 changes.
async fn written<T: Serialize + Send + 'static>(answer: T) -> Result<Response, FailureResponse> {
    aside(move || Json(answer).into_response()).await
}

async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, FailureResponse> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|panicked| FailureResponse::from(AdminError::Internal(panicked.to_string())))
}
