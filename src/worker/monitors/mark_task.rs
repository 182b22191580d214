//! Watches, on the active director, for services whose firewall mark no rule sets.
//!
//! Their packets never reach IPVS, so its counters stay silent, and such a service may have no port
//! that could be probed.

use crate::machine::Machine;
use lvs_base::tasks::{blocking, cpu_time_of};
use lvs_dataplane::kernel::{
    ServiceKey,
    io::{Firewall, Ipvs},
};
use lvs_model::{Code, Listener, Problem, ServiceName, Severity, Subject};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const PERIOD: Duration = Duration::from_secs(3);
/// A pause of this many times the cost of reading the firewall keeps the task at 1% of a processor.
const PAUSE_PER_COST: u32 = 100;

#[derive(Debug, thiserror::Error)]
#[error("no firewall rule sets the mark {mark} of service {service}, so it gets no packets")]
struct MarkRuleMissing {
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

/// Runs until `shutdown`.
pub async fn run(machine: Machine, shutdown: CancellationToken) {
    let watching = async {
        loop {
            let mut missing = never_hit(&machine).await;
            let mut pause = PERIOD;
            if !missing.is_empty() {
                let (firewall, cost) = blocking(|| cpu_time_of(Firewall::read)).await;
                missing.retain(|service| {
                    firewall.as_ref().is_ok_and(|firewall| firewall.cannot_set(service.mark))
                });
                pause = pause.max(cost * PAUSE_PER_COST);
            }
            machine.conditions.set("marks", missing);
            sleep(pause).await;
        }
    };
    shutdown.run_until_cancelled(watching).await;
}

/// The held fwmark services for which IPVS has never seen a packet. One packet clears a service,
/// because tc or BPF can set marks too.
async fn never_hit(machine: &Machine) -> Vec<MarkRuleMissing> {
    let (state, view) = (machine.state.borrow().clone(), machine.view.borrow().clone());
    let by_mark = state.rules.services.values().filter_map(|service| match service.listener {
        Listener::Mark(mark) if view.is_active(&machine.me, &service.vip) => {
            Some(MarkRuleMissing { service: service.name.clone(), mark })
        }
        _ => None,
    });
    let mut candidates: Vec<MarkRuleMissing> = by_mark.collect();
    if !candidates.is_empty() {
        let listed = Ipvs::default().list_services().await.ok().flatten().unwrap_or_default();
        let marks = |is_hit: bool| -> BTreeSet<u32> {
            let services =
                listed.iter().filter(|service| (service.counters.in_packets > 0) == is_hit);
            services
                .filter_map(|service| {
                    if let ServiceKey::Mark { mark, .. } = service.key { Some(mark) } else { None }
                })
                .collect()
        };
        let (idle, hit) = (marks(false), marks(true));
        candidates.retain(|service| idle.contains(&service.mark) && !hit.contains(&service.mark));
    }
    candidates
}
