//! Reports a director's firewall that is certain to drop what no probe sends: a standby's future
//! clients, and the advertisements of a MASTER's successor.

use super::monitor::{Fact, Facts, FirewallVersion, Monitor, Reading, Readings};
use lvs_cluster::directors::Unable;
use lvs_host::{
    HostFacts, local_names,
    traffic::{ExaminedNode, RequiredTraffic, TrafficKind},
};
use lvs_kernel::io::{Block, ConntrackState};
use lvs_model::{
    Code, Fault, GroupMode, Service, ServiceName, Subject, VipGroup, VipName, shared::Shared,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::Arc,
    time::Duration,
};

/// Traffic that a group needs.
struct Need<'a> {
    group: &'a VipName,
    /// `None` for advertisements.
    service: Option<&'a ServiceName>,
    traffic: RequiredTraffic,
}

impl Need<'_> {
    fn fault(&self, facts: &Facts, Block { chain, .. }: &Block) -> Fault {
        let me = &facts.config.node;
        let group = self.group;
        let subject = Subject::Vip(group.clone());
        let fix = format!("run `lvs-agent doctor` on {me} for the rules that its firewall lacks");
        let Some(service) = self.service else {
            let message = format!(
                "VIP {group} would be active on two directors after a failover: chain `{chain}` \
                 on {me} drops VRRP"
            );
            return Fault::warning(Code::VrrpMismatch, subject, message, fix);
        };
        let dropped = match self.traffic.flow {
            TrafficKind::Responses => "the responses of its NAT servers".to_owned(),
            TrafficKind::Ordinary | TrafficKind::OneWay => self.traffic.opening.to_string(),
        };
        let message = format!(
            "clients of service {service} would fail after a failover to {me}: chain `{chain}` \
             drops {dropped}"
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
fn needs<'a>(facts: &'a Facts, basis: &Basis) -> Vec<Need<'a>> {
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
            needs.push(Need { group: &group.name, service: None, traffic });
        }
    }
    let is_standby = |service: &&Shared<Service>| basis.holds.get(&service.vip) == Some(&false);
    for service in rules.services.values().filter(is_standby) {
        let Some(group) = rules.vips.get(&service.vip) else { continue };
        let vips = rules.addresses_of(service).into_iter();
        for vip in vips.filter(|vip| is_placed(group.interface_of(*vip), *vip)) {
            for traffic in node.of_clients(rules, service, vip) {
                needs.push(Need { group: &group.name, service: Some(&service.name), traffic });
            }
        }
    }
    needs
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
        })
    }
}

#[derive(Default)]
pub(super) struct FirewallMonitor {
    traced: Option<Basis>,
    /// The groups that had a fault in the last trace.
    blocked: BTreeSet<VipName>,
}

impl FirewallMonitor {
    /// `None` if no trace is due. A fault is traced again at every check, which confirms it.
    fn due_basis(&self, facts: &Facts, readings: &Readings) -> Option<Basis> {
        Basis::new(facts, readings)
            .filter(|basis| !self.blocked.is_empty() || self.traced.as_ref() != Some(basis))
    }
}

impl Monitor for FirewallMonitor {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(4));
    const FOLLOWS: &[Fact] = &[Fact::State];

    fn applies(facts: &Facts) -> bool {
        facts.is_director()
    }

    fn needs(&self, facts: &Facts, so_far: &Readings) -> Vec<Reading> {
        let mut readings = vec![Reading::FirewallVersion];
        if let Some(basis) = self.due_basis(facts, so_far) {
            let needs = needs(facts, &basis).into_iter();
            let packets: Vec<_> = needs.filter_map(|need| need.traffic.packets().next()).collect();
            readings.extend((!packets.is_empty()).then_some(Reading::Blocks(packets)));
        }
        readings
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let Some(basis) = self.due_basis(facts, readings) else { return Vec::new() };
        let before = mem::take(&mut self.blocked);
        let mut faults = Vec::new();
        for (need, block) in needs(facts, &basis).iter().zip(&readings.blocks) {
            let Some(block) = block else { continue };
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
    use lvs_base::clock::BootInstant;
    use lvs_config::AgentConfig;
    use lvs_kernel::io::{BlockReason, address::InstalledAddress};
    use lvs_model::{ForwardMethod, Listener, Ports, Protocol, VrrpInstance, state::fixture::name};
    use lvs_probes::vip_probe::fixture::{agent_config, healthy};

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
        let firewall_version = Some(FirewallVersion { generation, ipvs_uses_conntrack: false });
        let mut readings = Readings { firewall_version, ..Readings::default() };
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
            needs(&facts, &basis.unwrap()).len()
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
