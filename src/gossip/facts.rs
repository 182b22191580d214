//! What a node gossips about itself as JSON. Every version ignores fields that it does not know.

use crate::model::{Fingerprint, KeyId, Level, Roles, level::is_default};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::SocketAddr};

/// What a node says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Facts {
    /// What it does.
    pub roles: Roles,
    /// Its gossip and Raft address.
    pub addr: SocketAddr,
    /// The agent's version.
    pub version: String,
    /// What its kernel can do for LVS, for example `ip_vs 1.2.1`.
    pub kernel: Vec<String>,
    /// What it holds of the cluster's keys, so that a rotation knows when everybody has followed. Empty from agents that say nothing of it.
    #[serde(default)]
    pub holds: KeyInventory,
    /// An administrator has taken it out of service until its agent is restarted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
    /// Its agent.toml has no `[scripts]`, so that it runs no check scripts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_scripts: bool,
    /// Its build, beyond the version.
    #[serde(default, skip_serializing_if = "is_default")]
    pub build: BuildFacts,
    /// Its replica of the cluster's state.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replica: ReplicaFacts,
}

/// A node's build. The defaults describe version 0.1.0, which says none of it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildFacts {
    /// The commit that its worker was built from.
    pub commit: Option<String>,
    /// The highest level that both its worker and its guard are known to support.
    pub max_level: Level,
    /// The version of its guard, if that is not the worker's.
    #[serde(skip_serializing_if = "is_default")]
    pub old_guard: Option<String>,
}

/// A node's replica of the cluster's state, as the node itself judges it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaFacts {
    /// The last log entry that it has applied; up to some seconds old.
    pub applied: u64,
    /// The hash of its state at that entry; `None` while the state keeps changing.
    pub hash: Option<u64>,
    /// It does not get as far as other nodes are.
    #[serde(skip_serializing_if = "is_default")]
    pub behind: bool,
    /// Its history is not the leader's.
    #[serde(skip_serializing_if = "is_default")]
    pub differs: bool,
    /// How long a write to its log takes, if its disk is slow.
    #[serde(skip_serializing_if = "is_default")]
    pub slow_disk_ms: Option<u64>,
}

/// Which keys and certificates a node has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyInventory {
    /// Gossip keys that it accepts.
    pub keys: BTreeSet<KeyId>,
    /// CAs that it trusts.
    pub authorities: BTreeSet<Fingerprint>,
    /// The CA that signed its certificate; `None` where certificates come from elsewhere.
    pub issuer: Option<Fingerprint>,
    /// When its certificate ends. Unix seconds.
    pub certificate_expires_unix_s: Option<u64>,
    /// CAs whose private keys it has. Empty from agents that say nothing of it.
    #[serde(default)]
    pub signs: BTreeSet<Fingerprint>,
}
