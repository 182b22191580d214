//! Reports an overloaded IPVS connection table and a nearly full conntrack table.

use super::monitor::{Fact, Facts, IpvsLoad, Monitor, Reading, Readings};
use lvs_kernel::table_size::TableProblem;
use lvs_model::{Fault, Severity};
use std::time::Duration;

/// A reported problem ends only well below the limit at which it began.
#[derive(Default)]
pub(super) struct TableLoadMonitor {
    ipvs: Option<TableProblem>,
    conntrack: Option<TableProblem>,
}

impl Monitor for TableLoadMonitor {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(5));
    const FOLLOWS: &[Fact] = &[];

    fn applies(_: &Facts) -> bool {
        true
    }

    fn needs(&self, facts: &Facts, _: &Readings) -> Vec<Reading> {
        // Without services, any connections are another program's.
        let ipvs = (!facts.state.rules.services.is_empty()).then_some(Reading::IpvsLoad);
        [Reading::ConntrackLoad].into_iter().chain(ipvs).collect()
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        self.ipvs = readings.ipvs_load.and_then(|IpvsLoad { table, connections, machine_bits }| {
            TableProblem::check_ipvs(table, connections, machine_bits, self.ipvs.is_some())
        });
        self.conntrack = readings.conntrack_load.and_then(|(entries, limit)| {
            TableProblem::check_conntrack(entries, limit, self.conntrack)
        });
        let conntrack = self.conntrack.map(|problem| conntrack_fault(problem, facts));
        self.ipvs.map(Fault::from).into_iter().chain(conntrack).collect()
    }
}

fn conntrack_fault(problem: TableProblem, facts: &Facts) -> Fault {
    let is_full = matches!(problem, TableProblem::ConntrackNearlyFull { is_full: true, .. });
    let is_active = |vip| facts.view.is_active(&facts.config.node, vip);
    let has_clients = facts.state.rules.vips.keys().any(is_active);
    let severity = if is_full && has_clients { Severity::Critical } else { Severity::Warning };
    Fault { severity, ..Fault::from(problem) }
}
