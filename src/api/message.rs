//! Request and response bodies for configuration, membership and credentials.

use super::formats::Formats;
use lvs_base::build_info;
use lvs_model::{
    Access, Fingerprint, IdentityName, Level, NodeName, Roles, ServiceName, TokenId,
    state::{Difference, Warning},
};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddr};
use zeroize::Zeroizing;

/// Query parameter that selects one node, or all if absent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
}

/// Query parameter of `GET /v1/events`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// 0 returns all retained events.
    #[serde(default)]
    pub since_unix_ms: u64,
}

/// Query parameter that limits `status` to one service. Without it, as many are listed as fit.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
}

/// Request to compare a cluster file with the current configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// Used in error messages.
    pub file_name: String,
    pub text: String,
    /// Allow an empty file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
}

/// The changes that applying a cluster file would make.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PlanResponse {
    /// The revision that the file was compared with. `apply` accepts it as `base_revision`.
    pub revision: u64,
    /// Empty if the file matches the current configuration.
    pub changes: Vec<Difference>,
    /// Settings that are valid but probably mistakes. Empty from older agents.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The notes of [`Status`](super::Status), plus possibly surprising effects of the file. Notes
    /// never cause a refusal.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// Request to replace the cluster configuration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApplyRequest {
    /// Used in error messages.
    pub file_name: String,
    pub text: String,
    /// Refuse the change if the current revision differs from this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_revision: Option<u64>,
    /// Allow an empty file, which deletes the whole configuration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
    /// Refuse when there are warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
}

/// The result of an `apply`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApplyResponse {
    /// The configuration revision after the apply.
    pub revision: u64,
    pub changed: bool,
    /// The changes relative to this node's previous copy.
    pub changes: Vec<Difference>,
    /// The warnings that `plan` would have given before the change.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    /// The same notes that `plan` gives.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// Request to create a cluster. The node's name, roles and timing come from agent.toml.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// The initial level. Defaults to the highest that this build supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<Level>,
}

/// Request to join a cluster. `Debug` omits the token.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinClusterRequest {
    /// Members to contact. If empty, the seeds in agent.toml are used.
    #[serde(default)]
    pub seeds: Vec<SocketAddr>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Zeroizing<String>>,
}

/// Request to leave the cluster. Older clients send `null`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaveRequest {
    /// Remove the local data without notifying other nodes. The cluster still lists this node.
    #[serde(default)]
    pub force: bool,
    /// Leave even if this is the last node or the last reachable director. Without it, such a
    /// request gets 428.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirmed: bool,
}

/// The result of `withdraw`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WithdrawResponse {
    pub node: NodeName,
    /// True if the node is out of service until its agent restarts. False if it is in no cluster.
    pub withdrawn: bool,
    /// Number of kernel changes reverted.
    pub changes: usize,
    /// Effects on the cluster, one line each.
    pub warnings: Vec<String>,
}

/// The result of `init`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InitResponse {
    #[serde(flatten)]
    pub membership: JoinClusterResponse,
    /// The address at which the other nodes reach this one.
    pub seed: SocketAddr,
    /// A join token for any role. `None` with an external CA.
    pub token: Option<CreatedToken>,
}

/// Request to create a join token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    pub ttl_s: u64,
    /// Number of nodes that may join with it.
    pub uses: u32,
    /// Roles that those nodes may have.
    pub roles: Roles,
}

/// A new join token. This is the only place where its secret is returned. `Debug` omits it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedToken {
    pub token: Zeroizing<String>,
    #[serde(flatten)]
    pub status: TokenStatus,
}

/// A join token without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TokenStatus {
    pub id: TokenId,
    /// Roles that joining nodes may have.
    pub roles: Roles,
    pub uses_left: u32,
    pub expires_unix_s: u64,
    /// The node on which it was created.
    pub made_by: NodeName,
}

/// Request to change a node's roles.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RolesRequest {
    /// The complete new set.
    pub roles: Roles,
}

/// Request to create a client certificate for the remote API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdentityRequest {
    pub name: IdentityName,
    pub access: Access,
    pub ttl_s: u64,
}

/// A new client certificate. This is the only place where its private key is returned. `Debug`
/// omits it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedIdentity {
    /// PEM: private key, certificate, and the CAs to trust.
    pub bundle: Zeroizing<String>,
    #[serde(flatten)]
    pub status: IdentityStatus,
}

/// An identity that may use the remote API.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdentityStatus {
    pub name: IdentityName,
    pub access: Access,
    /// SHA-256 of its certificate.
    pub certificate: Fingerprint,
    pub expires_unix_s: u64,
}

/// The result of `join`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinClusterResponse {
    pub cluster_id: String,
    pub node: NodeName,
}

/// The version of the program.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Version {
    pub version: String,
    /// The formats in use, which depend on `level`. `None` from older agents.
    #[serde(default)]
    pub formats: Option<Formats>,
    /// The worker's process ID, which lets a client detect a restart. `None` from older agents.
    #[serde(default)]
    pub pid: Option<u32>,
    #[serde(default)]
    pub commit: Option<String>,
    /// The highest level that it supports.
    #[serde(default)]
    pub max_level: Level,
    /// The level of its cluster; `None` without a running member, and from version 0.1.0.
    #[serde(default)]
    pub level: Option<Level>,
}

impl Version {
    /// This build's version, outside a cluster.
    pub fn current() -> Self {
        Self::running_at(None)
    }

    /// This build's version, as an agent in a cluster at `level`.
    pub fn running_at(level: Option<Level>) -> Self {
        Self {
            version: build_info::version().to_owned(),
            formats: Some(Formats::at(level.unwrap_or_default())),
            pid: Some(std::process::id()),
            commit: build_info::commit().map(str::to_owned),
            max_level: Level::MAX,
            level,
        }
    }
}

/// The body of every error response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ErrorBody {
    /// A one-line summary.
    pub error: String,
    /// One line each; for an invalid file, every problem with its place.
    #[serde(default)]
    pub details: Vec<String>,
}

impl fmt::Debug for JoinClusterRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "join {:?} {} a token",
            self.seeds,
            if self.token.is_some() { "with" } else { "without" }
        )
    }
}

impl fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.fmt(f)
    }
}

impl fmt::Debug for CreatedIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.status.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Role;

    #[test]
    fn debug_omits_secrets_but_json_keeps_them() {
        let request = JoinClusterRequest {
            seeds: Vec::new(),
            token: Some(Zeroizing::new("lvs1_secret".to_owned())),
        };
        let status = TokenStatus {
            id: TokenId([1; 8]),
            roles: Roles::new([Role::Witness]).unwrap(),
            uses_left: 1,
            expires_unix_s: 1,
            made_by: "d1".parse().unwrap(),
        };
        let token = CreatedToken { token: Zeroizing::new("lvs1_secret".to_owned()), status };
        let status = IdentityStatus {
            name: "ann".parse().unwrap(),
            access: Access::Admin,
            certificate: Fingerprint([1; 32]),
            expires_unix_s: 1,
        };
        let identity = CreatedIdentity { bundle: Zeroizing::new("lvs1_secret".to_owned()), status };
        for (logged, json) in [
            (format!("{request:?}"), serde_json::to_string(&request).unwrap()),
            (format!("{token:?}"), serde_json::to_string(&token).unwrap()),
            (format!("{identity:?}"), serde_json::to_string(&identity).unwrap()),
        ] {
            assert!(!logged.contains("secret") && json.contains("secret"), "{logged} {json}");
        }
    }
}
