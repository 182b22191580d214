//! The API's endpoints, and the router that combines them.
//!
//! Each topic's file has everything that the server needs: the trait that the agent implements, the
//! route table, the request and response bodies, and the handlers.

pub(crate) mod config;
pub(crate) mod lifecycle;
pub(crate) mod machines;
pub(crate) mod members;
pub(crate) mod security;
pub(crate) mod servers;
pub(crate) mod vips;

use crate::{
    access::{RequestOrigin, authenticate, authorise},
    failure::FailureResponse,
    handler::{Api, ChangeLock, Route},
    limits::MAX_REQUEST_BYTES,
};
use axum::{Router, extract::DefaultBodyLimit, http::StatusCode, middleware::from_fn_with_state};
use config::RulesAdmin;
use lifecycle::LifecycleAdmin;
use machines::MachinesAdmin;
use members::MembersAdmin;
use security::SecurityAdmin;
use servers::ServersAdmin;
use std::sync::Arc;
use vips::VipsAdmin;

/// The agent, as seen by the admin API.
///
/// Reads are cancelled when the client disconnects or the timeout passes. Changes are not: the
/// server runs them to completion, one at a time, each in its own task. A change must finish by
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

/// Returns all routes, without the authentication layer that [`for_peer`] adds.
pub(crate) fn router(admin: &Arc<dyn Admin>) -> Router {
    let lock = ChangeLock::default();
    Router::new()
        .merge(mount::<dyn RulesAdmin>(config::routes(), admin.clone(), &lock))
        .merge(mount::<dyn ServersAdmin>(servers::routes(), admin.clone(), &lock))
        .merge(mount::<dyn VipsAdmin>(vips::routes(), admin.clone(), &lock))
        .merge(mount::<dyn MembersAdmin>(members::routes(), admin.clone(), &lock))
        .merge(mount::<dyn SecurityAdmin>(security::routes(), admin.clone(), &lock))
        .merge(mount::<dyn MachinesAdmin>(machines::routes(), admin.clone(), &lock))
        .merge(mount::<dyn LifecycleAdmin>(lifecycle::routes(), admin.clone(), &lock))
        .fallback(async || FailureResponse::new(StatusCode::NOT_FOUND, "no such route"))
        .method_not_allowed_fallback(async || {
            FailureResponse::new(StatusCode::METHOD_NOT_ALLOWED, "method not allowed")
        })
        .layer(DefaultBodyLimit::max(MAX_REQUEST_BYTES))
}

/// Adds authentication for one connection's peer.
pub(crate) fn for_peer(routes: Router, peer: RequestOrigin) -> Router {
    routes.layer(from_fn_with_state(peer, authenticate))
}

/// Puts each route of a topic behind its access check.
fn mount<A: ?Sized + Send + Sync + 'static>(
    routes: Vec<Route<A>>,
    admin: Arc<A>,
    lock: &ChangeLock,
) -> Router {
    let mut router = Router::new();
    for (access, path, handler) in routes {
        router = router.route(path, handler.route_layer(from_fn_with_state(access, authorise)));
    }
    router.with_state(Api::new(admin, lock))
}
