//! Decides from successive rounds of probes whether a change has broken a service or server. Pure.

use lvs_api::{ProbeResult, RemovalKind, ServerProbe, ServiceProbe, ServiceProbes, TrafficEffect};
use lvs_model::{ServerName, ServiceName, state::join_abbreviated};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest wait for health checks to notice a fault.
pub(super) const MAX_SETTLING: Duration = Duration::from_secs(60);
/// The further wait for a director to take a VIP, or for the first health check results.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ChangeVerdict {
    Undecided,
    Works,
    /// The broken services, each with the symptom.
    Broken(BTreeMap<ServiceName, String>),
}

pub(super) struct Judge {
    /// The results from before the change.
    before: BTreeMap<ServiceName, ServiceProbe>,
    /// The working services that have left an address or port, although that was not intended.
    gone: BTreeMap<ServiceName, String>,
    /// The services that failed in the previous round. One failure may be a failover.
    suspects: BTreeSet<ServiceName>,
}

impl Judge {
    /// With `prune`, services may leave their addresses and ports.
    pub(super) fn new(before: ServiceProbes, effect: &TrafficEffect, prune: bool) -> Self {
        let before = before.services;
        // A probe follows a service to its new port, but clients do not.
        let left = effect.removed.iter().filter(|one| one.kind == RemovalKind::Service && !prune);
        let left: BTreeSet<&str> = left.map(|one| &*one.name).collect();
        let why = "it is gone from its former address and port; pass --prune if that is intended";
        let gone =
            before.iter().filter(|(name, was)| works(was.result) && left.contains(name.as_str()));
        let gone = gone.map(|(name, _)| (name.clone(), why.to_owned())).collect();
        Self { before, gone, suspects: BTreeSet::new() }
    }

    /// `elapsed` is the time from the change to the start of this round.
    pub(super) fn round(&mut self, after: &ServiceProbes, elapsed: Duration) -> ChangeVerdict {
        if !self.gone.is_empty() {
            return ChangeVerdict::Broken(self.gone.clone());
        }
        let settling = Duration::from_millis(after.settle_ms).min(MAX_SETTLING);
        let first_results = Duration::from_millis(after.check_timeout_ms).min(MAX_SETTLING);
        let is_late = elapsed >= settling.max(first_results) + PATIENCE;
        let mut failed = BTreeMap::new();
        let mut is_pending = false;
        let mut has_failed = |result| {
            let waits = result == ProbeResult::Pending && !is_late;
            is_pending |= waits;
            !works(result) && !waits
        };
        for (name, before, now) in self.paired(after) {
            if before.is_some_and(|before| works(before.result)) && has_failed(now.result) {
                failed.insert(name.clone(), now.why.clone());
                continue;
            }
            let broken = judged(before, now).filter(|(_, server)| has_failed(server.result));
            let broken: Vec<_> =
                broken.map(|(name, server)| format!("{name} ({})", server.why)).collect();
            if !broken.is_empty() {
                failed.insert(name.clone(), format!("servers fail: {}", join_abbreviated(&broken)));
            }
        }
        let suspects = std::mem::replace(&mut self.suspects, failed.keys().cloned().collect());
        if !suspects.is_disjoint(&self.suspects) || (is_late && !failed.is_empty()) {
            ChangeVerdict::Broken(failed)
        } else if failed.is_empty() && !is_pending && elapsed >= settling {
            ChangeVerdict::Works
        } else {
            ChangeVerdict::Undecided
        }
    }

    /// The changed servers on whose ports the verdict says nothing, as `SERVICE/SERVER`.
    pub(super) fn unverified(&self, after: &ServiceProbes) -> Vec<String> {
        let each = self.paired(after).flat_map(|(service, _, now)| {
            let open = now.servers.iter().filter(|(_, probe)| probe.result != ProbeResult::Passed);
            open.map(move |(server, probe)| format!("{service}/{server} ({})", probe.why))
        });
        each.collect()
    }

    /// Each service with its earlier result, unless it is new. Its address and port identify it
    /// across a rename.
    fn paired<'a>(
        &'a self,
        after: &'a ServiceProbes,
    ) -> impl Iterator<Item = (&'a ServiceName, Option<&'a ServiceProbe>, &'a ServiceProbe)> {
        let by_address: BTreeMap<&str, &ServiceProbe> =
            self.before.values().map(|probe| (&*probe.listens, probe)).collect();
        after.services.iter().map(move |(name, now)| {
            let renamed = || by_address.get(&*now.listens).copied();
            (name, self.before.get(name).or_else(renamed), now)
        })
    }
}

