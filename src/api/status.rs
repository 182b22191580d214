//! The response of `GET /v1/status`. Users' scripts read it: add fields, but never rename them.

mod bgp;
pub(crate) mod rating;
#[cfg(any(test, feature = "testing"))]
pub mod sample;
mod services;
#[cfg(any(test, feature = "testing"))]
pub mod states;
mod traffic;
mod vrrp;

pub use bgp::BgpDirector;
pub use rating::{Rating, Ratings};
pub use services::{
    LocalView, MaintenanceStatus, ObservationStatus, PoolCounts, Rotation, ServerStatus,
    ServiceStatus, VerdictStatus, VipProbeState, VipProbeStatus, VoteStatus, weight,
};
pub use traffic::{DirectorTraffic, Traffic};
pub use vrrp::{VrrpRouterStatus, VrrpState, VrrpStatus};

use super::error::AdminError;
use lvs_base::{
    build_info,
    clock::{BootClock, Clock, unix_ms},
};
use lvs_model::{
    Claim, Code, Condition, Fault, Fingerprint, KeyId, Labels, Level, NodeName, Roles, Scope,
    Severity, Subject, TrackName, TrackReport, VipName, ZoneName,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

/// One agent's view of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The cluster; `None` while this node is in none.
    pub cluster: Option<ClusterStatus>,
    /// The responding node.
    #[serde(rename = "self")]
    pub this: NodeName,
    /// Its agent's version.
    pub version: String,
    /// Members, by name.
    pub nodes: Vec<NodeStatus>,
    /// VIP groups, by name.
    pub vips: Vec<VipStatus>,
    /// Services, by name. Above 10,000 servers, only services with a server out of rotation are
    /// listed, up to 10,000 servers in total. `?service=NAME` selects one service.
    pub services: Vec<ServiceStatus>,
    /// Totals, including services that are not listed. Zeros from older agents.
    #[serde(default)]
    pub counts: PoolCounts,
    /// The traffic of each active director. Empty from older agents.
    #[serde(default)]
    pub traffic: Vec<DirectorTraffic>,
    /// IPVS services in this node's kernel that the cluster does not manage, one line each.
    pub foreign: Vec<String>,
    /// The severity of the worst condition.
    #[serde(default)]
    pub health: Health,
    /// All problems and notes, by severity and then by effect on clients. Empty from older agents.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// The warnings and critical conditions, one line each, except those of single servers.
    pub problems: Vec<String>,
    /// Information that needs no action, one line each. Empty from older agents.
    #[serde(default)]
    pub notes: Vec<String>,
    /// Set if this node is in a cluster but its member cannot start: the reason and the next step.
    /// The agent keeps retrying.
    #[serde(default)]
    pub not_started: Option<String>,
    /// The version of this node's guard, which outlives worker restarts. `None` from older agents.
    #[serde(default)]
    pub guard_version: Option<String>,
    /// The reason why this director has no kernel fence, so that VIPs expire only by address
    /// lifetime, in whole seconds. `None` if the fence works or the node holds no VIP.
    #[serde(default)]
    pub no_fence: Option<String>,
}

impl Status {
    /// True if the cluster only moves addresses, so that IPVS is none of its concern.
    pub fn is_vip_only(&self) -> bool {
        !self.vips.is_empty() && self.services.is_empty() && self.counts.services == 0
    }

    /// The warnings and critical conditions, the worst first.
    pub fn problem_conditions(&self) -> impl DoubleEndedIterator<Item = &Condition> {
        self.conditions.iter().filter(|condition| condition.severity > Severity::Info)
    }

    /// The status of an agent that is in no cluster.
    pub fn not_in_cluster(this: NodeName) -> Self {
        Self::without_member(this, &AdminError::NotInCluster)
    }

    /// The status of an agent whose member is not running.
    pub fn without_member(this: NodeName, reason: &AdminError) -> Self {
        Self {
            cluster: None,
            this,
            version: build_info::version().to_owned(),
            nodes: Vec::new(),
            vips: Vec::new(),
            services: Vec::new(),
            counts: PoolCounts::default(),
            traffic: Vec::new(),
            foreign: Vec::new(),
            health: Health::Unknown,
            conditions: Vec::new(),
            problems: vec![reason.to_string()],
            notes: Vec::new(),
            not_started: match reason {
                AdminError::NotStarted(reason) => Some(reason.clone()),
                _ => None,
            },
            guard_version: None,
            no_fence: None,
        }
        .with_no_member(reason)
    }

