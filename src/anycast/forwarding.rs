//! Turns the results of a director's probes through its own VIPs into faults.

use lvs_base::clock::BootInstant;
use lvs_host::{ClientWatch, ConnectionSample, Members};
use lvs_model::{Clients, Fitness, Penalty, Protocol, ServiceName, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Fewer unanswered probes in a row may be packet loss.
const MIN_SILENCES: u32 = 3;
/// The range of the fitness after a failure, as with the VIP probes of other groups.
const FITNESS: (Fitness, Fitness) = (Fitness(100), Fitness(300));

/// The result of one probe.
#[derive(Clone, Debug)]
pub struct ForwardingResult {
    pub address: SocketAddr,
    pub protocol: Protocol,
    pub source: IpAddr,
    pub is_answered: bool,
    /// Another director gets answers, so this one should too.
    pub is_expected: bool,
    /// The time that health checks need to take a crashed server out.
    pub isolation_time: Duration,
}

/// What else one round of probes has found.
#[derive(Clone, Copy, Debug)]
pub struct ProbeRound<'a> {
    pub started: BootInstant,
    /// The agent's own port has answered a probe that came the same way.
    pub is_way_open: bool,
    /// The start of IPVS's table, if a probe was not answered.
    pub table: &'a ConnectionSample,
    pub members: &'a Members,
}

/// The state of the forwarding, by group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ForwardingReport {
    pub faults: BTreeMap<VipName, Penalty>,
    /// The groups whose probes are all answered.
    pub passing: BTreeSet<VipName>,
    /// The services whose probes are kept out, although their clients may not be.
    pub blocked: BTreeSet<ServiceName>,
}

/// Unanswered probes in a row.
#[derive(Clone, Debug)]
struct Silence {
    since: BootInstant,
    count: u32,
    clients: ClientWatch,
}

#[derive(Clone, Debug, Default)]
struct ProbeHistory {
    /// Silence means nothing before an answer, since some networks drop replies to a director.
    has_passed: bool,
    /// It has passed while the agent's own port did not answer, so that port tells nothing.
    has_own_way: bool,
    silence: Option<Silence>,
    /// A firewall keeps it out, but maybe not the clients.
    is_blocked: bool,
    is_confirmed: bool,
}

impl ProbeHistory {
    fn record(&mut self, result: &ForwardingResult, round: &ProbeRound<'_>) {
        if result.is_answered {
            let has_own_way = !round.is_way_open;
            *self = Self { has_passed: true, has_own_way, ..Self::default() };
            return;
        }
        let silence = self.silence.get_or_insert_with(|| Silence {
            since: round.started,
            count: 0,
            clients: ClientWatch::default(),
        });
        let mut entries = Vec::from_iter(round.table.clients(round.members));
        // The probe may use an address that gossip does not list.
        entries.retain(|entry| {
            (entry.service, entry.protocol) == (result.address, result.protocol)
                && entry.client.ip() != result.source
        });
        silence.clients.observe(&entries, round.table.at);
        silence.count += 1;
        let has_lasted =
            silence.count >= MIN_SILENCES && round.started >= silence.since + result.isolation_time;
        let is_shut_out = !round.is_way_open && !self.has_own_way;
        let is_excused = has_lasted && silence.clients.clients() == Clients::Served;
        self.is_blocked = is_shut_out || is_excused;
        self.is_confirmed =
            has_lasted && !self.is_blocked && (self.has_passed || result.is_expected);
    }
}

#[derive(Debug)]
struct ProbedAddress {
    vip: VipName,
    at: BootInstant,
    histories: BTreeMap<(Protocol, SocketAddr), ProbeHistory>,
}

/// The recent results of each service.
#[derive(Debug, Default)]
pub struct Forwarding(BTreeMap<ServiceName, ProbedAddress>);

impl Forwarding {
    /// Records one probe of each of the service's addresses.
    pub fn record(
        &mut self,
        (service, vip): (&ServiceName, &VipName),
        results: &[ForwardingResult],
        round: &ProbeRound<'_>,
    ) {
        let mut before = self.0.remove(service).map_or_default(|probed| probed.histories);
        let next = |result: &ForwardingResult| {
            let key = (result.protocol, result.address);
            let mut history = before.remove(&key).unwrap_or_default();
            history.record(result, round);
            (key, history)
        };
        let histories = results.iter().map(next).collect();
        self.0.insert(
            service.clone(),
            ProbedAddress { vip: vip.clone(), at: round.started, histories },
        );
    }

