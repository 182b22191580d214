//! The API's endpoints, and the router that combines them.
//!
//! Each topic's file has everything that the server needs: the trait that the agent implements, the
//! route table, the request and response bodies, and the handlers.

pub(crate) mod config;
pub(crate) mod edits;
pub(crate) mod lifecycle;
pub(crate) mod machines;
pub(crate) mod members;
pub(crate) mod revisions;
pub(crate) mod security;
pub(crate) mod servers;
pub(crate) mod vips;

use crate::{
    access::{
        RequestOrigin, Requester, RouteAccess::Read, authenticate, authorise, reauthenticate,
    },
    failure::FailureResponse,
    handler::{Api, ChangeLock, LargeJson, json_response, run_blocking},
    limits::MAX_REQUEST_BYTES,
    openapi::{self, Operation},
    readers::Readers,
    route::ApiRoute,
};
use axum::{
    Extension, Router,
    body::HttpBody,
    extract::{DefaultBodyLimit, Request},
    http::{Method, StatusCode},
    middleware::{Next, from_fn, from_fn_with_state},
    response::{IntoResponse, Response},
};
use config::RulesAdmin;
use http_body_util::BodyExt;
use lifecycle::LifecycleAdmin;
use lvs_config::Share;
use machines::MachinesAdmin;
use members::MembersAdmin;
use security::SecurityAdmin;
use servers::ServersAdmin;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use vips::VipsAdmin;

/// The agent, as seen by the admin API.
///
/// Reads are cancelled when the timeout passes, or an administrator disconnects. Changes are not:
/// the server runs them to completion, one at a time, each in its own task. A change must finish by
/// itself; the server aborts it after twice its timeout.
pub trait Admin:
    RulesAdmin
    + ServersAdmin
    + VipsAdmin
    + MembersAdmin
    + SecurityAdmin
    + MachinesAdmin
    + LifecycleAdmin
{
}

impl<
    A: RulesAdmin
        + ServersAdmin
        + VipsAdmin
        + MembersAdmin
        + SecurityAdmin
        + MachinesAdmin
        + LifecycleAdmin,
> Admin for A
{
}

/// The route table.
fn topics() -> Vec<ApiTopic> {
    let own = ApiRoute::get(Read, "/v1/openapi.json", describe_api, "Get this OpenAPI document");
    vec![
        ApiTopic::new("configuration", config::routes(), |admin| admin),
        ApiTopic::new("edits", edits::routes(), |admin| admin),
        ApiTopic::new("revisions", revisions::routes(), |admin| admin),
        ApiTopic::new("servers", servers::routes(), |admin| admin),
        ApiTopic::new("vips", vips::routes(), |admin| admin),
        ApiTopic::new("members", members::routes(), |admin| admin),
        ApiTopic::new("security", security::routes(), |admin| admin),
        ApiTopic::new("machines", machines::routes(), |admin| admin),
        ApiTopic::new("lifecycle", lifecycle::routes(), |admin| admin),
        ApiTopic::new("api", vec![own], |admin| admin),
    ]
}

/// Returns the OpenAPI document of all routes.
pub fn openapi_document() -> serde_json::Value {
    let topics = topics();
    openapi::document(topics.iter().map(|topic| (topic.name, topic.operations.as_slice())))
}

async fn describe_api() -> Result<LargeJson<serde_json::Value>, FailureResponse> {
    json_response(run_blocking(openapi_document).await?).await
}

/// Returns all routes, without the authentication layer that [`for_peer`] adds.
pub(crate) fn router(admin: &Arc<dyn Admin>) -> Router {
    let lock = ChangeLock::default();
    topics()
        .into_iter()
        .fold(Router::new(), |all, topic| all.merge((topic.mount)(admin.clone(), &lock)))
        .fallback(async || FailureResponse::new(StatusCode::NOT_FOUND, "no such route"))
        .method_not_allowed_fallback(async || {
            FailureResponse::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed")
        })
        .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
        .layer(Extension(admin.clone()))
        .layer(Extension(Arc::new(Readers::default())))
}

/// Enough for a local client to send hundreds of megabytes.
const DISCARD_TIME: Duration = Duration::from_millis(500);

/// Refuses a body by its declared length, without buffering any of it.
async fn limit_length(request: Request, next: Next) -> Response {
    if request.body().size_hint().lower() > MAX_REQUEST_BYTES as u64 {
        // A client that cannot finish its request would not see the response.
        let mut body = request.into_body();
        let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
        let _ = timeout(DISCARD_TIME, discard).await;
        let message = format!("the request is longer than {MAX_REQUEST_BYTES} bytes");
        return FailureResponse::new(StatusCode::PAYLOAD_TOO_LARGE, message).into_response();
    }
    next.run(request).await
}

/// Passes the authorised requests of read-only clients through [`Readers`].
async fn limit_readers(
    Extension(admin): Extension<Arc<dyn Admin>>,
    Extension(readers): Extension<Arc<Readers>>,
    Extension(requester): Extension<Requester>,
    request: Request,
    next: Next,
) -> Response {
    if !requester.is_read_only() {
        return next.run(request).await;
    }
    let rules = if request.method() == Method::GET { None } else { admin.rules().await.ok() };
    let share = rules.map_or(Share::LEAST, |(_, rules)| Share::of_reader(&rules));
    let handle = |request: Request| async move {
        match reauthenticate(&request) {
            Ok(()) => next.run(request).await,
            Err(failure) => failure.into_response(),
        }
    };
    readers.serve(request, share, handle).await.into_response()
}

/// Adds authentication for one connection's peer.
pub(crate) fn for_peer(routes: Router, peer: RequestOrigin) -> Router {
    routes.layer(from_fn_with_state(peer, authenticate))
}

/// The routes of one file of this module.
struct ApiTopic {
    name: &'static str,
    operations: Vec<Operation>,
    mount: Box<Mount>,
}

/// Binds a topic's routes to the agent.
type Mount = dyn FnOnce(Arc<dyn Admin>, &ChangeLock) -> Router;

impl ApiTopic {
    /// Puts each route behind its access check. `upcast` converts the agent to the topic's trait.
    fn new<A: ?Sized + Send + Sync + 'static>(
        name: &'static str,
        routes: Vec<ApiRoute<A>>,
        upcast: fn(Arc<dyn Admin>) -> Arc<A>,
    ) -> Self {
        let mut router = Router::new();
        let mut operations = Vec::new();
        for ApiRoute { operation, handler } in routes {
            let check = from_fn_with_state(operation.access, authorise);
            router = router.route(
                operation.path,
                handler
                    .route_layer(from_fn(limit_readers))
                    .route_layer(from_fn(limit_length))
                    .route_layer(check),
            );
            operations.push(operation);
        }
        let mount =
            move |admin, lock: &ChangeLock| router.with_state(Api::new(upcast(admin), lock));
        Self { name, operations, mount: Box::new(mount) }
    }
}
