//! Reports a director's firewall that drops what no probe sends: a standby's future clients, the
//! advertisements of a MASTER's successor, and the holder's clients where the nodes are trusted.

mod recent_clients;

use self::recent_clients::{RecentClients, VipPort};
use super::monitor::{Fact, Facts, FirewallVersion, Monitor, Reading, Readings, Senders};
use crate::{
    clients::{Attempt, Members},
    host::{
        HostFacts, local_names,
        traffic::{ExaminedNode, FirewallOpening, RequiredTraffic, TrafficKind, one_port},
    },
};
use lvs_cluster::directors::Unable;
use lvs_dataplane::kernel::io::{Block, ConntrackState};
use lvs_health::path_probe::Opening;
use lvs_model::{
    Code, Fault, GroupMode, Listener, Protocol, Service, ServiceName, Subject, VipGroup, VipName,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

/// Traffic that a group needs.
struct Need<'a> {
    group: &'a VipName,
    /// `None` for advertisements, and for a port that only its clients have revealed.
    service: Option<&'a ServiceName>,
    traffic: RequiredTraffic,
    senders: Senders,
    /// A block is no fault yet, and only starts the search for clients that it shuts out.
    awaits_attempts: bool,
}

impl Need<'_> {
    fn fault(&self, facts: &Facts, Block { chain, .. }: &Block) -> Fault {
        let me = &facts.config.node;
        let group = self.group;
        let subject = Subject::Vip(group.clone());
        let fix = format!("run `lvs-agent doctor` on {me} for the rules that its firewall lacks");
        if let FirewallOpening::Protocol { .. } = self.traffic.opening {
            let message = format!(
                "VIP {group} would be active on two directors after a failover: chain `{chain}` \
                 on {me} drops VRRP"
            );
            return Fault::warning(Code::VrrpMismatch, subject, message, fix);
        }
        let dropped = match self.traffic.flow {
            TrafficKind::Responses => "the responses of its NAT servers".to_owned(),
            TrafficKind::Ordinary | TrafficKind::OneWay => self.traffic.opening.to_string(),
        };
        // `doctor` knows only the ports that the cluster file names.
        let (what, fix) = match self.service {
            Some(service) => (format!("service {service}"), fix),
            None => (format!("VIP {group}"), format!("allow {dropped} in the firewall of {me}")),
        };
        if facts.view.holds(me, group) {
            let message = format!(
                "{what} fails for its recent clients: chain `{chain}` on {me} drops {dropped}"
            );
            let subject = self.service.cloned().map_or(subject, Subject::Service);
            return Fault::warning(Code::ConnectionsStall, subject, message, fix);
        }
        let message = format!(
            "clients of {what} would fail after a failover to {me}: chain `{chain}` drops {dropped}"
        );
        Fault::warning(Code::StandbyUnable, subject, message, fix)
    }
}

/// The groups that this director may hold on a LAN.
fn own_groups(facts: &Facts) -> impl Iterator<Item = &VipGroup> {
    let groups = facts.state.rules.vips.values().filter(|group| group.mode == GroupMode::Failover);
    groups.filter(|group| Unable::by_state(&facts.state, &facts.config.node, group).is_none())
}

