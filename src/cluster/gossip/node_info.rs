//! A node's description of itself, gossiped as JSON. Every version ignores unknown fields.

use lvs_model::{Fingerprint, KeyId, Level, Roles, TimingProfile, VipName, is_default};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// A node's roles, address, build and keys.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeInfo {
    pub roles: Roles,
    /// Its gossip and Raft address.
    pub addr: SocketAddr,
    /// The agent's version.
    pub version: String,
    /// The kernel's LVS capabilities, for example `ip_vs 1.2.1`.
    pub kernel: Vec<String>,
    /// Lets a rotation see when all nodes have followed.
    #[serde(default)]
    #[serde(rename = "holds")]
    pub key_inventory: KeyInventory,
    /// An administrator has taken it out of service until its agent is restarted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
    /// Its agent.toml has no `[scripts]`, so it cannot run script checks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_scripts: bool,
    /// The VIP groups, as agent.toml names them, whose `[[resource]]` units do not all run here.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unstarted_units: BTreeSet<VipName>,
    /// The profile with which its worker started.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timing: Option<TimingProfile>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub build: BuildInfo,
    #[serde(default, skip_serializing_if = "is_default")]
    pub replica: ReplicaInfo,
}

/// A node's build.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildInfo {
    /// The commit that its worker was built from.
    pub commit: Option<String>,
    /// The highest level that both its worker and its guard are known to support.
    pub max_level: Level,
    /// The guard's version, if it differs from the worker's.
    #[serde(skip_serializing_if = "is_default")]
    pub old_guard: Option<String>,
    /// Always true. The previous release asks only such nodes whether `lvs-agent restart` runs.
    #[serde(skip_serializing_if = "is_default")]
    pub reports_restarts: bool,
}

/// A node's own assessment of its replica of the cluster state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaInfo {
    /// The last applied log index, up to a few seconds old.
    pub applied: u64,
    /// The hash of its state at that entry; `None` while the state keeps changing.
    pub hash: Option<u64>,
    /// It is not catching up with the other nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub behind: bool,
    /// Its history has diverged from the leader's.
    #[serde(skip_serializing_if = "is_default")]
    pub differs: bool,
    /// The latency of log writes, if the disk is slow.
    #[serde(skip_serializing_if = "is_default")]
    pub slow_disk_ms: Option<u64>,
    /// Its log waits for a full disk, so it takes no part in Raft.
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_space: bool,
    /// On directors: rises every [`Self::PULSE`] while they lack direct contact with another. It is
    /// signed, so no other member can keep a dead director alive.
    #[serde(skip_serializing_if = "is_default")]
    pub pulse: Option<u64>,
}

impl ReplicaInfo {
    pub const PULSE: Duration = Duration::from_secs(10);
}

/// The keys and certificates that a node has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeyInventory {
    /// Gossip keys that it accepts.
    pub keys: BTreeSet<KeyId>,
    /// CAs that it trusts.
    pub authorities: BTreeSet<Fingerprint>,
    /// The CA that signed its certificate; `None` with an external CA.
    pub issuer: Option<Fingerprint>,
    pub certificate_expires_unix_s: Option<u64>,
    /// CAs whose private keys it has.
    #[serde(default)]
    pub signs: BTreeSet<Fingerprint>,
}
