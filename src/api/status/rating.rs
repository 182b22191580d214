//! Rates servers, services, VIP groups and nodes for every view.
//!
//! VIP groups and services are rated by the conditions that bear on them, as `health` rates the
//! cluster. Each is therefore no better than what it depends on:
//!
//! ```text
//! cluster, directors, voters ──▶ VIP group ──▶ service ◀── its servers and their nodes
//! ```

use super::weight;
use super::{
    Health, NodeStatus, ObservationStatus, Rotation, ServerStatus, ServiceStatus, Status,
    VerdictStatus, VipStatus,
};
use lvs_model::{Code, Condition, Halt, NodeName, Role, Scope, Severity, VipName};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The codes of cluster conditions that count the services and servers which are not named.
const COUNTS: [Code; 4] =
    [Code::ServiceDown, Code::ServiceBelowQuorum, Code::ServerDown, Code::MoreServerWarnings];

/// How much attention something needs, the most first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Rating {
    Critical,
    Warning,
    /// An operator took it out of service.
    Paused,
    Ok,
}

impl Rating {
    /// Rates a server, and names its state.
    pub fn of_server(server: &ServerStatus) -> (Self, &'static str) {
        let fresh = || server.votes.iter().filter(|vote| vote.fresh);
        let is_disputed = fresh()
            .any(|vote| matches!(vote.state, ObservationStatus::Down | ObservationStatus::Unable));
        let is_unwatched = !server.votes.is_empty() && fresh().next().is_none();
        let halt = server.maintenance.as_ref().and_then(|overrides| overrides.state);
        match (halt, server.verdict, server.state) {
            (Some(Halt::Drained), ..) => (Self::Paused, "drained"),
            (Some(Halt::Disabled), ..) => (Self::Paused, "disabled"),
            (None, VerdictStatus::Standby, _) => (Self::Ok, "standby"),
            (None, VerdictStatus::Down, _) if server.is_usable() => (Self::Warning, "slow"),
            (None, VerdictStatus::Down, Rotation::In) => (Self::Critical, "down, in rotation"),
            (None, VerdictStatus::Down, Rotation::Out) => (Self::Critical, "down"),
            (None, _, Rotation::Out) if server.in_reserve => (Self::Ok, "reserve"),
            (None, _, Rotation::Out) => (Self::Warning, "out of rotation"),
            (None, VerdictStatus::Undecided, Rotation::In) => (Self::Warning, "no result yet"),
            (None, _, Rotation::In) if weight(server) == 0 => (Self::Warning, "weight 0"),
            (None, VerdictStatus::Up, _) if is_disputed => (Self::Warning, "up, disputed"),
            (None, VerdictStatus::Up, _) if is_unwatched => (Self::Warning, "up, unconfirmed"),
            (None, VerdictStatus::Up, Rotation::In) => (Self::Ok, "up"),
            (None, VerdictStatus::Unchecked, Rotation::In) => (Self::Ok, "unchecked"),
        }
    }

    /// The result for monitoring systems, to which planned work is no problem.
    pub const fn health(self) -> Health {
        match self {
            Self::Critical => Health::Critical,
            Self::Warning => Health::Warning,
            Self::Paused | Self::Ok => Health::Ok,
        }
    }

    pub const fn of_condition(condition: &Condition) -> Self {
        match condition.severity {
            Severity::Critical => Self::Critical,
            Severity::Warning => Self::Warning,
            Severity::Info => Self::Ok,
        }
    }
}

/// Returns true if the service has a healthy server that accepts new connections.
pub(crate) fn has_usable_server(service: &ServiceStatus) -> bool {
    service.servers.iter().any(ServerStatus::is_usable)
}

/// The conditions of a status, indexed for rating.
#[derive(Debug)]
pub struct Ratings<'a> {
    /// The nodes on which every VIP group depends, and the one whose view this is.
    central: BTreeSet<&'a str>,
    /// The worst condition that bears on every VIP group.
    shared: Rating,
    /// The worst condition of each subject. Those of servers count for their service.
    by_subject: BTreeMap<(Scope, &'a str), Rating>,
    /// The worst condition whose fault is on each node.
    by_node: BTreeMap<&'a NodeName, Rating>,
    unheld: BTreeSet<&'a VipName>,
    /// False if the agent is too old to report conditions.
    has_conditions: bool,
    /// False if the problem of a service may lack a condition, as when there are too many.
    names_all: bool,
}

