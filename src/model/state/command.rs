//! Commands: the Raft log entries that change the replicated state, and why one may be refused.

use super::{
    edit::RulesEdit,
    file_records::FileRecord,
    revisions::Revise,
    rule_set::{RuleSet, Target},
    security::{Founding, SecurityChange, SecurityRefusal, Token, TokenUse},
    verdicts::{Verdict, VerdictReason},
};
use crate::{
    Claim, LabelName, Labels, Level, MaintenanceChange, NodeName, PublicKey, Roles, ServerSelector,
    ServiceName, TimingProfile, ZoneName, shared::Shared,
};
use serde::{Deserialize, Serialize};
use std::{
    borrow::Cow,
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VerdictChange {
    pub target: Target,
    pub to: Verdict,
    pub why: VerdictReason,
}

/// A node that joins, rejoins or has moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Joining {
    pub name: NodeName,
    pub roles: Roles,
    /// The gossip and Raft address.
    pub addr: SocketAddr,
    pub zone: Option<ZoneName>,
    pub key: PublicKey,
    /// The node still has its Raft log, so it keeps its ID.
    pub keeps_id: bool,
    /// `None` for an existing member, and for a node with a certificate from an external CA.
    pub token: Option<TokenUse>,
}

/// A log entry, applied atomically.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// The first entry of a cluster.
    Init {
        cluster_id: String,
        timing: TimingProfile,
        founding: Founding,
    },
    /// Replaces the whole configuration.
    Apply {
        /// If set, the command is refused unless this is still the current revision.
        base_revision: Option<u64>,
        rules: Shared<RuleSet>,
    },
    /// Changes parts of the configuration.
    Edit {
        /// The command is refused unless this is still the current revision.
        base_revision: u64,
        edit: RulesEdit,
    },
    Verdicts(Vec<VerdictChange>),
    /// A node joins, rejoins with an empty disk (same name, new ID), or changes its address, zone
    /// or key.
    NodeJoined(Joining),
    NodeRoles {
        name: NodeName,
        roles: Roles,
    },
    /// A member leaves voluntarily.
    NodeLeft(NodeName),
    Security(SecurityChange),
    /// An administrator removes a node. With an external CA its name is barred, even if it had
    /// already left.
    NodeRemoved(NodeName),
    /// Drains, disables, enables or reweights servers.
    Maintenance {
        /// Resolved against the configuration at the time the entry is applied.
        of: ServerSelector,
        change: MaintenanceChange,
        /// Unix seconds, for display only.
        at_unix_s: u64,
    },
    /// Starts or ends a node's maintenance.
    NodeMaintenance {
        name: NodeName,
        on: bool,
        /// Allows it even for the last director in service.
        force: bool,
        /// Unix seconds, for display only.
        at_unix_s: u64,
    },
    /// Finishes an upgrade. A level that is not higher changes nothing.
    RaiseLevel(Level),
    /// The leader removes a real server that has been unreachable for `remove_servers_after`.
    ServerExpired(NodeName),
    /// An administrator changes the labels of members.
    NodeLabels {
        names: BTreeSet<NodeName>,
        set: Labels,
        remove: BTreeSet<LabelName>,
    },
    /// Like `Maintenance`. Nothing changes unless every selector matches a server.
    MaintenanceOfSeveral {
        of: Vec<ServerSelector>,
        change: MaintenanceChange,
        /// Unix seconds, for display only.
        at_unix_s: u64,
    },
    /// Changes the configuration and records that in the history. From level 3 on it replaces
    /// `Apply` and `Edit`.
    Revise(Box<Revise>),
    /// Keeps a change that would otherwise be rolled back.
    Confirm {
        /// The command is refused unless this is still the current revision.
        revision: u64,
    },
    /// The leader ends the drains of removed servers that are due at this time.
    DrainsEnded {
        until_unix_s: u64,
    },
    /// Changes the timing profile.
    SetTiming(TimingProfile),
    /// An administrator's change, with its author or the state on which it was judged safe.
    Guarded(Box<Guarded>),
    /// A director reports on its `cluster_file`.
    FileRecorded {
        name: NodeName,
        record: Box<FileRecord>,
    },
    /// Ends the drains of the removed servers at these addresses of their services.
    DrainsCut(BTreeSet<(ServiceName, SocketAddr)>),
}

/// The content of [`Command::Guarded`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Guarded {
    pub(super) change: GuardedChange,
    /// The command is refused unless this is still `ClusterState::basis`.
    pub(super) basis: Option<u64>,
    /// Recorded with a drain, disable or maintenance.
    pub claim: Option<Claim>,
}

