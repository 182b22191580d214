//! Rates servers, services, VIP groups and nodes, so that the page can list problems first.

use lvs_api::status::{
    NodeStatus, ObservationStatus, Rotation, ServerStatus, ServiceStatus, Status, VerdictStatus,
    VipStatus,
};
use lvs_model::{Halt, Scope, Severity};
use serde::Serialize;
use std::collections::BTreeMap;

/// How much attention something needs, the most first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Tone {
    Critical,
    Warning,
    /// An operator took it out of service.
    Paused,
    Ok,
}

/// Rates a server, and names its state.
pub fn of_server(server: &ServerStatus) -> (Tone, &'static str) {
    let is_disputed = server.votes.iter().any(|vote| {
        vote.fresh && matches!(vote.state, ObservationStatus::Down | ObservationStatus::Unable)
    });
    let halt = server.maintenance.as_ref().and_then(|overrides| overrides.state);
    match (halt, server.verdict, server.state) {
        (Some(Halt::Drained), ..) => (Tone::Paused, "drained"),
        (Some(Halt::Disabled), ..) => (Tone::Paused, "disabled"),
        (None, VerdictStatus::Down, Rotation::In) => (Tone::Critical, "down, in rotation"),
        (None, VerdictStatus::Down, Rotation::Out) => (Tone::Critical, "down"),
        (None, _, Rotation::Out) => (Tone::Warning, "out of rotation"),
        (None, VerdictStatus::Undecided, Rotation::In) => (Tone::Warning, "no result yet"),
        (None, VerdictStatus::Up, Rotation::In) if is_disputed => (Tone::Warning, "up, disputed"),
        (None, VerdictStatus::Up, Rotation::In) => (Tone::Ok, "up"),
        (None, VerdictStatus::Unchecked, Rotation::In) => (Tone::Ok, "unchecked"),
    }
}

/// The worst condition of each subject.
pub struct Tones<'a>(BTreeMap<(Scope, &'a str), Tone>);

impl<'a> Tones<'a> {
    pub fn new(status: &'a Status) -> Self {
        let mut worst = BTreeMap::new();
        for condition in &status.conditions {
            let tone = match condition.severity {
                Severity::Critical => Tone::Critical,
                Severity::Warning => Tone::Warning,
                Severity::Info => continue,
            };
            let known = worst.entry((condition.scope, condition.subject.as_str())).or_insert(tone);
            *known = tone.min(*known);
        }
        Self(worst)
    }

    fn of(&self, scope: Scope, subject: &'a str) -> Tone {
        self.0.get(&(scope, subject)).copied().unwrap_or(Tone::Ok)
    }

    /// Looks at the servers too, since conditions name only the first few services.
    pub fn of_service(&self, service: &'a ServiceStatus) -> Tone {
        let tones = || service.servers.iter().map(|server| of_server(server).0);
        let serves =
            |of: &ServerStatus| of.state == Rotation::In && of.verdict != VerdictStatus::Down;
        let by_servers = if !service.servers.iter().any(serves) {
            Tone::Critical
        } else if tones().any(|tone| tone <= Tone::Warning) {
            Tone::Warning
        } else {
            Tone::Ok
        };
        by_servers.min(self.of(Scope::Service, service.name.as_str()))
    }

    pub fn of_vip(&self, vip: &'a VipStatus) -> Tone {
        let by_holder = if vip.why_unheld.is_some() { Tone::Critical } else { Tone::Ok };
        by_holder.min(self.of(Scope::Vip, vip.name.as_str()))
    }

    /// Rates a node, and names its state.
    pub fn of_node(&self, node: &'a NodeStatus) -> (Tone, &'static str) {
        match self.of(Scope::Node, node.name.as_str()) {
            _ if !node.reachable => (Tone::Critical, "unreachable"),
            _ if node.withdrawn => (Tone::Paused, "withdrawn"),
            Tone::Ok if node.maintenance_since_unix_s.is_some() => (Tone::Paused, "in maintenance"),
            Tone::Ok => (Tone::Ok, "reachable"),
            tone => (tone, "has problems"),
        }
    }
}
