//! Lists the traffic that a node's firewall must admit. No I/O.

use super::facts::{Deployment, DoctorFacts};
use lvs_dataplane::kernel::{
    Family,
    io::{ConntrackState, Device, Packet, protocol_byte, virtual_link_name},
    tunnel_device,
};
use lvs_model::{
    ForwardMethod, Listener, PortRange, Protocol, RealServer, Role, Service, Tunnel, state::RuleSet,
};
use lvs_vip::vrrp;
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv4Addr},
};

pub(super) const SYN: u8 = 0x02;
pub(super) const ACK: u8 = 0x10;
pub(super) const FIN: u8 = 0x01;

/// The ports or IP protocol that a firewall rule must allow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum FirewallOpening {
    Ports(Protocol, PortRange),
    /// With the address to which the rule should be limited.
    AllPorts(Protocol, IpAddr),
    Protocol {
        number: u8,
        is_ipv4: bool,
    },
}

impl fmt::Display for FirewallOpening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |protocol: &Protocol| protocol.to_string().to_uppercase();
        match self {
            Self::Ports(protocol, ports) if ports.count() == 1 => {
                write!(f, "{} port {ports}", name(protocol))
            }
            Self::Ports(protocol, ports) => write!(f, "{} ports {ports}", name(protocol)),
            Self::AllPorts(protocol, address) => write!(f, "{} to {address}", name(protocol)),
            Self::Protocol { number: vrrp::PROTOCOL, .. } => f.write_str("VRRP"),
            Self::Protocol { number, .. } => write!(f, "tunnels (IP protocol {number})"),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TrafficKind {
    /// Conntrack sees both directions, or there are no connections.
    Ordinary,
    /// A director sees only the client's packets.
    OneWay,
    /// The responses of a NAT server, which a director forwards.
    Responses,
}

#[derive(Clone, Debug)]
pub(super) struct RequiredTraffic {
    pub(super) opening: FirewallOpening,
    pub(super) flow: TrafficKind,
    /// Without ports.
    packet: Packet,
}

impl RequiredTraffic {
    pub(super) fn source(&self) -> Option<IpAddr> {
        self.packet.source
    }

    /// The first packet of a connection, for each port.
    pub(super) fn packets(&self) -> impl Iterator<Item = Packet> {
        let ports: Vec<Option<u16>> = match self.opening {
            FirewallOpening::Ports(_, ports) => (ports.first..=ports.last).map(Some).collect(),
            FirewallOpening::AllPorts(..) => vec![Some(1), Some(u16::MAX)],
            FirewallOpening::Protocol { .. } => vec![None],
        };
        ports.into_iter().map(|port| match self.flow {
            TrafficKind::Ordinary | TrafficKind::OneWay => Packet { port, ..self.packet.clone() },
            TrafficKind::Responses => Packet { source_port: port, ..self.packet.clone() },
        })
    }

    fn by(mut self, input: Device) -> Self {
        self.packet.input = input;
        self.packet.has_reverse_path = false;
        self
    }
}

/// The agent's own ports come first.
pub(super) fn needed(facts: &DoctorFacts) -> Vec<RequiredTraffic> {
    let own = facts.address.as_ref().map_or(Ipv4Addr::UNSPECIFIED.into(), |own| own.address);
    let node = ExaminedNode { facts, own };
    let Deployment { rules, listeners, .. } = &facts.intent.deployment;
    let mut all = Vec::from(facts.intent.ports().map(|port| {
        let protocol = if port.is_tcp { Protocol::Tcp } else { Protocol::Udp };
        node.sent_by_nodes(one_port(protocol, port.number), own)
    }));
    for listener in listeners.iter().filter(|listener| !listener.ip().is_loopback()) {
        let address = if listener.ip().is_unspecified() { own } else { listener.ip() };
        all.push(node.sent_by_clients(one_port(Protocol::Tcp, listener.port()), address));
    }
    let is_director = facts.intent.roles.has(Role::Director);
    let Some(rules) = rules else { return all };
    all.extend(is_director.then(|| node.between_directors(rules)).into_iter().flatten());
    for service in rules.services.values() {
        all.extend(is_director.then(|| node.forwarded(rules, service)).into_iter().flatten());
        let own = service.servers.values().filter(|server| node.runs(server));
        all.extend(own.flat_map(|server| node.served(rules, service, server)));
    }
    all
}

/// The network of this node that has `address`, as nft reads it, or else the address alone.
pub(super) fn network_of(facts: &DoctorFacts, address: IpAddr) -> String {
    let own = facts.networks.iter().find(|own| !own.is_agents() && own.is_in_network(address));
    own.map_or_else(|| address.to_string(), |own| format!("{}/{}", own.address, own.prefix))
}

fn one_port(protocol: Protocol, port: u16) -> FirewallOpening {
    FirewallOpening::Ports(protocol, PortRange { first: port, last: port })
}

/// The service's ports at `address`, or `port` instead. The ports behind a mark are unknown.
fn openings(service: &Service, address: IpAddr, port: Option<u16>) -> Vec<FirewallOpening> {
    match (&service.listener, port) {
        (Listener::Mark(_), _) => Vec::new(),
        (Listener::Ports(protocol, _), Some(port @ 1..)) => vec![one_port(*protocol, port)],
        (Listener::Ports(protocol, ports), _) if ports.is_all() => {
            vec![FirewallOpening::AllPorts(*protocol, address)]
        }
        (Listener::Ports(protocol, ports), _) => {
            ports.ranges().iter().map(|ports| FirewallOpening::Ports(*protocol, *ports)).collect()
        }
    }
}

struct ExaminedNode<'a> {
    facts: &'a DoctorFacts,
    own: IpAddr,
}

