//! The hello exchange that starts every connection between nodes.

use lvs_model::{Level, NodeId, NodeName, PREVIOUS_RELEASE};
use serde::{Deserialize, Serialize};

/// The RPC protocol version at level 1. It rises with the cluster's level, so a build that is too
/// old for the cluster cannot connect.
pub const PROTOCOL_VERSION: u16 = 19;
/// Size limit of a hello and its response.
pub const MAX_HELLO_BYTES: usize = 1 << 10;

/// First frame of every connection.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL_VERSION`] at the sender's level. The first field in every version.
    pub version: u16,
    /// `None` for a non-member, which may only request to join or request a certificate.
    pub cluster_id: Option<String>,
    pub from: Option<NodeId>,
    /// The intended receiver, if it matters: after a disk replacement, the same address has another
    /// node ID.
    pub to: Option<NodeId>,
}

/// The response to [`Hello`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Accepted {
    Accepted,
    Refused(HelloRefusal),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum HelloRefusal {
    #[error(
        "it uses protocol version {theirs}, but this node supports {} to {}: upgrade lvs-agent on \
         the older node. A cluster from before {PREVIOUS_RELEASE} must be upgraded through that \
         version, or with all agents stopped",
        Level::MIN.format(PROTOCOL_VERSION),
        Level::MAX.format(PROTOCOL_VERSION)
    )]
    WrongVersion { theirs: u16 },
    #[error("it belongs to another cluster, {theirs}")]
    WrongCluster { theirs: String },
    /// The address belongs to another node.
    #[error("that address belongs to another node")]
    WrongNode { theirs: NodeId },
    /// The sender is a former member.
    #[error("{}", removal_message("this node", barred.as_ref()))]
    Removed {
        id: NodeId,
        /// Its name, if that is barred.
        barred: Option<NodeName>,
    },
    /// The claimed node ID does not match the certificate.
    #[error("it claims to be {says}, but its certificate is {certificate}")]
    IdentityMismatch {
        says: NodeId,
        /// Describes the certificate.
        certificate: String,
    },
    #[error("this request requires a member's certificate, and none was presented")]
    NoCertificate,
    /// The sender's certificate has expired since it connected, or the connection has reached its
    /// maximum age.
    #[error("the connection is too old: reconnect")]
    Stale,
    /// The certificate is from an external CA, so it has no node ID, and the receiver does not know
    /// its name.
    #[error(
        "the peer does not know a member called {name} yet; if this persists, restart the \
         leader's agent (see `lvs-agent status`) until a node that the peer knows becomes leader"
    )]
    Unknown { name: NodeName },
    /// Like `Unknown`, but the receiver has the name on its barred list.
    #[error(
        "{name} was removed from the cluster: to readmit it, run `lvs-agent node allow {name}` \
         on a director"
    )]
    Barred { name: NodeName },
}

impl HelloRefusal {
    /// The message, with the name of the refused node. A removal carries only its ID.
    pub(crate) fn naming(&self, node: &NodeName) -> String {
        match self {
            Self::Removed { barred, .. } => removal_message(node.as_str(), barred.as_ref()),
            other => other.to_string(),
        }
    }
}

fn removal_message(node: &str, barred: Option<&NodeName>) -> String {
    let allow = barred.map(|name| {
        format!("run `lvs-agent node allow {name}` on a director and `lvs-agent join SEED` here")
    });
    let steps = allow.unwrap_or_else(|| "run `lvs-agent join SEED --token T` here".to_owned());
    format!(
        "{node} was removed from the cluster: run `lvs-agent leave` on it; to rejoin, then {steps}"
    )
}
