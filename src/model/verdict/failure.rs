//! Decides the kind of a server's failure from the votes against it.

use super::Ballot;
use crate::{
    Check, RealServer, Service,
    state::{FailureKind, Verdict},
};

/// The median kind of the down votes. The server's own agent can only make it worse. `None` if no
/// vote has a kind.
pub(super) fn failure_kind(
    service: &Service,
    server: &RealServer,
    ballots: &[Ballot<'_>],
) -> Option<FailureKind> {
    let against = ballots.iter().filter(|ballot| ballot.vote() == Some(Verdict::Down));
    let (own, others): (Vec<_>, Vec<_>) = against.partition(|ballot| ballot.is_self_report);
    let observations = others.iter().filter_map(|ballot| ballot.observation.as_ref());
    let mut kinds: Vec<FailureKind> =
        observations.filter_map(|observed| observed.reason.notes().failure).collect();
    kinds.sort_unstable();
    let by_checkers = median(&kinds);
    if own.is_empty() {
        return by_checkers;
    }
    // It says `Unready` if only a health port has closed. The checkers then know more.
    let is_about_health_port = |ballot: &&Ballot<'_>| {
        let kind = ballot.observation.as_ref().and_then(|own| own.reason.notes().failure);
        kind == Some(FailureKind::Unready)
    };
    // The agent reports a closed socket or a missing process. For these checks that is the role.
    if service.checks_of(server).any(Check::takes_stop_for_standby) {
        by_checkers.max(Some(FailureKind::Standby))
    } else if own.iter().all(is_about_health_port) {
        by_checkers.or(Some(FailureKind::Unready))
    } else {
        by_checkers.max(Some(FailureKind::Stopped))
    }
}

/// The worse kind wins a tie, except that `Slow` wins against `Unhealthy`: a full queue can turn one
/// checker away by chance, but a server that refuses on purpose refuses all.
fn median(sorted: &[FailureKind]) -> Option<FailureKind> {
    let upper = *sorted.get(sorted.len() / 2)?;
    let lower = sorted[(sorted.len() - 1) / 2];
    Some(if upper == FailureKind::Unhealthy { lower } else { upper })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckKind;
    use crate::{
        state::fixture::{self, name},
        verdict::{HealthState, Observation, Reason},
    };
    use FailureKind::{Hung, Silent, Slow, Standby, Stopped, Unhealthy, Unready};
    use std::borrow::Cow;

    fn kind(checkers: &[FailureKind], own: Option<FailureKind>, role: bool) -> Option<FailureKind> {
        let mut rules = fixture::web();
        let service = fixture::service(&mut rules);
        service.check = Some(Check { selects_role: role, ..Check::new(CheckKind::Tcp) });
        let ballot = |kind: FailureKind, is_self_report| Ballot {
            is_self_report,
            observer: name("d1"),
            reachable: true,
            observation: Some(Cow::Owned(Observation {
                state: HealthState::Down,
                reason: Reason::from("fails").classified(kind),
                weight: None,
                since_unix_ms: 0,
                fingerprint: 0,
            })),
        };
        let ballots = checkers.iter().map(|kind| ballot(*kind, false));
        let ballots: Vec<_> = ballots.chain(own.map(|kind| ballot(kind, true))).collect();
        failure_kind(service, &service.servers[&name("r1")], &ballots)
    }

    #[test]
    fn one_checker_of_three_is_outvoted() {
        assert_eq!(kind(&[Silent, Slow, Slow], None, false), Some(Slow));
        assert_eq!(kind(&[Silent, Slow, Silent], None, false), Some(Silent));
        assert_eq!(kind(&[Slow, Hung], None, false), Some(Hung));
        assert_eq!(kind(&[], None, false), None);
    }

    #[test]
    fn full_queue_wins_a_tie_against_a_wrong_response() {
        assert_eq!(kind(&[Unhealthy, Slow], None, false), Some(Slow));
        assert_eq!(kind(&[Unhealthy, Slow, Unhealthy], None, false), Some(Unhealthy));
        assert_eq!(kind(&[Unready, Slow], None, false), Some(Unready));
    }

    #[test]
    fn own_agent_cannot_claim_to_be_merely_slow() {
        assert_eq!(kind(&[Slow, Slow], Some(Slow), false), Some(Stopped));
        assert_eq!(kind(&[], Some(Slow), true), Some(Standby));
        assert_eq!(kind(&[Silent, Silent], Some(Slow), false), Some(Silent));
    }

    #[test]
    fn closed_health_port_leaves_the_kind_to_the_checkers() {
        assert_eq!(kind(&[Unhealthy, Unhealthy], Some(Unready), false), Some(Unhealthy));
        assert_eq!(kind(&[], Some(Unready), false), Some(Unready));
    }
}