/// The commands that can be guarded. A nested `Command` would let a sender overflow the decoder's
/// stack.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum GuardedChange {
    Servers { of: Vec<ServerSelector>, change: MaintenanceChange, at_unix_s: u64 },
    Node { name: NodeName, on: bool, force: bool, at_unix_s: u64 },
    Roles { name: NodeName, roles: Roles },
    Removal(NodeName),
    Revise(Box<Revise>),
}

impl Guarded {
    pub(super) fn command(&self) -> Command {
        match self.change.clone() {
            GuardedChange::Servers { of, change, at_unix_s } => {
                Command::MaintenanceOfSeveral { of, change, at_unix_s }
            }
            GuardedChange::Node { name, on, force, at_unix_s } => {
                Command::NodeMaintenance { name, on, force, at_unix_s }
            }
            GuardedChange::Roles { name, roles } => Command::NodeRoles { name, roles },
            GuardedChange::Removal(name) => Command::NodeRemoved(name),
            GuardedChange::Revise(revise) => Command::Revise(revise),
        }
    }
}

impl Command {
    /// Adds a basis and a claim, if the kind of command allows that.
    #[must_use]
    pub fn guarded(self, basis: Option<u64>, claim: Option<Claim>) -> Self {
        if basis.is_none() && claim.is_none() {
            return self;
        }
        let change = match self {
            Self::Maintenance { of, change, at_unix_s } => {
                GuardedChange::Servers { of: vec![of], change, at_unix_s }
            }
            Self::MaintenanceOfSeveral { of, change, at_unix_s } => {
                GuardedChange::Servers { of, change, at_unix_s }
            }
            Self::NodeMaintenance { name, on, force, at_unix_s } => {
                GuardedChange::Node { name, on, force, at_unix_s }
            }
            Self::NodeRoles { name, roles } => GuardedChange::Roles { name, roles },
            Self::NodeRemoved(name) => GuardedChange::Removal(name),
            Self::Revise(revise) => GuardedChange::Revise(revise),
            other => return other,
        };
        Self::Guarded(Guarded { change, basis, claim }.into())
    }

    /// The command without its basis and claim.
    pub fn plain(&self) -> Cow<'_, Self> {
        match self {
            Self::Guarded(guarded) => Cow::Owned(guarded.command()),
            plain => Cow::Borrowed(plain),
        }
    }

    /// The level at which the command is encoded in a cluster of `level`.
    pub fn level_in(&self, level: Level) -> Level {
        match self {
            Command::RaiseLevel(to) => level.max(*to),
            _ => level,
        }
    }

    /// True if it can change the members, or their roles, addresses or labels.
    pub(super) fn concerns_members(&self) -> bool {
        matches!(
            self,
            Command::NodeJoined(_)
                | Command::NodeRoles { .. }
                | Command::NodeLabels { .. }
                | Command::NodeLeft(_)
                | Command::NodeRemoved(_)
                | Command::ServerExpired(_)
        )
    }

    /// Rebases a new token's expiry on the leader's clock, which is also the clock that later
    /// checks it.
    pub fn with_leader_clock(self, now_unix_s: u64) -> Self {
        match self {
            Command::Security(SecurityChange::TokenMade { id, token, at_unix_s }) => {
                let lifetime_s = token.expires_unix_s.saturating_sub(at_unix_s);
                let token =
                    Token { expires_unix_s: now_unix_s.saturating_add(lifetime_s), ..token };
                Command::Security(SecurityChange::TokenMade { id, token, at_unix_s: now_unix_s })
            }
            other => other,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Init { cluster_id, .. } => write!(f, "init {cluster_id}"),
            Command::Apply { rules, .. } => write!(f, "apply {} services", rules.services.len()),
            Command::Edit { base_revision, .. } => write!(f, "edit revision {base_revision}"),
            Command::Revise(revise) => write!(f, "edit revision {}", revise.base_revision),
            Command::Confirm { revision } => write!(f, "confirm revision {revision}"),
            Command::Guarded(_) => self.plain().fmt(f),
            Command::DrainsEnded { .. } | Command::DrainsCut(_) => {
                f.write_str("end drains of removed servers")
            }
            Command::Verdicts(changes) => write!(f, "{} verdicts", changes.len()),
            Command::NodeJoined(joining) => write!(f, "node {} joined", joining.name),
            Command::NodeRoles { name, roles } => write!(f, "node {name} is {roles}"),
            Command::Security(_) => f.write_str("keys and tokens"),
            Command::NodeLeft(name) => write!(f, "node {name} left"),
            Command::NodeRemoved(name) => write!(f, "node {name} removed"),
            Command::RaiseLevel(level) => write!(f, "raise compatibility level to {level}"),
            Command::SetTiming(timing) => write!(f, "timing profile {timing}"),
            Command::FileRecorded { name, .. } => write!(f, "cluster file of node {name}"),
            Command::ServerExpired(name) => write!(f, "node {name} expired"),
            Command::NodeLabels { names, .. } => write!(f, "labels of {} nodes", names.len()),
            Command::MaintenanceOfSeveral { of, .. } => {
                write!(f, "maintenance of {} servers", of.len())
            }
            Command::Maintenance { of, .. } => write!(f, "maintenance of {of}"),
            Command::NodeMaintenance { name, on, .. } => {
                write!(f, "maintenance of node {name} {}", if *on { "on" } else { "off" })
            }
        }
    }
}

