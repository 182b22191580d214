//! Keeps a critical condition raised while a failover hides its fault. Pure.
//!
//! Some faults are seen only on or through the active director. When the group moves, their
//! condition ends, and returns once the fault is found again. That must remain one page.

use lvs_model::{Code, Condition, NodeName, Severity, VipName};
use std::{collections::BTreeMap, time::Duration};

/// examples/prometheus/alerts.yml has the same list.
const FOLLOW_HOLDER: [Code; 7] = [
    Code::VipProbeFailed,
    Code::ServiceFull,
    Code::MarkRuleMissing,
    Code::FtpHelperMissing,
    Code::NatNoReturnPath,
    Code::VipAddressConflict,
    Code::GatewayEntryStale,
];
/// The end of a condition may be known this long before the move that caused it.
const GOSSIP_DELAY: Duration = Duration::from_secs(1);
/// A new holder finds these faults within this time. The slowest is a missing return path.
const REDETECTION: Duration = Duration::from_secs(15);
/// A probe with a long interval gets this long for its first result.
const FIRST_PROBE: Duration = Duration::from_mins(5);
/// A probe that has failed for less may only have seen the death of the former holder.
const LASTING: Duration = Duration::from_secs(10);

/// Returns true if the fault is seen only on or through the active director.
pub(crate) fn follows_holder(condition: &Condition) -> bool {
    FOLLOW_HOLDER.iter().any(|code| condition.is(*code))
}

/// Where the subject of a condition is observed from now.
#[derive(Clone, Debug)]
pub struct Vantage {
    pub group: VipName,
    /// The active director, and what tells this tenure from its earlier ones.
    pub holder: Option<(NodeName, u64)>,
    pub probe: ProbeEvidence,
}

/// The state of the probes through the current holder, for a `vip_probe_failed` condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeEvidence {
    Passing,
    /// A prober has no result yet.
    Awaited,
    /// Any other state, and any other condition.
    Inconclusive,
}

#[derive(Debug)]
struct Raised {
    condition: Condition,
    since: Duration,
    missing_since: Option<Duration>,
    holder: Option<(NodeName, u64)>,
    moved_at: Option<Duration>,
}

impl Raised {
    /// Returns false once the fault has ended.
    fn update(&mut self, vantage: Vantage, conditions: &[Condition], now: Duration) -> bool {
        let Vantage { group, holder, probe } = vantage;
        let group_has =
            |code| conditions.iter().any(|of| of.is(code) && of.subject == group.as_str());
        // A returning prober needs time for its result, as after a move.
        let has_lost_prober = self.condition.is(Code::VipProbeFailed)
            && self.missing_since.is_some_and(|at| at >= self.since + LASTING)
            && group_has(Code::ServiceUnprobed);
        if holder != self.holder || group_has(Code::VipUnheld) || has_lost_prober {
            self.holder = holder;
            self.moved_at = Some(now);
        }
        let Some(missing_since) = self.missing_since else { return true };
        let patience = match probe {
            ProbeEvidence::Passing => return false,
            ProbeEvidence::Awaited => FIRST_PROBE,
            ProbeEvidence::Inconclusive => REDETECTION,
        };
        now < missing_since + GOSSIP_DELAY || self.moved_at.is_some_and(|at| now < at + patience)
    }
}

/// The critical conditions that follow a holder, by [`Condition::name`].
#[derive(Debug, Default)]
pub struct CarryOver(BTreeMap<String, Raised>);