impl ExaminedNode<'_> {
    fn runs(&self, server: &RealServer) -> bool {
        let is_named = server.node.is_some() && server.node == self.facts.intent.deployment.node;
        is_named || self.facts.networks.iter().any(|own| own.address == server.address)
    }

    fn between_directors(&self, rules: &RuleSet) -> Vec<RequiredTraffic> {
        let routers = rules.vips.values().filter_map(|group| {
            let excluded = group.vrrp.as_ref()?.excluded.as_ref();
            group.addresses.iter().find(|vip| excluded.is_none_or(|all| !all.contains(*vip)))
        });
        let sync = rules.ipvs.sync.iter().map(|sync| {
            let mut traffic = self.sent_by_nodes(one_port(Protocol::Udp, sync.port), sync.group);
            if let Some(name) =
                sync.interface.as_ref().filter(|name| self.facts.links.contains_key(*name))
            {
                traffic.packet.input = self.device(name);
            }
            traffic
        });
        routers.map(|vip| self.vrrp(*vip)).chain(sync).collect()
    }

    /// Advertisements in the network of `address`.
    fn vrrp(&self, address: IpAddr) -> RequiredTraffic {
        let opening =
            FirewallOpening::Protocol { number: vrrp::PROTOCOL, is_ipv4: address.is_ipv4() };
        let mut traffic = self.sent_by_nodes(opening, address);
        traffic.packet.destination = None;
        traffic
    }

    /// The traffic of a service on a director.
    fn forwarded(&self, rules: &RuleSet, service: &Service) -> Vec<RequiredTraffic> {
        let servers = || service.servers.values();
        let is_tracked = |server: &RealServer| match server.forward {
            ForwardMethod::SourceNat => true,
            ForwardMethod::Nat => self.facts.ipvs_uses_conntrack,
            ForwardMethod::Dr | ForwardMethod::Tun(_) => false,
        };
        let flow =
            if servers().all(is_tracked) { TrafficKind::Ordinary } else { TrafficKind::OneWay };
        let mut all = Vec::new();
        for vip in rules.addresses_of(service) {
            for opening in openings(service, vip, None) {
                // Nodes probe the VIP, and a firewall may have other rules for their addresses.
                for sent in [self.sent_by_clients(opening, vip), self.sent_by_nodes(opening, vip)] {
                    let traffic = RequiredTraffic { flow, ..sent };
                    all.extend(
                        self.virtual_link(rules, service, vip).map(|link| traffic.clone().by(link)),
                    );
                    all.push(traffic);
                }
            }
            let translated =
                servers().filter(|server| server.forward.is_nat() && server.can_serve(&vip));
            // One server stands for the others in its network.
            let by_network: BTreeMap<_, _> = translated
                .map(|server| ((network_of(self.facts, server.address), server.port), server))
                .collect();
            let responses = by_network.into_values().flat_map(|server| {
                openings(service, server.address, server.port)
                    .into_iter()
                    .map(move |of| (server, of))
            });
            for (server, opening) in responses {
                let ordinary = self.sent_by_clients(opening, server.address).packet;
                let state = if is_tracked(server) {
                    ConntrackState::Established
                } else {
                    ConntrackState::Invalid
                };
                let packet = Packet {
                    source: Some(server.address),
                    destination: None,
                    tcp_flags: SYN | ACK,
                    state: if ordinary.protocol == 17 && !is_tracked(server) {
                        ConntrackState::New
                    } else {
                        state
                    },
                    output: Some(self.device_to(vip)),
                    ..ordinary
                };
                all.push(RequiredTraffic { opening, flow: TrafficKind::Responses, packet });
            }
        }
        all
    }

    /// The traffic of a service on one of its servers.
    fn served(
        &self,
        rules: &RuleSet,
        service: &Service,
        server: &RealServer,
    ) -> Vec<RequiredTraffic> {
        let mut all = Vec::new();
        for vip in rules.addresses_of(service).into_iter().filter(|vip| server.can_serve(vip)) {
            let to = if server.forward.is_nat() { server.address } else { vip };
            let requests = openings(service, to, server.port).into_iter().map(|opening| {
                let mut traffic = self.sent_by_clients(opening, to);
                traffic.packet.input = self.device_to(server.address);
                traffic
            });
            let ForwardMethod::Tun(tunnel) = server.forward else {
                all.extend(requests);
                continue;
            };
            let device =
                self.device(&tunnel_device(tunnel, &server.address, Family::from_address(&vip)));
            all.extend(requests.map(|traffic| traffic.by(device.clone())));
            let protocol =
                |number| FirewallOpening::Protocol { number, is_ipv4: server.address.is_ipv4() };
            let outer = match tunnel {
                Tunnel::Ipip => protocol(if vip.is_ipv4() { 4 } else { 41 }),
                Tunnel::Gre(_) => protocol(47),
                Tunnel::Gue { port, .. } => one_port(Protocol::Udp, port),
            };
            all.push(self.sent_by_nodes(outer, server.address));
        }
        all.extend(service.checks_of(server).filter_map(|check| {
            let protocol = check.kind.transport()?.name().parse().ok()?;
            let port = check.port.unwrap_or(service.endpoint(server).port());
            (port != 0).then(|| self.sent_by_nodes(one_port(protocol, port), server.address))
        }));
        all
    }

    /// The link that has the VIP while this director is its VRRP master.
    fn virtual_link(&self, rules: &RuleSet, service: &Service, vip: IpAddr) -> Option<Device> {
        let group = rules.vips.get(&service.vip)?;
        let mac = group.virtual_mac()?;
        let instance = group.vrrp.as_ref()?;
        let name = virtual_link_name(mac, self.device_to(vip).index);
        let name = instance.virtual_mac_name.as_ref().unwrap_or(&name);
        (mac == instance.mac(vip.is_ipv4())).then(|| self.device(name))
    }

    fn sent_by_clients(&self, opening: FirewallOpening, destination: IpAddr) -> RequiredTraffic {
        let protocol = match opening {
            FirewallOpening::Ports(protocol, _) | FirewallOpening::AllPorts(protocol, _) => {
                protocol_byte(protocol)
            }
            FirewallOpening::Protocol { number, .. } => number,
        };
        let packet = Packet {
            is_ipv4: destination.is_ipv4(),
            protocol,
            source: None,
            source_port: None,
            destination: Some(destination),
            port: None,
            tcp_flags: SYN,
            state: ConntrackState::New,
            input: self.device_to(destination),
            output: None,
            has_reverse_path: true,
        };
        RequiredTraffic { opening, flow: TrafficKind::Ordinary, packet }
    }

    /// Without a known peer, this node's own address stands for its neighbours'.
    fn sent_by_nodes(&self, opening: FirewallOpening, destination: IpAddr) -> RequiredTraffic {
        let mut traffic = self.sent_by_clients(opening, destination);
        let mut sources =
            self.facts.intent.deployment.peer.into_iter().chain([self.own, destination]);
        traffic.packet.source = sources.find(|source| source.is_ipv4() == destination.is_ipv4());
        traffic
    }

    /// The interface in the network of `address`, or else the one with the node's address.
    fn device_to(&self, address: IpAddr) -> Device {
        let networks = || self.facts.networks.iter().filter(|own| own.interface != "lo");
        let found = networks()
            .find(|own| !own.is_agents() && own.is_in_network(address))
            .or_else(|| networks().find(|own| own.address == self.own));
        found.map_or_else(
            || self.device(""),
            |own| Device { name: own.interface.clone(), index: own.index },
        )
    }

    fn device(&self, name: &str) -> Device {
        let found = self.facts.networks.iter().find(|own| own.interface == name);
        Device { name: name.to_owned(), index: found.map_or(0, |own| own.index) }
    }
}
