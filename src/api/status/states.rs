//! States of one cluster with the ratings that every view must show, for tests.

use super::{Health, Rating, Rotation, ServerStatus, Status, VerdictStatus, sample};
use crate::status::MaintenanceStatus;
use lvs_model::{Condition, Halt, Scope, Severity};

/// A status, and the ratings of its VIP group `web`, its service `http`, its server `http/r1` and
/// its node `d2`.
#[derive(Debug)]
pub struct StatusExample {
    pub name: &'static str,
    pub status: Status,
    pub ratings: [Rating; 4],
}

/// Five nodes and one service, without any problem.
pub fn healthy() -> Status {
    let mut status = sample::status();
    status.nodes.iter_mut().for_each(|node| node.reachable = true);
    status.nodes[3..].iter_mut().for_each(|node| node.voter = false);
    status.vips[0].less_fit = Vec::new();
    status.vips[0].missing = Vec::new();
    for server in &mut status.services[0].servers {
        server.state = Rotation::In;
        server.verdict = VerdictStatus::Up;
        server.in_place = true;
        server.local = None;
        server.votes = Vec::new();
    }
    Status { health: Health::Ok, conditions: Vec::new(), problems: Vec::new(), ..status }
}

fn raise(status: &mut Status, severity: Severity, code: &str, scope: Scope, subject: &str) {
    status.conditions.push(Condition {
        code: code.to_owned(),
        severity,
        scope,
        subject: subject.to_owned(),
        node: None,
        message: code.to_owned(),
        ..sample::status().conditions.remove(0)
    });
    status.health = Health::from_conditions(&status.conditions);
}

fn servers(status: &mut Status) -> &mut [ServerStatus] {
    &mut status.services[0].servers
}

fn fail(server: &mut ServerStatus) {
    server.state = Rotation::Out;
    server.verdict = VerdictStatus::Down;
}

fn release(status: &mut Status, severity: Severity) {
    let vip = &mut status.vips[0];
    vip.holder = None;
    vip.holders = Vec::new();
    vip.why_unheld = Some("no carrier".to_owned());
    raise(status, severity, "vip_unheld", Scope::Vip, "web");
}

/// Returns every state.
pub fn all() -> Vec<StatusExample> {
    use Rating::{Critical, Ok, Paused, Warning};
    let state = |name, ratings, change: fn(&mut Status)| {
        let mut status = healthy();
        change(&mut status);
        StatusExample { name, status, ratings }
    };
    vec![
        state("healthy", [Ok; 4], |_| {}),
        state("one server drained", [Ok, Ok, Paused, Ok], |status| {
            let drained = MaintenanceStatus { state: Some(Halt::Drained), ..Default::default() };
            let server = &mut servers(status)[0];
            server.state = Rotation::Out;
            server.maintenance = Some(drained);
        }),
        state("one weight 0", [Ok, Ok, Warning, Ok], |status| servers(status)[0].weight = 0),
        state("all weights 0", [Ok, Critical, Warning, Ok], |status| {
            servers(status).iter_mut().for_each(|server| server.weight = 0);
            raise(status, Severity::Critical, "service_down", Scope::Service, "http");
        }),
        state("one server down", [Ok, Warning, Critical, Ok], |status| {
            fail(&mut servers(status)[0]);
            raise(status, Severity::Warning, "server_down", Scope::Server, "http/r1");
        }),
        state("all down, `floor` keeps one", [Ok, Critical, Critical, Ok], |status| {
            servers(status).iter_mut().for_each(fail);
            servers(status)[0].state = Rotation::In;
            raise(status, Severity::Critical, "service_down", Scope::Service, "http");
        }),
        state("all down, but only counted", [Ok, Critical, Critical, Ok], |status| {
            servers(status).iter_mut().for_each(fail);
            raise(status, Severity::Critical, "service_down", Scope::Cluster, "cluster");
        }),
        state("other services down", [Ok; 4], |status| {
            raise(status, Severity::Critical, "service_down", Scope::Service, "mail");
            raise(status, Severity::Critical, "service_down", Scope::Cluster, "cluster");
        }),
        state("failover", [Warning, Warning, Ok, Ok], |status| release(status, Severity::Info)),
        state("VIP down", [Critical, Critical, Ok, Ok], |status| {
            release(status, Severity::Critical);
        }),
        state("address conflict", [Critical, Critical, Ok, Ok], |status| {
            raise(status, Severity::Critical, "vip_address_conflict", Scope::Vip, "web");
        }),
        state("no quorum", [Critical, Critical, Ok, Ok], |status| {
            raise(status, Severity::Critical, "no_quorum", Scope::Cluster, "cluster");
        }),
        state("standby dead", [Warning, Warning, Ok, Critical], |status| {
            status.nodes[1].reachable = false;
            raise(status, Severity::Warning, "node_unreachable", Scope::Node, "d2");
        }),
        state("standby in maintenance", [Ok, Ok, Ok, Paused], |status| {
            status.nodes[1].maintenance_since_unix_s = Some(1);
        }),
        state("track fails", [Warning, Warning, Ok, Warning], |status| {
            raise(status, Severity::Warning, "track_failing", Scope::Node, "d2");
        }),
        state("a server's agent is dead", [Ok, Warning, Ok, Ok], |status| {
            raise(status, Severity::Warning, "node_unreachable", Scope::Node, "r3");
        }),
    ]
}
