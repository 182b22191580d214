//! Turns the results of a director's probes through its own VIPs into faults.

use lvs_base::clock::BootInstant;
use lvs_diagnostics::{ConnectionSample, Members, Regulars};
use lvs_model::{Fitness, Penalty, Protocol, ServiceName, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Fewer unanswered probes in a row may be packet loss.
const MIN_SILENCES: u32 = 3;
/// The range of the fitness after a failure, as with the VIP probes of other groups.
const FITNESS: (Fitness, Fitness) = (Fitness(100), Fitness(300));
/// A probe that clients have refuted may have hit a rate limit. It slows down to this interval,
/// and its silence means nothing until it has had this many answers in a row, or clients fail too.
const DISTRUST: (Duration, u32) = (Duration::from_secs(10), 6);
/// The interval of such a probe while clients are unanswered, since each brings a sample of them.
const WHILE_CLIENTS_WAIT: Duration = Duration::from_secs(1);
/// Without its route a director has no clients, and its probe may be blocked for good. So clients
/// test the route again after this time.
const RETRY_WITH_CLIENTS: Duration = Duration::from_mins(10);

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
    /// The clients in the previous sample.
    clients: BTreeSet<SocketAddr>,
    /// A new client has been served meanwhile.
    is_refuted: bool,
    regulars: Regulars,
    /// The last sample with an unanswered client.
    unanswered_at: BootInstant,
}

impl Silence {
    fn new(since: BootInstant, clients: &SampledClients) -> Self {
        Self {
            since,
            count: 0,
            clients: clients.all.clone(),
            is_refuted: false,
            regulars: Regulars::default(),
            unanswered_at: since,
        }
    }

    fn record(&mut self, clients: SampledClients, now: BootInstant) {
        let completes = !clients.served.is_subset(&self.clients);
        clients.served.iter().for_each(|client| self.regulars.add(client.ip()));
        let new_attempts = clients.half_open.difference(&self.clients);
        let unanswered = new_attempts.filter(|client| self.regulars.contains(client.ip())).count();
        self.regulars.record(completes, unanswered, now);
        if unanswered > 0 {
            self.unanswered_at = now;
        } else if now >= self.unanswered_at + RETRY_WITH_CLIENTS {
            self.regulars.forget_past_failure(now);
        }
        self.is_refuted |= completes;
        self.count += 1;
        self.clients = clients.all;
    }
}

#[derive(Clone, Debug, Default)]
struct ProbeHistory {
    /// Silence means nothing before an answer, since some networks drop replies to a director.
    has_passed: bool,
    /// It has passed while the agent's own port did not answer, so that port tells nothing.
    has_own_way: bool,
    silence: Option<Silence>,
    /// The answers that it still needs to be trusted again.
    distrust: u32,
    is_shut_out: bool,
    is_confirmed: bool,
}

impl ProbeHistory {
    fn record(&mut self, result: &ForwardingResult, round: &ProbeRound<'_>) {
        if result.is_answered {
            let has_own_way = !round.is_way_open;
            let distrust = self.distrust.saturating_sub(1);
            *self = Self { has_passed: true, has_own_way, distrust, ..Self::default() };
            return;
        }
        let clients = SampledClients::new(result, round);
        let mut silence =
            self.silence.take().unwrap_or_else(|| Silence::new(round.started, &clients));
        silence.record(clients, round.started);
        let has_lasted =
            silence.count >= MIN_SILENCES && round.started >= silence.since + result.isolation_time;
        if has_lasted && silence.is_refuted || self.distrust > 0 {
            self.distrust = DISTRUST.1;
        }
        self.is_shut_out = !round.is_way_open && !self.has_own_way;
        self.silence = Some(silence);
        self.is_confirmed =
            has_lasted && !self.is_blocked() && (self.has_passed || result.is_expected);
    }

    fn has_waiting_clients(&self, now: BootInstant) -> bool {
        self.silence.as_ref().is_some_and(|silence| silence.regulars.waiting(now) > 0)
    }

    fn is_blocked(&self) -> bool {
        let clients_fail =
            self.silence.as_ref().is_some_and(|silence| silence.regulars.are_failing());
        self.is_shut_out || (self.distrust > 0 && !clients_fail)
    }
}

/// This director's own clients of the probed address, in one sample.
#[derive(Default)]
struct SampledClients {
    all: BTreeSet<SocketAddr>,
    served: BTreeSet<SocketAddr>,
    half_open: BTreeSet<SocketAddr>,
}

impl SampledClients {
    fn new(result: &ForwardingResult, round: &ProbeRound<'_>) -> Self {
        let mut clients = Self::default();
        for entry in round.table.entries.iter().filter(|entry| !entry.is_synced) {
            let opening = entry.opening;
            let client = opening.client;
            // The probe may use an address that gossip does not list.
            let is_client = round.members.is_client(client) && client.ip() != result.source;
            if !is_client
                || (opening.service, opening.protocol) != (result.address, result.protocol)
            {
                continue;
            }
            clients.all.insert(client);
            if entry.is_early && entry.is_completed() {
                clients.served.insert(client);
            } else if entry.is_early && entry.is_half_open() {
                clients.half_open.insert(client);
            }
        }
        clients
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
        self.0.get(service).is_none_or(|ProbedAddress { at, histories, .. }| {
            let distrusted = || histories.values().filter(|history| history.distrust > 0);
            let interval = if distrusted().any(|history| history.has_waiting_clients(now)) {
                WHILE_CLIENTS_WAIT
            } else if distrusted().next().is_some() {
                interval.max(DISTRUST.0)
            } else {
                interval
            };
            now >= *at + interval
        })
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
                report.blocked.extend(history.is_blocked().then(|| service.clone()));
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
    use lvs_dataplane::kernel::Connection;
    use lvs_model::state::fixture::{host, name};

    /// Probes once a second. `+` is answered and `-` is not. With `w` and `W` likewise, but the way
    /// is shut. With `c` a new client is served, and with `s` one only sends a SYN. Returns `!` for
    /// each second with a fault, and `b` if the probe is blocked.
    fn faults(answers: &str, is_expected: bool) -> String {
        let mut forwarding = Forwarding::default();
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
            let client = "cs".contains(answer).then(|| Connection {
                protocol: "TCP".to_owned(),
                expires_s: 60,
                state: if answer == 'c' { "ESTABLISHED" } else { "SYN_RECV" }.to_owned(),
                ends: [SocketAddr::new(host(10), 1000 + second), address, address],
                engine: None,
            });
            let round = ProbeRound {
                started: BootInstant::from_boot(Duration::from_secs(second.into())),
                is_way_open: !"wW".contains(answer),
                table: &ConnectionSample::new(client.map(|client| (client, false))),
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
    fn served_clients_refute_the_probe_until_it_passes_steadily() {
        assert_eq!(faults("+-c---+-++++++", false), "....bbbbbbbbb.");
        assert_eq!(faults("+csssss", false), "....!!!", "no new client gets through");
    }

    #[test]
    fn refuted_probe_counts_again_once_clients_fail() {
        assert_eq!(faults("+-c---ssssss", false), "....bbbbbb!!");
        assert_eq!(faults("+-c---sssscssss", false), "....bbbbbbbbbbb");
        let without_clients = faults(&format!("+-c---ssssss{}", "-".repeat(600)), false);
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
