//! Turns the results of a director's probes through its own VIPs into faults.

use lvs_base::clock::BootInstant;
use lvs_model::{Degraded, Fitness, ServiceName, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Fewer unanswered probes in a row may be packet loss.
const MIN_SILENCES: u32 = 3;
/// The range of the fitness after a failure, as with the VIP probes of other groups.
const FITNESS: (Fitness, Fitness) = (Fitness(100), Fitness(300));

/// The result of one probe.
#[derive(Clone, Debug)]
pub struct ProbeResult {
    pub address: SocketAddr,
    pub is_answered: bool,
    /// Another director gets answers, so this one should too.
    pub is_expected: bool,
    /// The time that health checks need to take a crashed server out.
    pub isolation_time: Duration,
}

/// The state of the forwarding, by group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ForwardingReport {
    pub faults: BTreeMap<VipName, Degraded>,
    /// The groups whose probes are all answered.
    pub passing: BTreeSet<VipName>,
}

#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// Silence means nothing before an answer, since some networks drop replies to a director.
    has_passed: bool,
    /// The time of the first unanswered probe in a row, and their number.
    silent: Option<(BootInstant, u32)>,
    is_confirmed: bool,
}

/// The recent results of each service, with its group.
#[derive(Debug, Default)]
pub struct Forwarding(BTreeMap<ServiceName, (VipName, BTreeMap<SocketAddr, History>)>);

impl Forwarding {
    /// Records one probe of each of the service's addresses.
    pub fn record(
        &mut self,
        (service, vip): (&ServiceName, &VipName),
        results: &[ProbeResult],
        now: BootInstant,
    ) {
        let before = self.0.remove(service).map(|(_, histories)| histories).unwrap_or_default();
        let next = |result: &ProbeResult| {
            let History { has_passed, silent, .. } =
                before.get(&result.address).copied().unwrap_or_default();
            if result.is_answered {
                return History { has_passed: true, ..History::default() };
            }
            let (since, count) = silent.map_or((now, 1), |(since, count)| (since, count + 1));
            let has_lasted = count >= MIN_SILENCES && now >= since + result.isolation_time;
            let is_confirmed = has_lasted && (has_passed || result.is_expected);
            History { has_passed, silent: Some((since, count)), is_confirmed }
        };
        let histories = results.iter().map(|result| (result.address, next(result))).collect();
        self.0.insert(service.clone(), (vip.clone(), histories));
    }

    pub fn retain(&mut self, is_probed: impl Fn(&ServiceName) -> bool) {
        self.0.retain(|service, _| is_probed(service));
    }

    /// The services that have passed before, and whose last probe was not answered.
    pub fn suspects(&self) -> impl Iterator<Item = &ServiceName> {
        let is_suspect = |history: &History| history.has_passed && history.silent.is_some();
        let suspects = self.0.iter().filter(move |(_, (_, all))| all.values().any(is_suspect));
        suspects.map(|(service, _)| service)
    }

    pub fn report(&self) -> ForwardingReport {
        let mut groups = BTreeMap::<&VipName, Vec<(&ServiceName, &History)>>::new();
        for (service, (vip, histories)) in &self.0 {
            for history in histories.values() {
                groups.entry(vip).or_default().push((service, history));
            }
        }
        let mut report = ForwardingReport::default();
        for (vip, all) in groups {
            let answered = all.iter().filter(|(_, history)| history.silent.is_none()).count();
            if answered == all.len() {
                report.passing.insert(vip.clone());
            } else if let Some((service, _)) = all.iter().find(|(_, history)| history.is_confirmed)
            {
                let fitness = Fitness::share(answered, all.len()).clamp(FITNESS.0, FITNESS.1);
                let reason = format!("service {service} fails through this director");
                report.faults.insert(vip.clone(), Degraded { fitness, reason });
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::name;

    /// Probes once a second: `+` is answered. Returns `!` for each second with a fault.
    fn faults(answers: &str, is_expected: bool) -> String {
        let mut forwarding = Forwarding::default();
        let step = |(second, answer): (u64, char)| {
            let result = ProbeResult {
                address: "198.51.100.1:80".parse().unwrap(),
                is_answered: answer == '+',
                is_expected,
                isolation_time: Duration::from_millis(2500),
            };
            let now = BootInstant::from_boot(Duration::from_secs(second));
            forwarding.record((&name("http"), &name("web")), &[result], now);
            let report = forwarding.report();
            assert_eq!(report.passing.is_empty(), answer != '+');
            if report.faults.is_empty() { '.' } else { '!' }
        };
        (0..).zip(answers.chars()).map(step).collect()
    }

    #[test]
    fn silence_counts_once_a_crashed_server_would_be_out() {
        assert_eq!(faults("+---+-----+", false), "........!!.");
    }

    #[test]
    fn probe_that_never_passed_counts_only_if_it_passes_elsewhere() {
        assert_eq!(faults("-----", false), ".....");
        assert_eq!(faults("-----", true), "...!!");
    }
}
