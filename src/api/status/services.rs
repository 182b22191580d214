//! Services and servers in the response of `GET /v1/status`.

use super::{NodeStatus, traffic::Traffic};
use lvs_model::state::FailureKind;
use lvs_model::{
    Claim, Condition, Halt, Maintenance, NodeName, Protocol, Scheduler, Scope, ServerName,
    ServiceName, VipName,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A server's overrides, as shown in `status`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceStatus {
    /// `drained` or `disabled`. `None` if only the weight is overridden.
    pub state: Option<Halt>,
    /// Time at which `state` was set.
    pub since_unix_s: Option<u64>,
    /// Overrides the configured weight while the server is in service.
    pub weight: Option<u16>,
    /// Time at which `weight` was set.
    pub weight_since_unix_s: Option<u64>,
    /// Open connections and UDP flows from all directors. `None` if unknown: `GET /v1/maintenance`
    /// queries the directors, but `GET /v1/status` does not.
    pub connections: Option<u64>,
    /// The node whose maintenance keeps it drained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Everyone who has asked for `state`, earliest first. Empty below cluster level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<Claim>,
}

impl From<Maintenance> for MaintenanceStatus {
    fn from(maintenance: Maintenance) -> Self {
        Self {
            state: maintenance.halt.map(|halt| halt.value),
            since_unix_s: maintenance.halt.map(|halt| halt.unix_s),
            weight: maintenance.weight.map(|weight| weight.value.0),
            weight_since_unix_s: maintenance.weight.map(|weight| weight.unix_s),
            connections: None,
            node: None,
            claims: maintenance.claims,
        }
    }
}

/// Service and server totals of the cluster configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PoolCounts {
    pub services: usize,
    pub servers: usize,
    /// Servers in rotation.
    pub servers_in: usize,
}

/// One service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceStatus {
    pub name: ServiceName,
    /// The VIP group it is served on.
    pub vip: VipName,
    /// The traffic that the service matches: `tcp port 80`, `tcp ports 80,443`, `mark 8`.
    pub listens: String,
    /// Transport protocol. `None` for a firewall-mark service, and from agents that omit it.
    #[serde(default)]
    pub protocol: Option<Protocol>,
    /// Port on the VIP: the lowest of several, or 0 for all ports. `None` where `protocol` is.
    #[serde(default)]
    pub port: Option<u16>,
    pub scheduler: Scheduler,
    /// Describes the persistence setting, if any.
    pub persistence: Option<String>,
    /// The distinct forwarding methods of its servers.
    pub forward: Vec<String>,
    /// A one-line summary of the health check. If `None`, servers without their own check count as
    /// healthy.
    pub check: Option<String>,
    /// Summed over the active directors. `None` if none of them responded.
    #[serde(default)]
    pub traffic: Option<Traffic>,
    /// Its servers, by name.
    pub servers: Vec<ServerStatus>,
    /// The result of probing it through its VIP. `None` from agents that do not probe.
    #[serde(default)]
    pub vip_probe: Option<VipProbeStatus>,
}

/// The result of probing a service through its VIP.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VipProbeStatus {
    pub state: VipProbeState,
    /// The members that probe it.
    pub probers: Vec<NodeName>,
    /// The reason why it fails or is not probed.
    pub reason: Option<String>,
}

/// See [`VipProbeStatus`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum VipProbeState {
    Passing,
    /// The probe fails, and so do clients.
    Failing,
    /// The probe fails, but clients may still be served.
    Doubtful,
    /// No member probes the service.
    Unprobed,
    /// No result yet for the current active director.
    #[serde(other)]
    Unknown,
}

/// Whether a server is in rotation, that is, receives new connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Rotation {
    In,
    Out,
}

/// The health state of a server: the committed one, or without a leader the responding
/// director's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum VerdictStatus {
    Up,
    Down,
    /// No verdict yet.
    Undecided,
    /// The server has no health check.
    Unchecked,
    /// It is healthy, but lacks the role that its check selects.
    Standby,
}

/// One observer's health check result for a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ObservationStatus {
    Up,
    /// Up, but its last probe failed.
    Suspect,
    Down,
    /// The observer has not finished a first round of probes.
    Unknown,
    /// The observer cannot run the check until an operator fixes its node.
    Unable,
}

