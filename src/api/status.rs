//! The answer to `GET /v1/status`: stable names, also for people's scripts. Fields are added, never renamed.

use super::error::AdminError;
use crate::{
    base::build,
    model::{Condition, Fingerprint, KeyId, Level, NodeName, Roles, VipName, ZoneName},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

/// Everything that one agent knows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Status {
    /// The cluster; `None` while this node is in none.
    pub cluster: Option<ClusterStatus>,
    /// The node whose agent answers.
    #[serde(rename = "self")]
    pub this: NodeName,
    /// Its agent's version.
    pub version: String,
    /// Members, by name.
    pub nodes: Vec<NodeStatus>,
    /// VIP groups, by name.
    pub vips: Vec<VipStatus>,
    /// Services, by name. Of more than 10,000 servers only services with a server that is out of its pool, and of these as many as have 10,000 servers
    /// together; `?service=NAME` has that one alone.
    pub services: Vec<ServiceStatus>,
    /// How many there are, listed in `services` or not. Zeros from agents that do not tell.
    #[serde(default)]
    pub counts: PoolCounts,
    /// IPVS services in this node's kernel that are not the cluster's, one line each.
    pub foreign: Vec<String>,
    /// The severity of the worst condition.
    #[serde(default)]
    pub health: Health,
    /// All problems and notes, the most severe first. Empty from older agents.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// The warnings and critical conditions, one line each, except those of single servers.
    pub problems: Vec<String>,
    /// What is good to know and wants nobody to act now, one line each. Empty from older agents.
    #[serde(default)]
    pub notes: Vec<String>,
    /// This node is in a cluster, but its member cannot start: why, and what to do. It is tried again by itself.
    #[serde(default)]
    pub not_started: Option<String>,
    /// The version of this node's guard, which lasts when a worker is replaced; `None` from agents that do not tell.
    #[serde(default)]
    pub guard_version: Option<String>,
    /// Why the kernel of this director stops VIPs by their addresses' lifetimes only, in whole seconds; `None` where it does at the end of the
    /// lease, and where this node holds none.
    #[serde(default)]
    pub no_fence: Option<String>,
}

impl Status {
    /// The status of an agent that is in no cluster.
    pub fn outside(this: NodeName) -> Self {
        Self::without_member(this, &AdminError::NotInCluster)
    }

    /// The status of an agent without a running member, for this reason.
    pub fn without_member(this: NodeName, why: &AdminError) -> Self {
        Self {
            cluster: None,
            this,
            version: build::version().to_owned(),
            nodes: Vec::new(),
            vips: Vec::new(),
            services: Vec::new(),
            counts: PoolCounts::default(),
            foreign: Vec::new(),
            health: Health::Unknown,
            conditions: Vec::new(),
            problems: vec![why.to_string()],
            notes: Vec::new(),
            not_started: match why {
                AdminError::NotStarted(why) => Some(why.clone()),
                _ => None,
            },
            guard_version: None,
            no_fence: None,
        }
        .with_no_member(why)
    }
}

/// The cluster as a whole.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its identity.
    pub id: String,
    /// Of the rules, as this node has applied them.
    pub revision: u64,
    /// Raft's leader, as far as this node knows.
    pub leader: Option<NodeName>,
    /// Raft's term.
    pub term: u64,
    /// The voters.
    pub voters: Vec<NodeName>,
    /// A leader is known that has a majority behind it: changes are possible.
    pub quorum: bool,
    /// Its compatibility level; see `lvs-agent upgrade status`.
    #[serde(default)]
    pub level: Level,
    /// Gossip keys, CA, what of them is being replaced.
    pub security: SecurityStatus,
}

/// Keys and CAs, without secrets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SecurityStatus {
    /// The CA that signs; `None` where certificates come from elsewhere.
    pub authority: Option<Fingerprint>,
    /// Other CAs that are trusted for now.
    pub other_authorities: Vec<Fingerprint>,
    /// The gossip key in use.
    pub key: Option<KeyId>,
    /// Other gossip keys that are accepted for now.
    pub other_keys: Vec<KeyId>,
    /// The rotation that is under way, as a text; `None` when there is none.
    pub rotating: Option<String>,
    /// Removed nodes that stay out until they are allowed back; only where certificates come from elsewhere.
    pub barred: Vec<NodeName>,
}