    /// Returns all listed servers, each with its service.
    pub fn servers(&self) -> impl Iterator<Item = (&ServiceStatus, &ServerStatus)> {
        let services = self.services.iter();
        services.flat_map(|service| service.servers.iter().map(move |server| (service, server)))
    }

    /// Adds a condition to the status of a node without a member.
    pub fn add(&mut self, condition: Condition) {
        self.add_line(&condition);
        let index = self.conditions.partition_point(|other| other.severity >= condition.severity);
        self.conditions.insert(index, condition);
    }

    /// Adds a condition's text to `problems` or `notes`.
    pub fn add_line(&mut self, condition: &Condition) {
        let lines =
            if condition.severity == Severity::Info { &mut self.notes } else { &mut self.problems };
        lines.push(condition.to_string());
    }

    fn with_no_member(mut self, reason: &AdminError) -> Self {
        self.conditions =
            vec![Condition::local(no_member(reason), &self.this, unix_ms(BootClock.unix_now()))];
        self
    }
}

/// The severity of the worst condition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// No warnings and no critical conditions.
    Ok,
    /// See [`Severity::Warning`].
    Warning,
    /// See [`Severity::Critical`].
    Critical,
    /// The node has no running member, or its agent is too old to report conditions.
    #[default]
    Unknown,
}

impl Health {
    /// Returns the health that corresponds to the worst of `conditions`.
    pub fn from_conditions<'a>(conditions: impl IntoIterator<Item = &'a Condition>) -> Self {
        match conditions.into_iter().map(|condition| condition.severity).max() {
            Some(Severity::Critical) => Self::Critical,
            Some(Severity::Warning) => Self::Warning,
            Some(Severity::Info) | None => Self::Ok,
        }
    }
}

fn no_member(reason: &AdminError) -> Fault {
    let retries = "the agent keeps retrying; see `journalctl -u lvs-agent`";
    match reason {
        AdminError::NotInCluster => {
            let fix = "run `lvs-agent init`, or `lvs-agent join SEED --token TOKEN`";
            Fault::warning(Code::NotInCluster, Subject::ThisNode, "not in a cluster", fix)
        }
        AdminError::Enrolling(_) => {
            Fault::warning(Code::NotInCluster, Subject::ThisNode, reason.to_string(), retries)
        }
        _ => {
            Fault::critical(Code::MemberNotStarted, Subject::ThisNode, reason.to_string(), retries)
        }
    }
}

/// The cluster as a whole.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    pub id: String,
    /// The configuration revision that this node has applied.
    pub revision: u64,
    /// The Raft leader. `None` without quorum.
    pub leader: Option<NodeName>,
    pub term: u64,
    pub voters: Vec<NodeName>,
    /// True if a leader with quorum is known, so that changes can be committed.
    pub quorum: bool,
    /// Its compatibility level; see `lvs-agent upgrade status`.
    #[serde(default)]
    pub level: Level,
    pub security: SecurityStatus,
}

/// Keys and CAs, without secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SecurityStatus {
    /// The signing CA. `None` with an external CA.
    pub authority: Option<Fingerprint>,
    /// Other CAs that are still trusted.
    pub other_authorities: Vec<Fingerprint>,
    /// The gossip key in use.
    pub key: Option<KeyId>,
    /// Other gossip keys that are still accepted.
    pub other_keys: Vec<KeyId>,
    /// Describes the rotation in progress, if any.
    pub rotating: Option<String>,
    /// True if another CA is about to replace `authority`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub authority_is_ending: bool,
    /// Removed nodes that cannot rejoin until `node allow`. Used only with an external CA.
    pub barred: Vec<NodeName>,
}

/// One member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    pub name: NodeName,
    /// The address for gossip and Raft.
    pub address: SocketAddr,
    pub roles: Roles,
    /// The agent's version. `None` until its gossip has been received.
    pub version: Option<String>,
    /// True if the responding node receives its heartbeat.
    pub reachable: bool,
    /// True if it is a Raft voter.
    pub voter: bool,
    /// The reason why it is or is not a voter, as text.
    pub voter_why: String,
    /// Its failure domain.
    pub zone: Option<ZoneName>,
    /// Pools select members by these.
    #[serde(default)]
    pub labels: Labels,
    /// Certificate expiry. `None` until its gossip has been received.
    pub certificate_expires_unix_s: Option<u64>,
    /// The LVS features that its kernel supports.
    pub kernel: Vec<String>,
    /// The configuration revision programmed into its kernel.
    pub revision: u64,
    /// Set by `lvs-agent withdraw`, until the agent restarts.
    #[serde(default)]
    pub withdrawn: bool,
    /// Start of its maintenance (`lvs-agent maintenance on`), if any.
    #[serde(default)]
    pub maintenance_since_unix_s: Option<u64>,
    /// Everyone who has asked for that maintenance, earliest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub maintenance_claims: Vec<Claim>,
    /// The VIP groups whose `[[resource]]` units do not all run on it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unstarted_units: Vec<VipName>,
    /// The last log entry that it has applied, as of some seconds ago; `None` from version 0.1.0.
    #[serde(default)]
    pub applied_index: Option<u64>,
    /// The hash of its state at that entry; `None` while the state keeps changing.
    #[serde(default)]
    pub state_hash: Option<String>,
    /// The tracks in its agent.toml. Empty while it is unreachable, and from older versions.
    #[serde(default)]
    pub tracks: BTreeMap<TrackName, TrackReport>,
}