/// The servers whose failure would be the fault of the change.
fn judged<'a>(
    before: Option<&'a ServiceProbe>,
    now: &'a ServiceProbe,
) -> impl Iterator<Item = (&'a ServerName, &'a ServerProbe)> {
    let former = || before.into_iter().flat_map(|service| service.servers.values());
    // A rollback of a partial repair would bring the whole outage back.
    let was_broken = before.is_some_and(|was| !works(was.result) && !was.servers.is_empty());
    // If no server of a working service passed, a firewall probably rejects the director's tests.
    let is_blind = former().any(|was| was.fails_clients) && !former().any(|was| works(was.result));
    let by_address: BTreeMap<_, _> = former().map(|was| (was.address, was)).collect();
    now.servers.iter().filter(move |(name, server)| {
        let named = before.and_then(|service| service.servers.get(*name));
        let was = named.filter(|was| was.address.ip() == server.address.ip());
        let was = was.or_else(|| by_address.get(&server.address).copied());
        let is_no_worse = was
            .is_some_and(|was| !works(was.result) && (was.fails_clients || !server.fails_clients));
        !(was_broken || is_no_worse || (is_blind && server.fails_clients))
    })
}

fn works(result: ProbeResult) -> bool {
    matches!(result, ProbeResult::Passed | ProbeResult::Unprobed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProbeResult::{Failed, Passed, Pending};
    use lvs_model::state::fixture::name;

    fn probes(service: &str, result: ProbeResult) -> ServiceProbes {
        let listens = "tcp port 80".to_owned();
        let servers = BTreeMap::new();
        let probe = ServiceProbe { listens, result, why: String::new(), servers };
        let services = [(name(service), probe)].into();
        ServiceProbes { revision: 2, settle_ms: 2000, check_timeout_ms: 0, services }
    }

    /// A service that passes through its VIP, with one letter per server: `+` passes, `x` refuses
    /// its clients, `d` is down, `?` is pending.
    fn pool(servers: &str) -> ServiceProbes {
        let server = |(number, letter): (u8, char)| {
            let result = match letter {
                '+' => Passed,
                '?' => Pending,
                _ => Failed,
            };
            let address = ([192, 0, 2, number], 80).into();
            let fails_clients = letter == 'x';
            let probe = ServerProbe { address, result, fails_clients, why: String::new() };
            (name(&format!("r{number}")), probe)
        };
        let mut round = probes("http", Passed);
        let service = round.services.values_mut().next().unwrap();
        service.servers = (1..).zip(servers.chars()).map(server).collect();
        round
    }

    fn passes(before: ServiceProbes, after: &str) -> bool {
        let judge = Judge::new(before, &TrafficEffect::default(), false);
        !verdicts(judge, &vec![pool(after); 13]).contains('B')
    }

    #[test]
    fn server_fails_the_change_unless_it_failed_as_badly_before() {
        for (before, after, expected) in [
            ("+++", "+++", true),
            ("+++", "+xx", false),
            ("+++", "++d", false),
            ("+++", "++?", false),
            ("++", "++d", false),
            ("++d", "++d", true),
            ("++x", "++x", true),
            ("++d", "++x", false),
            ("xx", "xxx", true),
            ("xx", "xxd", false),
        ] {
            assert_eq!(passes(pool(before), after), expected, "{before} to {after}");
        }
    }

    #[test]
    fn new_service_is_judged_but_a_partial_repair_is_kept() {
        assert!(!passes(ServiceProbes::default(), "+xx"));
        let mut outage = pool("d");
        outage.services.values_mut().for_each(|service| service.result = Failed);
        assert!(passes(outage, "++d"));
    }

    #[test]
    fn slow_check_gets_its_timeout() {
        let judge = Judge::new(pool("+"), &TrafficEffect::default(), false);
        let slow = |servers| ServiceProbes { check_timeout_ms: 30_000, ..pool(servers) };
        let rounds = [vec![slow("?"); 30], vec![slow("+")]].concat();
        assert_eq!(verdicts(judge, &rounds), ".".repeat(30) + "W");
    }

    /// One letter for the verdict of each round, with rounds one second apart.
    fn verdicts(mut judge: Judge, rounds: &[ServiceProbes]) -> String {
        let letter = |(second, after)| match judge.round(after, Duration::from_secs(second)) {
            ChangeVerdict::Undecided => '.',
            ChangeVerdict::Works => 'W',
            ChangeVerdict::Broken(_) => 'B',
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
            changes_method: false,
            is_accepted: false,
            kind: RemovalKind::Service,
            name: "http".to_owned(),
            open_connections: None,
            has_traffic: true,
            drain_s: None,
            addresses: Vec::new(),
        };
        let effect = TrafficEffect { removed: vec![removal], ..TrafficEffect::default() };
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
