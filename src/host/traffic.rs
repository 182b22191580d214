//! Describes the traffic that a node's firewall must admit. No I/O.

use lvs_kernel::{
    Family,
    io::{
        ConntrackState, Device, Packet, address::InstalledAddress, protocol_byte, virtual_link_name,
    },
    tunnel_device,
};
use lvs_model::{
    ForwardMethod, Listener, PortRange, Protocol, RealServer, Service, Tunnel, VipGroup,
    state::RuleSet,
};
use lvs_vip::vrrp;
use std::{collections::BTreeMap, fmt, net::IpAddr};

pub const SYN: u8 = 0x02;
pub const ACK: u8 = 0x10;
pub const FIN: u8 = 0x01;

/// The ports or IP protocol that a firewall rule must allow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FirewallOpening {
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
pub enum TrafficKind {
    /// Conntrack sees both directions, or there are no connections.
    Ordinary,
    /// A director sees only the client's packets.
    OneWay,
    /// The responses of a NAT server, which a director forwards.
    Responses,
}

#[derive(Clone, Debug)]
pub struct RequiredTraffic {
    pub opening: FirewallOpening,
    pub flow: TrafficKind,
    /// Without ports.
    pub packet: Packet,
}

impl RequiredTraffic {
    /// The first packet of a connection, for each port.
    pub fn packets(&self) -> impl Iterator<Item = Packet> {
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

pub fn one_port(protocol: Protocol, port: u16) -> FirewallOpening {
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

/// What decides how traffic reaches a node.
pub struct ExaminedNode<'a> {
    pub own: IpAddr,
    /// The address of some other node.
    pub peer: Option<IpAddr>,
    /// The addresses of all interfaces.
    pub networks: &'a [InstalledAddress],
    /// `net.ipv4.vs.conntrack`
    pub ipvs_uses_conntrack: bool,
}

impl ExaminedNode<'_> {
    /// The network of this node that has `address`, as nft reads it, or else the address alone.
    pub fn network_of(&self, address: IpAddr) -> String {
        let own = self.network(address);
        own.map_or_else(|| address.to_string(), |own| format!("{}/{}", own.address, own.prefix))
    }

    fn network(&self, address: IpAddr) -> Option<&InstalledAddress> {
        self.networks.iter().find(|own| !own.is_agents() && own.is_in_network(address))
    }

    /// The group's advertisements, if it uses VRRP.
    pub fn vrrp(&self, group: &VipGroup) -> Option<RequiredTraffic> {
        let excluded = group.vrrp.as_ref()?.excluded.as_ref();
        let vip =
            *group.addresses.iter().find(|vip| excluded.is_none_or(|all| !all.contains(*vip)))?;
        let opening = FirewallOpening::Protocol { number: vrrp::PROTOCOL, is_ipv4: vip.is_ipv4() };
        let mut traffic = self.sent_by_nodes(opening, vip);
        traffic.packet.destination = None;
        Some(traffic)
    }

    /// The traffic of a service on a director.
    pub fn forwarded(&self, rules: &RuleSet, service: &Service) -> Vec<RequiredTraffic> {
        let is_tracked = service.servers.values().all(|server| self.tracks(server));
        let flow = if is_tracked { TrafficKind::Ordinary } else { TrafficKind::OneWay };
        let mut all = Vec::new();
        for vip in rules.addresses_of(service) {
            let link = rules.vips.get(&service.vip).and_then(|group| self.virtual_link(group, vip));
            for opening in openings(service, vip, None) {
                // Nodes probe the VIP, and a firewall may have other rules for their addresses.
                for sent in [self.sent_by_clients(opening, vip), self.sent_by_nodes(opening, vip)] {
                    let traffic = RequiredTraffic { flow, ..sent };
                    all.extend(link.clone().map(|link| traffic.clone().by(link)));
                    all.push(traffic);
                }
            }
            all.extend(self.responses(service, vip));
        }
        all
    }

    /// The part of [`Self::forwarded`] that clients of `vip` are certain to need. A firewall may open
    /// only some ports of a range, and the interface of a server behind a router is not known.
    pub fn of_clients(
        &self,
        rules: &RuleSet,
        service: &Service,
        vip: IpAddr,
    ) -> Vec<RequiredTraffic> {
        let Some(group) = rules.vips.get(&service.vip) else { return Vec::new() };
        let mut all = Vec::new();
        for opening in openings(service, vip, None) {
            all.push(self.requests(group, opening, vip));
        }
        let is_on_link = |traffic: &RequiredTraffic| {
            traffic.packet.source.is_some_and(|server| self.network(server).is_some())
        };
        all.extend(self.responses(service, vip).into_iter().filter(is_on_link));
        all.retain(|traffic| {
            matches!(traffic.opening, FirewallOpening::Ports(_, ports) if ports.count() == 1)
        });
        all
    }

    /// Clients' requests, as they reach the group's holder.
    pub fn requests(
        &self,
        group: &VipGroup,
        opening: FirewallOpening,
        vip: IpAddr,
    ) -> RequiredTraffic {
        let traffic = self.sent_by_clients(opening, vip);
        match self.virtual_link(group, vip) {
            Some(link) => traffic.by(link),
            None => traffic,
        }
    }

    /// Whether conntrack on a director sees both directions of the server's connections.
    fn tracks(&self, server: &RealServer) -> bool {
        match server.forward {
            ForwardMethod::SourceNat => true,
            ForwardMethod::Nat => self.ipvs_uses_conntrack,
            ForwardMethod::Dr | ForwardMethod::Tun(_) => false,
        }
    }

    /// The responses of NAT servers to clients of `vip`, on a director.
    fn responses(&self, service: &Service, vip: IpAddr) -> Vec<RequiredTraffic> {
        // The responses of a server on this machine are not forwarded.
        let is_remote =
            |server: &&RealServer| self.networks.iter().all(|own| own.address != server.address);
        let servers = service.servers.values().filter(is_remote);
        let translated = servers.filter(|server| server.forward.is_nat() && server.can_serve(&vip));
        // One server stands for the others in its network.
        let by_network: BTreeMap<_, _> = translated
            .map(|server| ((self.network_of(server.address), server.port), server))
            .collect();
        let mut all = Vec::new();
        for server in by_network.into_values() {
            for opening in openings(service, server.address, server.port) {
                let ordinary = self.sent_by_clients(opening, server.address).packet;
                let state = if self.tracks(server) {
                    ConntrackState::Established
                } else if ordinary.protocol == protocol_byte(Protocol::Udp) {
                    ConntrackState::New
                } else {
                    ConntrackState::Invalid
                };
                let packet = Packet {
                    source: Some(server.address),
                    destination: None,
                    tcp_flags: SYN | ACK,
                    state,
                    output: Some(self.device_to(vip)),
                    ..ordinary
                };
                all.push(RequiredTraffic { opening, flow: TrafficKind::Responses, packet });
            }
        }
        all
    }

    /// The traffic of a service on one of its servers.
    pub fn served(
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
    fn virtual_link(&self, group: &VipGroup, vip: IpAddr) -> Option<Device> {
        let mac = group.virtual_mac()?;
        let instance = group.vrrp.as_ref()?;
        let name = virtual_link_name(mac, self.device_to(vip).index);
        let name = instance.virtual_mac_name.as_ref().unwrap_or(&name);
        (mac == instance.mac(vip.is_ipv4())).then(|| self.device(name))
    }

    pub fn sent_by_clients(
        &self,
        opening: FirewallOpening,
        destination: IpAddr,
    ) -> RequiredTraffic {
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
    pub fn sent_by_nodes(&self, opening: FirewallOpening, destination: IpAddr) -> RequiredTraffic {
        let mut traffic = self.sent_by_clients(opening, destination);
        let mut sources = self.peer.into_iter().chain([self.own, destination]);
        traffic.packet.source = sources.find(|source| source.is_ipv4() == destination.is_ipv4());
        traffic
    }

    /// The interface in the network of `address`, or else the one with the node's address.
    pub fn device_to(&self, address: IpAddr) -> Device {
        let networks = || self.networks.iter().filter(|own| own.interface != "lo");
        let found = networks()
            .find(|own| !own.is_agents() && own.is_in_network(address))
            .or_else(|| networks().find(|own| own.address == self.own));
        found.map_or_else(
            || self.device(""),
            |own| Device { name: own.interface.clone(), index: own.index },
        )
    }

    pub fn device(&self, name: &str) -> Device {
        let found = self.networks.iter().find(|own| own.interface == name);
        Device { name: name.to_owned(), index: found.map_or(0, |own| own.index) }
    }
}
