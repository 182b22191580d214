//! Keeps the load spread while most of a pool fails its check (`fail_open`). No I/O.
//!
//! When most servers fail together, the cause is more likely an overload or the check itself than
//! the servers. Taking them out would then send all clients to the few that remain.

use super::{
    DesiredInput,
    pool::{self, Failure},
};
use crate::reconcile::decision::{Decision, Presence};
use lvs_model::{Service, Weight, state::FailureKind};
use std::time::Duration;

/// Failures this close together, plus two intervals of the check, may have a common cause.
const SAME_TIME: Duration = Duration::from_secs(10);

/// A failed server that could be put back.
#[derive(Clone, Copy)]
struct Candidate {
    /// Its position among the decisions.
    at: usize,
    failure: Failure,
    weight: Weight,
}

/// Puts failed servers that still respond back into rotation, if they outnumber those that pass.
pub(super) fn spread_load(input: &DesiredInput<'_>, service: &Service, decisions: &mut [Decision]) {
    let candidate = |(at, decision): (usize, &Decision)| {
        let failure = pool::failure(input, service, decision)?;
        Some(Candidate { at, failure, weight: pool::spread_weight(input, service, decision)? })
    };
    let failed: Vec<Candidate> = decisions.iter().enumerate().filter_map(candidate).collect();
    if failed.is_empty() {
        return;
    }
    let of_kind = |kind: FailureKind| -> Vec<Candidate> {
        failed.iter().filter(|candidate| candidate.failure.kind == kind).copied().collect()
    };
    let passing = decisions.iter().filter(|decision| decision.takes_new()).count();
    let mut kept = of_kind(FailureKind::Slow);
    // A wrong response from every server is what a sorry server is for.
    if passing == 0 && kept.is_empty() && service.when_down.sorry_server.is_some() {
        return;
    }
    kept.extend(failed_together(service, of_kind(FailureKind::Unhealthy)));
    // The floor brings such a server back.
    let is_better = |of: &Decision| {
        pool::is_weighted_out(input, service, of) || pool::can_substitute(input, service, of)
    };
    if passing == 0 && kept.is_empty() && !decisions.iter().any(is_better) {
        let kinds = [FailureKind::Unhealthy, FailureKind::Unready, FailureKind::Hung];
        kept = kinds.map(of_kind).into_iter().find(|found| !found.is_empty()).unwrap_or_default();
        kept.retain(|of| pool::may_have_role(service, &decisions[of.at], Some(of.failure.kind)));
    }
    if kept.len() <= passing {
        return;
    }
    for Candidate { at, weight, .. } in kept {
        decisions[at].add_remark("still receiving traffic because most servers fail (`fail_open`)");
        decisions[at].presence = Presence::FailOpen { weight };
    }
}

/// The largest group of two or more that failed at the same time. A server that has been broken for
/// an hour does not return because another one fails now.
fn failed_together(service: &Service, mut failed: Vec<Candidate>) -> Vec<Candidate> {
    let interval = service.all_checks().map(|check| check.interval).max().unwrap_or_default();
    let window = SAME_TIME + 2 * interval;
    failed.sort_by_key(|candidate| candidate.failure.since);
    let from = |first: usize| {
        let end = failed[first].failure.since + window;
        &failed[first..failed.partition_point(|other| other.failure.since <= end)]
    };
    let largest = (0..failed.len()).map(from).max_by_key(|group| group.len());
    largest.filter(|group| group.len() > 1).unwrap_or_default().to_vec()
}
