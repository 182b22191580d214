//! Converts errors to HTTP responses with an [`ErrorBody`].

use crate::error::{AdminError, ErrorBody};
use axum::{
    Json,
    extract::rejection::{JsonRejection, PathRejection, QueryRejection},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use lvs_config::Problems;

/// An error may quote a name or a value of any length.
const MAX_LINE_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct FailureResponse {
    pub(super) code: StatusCode,
    pub(super) body: ErrorBody,
}

impl FailureResponse {
    pub(super) fn new(code: StatusCode, error: impl Into<String>) -> Self {
        Self { code, body: ErrorBody { error: error.into(), details: Vec::new() } }
    }
}

impl From<Problems> for FailureResponse {
    fn from(problems: Problems) -> Self {
        let body = ErrorBody { error: problems.headline(), details: problems.details() };
        Self { code: StatusCode::UNPROCESSABLE_ENTITY, body }
    }
}

impl From<AdminError> for FailureResponse {
    fn from(error: AdminError) -> Self {
        let code = match &error {
            AdminError::NotInCluster
            | AdminError::Enrolling(_)
            | AdminError::InCluster(_)
            | AdminError::Refused(_)
            | AdminError::Warned(_) => StatusCode::CONFLICT,
            AdminError::RolledBack(_) => StatusCode::GONE,
            AdminError::NotStarted(_) => StatusCode::FAILED_DEPENDENCY,
            AdminError::Invalid(_) | AdminError::InvalidFile(_) => StatusCode::UNPROCESSABLE_ENTITY,
            AdminError::Unconfirmed(_) => StatusCode::PRECONDITION_REQUIRED,
            AdminError::NoSeed(_) => StatusCode::BAD_GATEWAY,
            AdminError::NoQuorum(_) => StatusCode::SERVICE_UNAVAILABLE,
            AdminError::Timeout(_) => StatusCode::GATEWAY_TIMEOUT,
            AdminError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let error_line = error.to_string();
        let details = match error {
            AdminError::NoSeed(lines) | AdminError::Warned(lines) => lines,
            AdminError::InvalidFile(problems) => problems.details(),
            _ => Vec::new(),
        };
        Self { code, body: ErrorBody { error: error_line, details } }
    }
}

impl From<JsonRejection> for FailureResponse {
    fn from(rejection: JsonRejection) -> Self {
        let code = match rejection.status() {
            StatusCode::PAYLOAD_TOO_LARGE => StatusCode::PAYLOAD_TOO_LARGE,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(code, rejection.body_text())
    }
}

impl From<QueryRejection> for FailureResponse {
    fn from(rejection: QueryRejection) -> Self {
        Self::new(StatusCode::BAD_REQUEST, rejection.body_text())
    }
}

impl From<PathRejection> for FailureResponse {
    fn from(rejection: PathRejection) -> Self {
        Self::new(StatusCode::BAD_REQUEST, rejection.body_text())
    }
}

impl IntoResponse for FailureResponse {
    fn into_response(mut self) -> Response {
        shorten(&mut self.body.error);
        self.body.details.iter_mut().for_each(shorten);
        (self.code, Json(self.body)).into_response()
    }
}

/// Drops the middle of an overlong line, since its end has the next step.
fn shorten(line: &mut String) {
    if line.len() > MAX_LINE_BYTES {
        let start = line.floor_char_boundary(MAX_LINE_BYTES / 2);
        let end = line.ceil_char_boundary(line.len() - MAX_LINE_BYTES / 2);
        line.replace_range(start..end, "…");
    }
}
