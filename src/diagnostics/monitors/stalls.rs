//! Warns of services whose clients start connections that never complete.
//!
//! IPVS's counters are cheap, and show when new connections consist of a few small packets. Only then
//! is the connection table sampled at every check. A single server can also pass its checks and yet
//! not reach the clients, as with a wrong route. The counters hide that, so a service in use is
//! sampled at longer intervals too.

mod services;

use self::services::ServicesByAddress;
use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use lvs_host::{ClientWatch, ConnectionEntry, ConnectionSample, Members, TableHistory};
use lvs_kernel::{Counters, ServiceKey};
use lvs_model::{
    Code, Fault, Protocol, ServerName, Service, ServiceName, Subject,
    state::{ClusterState, Target, Verdict, join_abbreviated},
};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Linux sends a SYN up to 11 times.
const MAX_SYNS: u64 = 12;
/// A SYN with options over IPv6 has up to 84 bytes.
const SYN_BYTES: u64 = 84;
/// A single server stalls only after this time, in which checks would have found it dead.
const SERVER_STALL: Duration = Duration::from_secs(3);
/// A sample is due after this many checks that saw new connections.
const CHECKS_PER_SAMPLE: u32 = 4;

/// Whether the connections between two readings of a service's counters could be SYNs alone.
fn may_stall(before: &Counters, now: &Counters) -> bool {
    let connections = now.connections.saturating_sub(before.connections);
    let packets = now.in_packets.saturating_sub(before.in_packets);
    let bytes = now.in_bytes.saturating_sub(before.in_bytes);
    connections > 0 && packets <= connections * MAX_SYNS && bytes <= packets * SYN_BYTES
}

/// Connections that do not complete.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Stall {
    Service(ServiceName),
    Servers { service: ServiceName, servers: Vec<ServerName> },
}

impl From<Stall> for Fault {
    fn from(stall: Stall) -> Self {
        let (Stall::Service(service) | Stall::Servers { service, .. }) = &stall;
        let subject = Subject::Service(service.clone());
        match stall {
            Stall::Service(service) => Self::warning(
                Code::ConnectionsStall,
                subject,
                format!("clients of service {service} start connections that never complete"),
                "run `lvs-agent verify`, and check the firewalls and the route from the servers \
                 back to the clients, which may be containers on this director",
            ),
            Stall::Servers { service, servers } => Self::warning(
                Code::ConnectionsStall,
                subject,
                format!(
                    "service {service} fails for some clients: their connections to {} never \
                     complete",
                    join_abbreviated(&servers)
                ),
                "`drain` them, and check their firewalls and `ip route get CLIENT`: a container \
                 network may overlap that of the clients",
            ),
        }
    }
}

#[derive(Default)]
pub(super) struct Stalls {
    counters: BTreeMap<ServiceKey, Counters>,
    /// The previous check was suspicious, or found a stall.
    needs_sample: bool,
    /// The checks that must see new connections before the next routine sample.
    checks_left: u32,
    history: TableHistory,
    watches: BTreeMap<ServiceName, ClientWatch>,
}

impl Stalls {
    /// Whether `test` holds for the previous and present counters of any service with handshakes.
    fn any(&self, readings: &Readings, test: fn(&Counters, &Counters) -> bool) -> bool {
        let has_handshakes = |key: &ServiceKey| match key {
            ServiceKey::Address { protocol, .. } => *protocol == Protocol::Tcp,
            ServiceKey::Mark { .. } => true,
        };
        readings.counters.iter().filter(|now| has_handshakes(&now.key)).any(|now| {
            self.counters.get(&now.key).is_some_and(|before| test(before, &now.counters))
        })
    }

    /// The stalls in a new sample, among this director's active services.
    fn observe(&mut self, facts: &Facts, sample: ConnectionSample) -> Vec<Stall> {
        let sample = self.history.date(sample);
        let active = facts.active_services().map(|service| service.vip.clone()).collect();
        let services = ServicesByAddress::new(&facts.state, &active);
        let members = Members::collect(&facts.state, &facts.view);
        let mut by_service = BTreeMap::<&ServiceName, Vec<&ConnectionEntry>>::new();
        for entry in sample.clients(&members).filter(|entry| entry.protocol == Protocol::Tcp) {
            if let Some(service) = services.at(entry.service) {
                by_service.entry(&service.name).or_default().push(entry);
            }
        }
        let mut previous = std::mem::take(&mut self.watches);
        let mut found = Vec::new();
        for service in facts.active_services() {
            let entries = by_service.remove(&service.name).unwrap_or_default();
            let mut watch = previous.remove(&service.name).unwrap_or_default();
            watch.observe(&entries, sample.at);
            self.needs_sample |= watch.has_waiting_client(&entries);
            found.extend(stall(&facts.state, service, &watch, &entries));
            self.watches.insert(service.name.clone(), watch);
        }
        found
    }
}

