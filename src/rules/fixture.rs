//! Test builders and proptest strategies for members and rule sets.

use super::{
    change::{Command, Joining, VerdictChange},
    security::{Authorities, Founding},
    state::{ClusterState, RuleSet, Target, Verdict},
};
use crate::model::{
    Check, CheckKind, ConnectionSync, Fingerprint, ForwardMethod, IpvsSettings, Listener, OnQuorumLoss, Ports, Preference,
    Protocol, PublicKey, RealServer, Rebalance, Role, Roles, Scheduler, SchedulerFlags, Secret, ServerName, Service, Thresholds,
    TimingProfile, VipGroup, VipRouting, VipRule, VrrpInstance, Weight, check::http::HttpRequest,
};
use proptest::prelude::*;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub fn host(number: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, number])
}

pub fn target(service: &str, server: &str) -> Target {
    Target { service: name(service), server: name(server) }
}

pub fn verdict_change(service: &str, server: &str, to: Verdict, why: &str) -> VerdictChange {
    VerdictChange { target: target(service, server), to, why: why.to_owned().into() }
}

/// A new node at `host(number)`.
pub fn joined(node: &str, number: u8, role: Role) -> Command {
    Command::NodeJoined(joining(node, number, role))
}

/// The payload of [`joined`], for tests that modify it.
pub fn joining(node: &str, number: u8, role: Role) -> Joining {
    Joining {
        name: name(node),
        roles: Roles::new([role]).unwrap(),
        addr: (host(number), 7420).into(),
        zone: None,
        key: PublicKey([number; 32]),
        keeps_id: false,
        token: None,
    }
}

/// A CA fingerprint and gossip key that are all ones.
pub fn founding() -> Founding {
    Founding { authority: Some((Fingerprint([1; 32]), vec![1])), key: Secret::new([1; 32]) }
}

/// A group with one address, `host(number)`.
pub fn vip(group: &str, number: u8) -> VipGroup {
    VipGroup {
        name: name(group),
        addresses: [host(number)].into(),
        interface: "eth0".to_owned(),
        elsewhere: BTreeMap::new(),
        on_quorum_loss: OnQuorumLoss::default(),
        vrrp: None,
        routing: Default::default(),
        preference: Default::default(),
    }
}

/// The server `r<n>` at `host(20 + n)`.
pub fn server(n: u8) -> RealServer {
    RealServer {
        name: name(&format!("r{n}")),
        address: host(20 + n),
        node: None,
        port: None,
        weight: Weight(1),
        forward: ForwardMethod::Dr,
        thresholds: Thresholds::default(),
        agentless: false,
        checks: Vec::new(),
    }
}

pub fn check(kind: CheckKind) -> Check {
    Check::of(kind)
}

pub fn http(path: &str) -> CheckKind {
    CheckKind::Http(HttpRequest::get(path).into())
}

pub fn script(script: &str) -> CheckKind {
    CheckKind::script(name(script), vec!["--quick".to_owned()], false)
}

/// VIP group `front` at `host(100)`, and on it service `http` with a check and servers `r1` and `r2`.
pub fn web() -> RuleSet {
    let group = vip("front", 100);
    let service = Service {
        when_down: crate::model::WhenDown::default(),
        name: name("http"),
        vip: name("front"),
        addresses: [].into(),
        listener: Listener::Ports(Protocol::Tcp, Ports::one(80)),
        scheduler: Scheduler::Wlc,
        scheduler_flags: SchedulerFlags::default(),
        persistence: None,
        one_packet: false,
        no_vip_probe: false,
        check: Some(check(CheckKind::Tcp)),
        further_checks: Vec::new(),
        servers: [1, 2].map(|n| (server(n).name, server(n))).into(),
    };
    RuleSet {
        vips: [(group.name.clone(), group)].into(),
        services: [(service.name.clone(), service.into())].into(),
        ipvs: IpvsSettings::default(),
        ..RuleSet::default()
    }
}

/// The service `http` of [`web`].
pub fn service(rules: &mut RuleSet) -> &mut Service {
    rules.services.get_mut(&name("http")).unwrap()
}

/// A server of the service `http`.
pub fn server_of<'a>(rules: &'a mut RuleSet, server: &str) -> &'a mut RealServer {
    service(rules).servers.get_mut(&name::<ServerName>(server)).unwrap()
}