impl<'a> Ratings<'a> {
    pub fn new(status: &'a Status) -> Self {
        let central = status.nodes.iter().filter(|of| of.voter || of.roles.has(Role::Director));
        let central = central.map(|node| &node.name).chain([&status.this]);
        let unheld = status.vips.iter().filter(|vip| vip.why_unheld.is_some());
        let mut ratings = Self {
            central: central.map(NodeName::as_str).collect(),
            shared: Rating::Ok,
            by_subject: BTreeMap::new(),
            by_node: BTreeMap::new(),
            unheld: unheld.map(|vip| &vip.name).collect(),
            has_conditions: status.health != Health::Unknown,
            names_all: status.health != Health::Unknown && !status.conditions.iter().any(is_count),
        };
        for condition in &status.conditions {
            let rating = Rating::of_condition(condition);
            let lower = |known: &mut Rating| *known = rating.min(*known);
            if ratings.is_shared(condition) {
                lower(&mut ratings.shared);
            }
            let subject = match condition.subject.split_once('/') {
                Some((service, _)) if condition.scope == Scope::Server => (Scope::Service, service),
                _ => (condition.scope, condition.subject.as_str()),
            };
            lower(ratings.by_subject.entry(subject).or_insert(rating));
            // The node on which a consequence shows is not at fault.
            if let Some(node) = condition.node.as_ref().filter(|_| condition.covered_by.is_none()) {
                lower(ratings.by_node.entry(node).or_insert(rating));
            }
        }
        ratings
    }

    /// Returns true if `condition` counts for the rating of the VIP group.
    pub fn bears_on_vip(&self, vip: &VipName, condition: &Condition) -> bool {
        self.is_shared(condition)
            || (condition.scope == Scope::Vip && condition.subject == vip.as_str())
    }

    /// Returns true if `condition` counts for the rating of the service.
    pub fn bears_on_service(&self, service: &ServiceStatus, condition: &Condition) -> bool {
        self.is_shared(condition)
            || service.is_subject_of(condition)
            || (condition.scope == Scope::Node
                && server_nodes(service).any(|node| node == condition.subject))
    }

    pub fn of_vip(&self, vip: &VipStatus) -> Rating {
        self.of_group(&vip.name)
    }

    pub fn of_service(&self, service: &ServiceStatus) -> Rating {
        let is_down = |of: &ServerStatus| Rating::of_server(of).0 == Rating::Critical;
        let down = || service.servers.iter().filter(|server| is_down(server));
        let by_servers = if !has_usable_server(service) {
            Self::of_outage(self.names_all)
        } else if !self.names_all && down().any(|server| server.state == Rotation::In) {
            Rating::Critical
        } else if down().next().is_some() {
            Rating::Warning
        } else {
            Rating::Ok
        };
        let own =
            [self.of_group(&service.vip), self.rating_for(Scope::Service, service.name.as_str())];
        let nodes = server_nodes(service).map(|node| self.rating_for(Scope::Node, node));
        nodes.chain(own).fold(by_servers, Rating::min)
    }

    /// Rates a node, and names its state.
    pub fn of_node(&self, node: &NodeStatus) -> (Rating, &'static str) {
        let caused = self.by_node.get(&node.name).copied().unwrap_or(Rating::Ok);
        match caused.min(self.rating_for(Scope::Node, node.name.as_str())) {
            _ if !node.reachable => (Rating::Critical, "unreachable"),
            rating if node.withdrawn => (rating.min(Rating::Warning), "withdrawn"),
            rating if node.maintenance_since_unix_s.is_some() => {
                (rating.min(Rating::Paused), "in maintenance")
            }
            Rating::Ok => (Rating::Ok, "reachable"),
            rating => (rating, "has problems"),
        }
    }

    fn is_shared(&self, condition: &Condition) -> bool {
        match condition.scope {
            Scope::Cluster => !is_count(condition),
            Scope::Node => self.central.contains(condition.subject.as_str()),
            Scope::Vip | Scope::Service | Scope::Server => false,
        }
    }

    fn rating_for(&self, scope: Scope, subject: &str) -> Rating {
        self.by_subject.get(&(scope, subject)).copied().unwrap_or(Rating::Ok)
    }

    fn of_group(&self, vip: &VipName) -> Rating {
        let by_holder = if self.unheld.contains(vip) {
            Self::of_outage(self.has_conditions)
        } else {
            Rating::Ok
        };
        by_holder.min(self.shared).min(self.rating_for(Scope::Vip, vip.as_str()))
    }

    /// Rates a missing director or an empty pool. Its condition makes it critical once it outlasts
    /// a failover.
    const fn of_outage(is_named: bool) -> Rating {
        if is_named { Rating::Warning } else { Rating::Critical }
    }
}

fn is_count(condition: &Condition) -> bool {
    condition.scope == Scope::Cluster && COUNTS.into_iter().any(|code| condition.is(code))
}

fn server_nodes(service: &ServiceStatus) -> impl Iterator<Item = &str> {
    service.servers.iter().filter_map(|server| Some(server.node.as_ref()?.as_str()))
}
