//! Uses IPVS's own data to find services whose clients start connections that never complete.
//!
//! The counters are cheap, and show when new connections consist of a few small packets. Only then
//! is a sample of the connection table read. A service stalls if several stuck handshakes are newer
//! than the last packet of any completed connection. So neither a SYN flood beside real traffic nor
//! one dead server among others counts.
//!
//! A single server can also pass its checks and yet not reach the clients, as with a wrong route.
//! The counters hide that, so a service in use is sampled at longer intervals too.
//!
//! Packets that never reach IPVS leave no entry. `lost_clients` finds them by the same samples.

mod lost_clients;
mod services;

use self::{lost_clients::LostClients, services::ServicesByAddress};
use super::monitor::{Fact, Facts, Monitor, Reading, Readings};
use crate::clients::{ConnectionSample, Members};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_dataplane::kernel::{Counters, ServiceKey, Timeouts};
use lvs_model::{
    Code, Fault, Protocol, ServerName, Service, ServiceName, Subject, VipName,
    state::{ClusterState, Target, Verdict, join_abbreviated},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// Linux sends a SYN up to 11 times.
const MAX_SYNS: u64 = 12;
/// A SYN with options over IPv6 has up to 84 bytes.
const SYN_BYTES: u64 = 84;
/// This many stuck handshakes make a stall.
const STUCK: usize = 5;
/// Entries that have been idle for longer, in seconds, are ignored.
const WINDOW_S: u32 = 30;
/// A stall ends when no handshake has got stuck for this many seconds.
const RECENT_S: u32 = 10;
/// A single server stalls only after this many seconds, in which checks would have found it dead.
const SERVER_STALL_S: u32 = 5;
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

impl Stall {
    fn service(&self) -> &ServiceName {
        let (Self::Service(service) | Self::Servers { service, .. }) = self;
        service
    }
}

impl From<Stall> for Fault {
    fn from(stall: Stall) -> Self {
        let subject = Subject::Service(stall.service().clone());
        match stall {
            Stall::Service(service) => Self::critical(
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
    /// The previous check was suspicious, or found a stall. Handshakes that began then count as
    /// stuck only now.
    needs_sample: bool,
    /// The checks since the last sample that saw new connections.
    unsampled: u32,
    history: StallHistory,
    lost: LostClients,
}

/// The ends of recent stalls. Their handshakes can stay in the table for longer than the
/// connections that showed the repair, and must not count again.
#[derive(Default)]
struct StallHistory {
    stalled: BTreeSet<ServiceName>,
    ended_at: BTreeMap<ServiceName, BootInstant>,
}

impl StallHistory {
    fn record(&mut self, found: &[Stall], now: BootInstant) {
        let stalled = found.iter().map(Stall::service).cloned().collect();
        for service in self.stalled.difference(&stalled) {
            self.ended_at.insert(service.clone(), now);
        }
        self.ended_at.retain(|_, end| (now - *end).as_secs() <= u64::from(WINDOW_S));
        self.stalled = stalled;
    }

    /// Whether a handshake that has been idle for `idle_s` belongs to a stall that has ended.
    fn is_past(&self, service: &ServiceName, idle_s: u32, now: BootInstant) -> bool {
        self.ended_at.get(service).is_some_and(|end| u64::from(idle_s) >= (now - *end).as_secs())
    }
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

    /// Of the services that have any.
    fn new_connections(&self, readings: &Readings) -> BTreeMap<ServiceKey, u64> {
        let mut counts = BTreeMap::new();
        for now in readings.counters.iter() {
            let before = self.counters.get(&now.key).map_or(0, |before| before.connections);
            if now.counters.connections > before {
                counts.insert(now.key, now.counters.connections - before);
            }
        }
        counts
    }
}

impl Monitor for Stalls {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View];

    fn applies(facts: &Facts) -> bool {
        facts.active_services().next().is_some()
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let mut readings = vec![Reading::Counters];
        readings.extend(self.lost.needs(facts, so_far));
        if self.needs_sample || self.any(so_far, may_stall) {
            readings.push(Reading::Connections);
        }
        readings
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let found = readings.connections.as_ref().map_or_else(Vec::new, |(sample, timeouts)| {
            let active = facts.active_services().map(|service| service.vip.clone()).collect();
            let is_past =
                |service: &ServiceName, idle_s| self.history.is_past(service, idle_s, facts.now);
            stalls(&facts.state, &facts.view, &active, *timeouts, sample, is_past)
        });
        self.history.record(&found, facts.now);
        let is_used = self.any(readings, |before, now| now.connections > before.connections);
        self.unsampled =
            if readings.connections.is_some() { 0 } else { self.unsampled + u32::from(is_used) };
        self.needs_sample = self.any(readings, may_stall)
            || !found.is_empty()
            || self.unsampled >= CHECKS_PER_SAMPLE;
        let lost = self.lost.check(facts, readings, &self.new_connections(readings));
        self.counters = readings.counters.iter().map(|it| (it.key, it.counters)).collect();
        found.into_iter().map(Fault::from).chain(lost).collect()
    }
}

/// The idle times, in seconds, of the connections to one service or server.
#[derive(Default)]
struct IdleTimes {
    stuck: Vec<u32>,
    completed: Vec<u32>,
}

impl IdleTimes {
    fn add(&mut self, is_completed: bool, idle: u32) {
        match idle {
            0..=WINDOW_S if is_completed => self.completed.push(idle),
            // A handshake that is under way has been idle for less than a second.
            1..=WINDOW_S => self.stuck.push(idle),
            _ => {}
        }
    }

    /// The seconds between the first and the last handshake of a stall, if there is one.
    fn stall_s(&self) -> Option<u32> {
        let completed = self.completed.iter().min();
        let stuck =
            || self.stuck.iter().filter(|idle| completed.is_none_or(|newest| *idle < newest));
        let newest = stuck().min()?;
        let oldest = stuck().max()?;
        (stuck().count() >= STUCK && *newest <= RECENT_S).then(|| oldest - newest)
    }
}

#[derive(Default)]
struct ServiceTimes {
    all: IdleTimes,
    /// Without the handshakes of addresses that have closed no connection, as in a SYN flood.
    known: IdleTimes,
    by_server: BTreeMap<IpAddr, IdleTimes>,
}

impl ServiceTimes {
    fn stall(&self, state: &ClusterState, service: &Service) -> Option<Stall> {
        let witnesses = if self.all.completed.is_empty() { &self.all } else { &self.known };
        if witnesses.stall_s().is_some() {
            return Some(Stall::Service(service.name.clone()));
        }
        // A SYN flood leaves stuck handshakes on all servers alike.
        let serves = |of: &IdleTimes| of.completed.len() >= of.stuck.len() + STUCK;
        if !self.by_server.values().any(serves) {
            return None;
        }
        let is_down = |server: &ServerName| {
            let target = Target { service: service.name.clone(), server: server.clone() };
            matches!(state.verdicts.get(&target), Some((Verdict::Down, _)))
        };
        let stalled = service.servers.values().filter(|server| {
            let seconds = self.by_server.get(&server.address).and_then(IdleTimes::stall_s);
            seconds >= Some(SERVER_STALL_S) && !is_down(&server.name)
        });
        let servers: Vec<ServerName> = stalled.map(|server| server.name.clone()).collect();
        (!servers.is_empty()).then(|| Stall::Servers { service: service.name.clone(), servers })
    }
}

/// The stalls in a sample of the connection table, among the services of the `active` VIP groups.
fn stalls(
    state: &ClusterState,
    view: &ClusterView,
    active: &BTreeSet<VipName>,
    timeouts: Timeouts,
    sample: &ConnectionSample,
    is_past: impl Fn(&ServiceName, u32) -> bool,
) -> Vec<Stall> {
    let services = ServicesByAddress::new(state, active);
    let members = Members::collect(state, view);
    // With NAT, a server's reply to a repeated SYN can make an entry look established.
    let closed = sample.entries.iter().filter(|entry| entry.is_closing());
    let served: BTreeSet<IpAddr> = closed.map(|entry| entry.opening.client.ip()).collect();
    let mut by_service = BTreeMap::<&ServiceName, ServiceTimes>::new();
    for entry in sample.entries.iter().filter(|entry| members.is_client(entry.opening.client)) {
        let (Some(service), Some(idle)) =
            (services.at(entry.opening.service), entry.idle_s(timeouts))
        else {
            continue;
        };
        // With BGP, other directors serve their own clients. Otherwise this one has taken them over.
        if entry.is_synced && state.rules.mode_of(&service.vip).uses_bgp() {
            continue;
        }
        if entry.is_half_open() && is_past(&service.name, idle) {
            continue;
        }
        let times = by_service.entry(&service.name).or_default();
        times.all.add(entry.is_completed(), idle);
        if served.contains(&entry.opening.client.ip()) {
            times.known.add(entry.is_completed(), idle);
        }
        times.by_server.entry(entry.server.ip()).or_default().add(entry.is_completed(), idle);
    }
    by_service
        .into_iter()
        .filter_map(|(service, times)| times.stall(state, &state.rules.services[service]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{START, agent_config, healthy, node};
    use lvs_cluster::gossip::NodeView;
    use lvs_dataplane::kernel::Connection;
    use lvs_model::{
        GroupMode, NodeNetwork,
        bgp::{Announcement, Evidence, Route},
        state::fixture::{cluster, host, name},
    };
    use std::net::SocketAddr;

    const TIMEOUTS: Timeouts = Timeouts { tcp: 900, tcp_fin: 120, udp: 300 };

    fn facts(state: ClusterState, view: ClusterView) -> Facts {
        Facts {
            now: START,
            config: agent_config().into(),
            state: state.into(),
            view: view.into(),
            host: Default::default(),
            drift: Vec::new(),
            tracks: Default::default(),
        }
    }

    fn entry(state: &str, expires_s: u32) -> Connection {
        Connection {
            protocol: "TCP".to_owned(),
            expires_s,
            state: state.to_owned(),
            ends: [(host(200), 4000).into(), (host(100), 80).into(), (host(21), 80).into()],
            engine: None,
        }
    }

    /// The number of stalls with five handshakes stuck for `idle` seconds, and one other entry.
    fn found(idle: u32, other: Option<(bool, &str, u32)>) -> usize {
        let state = cluster();
        let service = &state.rules.services[&name("http")];
        let vip =
            SocketAddr::new(state.rules.addresses_of(service).into_iter().next().unwrap(), 80);
        let second_address: IpAddr = "2001:db8::12".parse().unwrap();
        let network =
            Some(NodeNetwork { addresses: [second_address].into(), ..NodeNetwork::default() });
        let view = ClusterView {
            nodes: [(name("d2"), NodeView { network, ..NodeView::default() })].into(),
        };
        let entry = |(is_member, tcp_state, expires_s): (bool, &str, u32)| {
            let client = if is_member {
                SocketAddr::new(second_address, 4000)
            } else {
                "203.0.113.9:4000".parse().unwrap()
            };
            Connection {
                protocol: "TCP".to_owned(),
                expires_s,
                state: tcp_state.to_owned(),
                ends: [client, vip, vip],
                engine: None,
            }
        };
        let sample = [(false, "SYN_RECV", 59 - idle); STUCK].into_iter().chain(other).map(entry);
        let sample = ConnectionSample::new(sample.map(|connection| (connection, false)));
        stalls(&state, &view, &[service.vip.clone()].into(), TIMEOUTS, &sample, |_, _| false).len()
    }

    #[test]
    fn stuck_handshakes_stall_while_they_are_recent() {
        assert_eq!([0, 1, RECENT_S, RECENT_S + 1].map(|idle| found(idle, None)), [0, 1, 1, 0]);
    }

    #[test]
    fn only_newer_client_connection_ends_a_stall() {
        assert_eq!(found(3, Some((false, "FIN_WAIT", 118))), 0);
        assert_eq!(found(3, Some((false, "ESTABLISHED", 899))), 0);
        assert_eq!(found(3, Some((false, "FIN_WAIT", 110))), 1, "it is older");
        assert_eq!(found(3, Some((true, "FIN_WAIT", 119))), 1, "it is a probe");
        assert_eq!(found(3, Some((false, "NONE", 300))), 1, "it is a template");
    }

    #[test]
    fn strangers_stall_only_a_service_without_recent_clients() {
        for (idle, expected) in [(5, 0), (WINDOW_S + 1, 1)] {
            let (state, view) = healthy();
            let mut served = entry("FIN_WAIT", 119 - idle);
            served.ends[0].set_ip(host(201));
            let mut entries = vec![(entry("SYN_RECV", 58), false); STUCK];
            entries.extend([(served, false), (entry("ESTABLISHED", 800), false)]);
            let connections = Some((ConnectionSample::new(entries), TIMEOUTS));
            let readings = Readings { connections, ..Readings::default() };
            assert_eq!(Stalls::default().check(&facts(state, view), &readings).len(), expected);
        }
    }

    #[test]
    fn only_new_handshakes_bring_an_ended_stall_back() {
        let (state, view) = healthy();
        let mut facts = facts(state, view);
        let mut monitor = Stalls::default();
        let mut check = |idle: u32, other: Connection| {
            facts.now = facts.now + Duration::from_secs(2);
            let mut entries = vec![(entry("SYN_RECV", 59 - idle), false); STUCK];
            entries.push((other, false));
            let connections = Some((ConnectionSample::new(entries), TIMEOUTS));
            monitor.check(&facts, &Readings { connections, ..Readings::default() }).len()
        };
        assert_eq!(check(1, entry("SYN_RECV", 59)), 1);
        assert_eq!(check(3, entry("ESTABLISHED", 899)), 0);
        assert_eq!(check(5, entry("CLOSE", 8)), 0);
        assert_eq!(check(1, entry("CLOSE", 6)), 1);
    }

    #[test]
    fn director_that_announces_a_group_watches_its_own_clients() {
        let (mut state, mut view) = healthy();
        state.rules.vips.get_mut(&name("front")).unwrap().mode = GroupMode::Anycast;
        let announcement = Announcement {
            route: Route::Announced,
            has_session: true,
            evidence: Evidence::Received,
            ..Announcement::default()
        };
        node(&mut view, "d1").holding.clear();
        node(&mut view, "d1").announcements.insert(name("front"), announcement);
        let facts = facts(state, view);
        assert!(Stalls::applies(&facts));
        let stalls_beside = |is_synced| {
            let mut entries = vec![(entry("SYN_RECV", 56), false); STUCK];
            entries.push((entry("ESTABLISHED", 899), is_synced));
            let connections = Some((ConnectionSample::new(entries), TIMEOUTS));
            Stalls::default().check(&facts, &Readings { connections, ..Readings::default() }).len()
        };
        assert_eq!([false, true].map(stalls_beside), [0, 1]);
    }

    #[test]
    fn one_server_stalls_beside_one_that_serves() {
        let state = cluster();
        let found = |stuck_on: &[u8], seconds: u32| {
            let entry = |server, state: &str, expires_s| {
                let ends = [200, 100, server].map(|number| (host(number), 80).into());
                let protocol = "TCP".to_owned();
                let state = state.to_owned();
                (Connection { protocol, expires_s, state, ends, engine: None }, false)
            };
            let mut entries = vec![entry(21, "ESTABLISHED", 899); STUCK];
            for server in stuck_on {
                entries.extend((0..=seconds).map(|idle| entry(*server, "SYN_RECV", 58 - idle)));
            }
            let view = ClusterView::default();
            let active = [name("front")].into();
            stalls(&state, &view, &active, TIMEOUTS, &ConnectionSample::new(entries), |_, _| false)
        };
        let stall = Stall::Servers { service: name("http"), servers: vec![name("r2")] };
        assert_eq!(found(&[22], SERVER_STALL_S), [stall]);
        assert_eq!(found(&[22], SERVER_STALL_S - 1), []);
        assert_eq!(found(&[21, 22], SERVER_STALL_S), [], "it is a flood");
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