/// [`web`] applied in a cluster of directors d1, d2 (n1, n2) and real servers r1, r2 (n3, n4).
pub fn cluster() -> ClusterState {
    let (director, real) = (Role::Director, Role::RealServer);
    let init = Command::Init { cluster_id: "test".to_owned(), timing: TimingProfile::Lan, founding: founding() };
    let nodes = [("d1", 11, director), ("d2", 12, director), ("r1", 21, real), ("r2", 22, real)];
    let nodes = nodes.map(|(node, number, role)| joined(node, number, role));
    let apply = Command::Apply { base_revision: None, rules: web().into() };
    let mut state = ClusterState::default();
    for change in [init].into_iter().chain(nodes).chain([apply]) {
        state.apply(&change).unwrap();
    }
    state
}

/// Like [`cluster`], with an external CA.
pub fn foreign_cluster() -> ClusterState {
    let mut state = cluster();
    state.security.authorities = Authorities::default();
    state
}

prop_compose! {
    fn some_server()(n in 1_u8..4, address in 1_u8..4, weight in 0_u16..3, agentless: bool, checks in prop::collection::vec(some_check(), 0..2)) -> RealServer {
        RealServer { address: host(address), weight: Weight(weight), agentless, checks, ..server(n) }
    }
}

prop_compose! {
    fn some_check()(kind in prop::sample::select(vec![CheckKind::Tcp, http("/"), http("/up"), script("up")]), port in prop::option::of(80_u16..82),
        fall in 1_u8..3, interval in 1_u64..3) -> Check {
        Check { port, fall, interval: Duration::from_secs(interval), ..check(kind) }
    }
}

prop_compose! {
    fn some_service()(n in 1_u8..4, group in 1_u8..4, udp: bool, scheduler in prop::sample::select(&Scheduler::ALL[..3]),
        check in prop::option::of(some_check()), servers in prop::collection::vec(some_server(), 0..4)) -> Service {
        let protocol = if udp { Protocol::Udp } else { Protocol::Tcp };
        let servers: BTreeMap<_, _> = servers.into_iter().map(|server| (server.name.clone(), server)).collect();
        let (name, vip) = (name(&format!("s{n}")), name(&format!("v{group}")));
        let (like, listener) = (service(&mut web()).clone(), Listener::Ports(protocol, Ports::one(80)));
        Service { name, vip, listener, scheduler, check, servers, ..like }
    }
}

prop_compose! {
    fn some_group()(n in 1_u8..4, addresses in prop::collection::btree_set(4_u8..9, 1..3), eth in 0_u8..2, apart: bool, release: bool, by_vrrp: bool, routed: bool, preferred in 0_u8..3) -> VipGroup {
        let addresses: BTreeSet<IpAddr> = addresses.into_iter().map(host).collect();
        let elsewhere = addresses.first().filter(|_| apart).map(|address| (*address, "eth7".to_owned())).into_iter().collect();
        let on_quorum_loss = if release { OnQuorumLoss::Release } else { OnQuorumLoss::Fallback };
        let vrrp = by_vrrp.then(|| VrrpInstance::new(n));
        let rules = routed.then_some(VipRule { to: None, table: 100, priority: 7 }).into_iter().collect();
        let prefer = (1..=preferred).filter(|_| !by_vrrp).map(|n| name(&format!("d{n}"))).collect();
        let preference = Preference { prefer, ..Preference::default() };
        let (name, interface, routing) = (name(&format!("v{n}")), format!("eth{eth}"), VipRouting { rules, ..VipRouting::default() });
        VipGroup { name, addresses, interface, elsewhere, on_quorum_loss, vrrp, routing, preference }
    }
}

prop_compose! {
    /// Draws from few names and values, so that two rule sets overlap a lot. VIPs are `host(4)` to
    /// `host(8)`.
    pub fn some_rules()(groups in prop::collection::vec(some_group(), 0..3), services in prop::collection::vec(some_service(), 0..3), ipvs in prop::option::of(0_u8..2), ttl in prop::option::of(1_u8..3), rebalance in prop::option::of(1_u64..3))
        -> RuleSet {
        RuleSet {
            vips: groups.into_iter().map(|group| (group.name.clone(), group)).collect(),
            services: services.into_iter().map(|service| (service.name.clone(), service.into())).collect(),
            ipvs: IpvsSettings { all: ipvs.into_iter().map(|value: u8| ("conntrack".to_owned(), value.to_string())).collect(), sync: ttl.map(|ttl| ConnectionSync { ttl, ..ConnectionSync::default() }), ..IpvsSettings::default() },
            rebalance: Rebalance { after: rebalance.map(Duration::from_secs) },
            remove_servers_after: ttl.map(|minutes| Duration::from_secs(60 * u64::from(minutes))),
        }
    }
}
