//! Converts internal errors to admin API errors.

use lvs_api::AdminError;
use lvs_base::errors::with_sources;
use lvs_cluster::raft::ProposeError;

/// Converts a failed Raft proposal.
pub fn proposal_error(error: ProposeError) -> AdminError {
    match error {
        ProposeError::Refused(refusal) => refusal.into(),
        // The source error gives the size and the limit.
        ProposeError::TooLong(_) => AdminError::Invalid(with_sources(&error)),
        ProposeError::NeedsLevel(_) | ProposeError::Forbidden(_) => {
            AdminError::Refused(error.to_string())
        }
        ProposeError::NotApplied => AdminError::Timeout(error.to_string()),
        other => AdminError::NoQuorum(with_sources(&other)),
    }
}

/// A refusal whose message includes the error's whole cause chain.
pub fn refusal_from(error: &dyn std::error::Error) -> AdminError {
    AdminError::Refused(with_sources(error))
}