/// The guard observes a standby's advertisements, and probes find a holder that drops everybody.
fn needs<'a>(facts: &'a Facts, basis: &Basis, recent: &RecentClients) -> Vec<Need<'a>> {
    let rules = &facts.state.rules;
    let node = ExaminedNode {
        own: facts.config.address.ip(),
        peer: None,
        networks: &facts.host.addresses,
        ipvs_uses_conntrack: basis.firewall.ipvs_uses_conntrack,
    };
    let names = local_names(&facts.state, &facts.config);
    // Rules may name interfaces, so a packet whose interface is in doubt is not traced.
    let is_placed = |interface: &str, vip| names.get(interface) == Some(&node.device_to(vip).name);
    let mut needs = Vec::new();
    for group in own_groups(facts).filter(|group| basis.holds[&group.name]) {
        let is_unicast = group.vrrp.as_ref().is_some_and(|instance| !instance.peers.is_empty());
        if let Some(mut traffic) = node.vrrp(group)
            && (is_unicast || basis.has_other_directors)
            && names.get(&group.interface) == Some(&traffic.packet.input.name)
        {
            traffic.packet.source = None;
            if is_unicast {
                // To conntrack they are responses to this MASTER's own.
                traffic.packet.state = ConntrackState::Established;
            }
            needs.push(Need {
                group: &group.name,
                service: None,
                traffic,
                senders: Senders::Anybody,
                awaits_attempts: false,
            });
        }
    }
    let mut endpoints = Vec::new();
    for service in rules.services.values().filter(|service| basis.holds.contains_key(&service.vip))
    {
        let Some(group) = rules.vips.get(&service.vip) else { continue };
        let vips = rules.addresses_of(service).into_iter();
        let placed = vips.filter(|vip| is_placed(group.interface_of(*vip), *vip));
        endpoints.extend(placed.map(|vip| (group, service, vip)));
    }
    for &(group, service, vip) in &endpoints {
        let holds = basis.holds[&group.name];
        for traffic in node.of_clients(rules, service, vip) {
            let (senders, awaits_attempts) = match destination(&traffic).map(|to| recent.of(to)) {
                Some(Some(clients)) => (Senders::Clients(clients.clone()), false),
                Some(None) if holds => (Senders::Clients(BTreeSet::new()), true),
                None if holds => continue,
                Some(None) | None => (Senders::Anybody, false),
            };
            needs.push(Need {
                group: &group.name,
                service: Some(&service.name),
                traffic,
                senders,
                awaits_attempts,
            });
        }
    }
    // Clients show which ports of a range or a mark matter.
    let mut traced: BTreeSet<_> =
        needs.iter().filter_map(|need| destination(&need.traffic)).collect();
    for (group, service, vip) in endpoints {
        // A helper that sees the responses may admit a port that no rule opens, as for passive FTP.
        let may_have_helper = service.servers.values().any(|server| server.forward.is_nat());
        for port @ (protocol, to) in recent.served_ports(vip) {
            if may_serve(service, port)
                && let Some(clients) = recent.of(port)
                && traced.insert(port)
            {
                needs.push(Need {
                    group: &group.name,
                    service: None,
                    traffic: node.requests(group, one_port(protocol, to.port()), to.ip()),
                    senders: Senders::Clients(clients.clone()),
                    awaits_attempts: may_have_helper && !recent.loses_attempts(port),
                });
            }
        }
    }
    // They also show which ports the programs behind a group without services use.
    for group in rules.groups_without_services() {
        if !basis.holds.contains_key(&group.name) {
            continue;
        }
        let vips = group.addresses.iter().filter(|vip| is_placed(group.interface_of(**vip), **vip));
        for port @ (protocol, to) in vips.flat_map(|vip| recent.served_ports(*vip)) {
            let Some(clients) = recent.of(port) else { continue };
            let mut traffic = node.requests(group, one_port(protocol, to.port()), to.ip());
            traffic.packet.may_be_redirected = true;
            needs.push(Need {
                group: &group.name,
                service: None,
                traffic,
                senders: Senders::Clients(clients.clone()),
                awaits_attempts: false,
            });
        }
    }
    needs
}

/// The clients that programs on the reachable directors have lately served on a VIP.
fn local_clients(facts: &Facts) -> BTreeSet<Opening> {
    let mut openings = BTreeSet::new();
    let live = facts.view.nodes.values().filter(|node| node.live);
    for (service, clients) in live.flat_map(|node| &node.network).flat_map(|net| &net.local_clients)
    {
        for client in clients {
            let client = SocketAddr::new(*client, 0);
            openings.insert(Opening { client, service: *service, protocol: Protocol::Tcp });
        }
    }
    openings
}

fn may_serve(service: &Service, (protocol, to): VipPort) -> bool {
    match &service.listener {
        Listener::Ports(own, ports) => {
            *own == protocol && (ports.is_all() || ports.contains(to.port()))
        }
        Listener::Mark(_) => true,
    }
}

/// The attempts that clients have made to the watched ports since the last check.
fn attempts(readings: &Readings) -> &[Attempt] {
    readings.attempts.as_ref().map_or(&[], |sample| &sample.attempts)
}

/// The VIP and port of clients' requests. `None` for other traffic.
fn destination(traffic: &RequiredTraffic) -> Option<VipPort> {
    let FirewallOpening::Ports(protocol, ports) = traffic.opening else { return None };
    Some((protocol, SocketAddr::new(traffic.packet.destination?, ports.first)))
}

/// All that the result depends on. The rules are read again only when it changes.
#[derive(PartialEq)]
struct Basis {
    firewall: FirewallVersion,
    rules_version: u64,
    /// For each group that this director may hold, whether it does.
    holds: BTreeMap<VipName, bool>,
    has_other_directors: bool,
    host: Arc<HostFacts>,
    local_clients: BTreeSet<Opening>,
}

impl Basis {
    fn new(facts: &Facts, readings: &Readings) -> Option<Self> {
        let holds = |group: &VipGroup| facts.view.holds(&facts.config.node, &group.name);
        Some(Self {
            firewall: readings.firewall_version?,
            rules_version: facts.state.rules_version(),
            holds: own_groups(facts).map(|group| (group.name.clone(), holds(group))).collect(),
            has_other_directors: facts.state.directors().nth(1).is_some(),
            host: facts.host.clone(),
            local_clients: local_clients(facts),
        })
    }
}

