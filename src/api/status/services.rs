//! Services and their servers in the answer to `GET /v1/status`.

use crate::{
    api::maintenance::MaintenanceStatus,
    model::{NodeName, Protocol, Scheduler, ServerName, ServiceName, VipName},
};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// How many services and servers the rules have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PoolCounts {
    /// Services.
    pub services: usize,
    /// Their servers, all together.
    pub servers: usize,
    /// Those of them that are in their pools.
    pub servers_in: usize,
}

/// One service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServiceStatus {
    /// Its name.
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
    /// How connections are spread.
    pub scheduler: Scheduler,
    /// Whether a client comes to the same server again, in words; `None`: not by persistence.
    pub persistence: Option<String>,
    /// How packets reach the servers: each method that one of them has.
    pub forward: Vec<String>,
    /// The check in one line; `None`: every server that has none of its own is taken as healthy.
    pub check: Option<String>,
    /// Its servers, by name.
    pub servers: Vec<ServerStatus>,
    /// The result of probing it through its VIP. `None` from agents that do not probe.
    #[serde(default)]
    pub vip_probe: Option<VipProbeStatus>,
}

/// The result of probing a service through its VIP.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VipProbeStatus {
    /// The result.
    pub state: VipProbeState,
    /// The members that it comes from.
    pub probers: Vec<NodeName>,
    /// Why it fails, or why nobody probes it.
    pub reason: Option<String>,
}

/// See [`VipProbeStatus`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VipProbeState {
    /// The probe passes.
    Passing,
    /// It fails, and so do clients.
    Failing,
    /// It fails, but clients may be served.
    Doubtful,
    /// Nobody probes the service.
    Unprobed,
    /// There is no result for the current holder yet.
    #[serde(other)]
    Unknown,
}

/// Whether a server gets new connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Pool {
    /// It does, by its weight.
    In,
    /// It does not.
    Out,
}

/// The verdict on a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VerdictStatus {
    /// Committed: up.
    Up,
    /// Committed: down.
    Down,
    /// No verdict so far.
    Undecided,
    /// It has no check.
    Unchecked,
}

/// One observer's health check result for a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ObservationStatus {
    /// It answers.
    Up,
    /// It answered, but its last probe failed.
    Suspect,
    /// It does not answer.
    Down,
    /// The observer has not finished a first round of probes.
    Unknown,
    /// The observer cannot probe until a person changes something on its node.
    Unable,
}

/// One server of a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerStatus {
    /// Its name within the service.
    pub name: ServerName,
    /// Where it answers.
    pub address: SocketAddr,
    /// As configured.
    pub weight: u16,
    /// The weight that its check tells instead (`dynamic_weight`); `None`: none.
    #[serde(default)]
    pub check_weight: Option<u16>,
    /// The lower weight that the agent on its own machine asks for; `None`: none.
    #[serde(default)]
    pub own_weight: Option<u16>,
    /// Its own check in one line, in place of that of its service; `None`: it has none.
    #[serde(default)]
    pub own_check: Option<String>,
    /// Whether it gets new connections.
    pub state: Pool,
    /// The cluster's verdict.
    pub verdict: VerdictStatus,
    /// For how long the cluster has said that; `None`: that is not known.
    #[serde(default)]
    pub verdict_age_ms: Option<u64>,
    /// Why `state` and `verdict` are what they are, in one line.
    pub why: String,
    /// Set while the server is flapping: how long a majority must find it continuously up
    /// before it returns to service.
    #[serde(default)]
    pub steady_ms: Option<u64>,
    /// Its agent says that it has the VIP on `lo`.
    pub in_place: bool,
    /// No agent is expected on it.
    pub agentless: bool,
    /// Administrative overrides (`drain`, `disable`, `weight`), if any.
    #[serde(default)]
    pub maintenance: Option<MaintenanceStatus>,
    /// During `slow_start`: the percentage of its weight that the responding director applies.
    #[serde(default)]
    pub slow_start: Option<u8>,
    /// The answering node's own observation, where it forwards to the server.
    pub local: Option<LocalView>,
    /// The vote of each observer.
    pub votes: Vec<VoteStatus>,
}

/// A director's own observation of a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LocalView {
    /// The observer's result.
    pub state: ObservationStatus,
    /// Its last probe's result.
    pub reason: String,
}

/// One observer's vote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VoteStatus {
    /// The observer.
    pub observer: NodeName,
    /// Its observation.
    pub state: ObservationStatus,
    /// Its last probe's result.
    pub reason: String,
    /// The age of this observation. `None` before the first one, and in large clusters whose
    /// gossip reports only that the server is up.
    pub age_ms: Option<u64>,
    /// It is alive, so its vote counts.
    pub fresh: bool,
    /// It cannot ask, and the others decide without it.
    #[serde(default)]
    pub replaced: bool,
    /// It is the agent on the server's own machine, which knows whether its process runs.
    #[serde(default)]
    pub own: bool,
}

impl ServerStatus {
    /// Whether there are observers that decide without those that cannot ask.
    pub fn has_deciding_observers(&self) -> bool {
        self.votes.iter().any(|vote| !vote.own && !vote.replaced)
    }
}

impl VoteStatus {
    /// The source of the vote, for display.
    pub fn voter(&self) -> String {
        if self.own { format!("{} itself", self.observer) } else { self.observer.to_string() }
    }
}