impl Monitor for Stalls {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View];

    fn applies(facts: &Facts) -> bool {
        facts.active_services().next().is_some()
    }

    fn needs(&self, _: &Facts, so_far: &Readings) -> Vec<Reading> {
        let mut readings = vec![Reading::Counters];
        let is_due = self.checks_left == 0 && self.any(so_far, is_used);
        if is_due || self.needs_sample || self.any(so_far, may_stall) {
            readings.push(Reading::Connections);
        }
        readings
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        self.needs_sample = self.any(readings, may_stall);
        let mut found = Vec::new();
        if let Some(sample) = &readings.connections {
            found = self.observe(facts, sample.clone());
            self.checks_left = CHECKS_PER_SAMPLE;
        } else if self.any(readings, is_used) {
            self.checks_left = self.checks_left.saturating_sub(1);
        }
        self.needs_sample |= !found.is_empty();
        self.counters = readings.counters.iter().map(|it| (it.key, it.counters)).collect();
        found.into_iter().map(Fault::from).collect()
    }
}

const fn is_used(before: &Counters, now: &Counters) -> bool {
    now.connections > before.connections
}

fn stall(
    state: &ClusterState,
    service: &Service,
    watch: &ClientWatch,
    entries: &[&ConnectionEntry],
) -> Option<Stall> {
    if watch.fail_for(entries).is_some() {
        return Some(Stall::Service(service.name.clone()));
    }
    let mut by_server = BTreeMap::<IpAddr, Vec<&ConnectionEntry>>::new();
    for entry in entries {
        by_server.entry(entry.server.ip()).or_default().push(entry);
    }
    let mut servers = Vec::new();
    for server in service.servers.values() {
        let Some(entries) = by_server.get(&server.address) else { continue };
        let verdict = || state.verdicts.get(&Target::for_server(service, server));
        if watch.fail_for(entries) >= Some(SERVER_STALL)
            && !matches!(verdict(), Some((Verdict::Down, _)))
        {
            servers.push(server.name.clone());
        }
    }
    (!servers.is_empty()).then(|| Stall::Servers { service: service.name.clone(), servers })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_host::fixture::Table;
    use lvs_model::Severity;
    use lvs_probes::vip_probe::fixture::{START, agent_config, healthy};

    /// The warnings after these seconds, in the letters of [`Table::second`].
    fn warnings(seconds: &str) -> String {
        let (state, view) = healthy();
        let facts = Facts {
            now: START,
            config: agent_config().into(),
            state: state.into(),
            view: view.into(),
            host: Default::default(),
            drift: Vec::new(),
            tracks: Default::default(),
        };
        let mut table = Table::default();
        let mut monitor = Stalls::default();
        let mut faults = Vec::new();
        for letters in seconds.split(' ') {
            let connections = Some(table.second(letters));
            faults = monitor.check(&facts, &Readings { connections, ..Readings::default() });
        }
        assert!(faults.iter().all(|fault| fault.severity == Severity::Warning));
        faults.into_iter().map(|fault| fault.message).collect()
    }

    #[test]
    fn stall_warns_until_a_client_is_served_or_none_tries() {
        let stalled = " ab AB AB AB";
        assert!(warnings(stalled).starts_with("clients of service http start"));
        assert_ne!(warnings(&format!("{stalled} m")), "", "it is a probe");
        assert_eq!(warnings(&format!("{stalled} r")), "");
        assert_eq!(warnings(&format!("{stalled}{}", " ".repeat(10))), "");
    }

    #[test]
    fn banned_address_and_flood_are_no_stall() {
        assert_eq!(warnings(" ab BBB BBB BBB BBB BBB"), "");
        assert_eq!(warnings(" ab b2BB b2BB b2BB b2BB"), "", "one server bans it");
        assert_eq!(warnings(" a BCD EFG BCD EFG"), "");
    }

    #[test]
    fn one_server_stalls_beside_one_that_serves() {
        assert!(warnings(" a2AA a2AA a2AA a2AA").contains("connections to r2 never"));
        assert_eq!(warnings(" a2AA a2AA a2AA"), "");
    }

    #[test]
    fn counters_of_real_requests_need_no_sample() {
        let after = |connections, in_packets, in_bytes| {
            may_stall(
                &Counters::default(),
                &Counters { connections, in_packets, in_bytes, ..Counters::default() },
            )
        };
        assert!(after(10, 10, 600) && after(10, 70, 5600));
        assert!(!after(0, 0, 0) && !after(10, 60, 9000) && !after(10, 5000, 260_000));
    }
}
