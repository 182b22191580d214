//! Reports a program that keeps undoing the agent's work. Each repair is quick, so no probe notices,
//! but connections end every time.

use super::monitor::{Fact, Facts, Monitor, Readings};
use lvs_base::clock::BootInstant;
use lvs_model::{Code, Fault, Subject};
use lvs_reconcile::Drift;
use std::time::Duration;

/// The same change must have been reverted this often.
const TIMES: u64 = 3;
/// Longer than the 30 s after which kube-proxy cleans up again.
const QUIET: Duration = Duration::from_secs(40);

fn contested(drifts: &[Drift], now: BootInstant) -> Option<Fault> {
    let repeated = drifts.iter().find(|drift| drift.times >= TIMES && now < drift.last + QUIET)?;
    Some(Fault::warning(
        Code::KernelContested,
        Subject::ThisNode,
        format!(
            "connections may fail: another program keeps changing the kernel, and the agent had \
             to {}",
            repeated.step
        ),
        "stop that program, such as keepalived or a cron job; give kube-proxy the VIPs in \
         --ipvs-exclude-cidrs",
    ))
}

#[derive(Default)]
pub(super) struct RepeatedDrift;

impl Monitor for RepeatedDrift {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(3));
    const FOLLOWS: &[Fact] = &[Fact::Drift];

    fn applies(facts: &Facts) -> bool {
        contested(&facts.drift, facts.now).is_some()
    }

    fn check(&mut self, facts: &Facts, _: &Readings) -> Vec<Fault> {
        Vec::from_iter(contested(&facts.drift, facts.now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_and_repeated_change_counts() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let found = [(2, 1), (3, 39), (3, 40)].map(|(times, now)| {
            let drift = Drift { step: String::new(), found: String::new(), times, last: at(0) };
            contested(&[drift], at(now)).is_some()
        });
        assert_eq!(found, [false, true, false]);
    }
}
