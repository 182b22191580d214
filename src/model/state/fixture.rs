//! Test builders for members and rule sets.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::{
    ChangeNote, ChangeSource, ClusterState, HISTORY_LEVEL, Revise, RuleSet, Target, Verdict,
    command::{Command, Joining, VerdictChange},
    security::{Authorities, Founding},
};
use crate::{
    Check, CheckKind, Fingerprint, IpvsSettings, Listener, Ports, Protocol, PublicKey, RealServer,
    Role, Roles, Secret, ServerName, Service, TimingProfile, VipGroup, check::http::HttpRequest,
};
use std::net::IpAddr;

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
    VipGroup::new(name(group), "eth0", [host(number)].into())
}

/// The server `r<n>` at `host(20 + n)`.
pub fn server(n: u8) -> RealServer {
    RealServer::new(name(&format!("r{n}")), host(20 + n))
}

pub fn check(kind: CheckKind) -> Check {
    Check::new(kind)
}

pub fn http(path: &str) -> CheckKind {
    CheckKind::Http(HttpRequest::get(path).into())
}

pub fn script(script: &str) -> CheckKind {
    CheckKind::script(name(script), vec!["--quick".to_owned()], false)
}

/// VIP group `front` at `host(100)`, and on it service `http` with a check and servers `r1` and
/// `r2`.
pub fn web() -> RuleSet {
    let group = vip("front", 100);
    let service = Service {
        check: Some(check(CheckKind::Tcp)),
        servers: [1, 2].map(|n| (server(n).name, server(n))).into(),
        ..Service::new(name("http"), name("front"), Listener::Ports(Protocol::Tcp, Ports::one(80)))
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
    let director = Role::Director;
    let real = Role::RealServer;
    let init = Command::Init {
        cluster_id: "test".to_owned(),
        timing: TimingProfile::Lan,
        founding: founding(),
    };
    let nodes = [("d1", 11, director), ("d2", 12, director), ("r1", 21, real), ("r2", 22, real)];
    let nodes = nodes.map(|(node, number, role)| joined(node, number, role));
    let apply = Command::Apply { base_revision: None, rules: web().into() };
    let mut state = ClusterState::default();
    for change in [init].into_iter().chain(nodes).chain([apply]) {
        state.apply(&change).unwrap();
    }
    state
}

/// The change from the configuration of `state` to `rules`, as `ann` would apply it on d1.
pub fn revise(state: &ClusterState, rules: &RuleSet) -> Revise {
    let author = "ann".to_owned();
    let source = ChangeSource::File;
    let note = ChangeNote { author, node: name("d1"), message: None, source };
    Revise::new(state.revision, (&state.rules, rules), note, HISTORY_LEVEL).unwrap()
}

/// Like [`cluster`], with an external CA.
pub fn external_ca_cluster() -> ClusterState {
    let mut state = cluster();
    state.security.authorities = Authorities::default();
    state
}

/// The rules as a release below level 5 stored them.
pub fn without_failure_policies(mut rules: RuleSet) -> RuleSet {
    for service in rules.services.values_mut() {
        service.when_down.drain_failed = None;
        service.when_down.fail_open = false;
    }
    rules
}