/// One member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeStatus {
    /// Its name.
    pub name: NodeName,
    /// Gossip and Raft.
    pub address: SocketAddr,
    /// What it does.
    pub roles: Roles,
    /// Its agent's version; `None` before it was ever heard.
    pub version: Option<String>,
    /// Its heartbeat is heard here.
    pub reachable: bool,
    /// It is one of Raft's voters.
    pub voter: bool,
    /// Why it votes or does not, in words: `votes: …` or `does not vote: …`.
    pub voter_why: String,
    /// What fails together with it.
    pub zone: Option<ZoneName>,
    /// When its certificate ends; `None` before it was ever heard.
    pub certificate_expires_unix_s: Option<u64>,
    /// What its kernel can do for LVS.
    pub kernel: Vec<String>,
    /// The rules' revision that its kernel has.
    pub revision: u64,
    /// An administrator has taken it out of service (`lvs-agent withdraw`), until its agent is restarted.
    #[serde(default)]
    pub withdrawn: bool,
    /// Since when an administrator keeps it empty (`lvs-agent maintenance on`), in Unix seconds.
    #[serde(default)]
    pub maintenance_since_unix_s: Option<u64>,
    /// The last log entry that it has applied, as of some seconds ago; `None` from version 0.1.0.
    #[serde(default)]
    pub applied_index: Option<u64>,
    /// The hash of its state at that entry; `None` while the state keeps changing.
    #[serde(default)]
    pub state_hash: Option<String>,
}

/// How a group's holder is found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VipMode {
    /// By a lease that a majority of the voters grants.
    Lease,
    /// No majority of the voters answers its holder, which holds it without a lease, until one does again.
    Fallback,
    /// By VRRP, among directors and other routers.
    Vrrp,
}

/// One VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VipStatus {
    /// Its name.
    pub name: VipName,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// The directors' interface.
    pub interface: String,
    /// Those of the addresses that are on another interface than that, and on which.
    #[serde(default)]
    pub elsewhere: BTreeMap<IpAddr, String>,
    /// How its holder is found.
    pub mode: VipMode,
    /// The holder.
    pub holder: Option<NodeName>,
    /// The nodes that say they hold it: normally one, two for a moment while the news of a change travels.
    pub holders: Vec<NodeName>,
    /// How often it has changed hands.
    pub epoch: Option<u64>,
    /// For how long the holder has held it.
    pub held_ms: Option<u64>,
    /// Why no node holds it, with every director by name; `None` while a node does.
    #[serde(default)]
    pub why_unheld: Option<String>,
    /// The directors that could take it now: heard, in service, and nothing is in their way. Without the holder. `None` from agents that do not tell.
    #[serde(default)]
    pub could_hold: Option<Vec<NodeName>>,
    /// The directors that could not take it now, and why.
    #[serde(default)]
    pub cannot_hold: BTreeMap<NodeName, String>,
    /// The directors from which an administrator has moved it away: it does not go back there by itself.
    #[serde(default)]
    pub moved_off: Vec<NodeName>,
    /// The directors that are less fit to hold it than a director that nothing speaks against.
    #[serde(default)]
    pub less_fit: Vec<LessFitDirector>,
    /// Real servers that have it on `lo`, with ARP silenced.
    pub in_place: Vec<NodeName>,
    /// Real servers that should have it there, and do not.
    pub missing: Vec<MissingVip>,
    /// How its virtual router stands, where its holder is found by VRRP.
    #[serde(default)]
    pub vrrp: Option<VrrpStatus>,
}

/// A director that is less fit to hold a VIP group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LessFitDirector {
    /// Which.
    pub node: NodeName,
    /// How fit it is, of 1000; 1: only where no other is fitter, 0: never.
    pub fitness: u16,
    /// The reasons, in one line.
    pub why: String,
}

/// A real server without a VIP that it should have.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MissingVip {
    /// Which.
    pub node: NodeName,
    /// The reason.
    pub why: String,
}

mod health;
pub use health::Health;
mod services;
pub use services::{
    LocalView, ObservationStatus, Pool, PoolCounts, ServerStatus, ServiceStatus, VerdictStatus, VipProbeState, VipProbeStatus,
    VoteStatus,
};

mod vrrp;
pub use vrrp::{VrrpRouterStatus, VrrpState, VrrpStatus};

#[cfg(test)]
pub(crate) mod sample;

#[cfg(test)]
mod tests;
