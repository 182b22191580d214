//! State, timeouts and input validation shared by the request handlers.

use crate::{
    error::AdminError,
    failure::FailureResponse,
    limits::{CHANGE_DEADLINE, READ_DEADLINE},
};
use axum::{
    Json,
    extract::{
        Path, Query,
        rejection::{JsonRejection, PathRejection, QueryRejection},
    },
    http::StatusCode,
    response::{IntoResponse, Response},
};
use lvs_model::Roles;
use schemars::JsonSchema;
use serde::Serialize;
use std::{future::Future, marker::PhantomData, ops::RangeInclusive, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// Lets one listener run only one change at a time. Clones share the lock.
#[derive(Clone)]
pub(crate) struct ChangeLock(Arc<Semaphore>);

impl Default for ChangeLock {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// The state of a handler: the agent, as the trait `A` of the handler's topic.
pub(crate) struct Api<A: ?Sized> {
    pub(crate) admin: Arc<A>,
    lock: ChangeLock,
}

impl<A: ?Sized> Clone for Api<A> {
    fn clone(&self) -> Self {
        Self::new(self.admin.clone(), &self.lock)
    }
}

impl<A: ?Sized> Api<A> {
    pub(crate) fn new(admin: Arc<A>, lock: &ChangeLock) -> Self {
        Self { admin, lock: lock.clone() }
    }

    /// Returns a state whose change does not wait for others.
    pub(crate) fn overtaking(&self) -> Self {
        Self::new(self.admin.clone(), &ChangeLock::default())
    }

    /// Runs `work` to completion even if the client disconnects. Returns its result, or a timeout
    /// error after `deadline`.
    pub(crate) async fn change<T: Send + 'static>(
        &self,
        deadline: Duration,
        work: impl Future<Output = Result<T, AdminError>> + Send + 'static,
    ) -> Result<T, FailureResponse> {
        let Ok(permit) =
            timeout(READ_DEADLINE.min(deadline), self.lock.0.clone().acquire_owned()).await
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
    pub(crate) async fn change_unit<F: Future<Output = Result<(), AdminError>> + Send + 'static>(
        &self,
        deadline: Duration,
        work: impl FnOnce(Arc<A>) -> F,
    ) -> EmptyResponse {
        self.change(deadline, work(self.admin.clone())).await.map(|()| Json(Empty {}))
    }
}

pub(crate) type JsonBody<T> = Result<Json<T>, JsonRejection>;

pub(crate) type PathName<T> = Result<Path<T>, PathRejection>;

pub(crate) type UrlQuery<T> = Result<Query<T>, QueryRejection>;

/// An empty object: the change was made.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Empty {}

pub(crate) type EmptyResponse = Result<Json<Empty>, FailureResponse>;

/// A `T` that [`json_response`] has already serialised.
pub(crate) struct LargeJson<T>(Response, PhantomData<fn() -> T>);

impl<T> IntoResponse for LargeJson<T> {
    fn into_response(self) -> Response {
        self.0
    }
}

/// Runs a read of the agent's own state.
pub(crate) async fn read<T>(
    work: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, FailureResponse> {
    match timeout(READ_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(timeout_error(READ_DEADLINE)),
    }
}

/// Runs a read that queries other nodes, and so needs the longer timeout.
pub(crate) async fn slow_read<T>(
    work: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, FailureResponse> {
    match timeout(CHANGE_DEADLINE, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(timeout_error(CHANGE_DEADLINE)),
    }
}

/// Serialises a response on a blocking thread: it may list 250,000 changes.
pub(crate) async fn json_response<T: Serialize + Send + 'static>(
    response: T,
) -> Result<LargeJson<T>, FailureResponse> {
    run_blocking(move || LargeJson(Json(response).into_response(), PhantomData)).await
}

pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, FailureResponse> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|panicked| FailureResponse::from(AdminError::Internal(panicked.to_string())))
}

/// Runs `work` to completion even if the client disconnects.
pub(crate) async fn run_detached<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, FailureResponse> {
    let done = tokio::spawn(work).await;
    done.map_err(|panicked| FailureResponse::from(AdminError::Internal(panicked.to_string())))
}

pub(crate) fn require_roles(roles: &Roles) -> Result<(), FailureResponse> {
    match roles.iter().next() {
        Some(_) => Ok(()),
        None => Err(AdminError::Invalid(
            "`roles` is empty: use one or more of director, real-server and witness".to_owned(),
        )
        .into()),
    }
}

pub(crate) fn require_range<T: PartialOrd + std::fmt::Display>(
    field: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<(), FailureResponse> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(AdminError::Invalid(format!(
        "{field} {value} is out of range: use {} to {}",
        range.start(),
        range.end()
    ))
    .into())
}

fn timeout_error(deadline: Duration) -> FailureResponse {
    let message = format!(
        "no result within {} s; check `lvs-agent status` before retrying",
        deadline.as_secs()
    );
    AdminError::Timeout(message).into()
}
