//! Decides from successive rounds of probes whether a change has broken a service. Pure.

use lvs_api::{ProbeResult, RemovalKind, ServiceProbe, ServiceProbes, TrafficEffect};
use lvs_model::ServiceName;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest wait for health checks to notice a fault.
const MAX_SETTLING: Duration = Duration::from_secs(60);
/// The further wait for a director to take a VIP, or for the first health check results.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Undecided,
    Works,
    /// The broken services, each with the symptom.
    Broken(BTreeMap<ServiceName, String>),
}

pub(super) struct Judge {
    /// The services that worked before the change.
    before: BTreeMap<ServiceName, ServiceProbe>,
    /// Those of them that have left an address or port, although that was not intended.
    gone: BTreeMap<ServiceName, String>,
    /// The services that failed in the previous round. One failure may be a failover.
    suspects: BTreeSet<ServiceName>,
}

impl Judge {
    /// With `prune`, services may leave their addresses and ports.
    pub(super) fn new(before: ServiceProbes, effect: &TrafficEffect, prune: bool) -> Self {
        let mut before = before.services;
        before.retain(|_, probe| works(probe));
        // A probe follows a service to its new port, but clients do not.
        let left = effect.removed.iter().filter(|one| one.kind == RemovalKind::Service && !prune);
        let left: BTreeSet<&str> = left.map(|one| &*one.name).collect();
        let why = "it is gone from its former address and port; pass --prune if that is intended";
        let gone = before.keys().filter(|name| left.contains(name.as_str()));
        let gone = gone.map(|name| (name.clone(), why.to_owned())).collect();
        Self { before, gone, suspects: BTreeSet::new() }
    }

    /// `elapsed` is the time from the change to the start of this round.
    pub(super) fn round(&mut self, after: &ServiceProbes, elapsed: Duration) -> Verdict {
        if !self.gone.is_empty() {
            return Verdict::Broken(self.gone.clone());
        }
        let settling = Duration::from_millis(after.settle_ms).min(MAX_SETTLING);
        let by_address: BTreeMap<&str, &ServiceProbe> =
            after.services.values().map(|probe| (&*probe.listens, probe)).collect();
        let (mut failed, mut is_pending) = (BTreeMap::new(), false);
        let is_late = elapsed >= settling + PATIENCE;
        for (name, before) in &self.before {
            let renamed = || by_address.get(&*before.listens).copied();
            match after.services.get(name).or_else(renamed) {
                None => {}
                Some(now) if works(now) => {}
                Some(now) if now.result == ProbeResult::Pending && !is_late => is_pending = true,
                Some(now) => drop(failed.insert(name.clone(), now.why.clone())),
            }
        }
        let suspects = std::mem::replace(&mut self.suspects, failed.keys().cloned().collect());
        if !suspects.is_disjoint(&self.suspects) || (is_late && !failed.is_empty()) {
            Verdict::Broken(failed)
        } else if failed.is_empty() && !is_pending && elapsed >= settling {
            Verdict::Works
        } else {
            Verdict::Undecided
        }
    }
}

fn works(probe: &ServiceProbe) -> bool {
    matches!(probe.result, ProbeResult::Passed | ProbeResult::Unprobed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProbeResult::{Failed, Passed, Pending};
    use lvs_model::state::fixture::name;

    fn probes(service: &str, result: ProbeResult) -> ServiceProbes {
        let probe = ServiceProbe { listens: "tcp port 80".to_owned(), result, why: String::new() };
        ServiceProbes { revision: 2, settle_ms: 2000, services: [(name(service), probe)].into() }
    }

    /// One letter for the verdict of each round, with rounds one second apart.
    fn verdicts(mut judge: Judge, rounds: &[ServiceProbes]) -> String {
        let letter = |(second, after)| match judge.round(after, Duration::from_secs(second)) {
            Verdict::Undecided => '.',
            Verdict::Works => 'W',
            Verdict::Broken(_) => 'B',
        };
        (0..).zip(rounds).map(letter).collect()
    }

    fn of_http(before: ProbeResult, rounds: &[ProbeResult]) -> String {
        let rounds: Vec<_> = rounds.iter().map(|result| probes("http", *result)).collect();
        verdicts(Judge::new(probes("http", before), &TrafficEffect::default(), false), &rounds)
    }

    #[test]
    fn success_waits_for_the_health_checks() {
        assert_eq!(of_http(Passed, &[Passed, Passed, Passed]), "..W");
        assert_eq!(of_http(Passed, &[Passed, Passed, Failed, Failed]), "...B");
    }

    #[test]
    fn single_failure_and_earlier_failure_do_not_count() {
        assert_eq!(of_http(Passed, &[Failed, Passed, Passed]), "..W");
        assert_eq!(of_http(Failed, &[Failed, Failed, Failed]), "..W");
    }

    #[test]
    fn service_that_stays_pending_fails() {
        assert_eq!(of_http(Passed, &[Pending; 13]), "............B");
    }

    #[test]
    fn leaving_a_port_needs_prune() {
        let removal = lvs_api::Removal {
            kind: RemovalKind::Service,
            name: "http".to_owned(),
            open_connections: None,
            has_traffic: true,
            drain_s: None,
        };
        let effect = TrafficEffect { removed: vec![removal], connections_ended: None };
        let judge = |prune| Judge::new(probes("http", Passed), &effect, prune);
        assert_eq!(verdicts(judge(false), &[probes("http", Passed)]), "B");
        assert_eq!(verdicts(judge(true), &[ServiceProbes::default()]), "W");
    }

    #[test]
    fn renamed_service_is_still_verified() {
        let judge = Judge::new(probes("http", Passed), &TrafficEffect::default(), false);
        assert_eq!(verdicts(judge, &[probes("www", Failed), probes("www", Failed)]), ".B");
    }
}
