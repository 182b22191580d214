//! Finds the failed servers that must stay out even when no server passes. No I/O.
//!
//! A check that one server passes while another keeps failing it is not broken. The failing server
//! is sick, or it is a replica whose check lacks `selects_role`.

use super::{candidate::Candidate, evidence::PoolEvidence};
use crate::decision::Class;
use lvs_model::state::{FailureKind, Verdict};
use std::time::Duration;

/// A check that breaks on all servers, as in a rolling deploy, may take this long to do so.
const SPREAD: Duration = Duration::from_mins(1);

/// Bars the servers that have answered wrongly for a minute, or ever since they were added, while
/// another passed.
pub(super) fn bar_outlasted(evidence: &dyn PoolEvidence, all: &mut [Candidate<'_>]) {
    let answers_wrongly = |candidate: &Candidate<'_>| {
        use FailureKind::{Hung, Unhealthy, Unready};
        candidate.class == Class::Failed
            && !candidate.passes_own_probe
            && matches!(candidate.failure, Some(Unhealthy | Unready | Hung))
    };
    if !all.iter().any(answers_wrongly) {
        return;
    }
    let passes = all.iter().filter_map(|candidate| last_pass(evidence, candidate));
    let Some(last_pass) = passes.max() else { return };
    for candidate in all.iter_mut().filter(|candidate| answers_wrongly(candidate)) {
        let never_up = evidence.verdict(&candidate.target).is_some_and(|(_, why)| why.never_up);
        let allowed = if never_up { Duration::ZERO } else { SPREAD };
        candidate.is_barred |= candidate.failed_at + allowed < last_pass;
    }
}

/// The Unix time up to which the server is known to have passed.
fn last_pass(evidence: &dyn PoolEvidence, candidate: &Candidate<'_>) -> Option<Duration> {
    let (verdict, why) = evidence.verdict(&candidate.target)?;
    let since = Duration::from_millis(why.since_unix_ms);
    if verdict == Verdict::Down {
        return (!why.never_up).then_some(since);
    }
    // It passes now, but is taken out. Beside a healthy one, others are recalled only for `floor`.
    Some(if candidate.class == Class::Healthy { since } else { Duration::MAX })
}
