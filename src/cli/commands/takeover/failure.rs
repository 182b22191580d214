//! Builds the failures of `takeover`.

use crate::{CommandFailure, Exit};
use lvs_base::errors::with_sources;
use std::error::Error;

pub(super) fn failure(line: impl Into<String>) -> CommandFailure {
    CommandFailure::new(Exit::Failed, line)
}

pub(super) fn failed(action: &str, error: &dyn Error) -> CommandFailure {
    failure(format!("{action}: {}", with_sources(error)))
}

pub(super) fn refusal(headline: &str, reasons: Vec<String>) -> CommandFailure {
    let mut refusal = CommandFailure::new(Exit::Refused, headline);
    refusal.lines.extend(reasons.iter().map(|reason| format!("  {reason}")));
    refusal
}