#[derive(Default)]
pub(super) struct FirewallMonitor {
    traced: Option<Basis>,
    /// The groups that had a fault in the last trace.
    blocked: BTreeSet<VipName>,
    clients: RecentClients,
    /// The holder's ports that no known client may use. Attempts to connect are their only evidence.
    watched: BTreeSet<VipPort>,
}

impl FirewallMonitor {
    /// `None` if no trace is due. A fault is traced again and again, since other clients may pass.
    fn due_basis(&self, facts: &Facts, readings: &Readings) -> Option<Basis> {
        let has_news = !self.blocked.is_empty() || !attempts(readings).is_empty();
        Basis::new(facts, readings).filter(|basis| has_news || self.traced.as_ref() != Some(basis))
    }

    fn recent_clients(&self, facts: &Facts, readings: &Readings) -> RecentClients {
        let members = Members::collect(&facts.state, &facts.view);
        let entries = readings.table().into_iter().flat_map(|table| &table.entries);
        let completed = entries.filter(|entry| entry.is_completed()).map(|entry| entry.opening);
        let all = completed.chain(local_clients(facts));
        let served = all.filter(|opening| members.is_client(opening.client));
        let mut recent = self.clients.clone();
        recent.record(attempts(readings).iter().copied(), served, facts.now);
        recent
    }
}

