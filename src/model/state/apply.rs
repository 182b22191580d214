//! Applies commands to the replicated state, with the same result on every node.

use super::{
    command::{Command, Joining},
    edit::RulesEdit,
    security::{Founding, Security, SecurityRefusal},
    state::{ClusterState, RuleSet, Target, Verdict, VerdictReason},
};
use crate::{
    NodeId, NodeName, NodeRecord, Role, Roles, ServerSelector, TimingProfile, shared::Shared,
    tables::fill,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// With this many members the gossip digest still fits in one chitchat message, even if each has
/// the longest name and appears with two generations.
pub const MAX_MEMBERS: usize = 280;

/// Why a committed command was not applied.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum CommandRefusal {
    /// The configuration changed after the command was prepared.
    #[error(
        "the configuration is now at revision {current}, but the change was made for revision {base}: run `lvs-agent plan` again"
    )]
    Stale { base: u64, current: u64 },
    /// The address belongs to another member.
    #[error(
        "address {addr} already belongs to node {owner}: give this node another `address`, or remove the old node (`lvs-agent leave` on it, or `lvs-agent node remove {owner}` on a director)"
    )]
    AddressTaken { addr: String, owner: NodeName },
    /// The address family differs from that of the existing members.
    #[error(
        "{address} is not in the same address family as {other} (node {owner}): all nodes must use IPv4 or all IPv6, so set another `address` in this node's agent.toml"
    )]
    OtherFamily { address: IpAddr, other: IpAddr, owner: NodeName },
    #[error("no node is named {0}")]
    NoSuchNode(NodeName),
    #[error("no service has a server {0}: see `lvs-agent status`")]
    NoSuchServer(ServerSelector),
    /// A VIP would equal a node's own address, which the node would then lose.
    #[error(
        "{address} is both a VIP and the address of node {node}: change the node's `address` in agent.toml, or the VIP in the cluster file"
    )]
    VipIsNode { address: IpAddr, node: NodeName },
    #[error(transparent)]
    Security(#[from] SecurityRefusal),
    #[error("the cluster is already initialised")]
    Initialised,
    #[error(
        "{0} was removed from this cluster: to readmit it, run `lvs-agent node allow {0}` on a director, then repeat `lvs-agent join` on it"
    )]
    Barred(NodeName),
    /// The remaining members would have no director, or none in service.
    #[error(
        "{0} is the only director in service: first end another director's maintenance (`lvs-agent maintenance off NODE`), add a director (`lvs-agent node set-roles` or `lvs-agent join`), or remove the other nodes"
    )]
    OnlyDirector(NodeName),
    /// With an external CA, roles come from certificates.
    #[error(
        "roles come from certificates when an external CA is used: issue {0} a certificate with the new roles, set them in its agent.toml, then run `lvs-agent leave` and `lvs-agent join SEED` on it"
    )]
    RolesFromCertificate(NodeName),
    /// A node with a different key would replace a member, using a token that does not cover all of
    /// that member's roles.
    #[error(
        "{name} is already a member ({has}) with a different key: to replace it, run `lvs-agent token create --roles {has}` on a director and join with that token; otherwise set another `node` in agent.toml"
    )]
    Replaces {
        name: NodeName,
        /// The member's roles, separated by commas.
        has: String,
    },
    /// The cluster has reached [`MAX_MEMBERS`].
    #[error(
        "the cluster already has the maximum of {0} members: remove unused nodes (`lvs-agent node remove NAME`) or create another cluster"
    )]
    Full(usize),
    /// No director would be left to hold VIPs.
    #[error(
        "{0} is the last director in service, so the VIPs would go down: first end another director's maintenance (`lvs-agent maintenance off NODE`), or use --force"
    )]
    LastInService(NodeName),
}

impl ClusterState {
    /// Applies one command and returns the ID of the node that it concerns, if any.
    ///
    /// # Errors
    /// On a [`CommandRefusal`] the state is unchanged.
    pub fn apply(&mut self, change: &Command) -> Result<Option<NodeId>, CommandRefusal> {
        self.apply_at(change, 0)
    }

