//! Errors of admin operations.

use futures_util::future::BoxFuture;
use lvs_base::errors::with_sources;
use lvs_config::{Problems, cluster::EditError};
use lvs_model::state::{CommandRefusal, RevisionError, StandingRefusal};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// HTTP status of a request that must be repeated with `confirmed`.
pub const UNCONFIRMED: u16 = 428;

/// The body of every error response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ErrorBody {
    /// A one-line summary.
    pub error: String,
    /// One line each; for an invalid file, every problem with its position.
    #[serde(default)]
    pub details: Vec<String>,
}

/// The result of an admin operation. The traits name their futures because `#[async_trait]` makes
/// rustc prove `Send` anew for each method, which takes a quarter of the worker's build time
/// (rust-lang/rust#87012).
pub type AdminFuture<'a, T> = BoxFuture<'a, Result<T, AdminError>>;

/// The reason why the agent refused or failed a request.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AdminError {
    /// This agent is in no cluster yet.
    #[error("not in a cluster: run `lvs-agent init`, or `lvs-agent join SEED --token TOKEN`")]
    NotInCluster,
    /// This agent enters its cluster by itself, and waits for this reason.
    #[error("not in a cluster yet: {0}")]
    Enrolling(String),
    /// This agent is in a cluster already.
    #[error("this node is already in cluster {0}")]
    InCluster(String),
    /// This agent is in a cluster, but its member cannot start.
    #[error("this node has not started: {0}")]
    NotStarted(
        /// The reason and the next step.
        String,
    ),
    /// The request is invalid regardless of the cluster's state.
    #[error("{0}")]
    Invalid(String),
    /// A file on the agent's machine is invalid.
    #[error("{}: nothing was changed", .0.headline())]
    InvalidFile(Problems),
    /// The request is strict, and there are warnings.
    #[error("refused because of --strict: nothing was changed")]
    Warned(
        /// The warnings, one line each.
        Vec<String>,
    ),
    /// The cluster's state does not allow it.
    #[error("{0}")]
    Refused(String),
    /// The request has consequences that were not confirmed.
    #[error("{0}")]
    Unconfirmed(String),
    /// The change was made, and undone before the response.
    #[error("{0}")]
    RolledBack(String),
    /// No seed could be reached.
    #[error("no seed responded")]
    NoSeed(
        /// The error for each seed, and the next step.
        Vec<String>,
    ),
    /// No leader with a quorum behind it could be found.
    #[error("no quorum: {0}")]
    NoQuorum(String),
    /// The change may or may not have been made.
    #[error("{0}")]
    Timeout(String),
    /// An internal fault of the agent.
    #[error("{0}")]
    Internal(String),
}

impl From<CommandRefusal> for AdminError {
    fn from(refusal: CommandRefusal) -> Self {
        // An unknown name is invalid input, not a conflict with the cluster's state.
        let is_mistyped = matches!(refusal, CommandRefusal::NoSuchServer(_));
        (if is_mistyped { AdminError::Invalid } else { AdminError::Refused })(refusal.to_string())
    }
}

impl From<StandingRefusal> for AdminError {
    fn from(refusal: StandingRefusal) -> Self {
        Self::Refused(refusal.to_string())
    }
}

impl From<EditError> for AdminError {
    fn from(error: EditError) -> Self {
        match error {
            EditError::Exists { .. } | EditError::InUse { .. } => Self::Refused(error.to_string()),
            EditError::Missing { .. }
            | EditError::InPool { .. }
            | EditError::Selected { .. }
            | EditError::Setting { .. }
            | EditError::Invalid { .. } => Self::Invalid(error.to_string()),
        }
    }
}

impl From<RevisionError> for AdminError {
    fn from(error: RevisionError) -> Self {
        match error {
            RevisionError::Future { .. }
            | RevisionError::Forgotten { .. }
            | RevisionError::Skipped(_) => Self::Invalid(error.to_string()),
            RevisionError::Unreadable(..) => Self::Internal(with_sources(&error)),
        }
    }
}
