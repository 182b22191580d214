//! Combines the results of a target's checks. A server must pass all of them.

use super::assign::{Assignment, TargetCheck};
use crate::result::worst;
use lvs_model::{
    CheckKind, Weight,
    state::{FailureKind, Target},
    verdict::{HealthState, Observation},
};
use std::collections::BTreeMap;

/// The latest observation of each check, for targets that have several.
#[derive(Debug, Default)]
pub(super) struct CheckObservations(BTreeMap<TargetCheck, Observation>);

impl CheckObservations {
    /// Records one check's observation and returns the target's combined one, if there is one yet.
    pub(super) fn record(
        &mut self,
        check: &TargetCheck,
        found: Observation,
        assignment: &Assignment,
    ) -> Option<Observation> {
        if assignment.further.is_empty() {
            return Some(found);
        }
        self.0.insert(check.clone(), found);
        self.combined(&check.target, assignment)
    }

    /// The combined observation of a target with several checks.
    pub(super) fn combined(&self, target: &Target, assignment: &Assignment) -> Option<Observation> {
        if assignment.further.is_empty() {
            return None;
        }
        let found = |nth| self.0.get(&TargetCheck { target: target.clone(), nth });
        combine(assignment, &(0..=assignment.further.len()).map(found).collect::<Vec<_>>())
    }

    /// Forgets a check that is no longer assigned.
    pub(super) fn forget(&mut self, check: &TargetCheck) {
        self.0.remove(check);
    }
}

/// Combines the observations of the checks, given in order. Returns `None` while a check has no
/// result and none is down.
fn combine(assignment: &Assignment, found: &[Option<&Observation>]) -> Option<Observation> {
    let known = || found.iter().enumerate().filter_map(|(nth, found)| Some((nth, (*found)?)));
    let check = |nth: usize| {
        nth.checked_sub(1).map_or(&assignment.check, |further| &assignment.further[further].check)
    };
    let named = |nth, found: &Observation| found.reason.clone().labelled(check(nth).label(nth));
    let (state, reason) =
        worst(known().map(|(nth, found)| (found.state, named(nth, found))).collect());
    if state != HealthState::Down && found.iter().any(Option::is_none) {
        return None;
    }
    // A mild failure of another check must not keep a server in rotation whose role is unknown.
    let is_unknown =
        |found: Option<&Observation>| found.is_none_or(|of| of.state == HealthState::Unable);
    let mut roles = found.iter().enumerate().filter(|(nth, _)| check(*nth).selects_role);
    // A manager that answers for a database says "not the primary" also while that is down.
    let asks_manager = |(nth, _): (usize, _)| {
        check(nth).selects_role && matches!(check(nth).kind, CheckKind::Http(_))
    };
    let other_fails =
        known().any(|(nth, found)| !check(nth).selects_role && found.state == HealthState::Down);
    let reason = match reason.notes().failure {
        Some(FailureKind::Standby) if known().any(asks_manager) && other_fails => {
            reason.classified(FailureKind::Stopped)
        }
        Some(FailureKind::Standby) if found.iter().any(Option::is_none) => return None,
        Some(kind) if roles.any(|(_, found)| is_unknown(*found)) => {
            reason.classified(kind.max(FailureKind::Hung))
        }
        Some(_) | None => reason,
    };
    // The target is up since its last check passed, and in any other state since the first check
    // entered it.
    let since =
        known().filter(|(_, found)| found.state == state).map(|(_, found)| found.since_unix_ms);
    let since_unix_ms = if state == HealthState::Up { since.max() } else { since.min() };
    let reported: Vec<Weight> = known().filter_map(|(_, found)| found.weight).collect();
    let weight = (!reported.is_empty()).then(|| sum(assignment.weight, &reported));
    Some(Observation {
        state,
        reason,
        weight,
        since_unix_ms: since_unix_ms?,
        fingerprint: assignment.fingerprint,
    })
}

/// Adds each check's difference from the configured weight, as keepalived does (`misc_dynamic` in
/// keepalived.conf(5)).
fn sum(configured: Weight, reported: &[Weight]) -> Weight {
    let configured = i64::from(configured.0);
    let sum =
        reported.iter().fold(configured, |sum, reported| sum + i64::from(reported.0) - configured);
    Weight(u16::try_from(sum.max(0)).unwrap_or(u16::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Check, CheckKind};

    fn assignment() -> Assignment {
        let of = |kind: CheckKind, fingerprint: u32| Assignment {
            address: "10.0.0.1:80".parse().unwrap(),
            fingerprint,
            check: Check::new(kind).into(),
            position: 0,
            observer_count: 3,
            node: None,
            in_path: None,
            weight: Weight(10),
            further: Vec::new(),
            service_port: crate::ServicePort::Checked,
        };
        Assignment { further: vec![of(CheckKind::Ping, 2).into()], ..of(CheckKind::Tcp, 1) }
    }

    fn found(state: HealthState, weight: Option<u16>, since_unix_ms: u64) -> Observation {
        Observation {
            state,
            reason: format!("{state:?}").into(),
            weight: weight.map(Weight),
            since_unix_ms,
            fingerprint: 9,
        }
    }

    #[test]
    fn worst_check_decides_and_is_named() {
        use HealthState::{Down, Suspect, Unable, Up};
        for (first, second, expected) in [
            (Some(Up), Some(Up), Some((Up, "check 1 (tcp): Up; check 2 (ping): Up", 5))),
            (Some(Up), Some(Down), Some((Down, "check 2 (ping): Down", 5))),
            (Some(Down), Some(Suspect), Some((Down, "check 1 (tcp): Down", 4))),
            (Some(Down), Some(Down), Some((Down, "check 1 (tcp): Down; check 2 (ping): Down", 4))),
            (Some(Unable), Some(Suspect), Some((Unable, "check 1 (tcp): Unable", 4))),
            (Some(Suspect), Some(Up), Some((Suspect, "check 1 (tcp): Suspect", 4))),
            (None, Some(Down), Some((Down, "check 2 (ping): Down", 5))),
            (Some(Up), None, None),
            (None, None, None),
        ] {
            let first = first.map(|state| found(state, None, 4));
            let second = second.map(|state| found(state, None, 5));
            let reported = combine(&assignment(), &[first.as_ref(), second.as_ref()]);
            assert!(
                reported
                    .iter()
                    .all(|reported| reported.fingerprint == 1 && reported.weight.is_none())
            );
            let reported = reported.map(|reported| {
                (reported.state, reported.reason.to_string(), reported.since_unix_ms)
            });
            assert_eq!(
                reported,
                expected.map(|(state, reason, since)| (state, reason.to_owned(), since))
            );
        }
    }

    #[test]
    fn weight_differences_add_up() {
        for (first, second, expected) in [
            (None, None, None),
            (Some(3), None, Some(3)),
            (Some(15), Some(12), Some(17)),
            (Some(3), Some(2), Some(0)),
            (Some(u16::MAX), Some(u16::MAX), Some(u16::MAX)),
        ] {
            let both = [first, second].map(|weight| found(HealthState::Up, weight, 1));
            let reported = combine(&assignment(), &both.each_ref().map(Some)).unwrap();
            assert_eq!(reported.weight, expected.map(Weight));
        }
    }
}
