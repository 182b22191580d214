//! Requests and responses of upgrade, backup and recovery.

use crate::model::{Level, NodeName};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The cluster's level, and what each member supports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpgradeStatus {
    /// The level in force.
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

/// One member's build. The optional fields are `None` before the member was ever heard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeVersion {
    /// Its name.
    pub name: NodeName,
    /// Its gossip arrives.
    pub reachable: bool,
    /// The version of its worker.
    pub version: Option<String>,
    /// The commit that it was built from, if it says.
    pub commit: Option<String>,
    /// The highest level that it supports.
    pub max_level: Option<Level>,
    /// Why it blocks the finish, and what to do.
    pub blocks: Option<String>,
}

/// The result of `upgrade finish`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinishAnswer {
    /// The level in force now.
    pub level: Level,
    /// It was lower before.
    pub changed: bool,
}

/// A backup. It holds private keys, so it has no `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupAnswer {
    /// The file, in base64.
    backup: Zeroizing<String>,
    /// The director heard a leader with a quorum, so its state was current.
    pub quorum: bool,
}

impl BackupAnswer {
    /// The answer with this file.
    pub fn new(file: &[u8], quorum: bool) -> Self {
        Self { backup: to_base64(file), quorum }
    }

    /// The file; `None` if it is no base64.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        from_base64(&self.backup)
    }
}

/// Asks to recover the cluster on this node.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// A backup file in base64; without it, this node's own replica is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backup: Option<Zeroizing<String>>,
    /// The administrator confirms that the lost voters are shut down. Without this the answer is 428.
    #[serde(default)]
    pub confirmed: bool,
}

impl RecoverRequest {
    /// A confirmed request.
    pub fn confirmed(file: Option<&[u8]>) -> Self {
        Self { backup: file.map(to_base64), confirmed: true }
    }

    /// The backup file, if there is one. It is empty if it is no base64.
    pub fn file(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.backup.as_ref().map(|text| from_base64(text).unwrap_or_default())
    }
}

/// The recovered cluster is on this node's disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoverAnswer {
    /// The cluster's identity, which has not changed.
    pub cluster_id: String,
    /// This node, the only voter for the moment.
    pub node: NodeName,
    /// The revision of the rules.
    pub revision: u64,
}

fn to_base64(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(BASE64.encode(bytes))
}

fn from_base64(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    BASE64.decode(text.as_bytes()).ok().map(Zeroizing::new)
}