    pub fn retain(&mut self, is_probed: impl Fn(&ServiceName) -> bool) {
        self.0.retain(|service, _| is_probed(service));
    }

    /// Returns true if the service's last probe is at least `interval` old.
    pub fn is_due(&self, service: &ServiceName, interval: Duration, now: BootInstant) -> bool {
        self.0.get(service).is_none_or(|probed| now >= probed.at + interval)
    }

    /// The services that have passed before, and whose last probe was not answered.
    pub fn suspects(&self) -> impl Iterator<Item = &ServiceName> {
        let is_suspect = |history: &ProbeHistory| history.has_passed && history.silence.is_some();
        let suspects = self.0.iter().filter(move |(_, of)| of.histories.values().any(is_suspect));
        suspects.map(|(service, _)| service)
    }

    pub fn report(&self) -> ForwardingReport {
        let mut report = ForwardingReport::default();
        let mut groups = BTreeMap::<&VipName, Vec<(&ServiceName, &ProbeHistory)>>::new();
        for (service, ProbedAddress { vip, histories, .. }) in &self.0 {
            for history in histories.values() {
                groups.entry(vip).or_default().push((service, history));
                report.blocked.extend(history.is_blocked.then(|| service.clone()));
            }
        }
        for (vip, all) in groups {
            let answered = all.iter().filter(|(_, history)| history.silence.is_none()).count();
            if answered == all.len() {
                report.passing.insert(vip.clone());
            } else if let Some((service, _)) = all.iter().find(|(_, history)| history.is_confirmed)
            {
                let fitness = Fitness::share(answered, all.len()).clamp(FITNESS.0, FITNESS.1);
                let service = (*service).clone();
                report.faults.insert(vip.clone(), Penalty::ProbeFails { service, fitness });
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_host::fixture::Table;
    use lvs_model::state::fixture::{host, name};

    /// Probes once a second. `+` is answered and `-` is not. With `w` and `W` likewise, but the way
    /// is shut. With `c` a new client is served, and with `s` one only sends a SYN. Returns `!` for
    /// each second with a fault, and `b` if the probe is blocked.
    fn faults(answers: &str, is_expected: bool) -> String {
        let mut forwarding = Forwarding::default();
        let mut table = Table::default();
        let step = |(second, answer): (u16, char)| {
            let address = SocketAddr::new(host(100), 80);
            let result = ForwardingResult {
                address,
                protocol: Protocol::Tcp,
                source: host(11),
                is_answered: "+W".contains(answer),
                is_expected,
                isolation_time: Duration::from_millis(2500),
            };
            let letters = match answer {
                'c' => "a",
                's' => "A",
                _ => "",
            };
            let round = ProbeRound {
                started: BootInstant::from_boot(Duration::from_secs(second.into())),
                is_way_open: !"wW".contains(answer),
                table: &table.second(letters),
                members: &Members::default(),
            };
            forwarding.record((&name("http"), &name("web")), &[result], &round);
            match forwarding.report() {
                report if !report.faults.is_empty() => '!',
                report if !report.blocked.is_empty() => 'b',
                _ => '.',
            }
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

    #[test]
    fn firewall_that_shuts_the_probes_interface_is_no_fault() {
        assert_eq!(faults("+wwwww+", true), ".bbbbb.");
        assert_eq!(faults("Wwwwww+", true), "....!!.", "it had passed nevertheless");
    }

    #[test]
    fn served_clients_excuse_one_silence() {
        assert_eq!(faults("+-c---+-----", false), "....bb....!!");
        assert_eq!(faults("+csssss", false), "....!!!", "no new client gets through");
    }

    #[test]
    fn excused_probe_counts_again_once_clients_fail() {
        assert_eq!(faults("+-c---ssssss", false), "....bbbbbb!!");
        assert_eq!(faults("+-c---sssscssss", false), "....bbbbbbbbbbb");
        let without_clients = faults(&format!("+-c---ssssss{}", "-".repeat(605)), false);
        assert!(without_clients.ends_with("!!b"), "clients get another try");
    }

    #[test]
    fn service_is_due_after_its_interval() {
        let mut forwarding = Forwarding::default();
        let service = name("http");
        let at = |second| BootInstant::from_boot(Duration::from_secs(second));
        let round = ProbeRound {
            started: at(0),
            is_way_open: true,
            table: &ConnectionSample::default(),
            members: &Members::default(),
        };
        forwarding.record((&service, &name("web")), &[], &round);
        let is_due = |second| forwarding.is_due(&service, Duration::from_secs(5), at(second));
        assert_eq!([is_due(4), is_due(5)], [false, true]);
    }
}
