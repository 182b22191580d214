//! Combines the results of a target's checks. A server must pass all of them.

use super::assign::{Assignment, TargetCheck};
use lvs_model::{Weight, state::Target, verdict::{Finding, Observation, Reason}};
use std::collections::BTreeMap;

/// The latest observation of each check, for targets that have several.
#[derive(Debug, Default)]
pub(super) struct FoundByCheck(BTreeMap<TargetCheck, Observation>);

impl FoundByCheck {
    /// Records one check's observation and returns the target's combined one, if there is one yet.
    pub(super) fn take(&mut self, asked: &TargetCheck, found: Observation, assignment: &Assignment) -> Option<Observation> {
        if assignment.further.is_empty() {
            return Some(found);
        }
        self.0.insert(asked.clone(), found);
        self.told(&asked.target, assignment)
    }

    /// The combined observation of a target with several checks.
    pub(super) fn told(&self, target: &Target, assignment: &Assignment) -> Option<Observation> {
        if assignment.further.is_empty() {
            return None;
        }
        let found = |nth| self.0.get(&TargetCheck { target: target.clone(), nth });
        together(assignment, &(0..=assignment.further.len()).map(found).collect::<Vec<_>>())
    }

    /// Forgets a check that is no longer assigned.
    pub(super) fn forget(&mut self, asked: &TargetCheck) {
        self.0.remove(asked);
    }
}

/// The worst state, with the reasons of all checks in that state.
pub(super) fn worst(found: Vec<(Finding, Reason)>) -> (Finding, Reason) {
    let bad = [Finding::Down, Finding::Unable, Finding::Suspect];
    let worst = bad.into_iter().find(|bad| found.iter().any(|(seen, _)| seen == bad)).unwrap_or(Finding::Up);
    (worst, found.into_iter().filter(|(seen, _)| *seen == worst).map(|(_, reason)| reason).collect())
}

/// Combines the observations of the checks, given in order. Returns `None` while a check has no
/// result and none is down.
fn together(assignment: &Assignment, found: &[Option<&Observation>]) -> Option<Observation> {
    let known = || found.iter().enumerate().filter_map(|(nth, found)| Some((nth, (*found)?)));
    let check = |nth: usize| nth.checked_sub(1).map_or(&assignment.check, |further| &assignment.further[further].check);
    let named = |nth, found: &Observation| found.reason.clone().labelled(check(nth).called(nth));
    let (seen, reason) = worst(known().map(|(nth, found)| (found.seen, named(nth, found))).collect());
    if seen != Finding::Down && found.iter().any(Option::is_none) {
        return None;
    }
    // The target is up since its last check passed, and in any other state since the first check
    // entered it.
    let since = known().filter(|(_, found)| found.seen == seen).map(|(_, found)| found.since_unix_ms);
    let since_unix_ms = if seen == Finding::Up { since.max() } else { since.min() };
    let told: Vec<Weight> = known().filter_map(|(_, found)| found.weight).collect();
    let weight = (!told.is_empty()).then(|| sum(assignment.weight, &told));
    Some(Observation { seen, reason, weight, since_unix_ms: since_unix_ms?, fingerprint: assignment.fingerprint })
}

/// Adds each check's difference from the configured weight, as keepalived does (`misc_dynamic` in
/// keepalived.conf(5)).
fn sum(of_rules: Weight, told: &[Weight]) -> Weight {
    let of_rules = i64::from(of_rules.0);
    let sum = told.iter().fold(of_rules, |sum, told| sum + i64::from(told.0) - of_rules);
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
            check: Check::of(kind).into(),
            position: 0,
            of: 3,
            node: None,
            in_path: None,
            weight: Weight(10),
            further: Vec::new(),
        };
        Assignment { further: vec![of(CheckKind::Ping, 2).into()], ..of(CheckKind::Tcp, 1) }
    }

    fn found(seen: Finding, weight: Option<u16>, since_unix_ms: u64) -> Observation {
        Observation { seen, reason: format!("{seen:?}").into(), weight: weight.map(Weight), since_unix_ms, fingerprint: 9 }
    }

    #[test]
    fn worst_check_decides_and_is_named() {
        use Finding::{Down, Suspect, Unable, Up};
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
            let (first, second) = (first.map(|seen| found(seen, None, 4)), second.map(|seen| found(seen, None, 5)));
            let told = together(&assignment(), &[first.as_ref(), second.as_ref()]);
            assert!(told.iter().all(|told| told.fingerprint == 1 && told.weight.is_none()));
            let told = told.map(|told| (told.seen, told.reason.to_string(), told.since_unix_ms));
            assert_eq!(told, expected.map(|(seen, reason, since)| (seen, reason.to_owned(), since)));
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
            let both = [first, second].map(|weight| found(Finding::Up, weight, 1));
            let told = together(&assignment(), &both.each_ref().map(Some)).unwrap();
            assert_eq!(told.weight, expected.map(Weight));
        }
    }
}
