//! Watches, on the active director, for services whose firewall mark no rule sets.
//!
//! Their packets never reach IPVS, so its counters stay silent, and such a service may have no port
//! that could be probed.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_dataplane::kernel::{ListedService, ServiceKey};
use lvs_model::{Code, Listener, Problem, ServiceName, Severity, Subject};
use std::{collections::BTreeMap, time::Duration};

#[derive(Debug, thiserror::Error)]
#[error("no firewall rule sets the mark {mark} of service {service}, so it gets no packets")]
pub(super) struct MarkRuleMissing {
    service: ServiceName,
    mark: u32,
}

impl Problem for MarkRuleMissing {
    fn code(&self) -> Code {
        Code::MarkRuleMissing
    }

    fn severity(&self) -> Severity {
        Severity::Critical
    }

    fn subject(&self) -> Subject {
        Subject::Service(self.service.clone())
    }

    fn fix(&self) -> String {
        format!(
            "add a rule with `meta mark set {}` to a prerouting chain on every director",
            self.mark
        )
    }
}

#[derive(Default)]
pub(super) struct MarkRules;

impl Monitor for MarkRules {
    type Problem = MarkRuleMissing;
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View];

    fn applies(facts: &Facts) -> bool {
        facts.active_services().any(|service| matches!(service.listener, Listener::Mark(_)))
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let firewall =
            (!never_hit(facts, &so_far.counters).is_empty()).then_some(Reading::Firewall);
        [Reading::Counters].into_iter().chain(firewall).collect()
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<MarkRuleMissing> {
        let mut missing = never_hit(facts, &readings.counters);
        missing.retain(|service| {
            readings.firewall.as_ref().is_some_and(|it| it.cannot_set(service.mark))
        });
        missing
    }
}

/// The active fwmark services for which IPVS has never seen a packet. One packet clears a service,
/// because tc or BPF can set marks too.
fn never_hit(facts: &Facts, listed: &[ListedService]) -> Vec<MarkRuleMissing> {
    let mut is_hit = BTreeMap::<u32, bool>::new();
    for service in listed {
        if let ServiceKey::Mark { mark, .. } = service.key {
            *is_hit.entry(mark).or_default() |= service.counters.in_packets > 0;
        }
    }
    let missing = facts.active_services().filter_map(|service| match service.listener {
        Listener::Mark(mark) if is_hit.get(&mark) == Some(&false) => {
            Some(MarkRuleMissing { service: service.name.clone(), mark })
        }
        Listener::Mark(_) | Listener::Ports(..) => None,
    });
    missing.collect()
}
