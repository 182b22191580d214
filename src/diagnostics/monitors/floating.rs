//! Reports a port of a floating address that no longer accepts its clients, whatever the cause.
//!
//! A group without services has neither probes nor entries in IPVS, so the handshakes on the wire
//! are its only evidence.

use super::{
    monitor::{Fact, Facts, Monitor, Reading, Readings},
    used_ports::UsedPorts,
};
use crate::clients::{Attempt, Fate, Members};
use lvs_model::{Code, Fault, Subject, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

/// Most of its clients on a public address are intruders, whom tools like fail2ban soon ban.
const SSH_PORT: u16 = 22;

/// The ports on the groups that this director holds. Closing a port on purpose ends its listener.
/// Docker has one for each published port, although DNAT bypasses it.
fn listening_ports(facts: &Facts) -> BTreeMap<SocketAddr, &VipName> {
    let mut ports = BTreeMap::new();
    let groups = facts.state.rules.groups_without_services();
    for group in groups.filter(|group| facts.view.holds(&facts.config.node, &group.name)) {
        for vip in &group.addresses {
            for listener in facts.host.listeners.iter().filter(|at| at.port() != SSH_PORT) {
                if listener.ip().is_unspecified() || listener.ip() == *vip {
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
pub(super) struct FloatingPorts(UsedPorts<VipName>);

impl Monitor for FloatingPorts {
    const PERIOD: Option<Duration> = Some(Duration::from_secs(2));
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::View, Fact::Host];

    fn applies(facts: &Facts) -> bool {
        !listening_ports(facts).is_empty()
    }

    fn needs(&self, facts: &Facts, _: &Readings) -> Vec<Reading> {
        vec![Reading::Handshakes(listening_ports(facts).into_keys().collect())]
    }

    fn check(&mut self, facts: &Facts, readings: &Readings) -> Vec<Fault> {
        let now = facts.now;
        let ports = listening_ports(facts);
        let members = Members::collect(&facts.state, &facts.view);
        self.0.keep_owned(|address| ports.get(&address).copied());
        // A new holder knows its clients from the previous one, which may be dead.
        let networks = facts.view.nodes.values().flat_map(|node| &node.network);
        for (address, clients) in networks.flat_map(|network| &network.local_clients) {
            let Some(group) = ports.get(address) else { continue };
            for client in clients.iter().filter(|ip| members.is_client(SocketAddr::new(**ip, 0))) {
                self.0.add_client(*address, *client, group, now);
            }
        }
        for opening in &readings.handshakes.accepted {
            if let Some(group) = ports.get(&opening.service)
                && members.is_client(opening.client)
            {
                self.0.add_client(opening.service, opening.client.ip(), group, now);
                self.0.end_silence(opening.service, now);
            }
        }
        self.0.forget_old();
        self.0.count(&BTreeMap::new(), now);
        let lost = |&opening| Attempt { opening, after: now, fate: Fate::Unanswered(None) };
        let attempts: Vec<Attempt> = readings.handshakes.failed.iter().map(lost).collect();
        self.0.add_attempts(&attempts, &BTreeSet::new(), now);
        let failing = self.0.failing(now).into_iter();
        failing.map(|(group, address)| clients_lost(facts, group, address)).collect()
    }
}