    /// Like [`ClusterState::apply`], for a log entry that carries the leader's Unix time.
    ///
    /// # Errors
    /// On a [`CommandRefusal`] the state is unchanged.
    pub fn apply_at(
        &mut self,
        change: &Command,
        unix_s: u64,
    ) -> Result<Option<NodeId>, CommandRefusal> {
        let node_id = match change {
            Command::Init { cluster_id, timing, founding } => {
                self.init(cluster_id, *timing, founding)?
            }
            // Applying it as an edit keeps unchanged services shared, so later stages only see the
            // difference.
            Command::Apply { base_revision, rules } => {
                self.edit(*base_revision, &RulesEdit::between(&self.rules, rules), unix_s)?
            }
            Command::Edit { base_revision, edit } => {
                self.edit(Some(*base_revision), edit, unix_s)?
            }
            Command::Verdicts(changes) => {
                self.record_verdicts(
                    changes.iter().map(|change| (&change.target, change.to, &change.why)),
                );
                None
            }
            Command::NodeJoined(joining) => Some(self.join(joining)?),
            Command::NodeRoles { name, roles } => Some(self.set_roles(name, roles)?),
            // An expired server is not barred: an autoscaler may use its name again.
            Command::NodeLeft(name) | Command::ServerExpired(name) => Some(self.leave(name)?),
            Command::RaiseLevel(level) => {
                self.level = self.level.max(*level);
                None
            }
            Command::NodeRemoved(name) => self.remove(name)?,
            Command::Security(change) => {
                self.security.apply(change)?;
                None
            }
            Command::Maintenance { of, change, at_unix_s } => {
                self.maintain(of, *change, *at_unix_s).map(|()| None)?
            }
            Command::NodeMaintenance { name, on: true, force, at_unix_s } => {
                Some(self.begin_maintenance(name, *force, *at_unix_s)?)
            }
            Command::NodeMaintenance { name, on: false, force: _, at_unix_s } => {
                Some(self.end_maintenance(name, *at_unix_s)?)
            }
        };
        self.update_pool_quorums(change);
        Ok(node_id)
    }

    fn join(&mut self, joining: &Joining) -> Result<NodeId, CommandRefusal> {
        self.check_joining(joining)?;
        let Joining { name, roles, addr, zone, key, keeps_id, token } = joining;
        if let Some(token) = token {
            self.security.use_token(token, roles)?;
        }
        let known = self.nodes.get(name);
        // The replaced node knows the gossip keys but is no longer a member.
        let replaces = known.is_some_and(|known| known.key != *key);
        let id = match known {
            Some(known) if *keeps_id => known.id,
            _ => self.new_id(),
        };
        if replaces {
            self.security.keyring.record_departure();
        }
        let record = NodeRecord {
            id,
            name: name.clone(),
            roles: roles.clone(),
            addr: *addr,
            zone: zone.clone(),
            key: *key,
        };
        self.nodes.insert(name.clone(), record);
        Ok(id)
    }

    /// Checks whether a node may join or rejoin, without changing anything.
    ///
    /// # Errors
    /// The reason why it may not.
    pub fn check_joining(&self, joining: &Joining) -> Result<(), CommandRefusal> {
        let Joining { name, roles, addr, key, token, .. } = joining;
        if self.security.barred.contains(name) {
            return Err(CommandRefusal::Barred(name.clone()));
        }
        if let Some(owner) =
            self.nodes.values().find(|node| node.name != *name && is_same_machine(node.addr, *addr))
        {
            return Err(CommandRefusal::AddressTaken {
                addr: addr.to_string(),
                owner: owner.name.clone(),
            });
        }
        let ip = addr.ip().to_canonical();
        let mut others = self.nodes.values().filter(|node| node.name != *name);
        if let Some(owner) =
            others.find(|node| node.addr.ip().to_canonical().is_ipv4() != ip.is_ipv4())
        {
            return Err(CommandRefusal::OtherFamily {
                address: ip,
                other: owner.addr.ip(),
                owner: owner.name.clone(),
            });
        }
        if self.rules.vips.values().any(|group| group.addresses.contains(&ip)) {
            return Err(CommandRefusal::VipIsNode { address: ip, node: name.clone() });
        }
        if self.nodes.len() >= MAX_MEMBERS && !self.nodes.contains_key(name) {
            return Err(CommandRefusal::Full(MAX_MEMBERS));
        }
        if let Some(token) = token {
            let token = self.security.check_token(token, roles)?;
            let replaced = self.nodes.get(name).filter(|known| known.key != *key);
            if let Some(known) =
                replaced.filter(|known| !known.roles.iter().all(|role| token.roles.has(role)))
            {
                let has: Vec<String> = known.roles.iter().map(|role| role.to_string()).collect();
                return Err(CommandRefusal::Replaces { name: name.clone(), has: has.join(",") });
            }
        }
        self.check_directors(name, Some(roles))
    }

    fn set_roles(&mut self, name: &NodeName, roles: &Roles) -> Result<NodeId, CommandRefusal> {
        if self.security.uses_external_ca() && self.nodes.contains_key(name) {
            return Err(CommandRefusal::RolesFromCertificate(name.clone()));
        }
        self.check_directors(name, Some(roles))?;
        let node =
            self.nodes.get_mut(name).ok_or_else(|| CommandRefusal::NoSuchNode(name.clone()))?;
        node.roles = roles.clone();
        Ok(node.id)
    }

    fn leave(&mut self, name: &NodeName) -> Result<NodeId, CommandRefusal> {
        self.check_directors(name, None)?;
        if self.is_in_maintenance(name) {
            // Otherwise its servers would stay drained forever. Enabling them records no timestamp.
            self.end_maintenance(name, 0)?;
        }
        let node =
            self.nodes.remove(name).ok_or_else(|| CommandRefusal::NoSuchNode(name.clone()))?;
        self.security.keyring.record_departure();
        Ok(node.id)
    }