impl Monitor for FirewallMonitor {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(4));
    const FOLLOWS: &[Fact] = &[Fact::State];

    fn applies(facts: &Facts) -> bool {
        facts.is_director()
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let mut readings = vec![Reading::Attempts(self.watched.clone()), Reading::FirewallVersion];
        if let Some(basis) = self.due_basis(facts, so_far) {
            let lacks_table = !facts.state.rules.services.is_empty() && so_far.attempts.is_none();
            readings.extend(lacks_table.then_some(Reading::Connections));
            let needs = needs(facts, &basis, &self.recent_clients(facts, so_far));
            let first_packet =
                |need: Need<'_>| Some((need.traffic.packets().next()?, need.senders));
            let packets: Vec<_> = needs.into_iter().filter_map(first_packet).collect();
            readings.extend((!packets.is_empty()).then_some(Reading::Blocks(packets)));
        }
        readings
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let Some(basis) = self.due_basis(facts, readings) else { return Vec::new() };
        self.clients = self.recent_clients(facts, readings);
        self.watched.clear();
        let before = mem::take(&mut self.blocked);
        let mut faults = Vec::new();
        for (need, block) in needs(facts, &basis, &self.clients).iter().zip(&readings.blocks) {
            let Some(block) = block else { continue };
            let port = destination(&need.traffic).filter(|_| basis.holds[need.group]);
            self.watched.extend(port);
            if need.awaits_attempts {
                continue;
            }
            // A new fault waits for the next check, since a firewall may drop everything while it loads.
            if self.blocked.insert(need.group.clone()) && before.contains(need.group) {
                faults.push(need.fault(facts, block));
            }
        }
        self.traced = Some(basis);
        faults
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        clients::{AttemptSample, Fate},
        vip_probe::fixture::{agent_config, healthy},
    };
    use lvs_base::clock::BootInstant;
    use lvs_dataplane::kernel::io::{BlockReason, address::InstalledAddress};
    use lvs_health::path_probe::Opening;
    use lvs_model::{
        ForwardMethod, Ports, Protocol, VrrpInstance, config::AgentConfig, state::fixture::name,
    };

    /// The cluster uses VRRP, and d1 is MASTER.
    fn facts(me: &str) -> Facts {
        let (mut state, view) = healthy();
        for group in state.rules.vips.values_mut() {
            group.vrrp = Some(VrrpInstance::new(51));
        }
        let config = AgentConfig { node: name(me), ..agent_config() };
        let own = InstalledAddress {
            interface: "eth0".to_owned(),
            index: 2,
            address: config.address.ip(),
            prefix: 24,
            proto: None,
            valid_lft: None,
        };
        Facts {
            now: BootInstant::default(),
            config: Arc::new(config),
            state: Arc::new(state),
            view: Arc::new(view),
            host: Arc::new(HostFacts { addresses: vec![own], ..HostFacts::default() }),
            drift: Vec::new(),
            tracks: Arc::default(),
        }
    }

    /// One check. An odd generation drops everything. Also returns whether the rules were read.
    fn check(monitor: &mut FirewallMonitor, facts: &Facts, generation: u32) -> (Vec<Code>, bool) {
        check_with(monitor, facts, generation, Readings::default())
    }

    fn check_with(
        monitor: &mut FirewallMonitor,
        facts: &Facts,
        generation: u32,
        mut readings: Readings,
    ) -> (Vec<Code>, bool) {
        readings.firewall_version =
            Some(FirewallVersion { generation, ipvs_uses_conntrack: false });
        if let Some(Reading::Blocks(packets)) = monitor.needs(facts, &readings).pop() {
            let chain = "ip filter INPUT".to_owned();
            let block = Block { chain, reason: BlockReason::Default, path: Vec::new() };
            readings.blocks = vec![(generation % 2 == 1).then_some(block); packets.len()];
        }
        let faults = monitor.check(facts, &readings);
        (faults.iter().map(|fault| fault.code).collect(), !readings.blocks.is_empty())
    }

    #[test]
    fn uncertain_traffic_is_not_traced() {
        let traced = |change: fn(&mut Service)| {
            let mut facts = facts("d2");
            for service in Arc::make_mut(&mut facts.state).rules.services.values_mut() {
                change(service);
            }
            let firewall_version =
                Some(FirewallVersion { generation: 1, ipvs_uses_conntrack: true });
            let basis = Basis::new(&facts, &Readings { firewall_version, ..Readings::default() });
            needs(&facts, &basis.unwrap(), &RecentClients::default()).len()
        };
        fn with_nat(service: &mut Service, address: [u8; 4]) {
            for server in service.servers.values_mut() {
                server.forward = ForwardMethod::Nat;
                server.address = address.into();
            }
        }
        assert_eq!(traced(|_| ()), 1);
        assert_eq!(traced(|all| all.listener = Listener::Ports(Protocol::Tcp, Ports::all())), 0);
        assert_eq!(traced(|on_link| with_nat(on_link, [10, 0, 0, 21])), 2);
        assert_eq!(traced(|routed| with_nat(routed, [172, 16, 0, 21])), 1);
    }

    fn passed() -> Fate {
        Fate::Completed("10.0.0.21:80".parse().unwrap())
    }

    /// The faults of each check, while the firewall drops a port of a service on all ports.
    fn faults_in_range(me: &str, forward: ForwardMethod, fates: &[Fate]) -> Vec<Vec<Code>> {
        let mut facts = facts(me);
        let rules = &mut Arc::make_mut(&mut facts.state).rules;
        rules.vips.values_mut().for_each(|group| group.vrrp = None);
        for service in rules.services.values_mut() {
            service.listener = Listener::Ports(Protocol::Tcp, Ports::all());
            service.servers.values_mut().for_each(|server| server.forward = forward);
        }
        let vip = *rules.vips.values().next().unwrap().addresses.first().unwrap();
        let client = "198.51.100.7:4000".parse().unwrap();
        let opening = Opening { client, service: (vip, 8005).into(), protocol: Protocol::Tcp };
        let mut monitor = FirewallMonitor::default();
        let check = |&fate| {
            let attempts = vec![Attempt { opening, after: facts.now, fate }; 5];
            let attempts = Some(AttemptSample { attempts, ..AttemptSample::default() });
            check_with(&mut monitor, &facts, 1, Readings { attempts, ..Readings::default() }).0
        };
        fates.iter().map(check).collect()
    }

    #[test]
    fn used_port_of_a_range_is_reported() {
        for (me, code) in [("d1", Code::ConnectionsStall), ("d2", Code::StandbyUnable)] {
            let fates = [Fate::Unseen, Fate::Unseen, passed(), Fate::Unseen];
            let faults = faults_in_range(me, ForwardMethod::Dr, &fates);
            assert_eq!(faults, [vec![], vec![], vec![], vec![code]]);
        }
    }

    #[test]
    fn port_that_a_helper_may_admit_needs_lost_attempts() {
        let lost = Fate::Unanswered(None);
        let fates = [passed(), Fate::Unseen, Fate::Unseen, lost, lost, passed()];
        assert_eq!(
            faults_in_range("d1", ForwardMethod::Nat, &fates),
            [vec![], vec![], vec![], vec![], vec![Code::ConnectionsStall], vec![]]
        );
    }

    #[test]
    fn lasting_block_is_reported_by_the_directors_role() {
        for (me, code) in [("d1", Code::VrrpMismatch), ("d2", Code::StandbyUnable)] {
            let facts = facts(me);
            let mut monitor = FirewallMonitor::default();
            for (generation, expected) in [
                (1, (vec![], true)),
                (2, (vec![], true)),
                (3, (vec![], true)),
                (3, (vec![code], true)),
                (5, (vec![code], true)),
                (6, (vec![], true)),
                (6, (vec![], false)),
            ] {
                assert_eq!(check(&mut monitor, &facts, generation), expected, "{me} {generation}");
            }
        }
    }
}