/// Why a committed command was not applied.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum CommandRefusal {
    /// The configuration changed after the command was prepared.
    #[error(
        "the configuration is now at revision {current}, but the change was made for revision \
         {base}: run `lvs-agent plan` again"
    )]
    Stale { base: u64, current: u64 },
    /// The address belongs to another member.
    #[error(
        "address {addr} already belongs to node {owner}: give this node another `address`, or \
         remove the old node (`lvs-agent leave` on it, or `lvs-agent node remove {owner}` on a \
         director)"
    )]
    AddressTaken { addr: String, owner: NodeName },
    /// The address family differs from that of the existing members.
    #[error(
        "{address} is not in the same address family as {other} (node {owner}): all nodes must \
         use IPv4 or all IPv6, so set another `address` in this node's agent.toml"
    )]
    OtherFamily { address: IpAddr, other: IpAddr, owner: NodeName },
    #[error("no node is named {0}")]
    NoSuchNode(NodeName),
    #[error("no service has a server {0}: see `lvs-agent status`")]
    NoSuchServer(ServerSelector),
    /// A VIP would equal a node's own address, which the node would then lose.
    #[error(
        "{address} is both a VIP and the address of node {node}: change the node's `address` in \
         agent.toml, or the VIP in the cluster file"
    )]
    VipIsNode { address: IpAddr, node: NodeName },
    #[error(transparent)]
    Security(#[from] SecurityRefusal),
    #[error("the cluster is already initialised")]
    Initialised,
    #[error(
        "{0} was removed from this cluster: to readmit it, run `lvs-agent node allow {0}` on a \
         director, then repeat `lvs-agent join` on it"
    )]
    Barred(NodeName),
    /// The remaining members would have no director, or none in service.
    #[error(
        "{0} is the only director in service: first end another director's maintenance \
         (`lvs-agent maintenance off NODE`), add a director (`lvs-agent node set-roles` or \
         `lvs-agent join`), or remove the other nodes"
    )]
    OnlyDirector(NodeName),
    /// With an external CA, roles come from certificates.
    #[error(
        "roles come from certificates when an external CA is used: issue {0} a certificate with \
         the new roles, set them in its agent.toml, then run `lvs-agent leave` and `lvs-agent \
         join SEED` on it; a director's old certificate stays valid, so demote it with \
         `lvs-agent node remove {0}` and give it a new name"
    )]
    RolesFromCertificate(NodeName),
    /// A node with a different key would replace a member, using a token that does not cover all of
    /// that member's roles.
    #[error(
        "{name} is already a member ({has}) with a different key: to replace that member, run \
         `lvs-agent token create --roles {has}` on a director and join with that token; otherwise \
         set another `node` in agent.toml"
    )]
    Replaces {
        name: NodeName,
        /// The member's roles, separated by commas.
        has: String,
    },
    /// The cluster has reached `MAX_MEMBERS`.
    #[error(
        "the cluster already has the maximum of {0} members: remove unused nodes (`lvs-agent node \
         remove NAME`) or create another cluster"
    )]
    Full(usize),
    /// No director would be left to hold VIPs.
    #[error(
        "{0} is the last director in service, so the VIPs would go down: first end another \
         director's maintenance (`lvs-agent maintenance off NODE`), or use --force"
    )]
    LastInService(NodeName),
    /// The sender's roles changed while its proposal was in flight.
    #[error(
        "the change was not made, because the roles of {0} have changed: check `lvs-agent node \
         list`, and repeat it on a director"
    )]
    NotPermitted(NodeName),
    /// A non-director would act for a server that has no agent.
    #[error(
        "{node} cannot act for {server}, which has the same address but is marked `agentless`: if \
         that is this machine, remove `agentless` from the cluster file or run the command on a \
         director; otherwise correct `address` in agent.toml"
    )]
    AgentlessServer { node: NodeName, server: Target },
    /// Servers or members changed after a guarded command was judged.
    #[error("other changes kept coming first, so nothing was changed: try again")]
    Overtaken,
}