    fn remove(&mut self, name: &NodeName) -> Result<Option<NodeId>, CommandRefusal> {
        if !self.security.uses_external_ca() {
            return self.leave(name).map(Some);
        }
        self.check_directors(name, None)?;
        self.security.barred.add(name)?;
        // A node that left before it could be removed is barred, too.
        if self.nodes.contains_key(name) { self.leave(name).map(Some) } else { Ok(None) }
    }

    /// Checks that the other members keep a director, and one in service if this one is in service.
    /// The very last member may leave. `after` holds the future roles of `name`.
    fn check_directors(
        &self,
        name: &NodeName,
        after: Option<&Roles>,
    ) -> Result<(), CommandRefusal> {
        let is_director = |roles: &Roles| roles.has(Role::Director);
        let is_director_now = self.nodes.get(name).is_some_and(|node| is_director(&node.roles));
        let mut others = self.nodes.values().filter(|node| node.name != *name).peekable();
        let is_last = after.is_none() && others.peek().is_none();
        let replaces =
            |node: &NodeRecord| self.is_in_maintenance(name) || !self.is_in_maintenance(&node.name);
        if !is_director_now
            || is_last
            || after.is_some_and(is_director)
            || others.any(|node| is_director(&node.roles) && replaces(node))
        {
            return Ok(());
        }
        Err(CommandRefusal::OnlyDirector(name.clone()))
    }

    fn init(
        &mut self,
        cluster_id: &str,
        timing: TimingProfile,
        founding: &Founding,
    ) -> Result<Option<NodeId>, CommandRefusal> {
        if !self.cluster_id.is_empty() {
            return Err(CommandRefusal::Initialised);
        }
        self.cluster_id = cluster_id.to_owned();
        self.timing = timing;
        self.security = Security::bootstrap(founding);
        Ok(None)
    }

    fn new_id(&mut self) -> NodeId {
        self.next_node += 1;
        NodeId(self.next_node)
    }

    fn edit(
        &mut self,
        base: Option<u64>,
        edit: &RulesEdit,
        unix_s: u64,
    ) -> Result<Option<NodeId>, CommandRefusal> {
        if let Some(base) = base.filter(|base| *base != self.revision) {
            return Err(CommandRefusal::Stale { base, current: self.revision });
        }
        if edit.is_empty() {
            return Ok(None);
        }
        let mut rules = self.rules.clone();
        edit.apply_to(&mut rules);
        let vips: BTreeSet<IpAddr> =
            rules.vips.values().flat_map(|group| &group.addresses).copied().collect();
        if let Some(node) = self.nodes.values().find(|node| vips.contains(&node.addr.ip())) {
            return Err(CommandRefusal::VipIsNode {
                address: node.addr.ip(),
                node: node.name.clone(),
            });
        }
        let before = std::mem::replace(&mut self.rules, rules);
        self.revision += 1;
        // A verdict applies to one address and port. Drop it if the server moved, or gained or lost
        // its check.
        let checked_endpoint = |rules: &RuleSet, target: &Target| {
            let service = rules.services.get(&target.service)?;
            service
                .servers
                .get(&target.server)
                .filter(|server| service.is_checked(server))
                .map(|server| service.endpoint(server))
        };
        let is_stale = |target: &&Target| {
            edit.touches(&target.service) && {
                let new = checked_endpoint(&self.rules, target);
                new.is_none() || new != checked_endpoint(&before, target)
            }
        };
        let stale: Vec<Target> = self.verdicts.keys().filter(is_stale).cloned().collect();
        for target in stale {
            self.verdicts.remove(&target);
        }
        self.carry_overrides(&before, unix_s);
        self.sync_node_drains();
        Ok(None)
    }

    /// Deduplicates names and reasons after deserialising, so that a restored state uses as little
    /// memory as one built from the log.
    #[must_use]
    pub fn deduplicated(mut self) -> Self {
        let verdicts = std::mem::take(&mut self.verdicts);
        self.record_verdicts(
            verdicts.iter().map(|(target, (verdict, why))| (target, *verdict, &**why)),
        );
        self
    }

    fn record_verdicts<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a Target, Verdict, &'a VerdictReason)>,
    ) {
        let (before, mut last) = (self.verdicts.len(), Shared::<VerdictReason>::default());
        for (target, to, why) in changes {
            let Some(service) = self.rules.services.get(&target.service) else { continue };
            // The configuration may have changed between proposal and commit.
            let Some(server) = service.servers.get(&target.server) else { continue };
            if last != *why {
                last = why.clone().into();
            }
            // Share the names with the configuration.
            let target = Target { service: service.name.clone(), server: server.name.clone() };
            self.verdicts.insert(target, (to, last.clone()));
        }
        if self.verdicts.len() > before {
            fill(&mut *self.verdicts);
        }
    }
}

/// True if two addresses are on the same machine. Ports are ignored, because a real server's agent
/// is looked up by IP address, except on loopback, where tests run several nodes.
fn is_same_machine(one: SocketAddr, other: SocketAddr) -> bool {
    let (ip, other_ip) = (one.ip().to_canonical(), other.ip().to_canonical());
    ip == other_ip && (!ip.is_loopback() || one.port() == other.port())
}

#[cfg(test)]
mod tests;