impl NodeStatus {
    /// Returns true if `condition` is about this node, or its cause is on this node.
    pub fn is_subject_of(&self, condition: &Condition) -> bool {
        condition.node.as_ref() == Some(&self.name)
            || (condition.scope == Scope::Node && condition.subject == self.name.as_str())
    }
}

/// The mechanism that elects a group's active director.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum VipMode {
    /// A lease granted by a majority of the voters.
    Lease,
    /// Fallback mode: the active director has lost quorum and holds the VIP without a lease.
    Fallback,
    /// VRRP, among directors and other routers.
    Vrrp,
    /// Every eligible director announces the group by BGP, so it has several `holders` and no
    /// `holder`.
    Anycast,
    /// The holder of a lease announces the group by BGP.
    Routed,
    /// Something else manages the addresses. `holders` lists the directors that have the services,
    /// and there is no `holder`.
    External,
}

impl VipMode {
    /// True if several directors serve the group at once, and none is elected.
    pub fn is_shared(self) -> bool {
        matches!(self, Self::Anycast | Self::External)
    }
}

/// One VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VipStatus {
    pub name: VipName,
    pub addresses: Vec<IpAddr>,
    /// The interface, by its name on the active director. Without one, as in the cluster file.
    pub interface: String,
    /// Addresses that are on an interface other than `interface`.
    #[serde(default)]
    pub elsewhere: BTreeMap<IpAddr, String>,
    pub mode: VipMode,
    /// The active director.
    pub holder: Option<NodeName>,
    /// Nodes that claim to hold the group: normally one, briefly two while gossip catches up. For
    /// an anycast or routed group: the directors to which routers send its traffic.
    pub holders: Vec<NodeName>,
    /// Number of times the group has changed directors.
    pub epoch: Option<u64>,
    /// Time since the active director took over.
    pub held_ms: Option<u64>,
    /// If there is no active director, the reason for each director.
    #[serde(default)]
    pub why_unheld: Option<String>,
    /// Standby directors that could take over now. `None` from older agents.
    #[serde(default)]
    pub could_hold: Option<Vec<NodeName>>,
    /// Directors that cannot take over now, with reasons.
    #[serde(default)]
    pub cannot_hold: BTreeMap<NodeName, String>,
    /// Those of them that are healthy, but lack the role that a track selects.
    #[serde(default)]
    pub role_standbys: Vec<NodeName>,
    /// Directors that an operator moved the group away from. It does not return to them
    /// automatically.
    #[serde(default)]
    pub moved_off: Vec<NodeName>,
    /// Directors with reduced fitness for this group.
    #[serde(default)]
    pub less_fit: Vec<DegradedDirector>,
    /// The traffic of its services on each active director that responded.
    #[serde(default)]
    pub traffic: BTreeMap<NodeName, Traffic>,
    /// Real servers that have the VIP on `lo`, with ARP suppressed.
    pub in_place: Vec<NodeName>,
    /// Real servers that should have the VIP on `lo` but do not.
    pub missing: Vec<MissingVip>,
    /// Set if the group uses VRRP.
    #[serde(default)]
    pub vrrp: Option<VrrpStatus>,
    /// The directors of an anycast or routed group, by name. Empty for other groups.
    #[serde(default)]
    pub bgp: Vec<BgpDirector>,
}

/// A director with reduced fitness for a VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DegradedDirector {
    pub node: NodeName,
    /// Fitness out of 1000. 1 means last resort; 0 means never.
    pub fitness: u16,
    /// The reasons, in one line.
    pub why: String,
    /// True if it is only copying the open connections, and has not been at it for longer than
    /// usual.
    #[serde(default)]
    pub starting: bool,
}

/// A real server that lacks a VIP it should have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingVip {
    pub node: NodeName,
    pub why: String,
}

#[cfg(test)]
mod tests;
