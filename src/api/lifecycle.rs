//! Requests and responses of upgrade, backup and recovery.

use data_encoding::BASE64;
use lvs_model::{Level, NodeName};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The cluster's level and the level that each member supports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The current level.
    pub level: Level,
    /// The level that `upgrade finish` sets.
    pub max_level: Level,
    /// The members, by name.
    pub nodes: Vec<NodeVersion>,
}

impl UpgradeStatus {
    /// The reasons why the upgrade cannot be finished now.
    pub fn blockers(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().filter_map(|node| node.blocks.as_deref())
    }
}

/// One member's build. The optional fields are `None` until its gossip has been received.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeVersion {
    pub name: NodeName,
    pub reachable: bool,
    /// The version of its worker.
    pub version: Option<String>,
    /// The commit that it was built from, if reported.
    pub commit: Option<String>,
    /// The highest level that it supports.
    pub max_level: Option<Level>,
    /// The reason why it blocks `upgrade finish`, and the next step.
    pub blocks: Option<String>,
}

/// The result of `upgrade finish`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinishResponse {
    /// The level after the request.
    pub level: Level,
    /// True if the level was raised.
    pub changed: bool,
}

/// A backup. It holds private keys, so it has no `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupResponse {
    /// The file, in base64.
    backup: Zeroizing<String>,
    /// True if the director was in contact with a leader that had quorum, so the backup is current.
    pub quorum: bool,
}

impl BackupResponse {
    pub fn new(file: &[u8], quorum: bool) -> Self {
        Self { backup: to_base64(file), quorum }
    }

    /// Decodes the file. Returns `None` for invalid base64.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        from_base64(&self.backup)
    }
}

/// Request to recover the cluster on this node.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// A backup file in base64; without it, this node's own replica is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backup: Option<Zeroizing<String>>,
    /// The operator confirms that the lost voters are shut down. Without it the response is 428.
    #[serde(default)]
    pub confirmed: bool,
}

impl RecoverRequest {
    /// A confirmed request.
    pub fn confirmed(file: Option<&[u8]>) -> Self {
        Self { backup: file.map(to_base64), confirmed: true }
    }

    /// Decodes the backup file, if any. Invalid base64 yields an empty file.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.backup.as_ref().map(|text| from_base64(text).unwrap_or_default())
    }
}

/// Confirms that the recovered cluster has been written to this node's disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoverResponse {
    /// Unchanged by the recovery.
    pub cluster_id: String,
    /// This node, the only voter for the moment.
    pub node: NodeName,
    /// The configuration revision.
    pub revision: u64,
}

fn to_base64(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(BASE64.encode(bytes))
}

fn from_base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    BASE64.decode(text.as_bytes()).ok().map(Zeroizing::new)
}
