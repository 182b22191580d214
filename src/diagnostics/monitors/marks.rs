//! Watches, on the active director, for services whose firewall mark no rule sets.
//!
//! Their packets never reach IPVS, so its counters stay silent, and such a service is not probed.

use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_kernel::{ListedService, ServiceKey};
use lvs_model::{Code, Fault, Listener, ServiceName, Subject};
use std::{collections::BTreeMap, time::Duration};

fn rule_missing(service: &ServiceName, mark: u32) -> Fault {
    Fault::critical(
        Code::MarkRuleMissing,
        Subject::Service(service.clone()),
        format!(
            "no firewall rule sets the mark {mark} of service {service}, so it gets no packets"
        ),
        format!("add a rule with `meta mark set {mark}` to a prerouting chain on every director"),
    )
}

#[derive(Default)]
pub(super) struct MarkRules {
    /// For each mark that has had a rule: its count of connections when the rule was first missed.
    lost_at: BTreeMap<u32, Option<u64>>,
}

impl MarkRules {
    /// A connection that arrives without a rule clears the mark, because tc or BPF can set it too.
    fn is_missing(&mut self, mark: u32, has_rule: bool, connections: u64) -> bool {
        if has_rule {
            self.lost_at.insert(mark, None);
            return false;
        }
        match self.lost_at.get_mut(&mark) {
            Some(lost_at) => connections <= *lost_at.get_or_insert(connections),
            None => connections == 0,
        }
    }
}

impl Monitor for MarkRules {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View];

    fn applies(facts: &Facts) -> bool {
        facts.active_services().any(|service| matches!(service.listener, Listener::Mark(_)))
    }

    fn needs(&self, _facts: &Facts, _so_far: &Readings) -> Vec<Reading> {
        // In this order, so that the counters include all that a deleted rule has marked.
        vec![Reading::Firewall, Reading::Counters]
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let Some(firewall) = &readings.firewall else { return Vec::new() };
        let counts = connections_by_mark(&readings.counters);
        self.lost_at.retain(|mark, _| counts.contains_key(mark));
        let mut missing = Vec::new();
        for service in facts.active_services() {
            if let Listener::Mark(mark) = service.listener
                && let Some(&connections) = counts.get(&mark)
                && self.is_missing(mark, !firewall.cannot_set(mark), connections)
            {
                missing.push(rule_missing(&service.name, mark));
            }
        }
        missing
    }
}

fn connections_by_mark(listed: &[ListedService]) -> BTreeMap<u32, u64> {
    let mut counts = BTreeMap::new();
    for service in listed {
        if let ServiceKey::Mark { mark, .. } = service.key {
            *counts.entry(mark).or_default() += service.counters.connections;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_rule_is_missed_until_a_connection_arrives() {
        let mut rules = MarkRules::default();
        for (has_rule, connections, is_missing) in
            [(false, 0, true), (true, 5, false), (false, 7, true), (false, 8, false)]
        {
            assert_eq!(rules.is_missing(1, has_rule, connections), is_missing, "{connections}");
        }
    }
}