impl CarryOver {
    /// Adds to `conditions` those that may only be hidden. `vantage` returns `None` for a subject
    /// that is no longer configured. `now` is monotonic.
    pub fn extend(
        &mut self,
        conditions: &mut Vec<Condition>,
        vantage: impl Fn(&Condition) -> Option<Vantage>,
        now: Duration,
    ) {
        for raised in self.0.values_mut() {
            raised.missing_since.get_or_insert(now);
        }
        let critical = conditions.iter().filter(|of| of.severity == Severity::Critical);
        for condition in critical.filter(|of| follows_holder(of)) {
            let raised = self.0.entry(condition.name()).or_insert_with(|| Raised {
                condition: condition.clone(),
                since: now,
                missing_since: None,
                holder: vantage(condition).and_then(|vantage| vantage.holder),
                moved_at: None,
            });
            raised.condition = condition.clone();
            raised.missing_since = None;
        }
        self.0.retain(|_, raised| {
            vantage(&raised.condition).is_some_and(|from| raised.update(from, conditions, now))
        });
        conditions.extend(self.hidden().cloned());
    }

    /// The time until a condition may end even if the input is the same.
    pub fn next_due(&self) -> Option<Duration> {
        self.hidden().next().map(|_| GOSSIP_DELAY)
    }

    fn hidden(&self) -> impl Iterator<Item = &Condition> {
        self.0.values().filter(|of| of.missing_since.is_some()).map(|of| &of.condition)
    }
}

#[cfg(test)]
mod tests {
    use super::{ProbeEvidence::*, *};
    use crate::alarms::tests::down;
    use lvs_model::state::fixture::name;

    /// `code` holds through d1 at second 0. Each step has a time, a holder, a probe result and the
    /// conditions of `status`. Returns whether the page is open after each.
    fn pages(code: Code, steps: &[(u64, &str, ProbeEvidence, &[Code])]) -> Vec<bool> {
        let mut carry_over = CarryOver::default();
        let mut step = |&(second, holder, probe, codes): &(u64, &str, ProbeEvidence, &[Code])| {
            let condition = |code: &Code| Condition {
                code: code.name().to_owned(),
                ..down("web", Severity::Critical, "")
            };
            let mut conditions: Vec<_> = codes.iter().map(condition).collect();
            let vantage = Vantage { group: name("web"), holder: Some((name(holder), 1)), probe };
            carry_over.extend(
                &mut conditions,
                |_| Some(vantage.clone()),
                Duration::from_secs(second),
            );
            conditions.iter().any(|of| of.is(code))
        };
        step(&(0, "d1", Inconclusive, &[code]));
        steps.iter().map(step).collect()
    }

    #[test]
    fn only_a_move_delays_the_end() {
        let gone = |second, holder| (second, holder, Inconclusive, &[][..]);
        for code in FOLLOW_HOLDER {
            assert_eq!(pages(code, &[gone(5, "d1"), gone(6, "d1")]), [true, false]);
            let moved = [gone(5, "d1"), gone(6, "d2"), gone(20, "d2"), gone(21, "d2")];
            assert_eq!(pages(code, &moved), [true, true, true, false]);
        }
        assert_eq!(pages(Code::ServiceDown, &[gone(5, "d2")]), [false]);
    }

    #[test]
    fn failed_probe_waits_for_the_next_result() {
        let steps = [(5, Awaited), (60, Awaited), (61, Passing)];
        let steps = steps.map(|(second, probe)| (second, "d2", probe, &[][..]));
        assert_eq!(pages(Code::VipProbeFailed, &steps), [true, true, false]);
    }

    #[test]
    fn only_a_lasting_failure_outlives_its_last_prober() {
        let unprobed = |second| (second, "d2", Inconclusive, &[Code::ServiceUnprobed][..]);
        assert_eq!(pages(Code::VipProbeFailed, &[unprobed(30), unprobed(900)]), [true, true]);
        assert_eq!(pages(Code::VipProbeFailed, &[unprobed(2), unprobed(17)]), [true, false]);
    }

    #[test]
    fn alert_rules_list_the_same_codes() {
        let codes = FOLLOW_HOLDER.map(Code::name).join("|");
        assert_eq!(include_str!("../../examples/prometheus/alerts.yml").matches(&codes).count(), 2);
    }
}
