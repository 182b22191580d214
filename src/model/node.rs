//! Nodes and their roles.

use super::{
    key::PublicKey,
    name::{NodeName, ZoneName},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt, net::SocketAddr, str::FromStr};

/// The file in the data directory that holds a member's registered address.
pub const ADDRESS_FILE: &str = "address";

/// A node's ID in Raft and in the lease protocol. Assigned at join and never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// A node's function in the cluster. A node may have several roles.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Forwards with IPVS and may hold VIPs.
    Director,
    /// Serves requests and has its services' VIPs on `lo`.
    RealServer,
    /// Runs health checks and votes, but carries no traffic.
    Witness,
}

impl Role {
    /// All roles, in display order.
    pub const ALL: [Role; 3] = [Role::Director, Role::RealServer, Role::Witness];
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Role::Director => "director",
            Role::RealServer => "real-server",
            Role::Witness => "witness",
        })
    }
}

impl FromStr for Role {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        Role::ALL
            .into_iter()
            .find(|role| role.to_string() == text)
            .ok_or_else(|| format!("`{text}` is not a role: use director, real-server or witness"))
    }
}

/// The set of roles of one node, never empty.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "BTreeSet<Role>", into = "BTreeSet<Role>")]
pub struct Roles(BTreeSet<Role>);

impl TryFrom<BTreeSet<Role>> for Roles {
    type Error = &'static str;
    fn try_from(roles: BTreeSet<Role>) -> Result<Self, Self::Error> {
        Roles::new(roles).ok_or("a node needs at least one role")
    }
}

impl From<Roles> for BTreeSet<Role> {
    fn from(roles: Roles) -> Self {
        roles.0
    }
}

impl Roles {
    /// Returns `None` for an empty set.
    pub fn new(roles: impl IntoIterator<Item = Role>) -> Option<Self> {
        let roles: BTreeSet<Role> = roles.into_iter().collect();
        (!roles.is_empty()).then_some(Self(roles))
    }

    pub fn has(&self, role: Role) -> bool {
        self.0.contains(&role)
    }

    /// The roles, directors first.
    pub fn iter(&self) -> impl Iterator<Item = Role> + '_ {
        self.0.iter().copied()
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.iter().map(|role| role.to_string()).collect();
        f.pad(&names.join(", "))
    }
}

/// A member, as the replicated state lists it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeRecord {
    pub id: NodeId,
    pub name: NodeName,
    pub roles: Roles,
    /// The gossip (UDP) and Raft (TCP) address. The guard listens on the next UDP port.
    pub addr: SocketAddr,
    pub zone: Option<ZoneName>,
    /// Verifies the node's datagrams, node state and certificate request.
    pub key: PublicKey,
}

impl NodeRecord {
    /// The address at which the node's guard receives lease messages.
    pub fn guard_addr(&self) -> SocketAddr {
        guard_addr(self.addr)
    }
}

/// The guard address for a gossip and Raft address. Configured ports stop at 65534, so the next
/// port always exists.
pub fn guard_addr(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip(), addr.port().saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_role_set_is_rejected() {
        assert!(
            serde_json::from_str::<Roles>("[]")
                .unwrap_err()
                .to_string()
                .contains("at least one role")
        );
        let roles = Roles::new([Role::Director, Role::Witness]).unwrap();
        assert_eq!(serde_json::to_string(&roles).unwrap(), r#"["director","witness"]"#);
        assert_eq!(serde_json::from_str::<Roles>(r#"["witness","director"]"#).unwrap(), roles);
    }
}
