//! Reports a port of a floating address that no longer accepts its clients, whatever the cause.
//!
//! A group without services has neither probes nor entries in IPVS, so the handshakes on the wire
//! are its only evidence.

use super::{
    monitor::{Fact, Facts, Monitor, Reading, Readings},
    used_ports::UsedPorts,
};
use crate::clients::{Attempt, Fate, Members};
use lvs_base::clock::BootInstant;
use lvs_health::path_probe::Opening;
use lvs_model::{Code, Fault, Subject, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Most of its clients on a public address are intruders, whom tools like fail2ban soon ban.
const SSH_PORT: u16 = 22;
/// A port is not watched for this long after it has accepted a client. Its handshakes would
/// otherwise crowd out those of quiet ports.
const REST: Duration = Duration::from_secs(6);

/// The ports on the groups that this director holds. Closing a port on purpose ends its listener.
/// Docker has one for each published port, although DNAT bypasses it.
fn listening_ports(facts: &Facts) -> BTreeMap<SocketAddr, &VipName> {
    let mut ports = BTreeMap::new();
    let groups = facts.state.rules.groups_without_services();
    for group in groups.filter(|group| facts.view.holds(&facts.config.node, &group.name)) {
        for vip in &group.addresses {
            for listener in facts.host.listeners.iter().filter(|at| at.port() != SSH_PORT) {
                // A socket on `::` may take IPv4 too.
                let takes_family = listener.is_ipv6() || vip.is_ipv4();
                if (listener.ip().is_unspecified() && takes_family) || listener.ip() == *vip {
                    ports.insert(SocketAddr::new(*vip, listener.port()), &group.name);
                }
            }
        }
    }
    ports
}

fn clients_lost(facts: &Facts, group: &VipName, address: SocketAddr) -> Fault {
    let me = &facts.config.node;
    Fault::warning(
        Code::ConnectionsStall,
        Subject::Vip(group.clone()),
        format!(
            "VIP {group} has lost its clients on {address}: their packets arrive at {me}, but no \
             connection is accepted"
        ),
        format!(
            "check the program on port {} of {me}, and its firewall, including iptables-legacy; \
             if a reload has wiped Docker's rules, restart Docker",
            address.port()
        ),
    )
}

#[derive(Default)]
pub(super) struct FloatingPorts {
    used: UsedPorts<VipName>,
    /// The last SYN-ACK of each port that has sent a client one.
    accepted_at: BTreeMap<SocketAddr, BootInstant>,
}

impl FloatingPorts {
    /// Until a port has accepted a client here, it expects those of the previous holder.
    fn inherit_clients(
        &mut self,
        facts: &Facts,
        ports: &BTreeMap<SocketAddr, &VipName>,
        members: &Members,
    ) {
        let networks = facts.view.nodes.values().flat_map(|node| &node.network);
        for (address, clients) in networks.flat_map(|network| &network.local_clients) {
            if let Some(group) = ports.get(address)
                && !self.accepted_at.contains_key(address)
            {
                for client in clients.iter().filter(|client| is_outside(members, **client)) {
                    self.used.add_client(*address, *client, group, facts.now);
                }
            }
        }
    }

    /// The ports that have sockets of clients, but no visible SYN-ACK. Either the sockets are older
    /// than this monitor, or IPsec hides the responses while it shows the SYNs.
    fn unconfirmed_ports(&self, facts: &Facts, members: &Members) -> Vec<SocketAddr> {
        let mut ports = Vec::new();
        for (address, clients) in facts.host.network.iter().flat_map(|own| &own.local_clients) {
            if !self.accepted_at.contains_key(address)
                && clients.iter().any(|client| is_outside(members, *client))
            {
                ports.push(*address);
            }
        }
        ports
    }
}

fn is_outside(members: &Members, address: IpAddr) -> bool {
    members.is_client(SocketAddr::new(address, 0))
}

impl Monitor for FloatingPorts {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View, Fact::Host];

    fn applies(facts: &Facts) -> bool {
        !listening_ports(facts).is_empty()
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let mut watched: BTreeSet<SocketAddr> = listening_ports(facts).into_keys().collect();
        watched.retain(|address| {
            self.accepted_at.get(address).is_none_or(|at| facts.now >= *at + REST)
        });
        let mut readings = vec![Reading::Handshakes(watched)];
        if !so_far.handshakes.failed.is_empty() {
            let members = Members::collect(&facts.state, &facts.view);
            let is_in_doubt = !self.unconfirmed_ports(facts, &members).is_empty();
            readings.extend(is_in_doubt.then_some(Reading::Ipsec));
        }
        readings
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let now = facts.now;
        let ports = listening_ports(facts);
        let members = Members::collect(&facts.state, &facts.view);
        // A check on this machine comes from the VIP itself, and bypasses most firewalls.
        let is_client = |opening: &&Opening| {
            members.is_client(opening.client) && opening.client.ip() != opening.service.ip()
        };
        self.used.keep_owned(|address| ports.get(&address).copied());
        self.accepted_at.retain(|address, _| ports.contains_key(address));
        self.inherit_clients(facts, &ports, &members);
        if readings.uses_ipsec {
            for address in self.unconfirmed_ports(facts, &members) {
                self.used.end_silence(address, now);
            }
        }
        for opening in readings.handshakes.accepted.iter().filter(is_client) {
            if let Some(group) = ports.get(&opening.service) {
                self.used.add_client(opening.service, opening.client.ip(), group, now);
                self.used.end_silence(opening.service, now);
                self.accepted_at.insert(opening.service, now);
            }
        }
        self.used.forget_old();
        // A SYN-ACK also goes to intruders, so a tie is more likely a ban than an outage.
        self.used.judge(|clients| clients / 2 + 1, now);
        let failed = readings.handshakes.failed.iter().filter(is_client);
        let lost = |&opening| Attempt { opening, after: now, fate: Fate::Unanswered(None) };
        let attempts: Vec<Attempt> = failed.map(lost).collect();
        self.used.add_attempts(&attempts, &BTreeSet::new(), now);
        let failing = self.used.failing(now).into_iter();
        failing.map(|(group, address)| clients_lost(facts, group, address)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        host::HostFacts,
        vip_probe::fixture::{START, agent_config, healthy, node},
    };
    use lvs_model::{NodeNetwork, Protocol, state::fixture::host};
    use std::sync::Arc;

    const CLIENT: u8 = 200;

    fn web() -> SocketAddr {
        (host(100), 80).into()
    }

    fn serving(clients: &[u8]) -> Option<NodeNetwork> {
        let local_clients = [(web(), clients.iter().copied().map(host).collect())].into();
        Some(NodeNetwork { local_clients, ..NodeNetwork::default() })
    }

    /// d1 holds a group without services, and listens on port 80.
    struct Holder {
        facts: Facts,
        monitor: FloatingPorts,
        uses_ipsec: bool,
    }

    impl Holder {
        fn after(previous_holder: Option<NodeNetwork>) -> Self {
            let (mut state, mut view) = healthy();
            state.rules.services.clear();
            node(&mut view, "d2").network = previous_holder;
            let listeners = [([0, 0, 0, 0], 80).into()].into();
            let facts = Facts {
                now: START,
                config: agent_config().into(),
                state: state.into(),
                view: view.into(),
                host: HostFacts { listeners, ..HostFacts::default() }.into(),
                drift: Vec::new(),
                tracks: Arc::default(),
            };
            Self { facts, monitor: FloatingPorts::default(), uses_ipsec: true }
        }

        /// Whether it warns after the client has tried for that long.
        fn warns_after(&mut self, seconds: u64, is_accepted: bool) -> bool {
            let client = (host(CLIENT), 4000).into();
            let opening = Opening { client, service: web(), protocol: Protocol::Tcp };
            let mut readings = Readings { uses_ipsec: self.uses_ipsec, ..Readings::default() };
            let seen = &mut readings.handshakes;
            if is_accepted { &mut seen.accepted } else { &mut seen.failed }.insert(opening);
            let mut faults = Vec::new();
            for _ in 0..seconds / 2 {
                self.facts.now = self.facts.now + Duration::from_secs(2);
                faults = self.monitor.check(&self.facts, &readings);
            }
            !faults.is_empty()
        }
    }

    #[test]
    fn new_holder_misses_only_clients_of_the_previous_one() {
        assert!(Holder::after(serving(&[CLIENT])).warns_after(30, false));
        assert!(!Holder::after(None).warns_after(30, false));
    }

    #[test]
    fn ban_of_half_the_clients_is_no_fault() {
        assert!(!Holder::after(serving(&[CLIENT, 201])).warns_after(30, false));
    }

    #[test]
    fn connections_of_members_hide_no_outage() {
        let mut previous = serving(&[CLIENT, 201]);
        previous.as_mut().unwrap().addresses.insert(host(201));
        let mut holder = Holder::after(previous);
        Arc::make_mut(&mut holder.facts.host).network = serving(&[201]);
        assert!(holder.warns_after(30, false));
    }

    #[test]
    fn sockets_excuse_a_port_whose_responses_are_hidden() {
        let mut holder = Holder::after(serving(&[CLIENT]));
        Arc::make_mut(&mut holder.facts.host).network = serving(&[CLIENT]);
        assert!(!holder.warns_after(30, false));
        holder.warns_after(2, true);
        assert!(holder.warns_after(30, false), "its responses were not hidden");
    }

    #[test]
    fn old_sockets_excuse_nothing_without_ipsec() {
        let mut holder = Holder { uses_ipsec: false, ..Holder::after(serving(&[CLIENT])) };
        Arc::make_mut(&mut holder.facts.host).network = serving(&[CLIENT]);
        assert!(holder.warns_after(30, false));
    }

    #[test]
    fn clients_of_a_dead_holder_expire() {
        let mut holder = Holder::after(serving(&[201, 202, 203, 204]));
        assert!(!holder.warns_after(620, true));
        assert!(holder.warns_after(30, false));
    }

    #[test]
    fn port_rests_after_it_has_accepted_a_client() {
        let mut holder = Holder::after(None);
        holder.warns_after(2, true);
        for watched in [BTreeSet::new(), [web()].into()] {
            let needs = holder.monitor.needs(&holder.facts, &Readings::default());
            assert_eq!(needs, [Reading::Handshakes(watched)]);
            holder.facts.now = holder.facts.now + REST;
        }
    }
}