/// One server of a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServerStatus {
    /// Its name within the service.
    pub name: ServerName,
    pub address: SocketAddr,
    /// The member that runs it, if any. `None` from older agents.
    #[serde(default)]
    pub node: Option<NodeName>,
    /// As configured.
    pub weight: u16,
    /// The weight reported by its health check (`dynamic_weight`), if any.
    #[serde(default)]
    pub check_weight: Option<u16>,
    /// A lower weight requested by the agent on the server itself, if any.
    #[serde(default)]
    pub own_weight: Option<u16>,
    /// A one-line summary of its own health check, which overrides the service's.
    #[serde(default)]
    pub own_check: Option<String>,
    pub state: Rotation,
    pub verdict: VerdictStatus,
    /// The kind of its failure, if it is down and that is known.
    #[serde(default)]
    pub failure: Option<FailureKind>,
    /// Time since the verdict last changed, if known.
    #[serde(default)]
    pub verdict_age_ms: Option<u64>,
    /// A one-line explanation of `state` and `verdict`.
    pub why: String,
    /// A known fault of its node that explains why it is down. `why` begins with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Set while the server is flapping: how long a majority must find it continuously up
    /// before it returns to service.
    #[serde(default)]
    pub steady_ms: Option<u64>,
    /// Its agent reports that the VIP is configured on `lo`.
    pub in_place: bool,
    /// No agent is expected on it.
    pub agentless: bool,
    /// It is configured as a reserve.
    #[serde(default)]
    pub backup: bool,
    /// It is a healthy reserve, and out of rotation only because it is not needed.
    #[serde(default)]
    pub in_reserve: bool,
    /// Administrative overrides (`drain`, `disable`, `weight`), if any.
    #[serde(default)]
    pub maintenance: Option<MaintenanceStatus>,
    /// During `slow_start`: the percentage of its weight that the responding director applies.
    #[serde(default)]
    pub slow_start: Option<u8>,
    /// The responding node's own observation, if it forwards to the server.
    pub local: Option<LocalView>,
    /// Summed over the active directors. `None` if none of them responded.
    #[serde(default)]
    pub traffic: Option<Traffic>,
    /// The vote of each observer.
    pub votes: Vec<VoteStatus>,
}

/// A director's own observation of a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LocalView {
    /// The responding node. `None` from older agents.
    #[serde(default)]
    pub observer: Option<NodeName>,
    pub state: ObservationStatus,
    /// The result of the last probe.
    pub reason: String,
}

/// One observer's vote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VoteStatus {
    pub observer: NodeName,
    pub state: ObservationStatus,
    /// The result of the last probe.
    pub reason: String,
    /// The age of this observation. `None` before the first one, and in large clusters whose
    /// gossip reports only that the server is up.
    pub age_ms: Option<u64>,
    /// The observer is reachable, so its vote counts.
    pub fresh: bool,
    /// The observer cannot run the check, so the others decide without it.
    #[serde(default)]
    pub replaced: bool,
    /// The vote comes from the agent on the server itself, which watches its process.
    #[serde(default)]
    pub own: bool,
}

impl ServiceStatus {
    /// Returns the number of its servers that get new clients.
    pub fn servers_in(&self) -> usize {
        let in_rotation = self.servers.iter().filter(|server| server.state == Rotation::In);
        in_rotation.filter(|server| weight(server) > 0).count()
    }

    /// Returns true if `condition` is about this service, one of its servers or its VIP group.
    pub fn is_subject_of(&self, condition: &Condition) -> bool {
        match condition.scope {
            Scope::Service | Scope::Server => {
                condition.subject.split('/').next() == Some(self.name.as_str())
            }
            Scope::Vip => condition.subject == self.vip.as_str(),
            Scope::Cluster | Scope::Node => false,
        }
    }
}

/// Returns the effective weight, ignoring slow start.
pub fn weight(server: &ServerStatus) -> u16 {
    let manual = server.maintenance.as_ref().and_then(|maintenance| maintenance.weight);
    let weight = manual.or(server.check_weight).unwrap_or(server.weight);
    server.own_weight.map_or(weight, |own| own.min(weight))
}

impl ServerStatus {
    /// Returns true if the server is out of rotation by design: a standby, or a reserve.
    pub fn is_waiting(&self) -> bool {
        self.in_reserve || self.verdict == VerdictStatus::Standby
    }

    /// Returns true if the server accepts new connections, and is not down or merely slow.
    pub fn is_usable(&self) -> bool {
        let serves = self.verdict != VerdictStatus::Down || self.failure == Some(FailureKind::Slow);
        self.state == Rotation::In && serves && weight(self) > 0
    }

    /// Returns true if the server runs on `node`. Older agents report only its address.
    pub fn runs_on(&self, node: &NodeStatus) -> bool {
        self.node.as_ref().map_or(self.address.ip() == node.address.ip(), |name| *name == node.name)
    }

    /// Returns true if any remote observer's vote counts.
    pub fn has_deciding_observers(&self) -> bool {
        self.votes.iter().any(|vote| !vote.own && !vote.replaced)
    }
}

impl VoteStatus {
    /// The source of the vote, for display.
    pub fn voter(&self) -> String {
        if self.own {
            format!("{} (its own agent)", self.observer)
        } else {
            self.observer.to_string()
        }
    }
}
