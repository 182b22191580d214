//! Commands: the entries of the Raft log that change the replicated state.

use super::{
    edit::RulesEdit,
    security::{Founding, SecurityChange, Token, TokenUse},
    state::{RuleSet, Target, Verdict, VerdictReason},
};
use crate::base::shared::Shared;
use crate::model::{Level, MaintenanceChange, NodeName, PublicKey, Roles, ServerSelector, TimingProfile, ZoneName};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddr};

/// A target's verdict changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VerdictChange {
    /// The real server that is judged.
    pub target: Target,
    /// The new verdict.
    pub to: Verdict,
    /// What it rests on.
    pub why: VerdictReason,
}

/// A node that joins, or a member that joins again or has moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Joining {
    /// Its name.
    pub name: NodeName,
    /// Its roles.
    pub roles: Roles,
    /// Its gossip and Raft address.
    pub addr: SocketAddr,
    /// Its zone, if it has one.
    pub zone: Option<ZoneName>,
    /// The public key of what it signs with.
    pub key: PublicKey,
    /// It still has the Raft log of its former number, so it keeps that number.
    pub keeps_id: bool,
    /// The token that lets it in; `None` for a member that only changes, and for a node with a certificate of an external CA.
    pub token: Option<TokenUse>,
}

/// One entry of the log. Applying it is atomic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// First entry of a cluster.
    Init {
        /// The cluster's identity.
        cluster_id: String,
        /// Its timing profile.
        timing: TimingProfile,
        /// Its first CA and gossip key.
        founding: Founding,
    },
    /// The rule set of a cluster file replaces the former one.
    Apply {
        /// The revision that the rule set was made for. The command is refused if the state has another one by then.
        base_revision: Option<u64>,
        /// The whole rule set.
        rules: Shared<RuleSet>,
    },
    /// The rules of one revision change here and there.
    Edit {
        /// The revision that the edit was made for. The command is refused if the state has another one by then.
        base_revision: u64,
        /// What changes.
        edit: RulesEdit,
    },
    /// Verdicts change.
    Verdicts(Vec<VerdictChange>),
    /// A node becomes a member, or comes back with an empty disk (a new number for an old name), or with another address, zone or key.
    NodeJoined(Joining),
    /// An administrator gives a member other roles.
    NodeRoles {
        /// The member.
        name: NodeName,
        /// Its roles from now on.
        roles: Roles,
    },
    /// A member leaves the cluster for good, of its own accord.
    NodeLeft(NodeName),
    /// Security state changes: CAs, gossip keys, tokens, remote identities, barred names.
    Security(SecurityChange),
    /// An administrator removes a node for good. With an external CA its name is barred, also when the node left before it could be removed.
    NodeRemoved(NodeName),
    /// An administrator drains, disables or enables servers, or gives them another weight.
    Maintenance {
        /// Which servers of the rules, as they are by then.
        of: ServerSelector,
        /// What becomes of them.
        change: MaintenanceChange,
        /// When, in Unix seconds: a label for people.
        at_unix_s: u64,
    },
    /// An administrator wants a member to be empty, or has it back in service.
    NodeMaintenance {
        /// The member.
        name: NodeName,
        /// It is to be empty.
        on: bool,
        /// Also where it is the last director in service.
        force: bool,
        /// When, in Unix seconds: a label for people.
        at_unix_s: u64,
    },
    /// An administrator finishes an upgrade. A level that is not higher changes nothing.
    RaiseLevel(Level),
    /// The leader removes a real server that has been unreachable for `remove_servers_after`.
    ServerExpired(NodeName),
}

impl Command {
    /// The level at which the command is encoded in a cluster of `level`.
    pub fn level_in(&self, level: Level) -> Level {
        match self {
            Command::RaiseLevel(to) => level.max(*to),
            _ => level,
        }
    }

    /// The command as the leader proposes it. The end of a new token is counted by the leader's clock, because the leader's clock also decides
    /// whether a token that is used has expired.
    pub fn by_clock(self, now_unix_s: u64) -> Self {
        match self {
            Command::Security(SecurityChange::TokenMade { id, token, at_unix_s }) => {
                let lasts_s = token.expires_unix_s.saturating_sub(at_unix_s);
                let token = Token { expires_unix_s: now_unix_s.saturating_add(lasts_s), ..token };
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
            Command::Verdicts(changes) => write!(f, "{} verdicts", changes.len()),
            Command::NodeJoined(joining) => write!(f, "node {} joined", joining.name),
            Command::NodeRoles { name, roles } => write!(f, "node {name} is {roles}"),
            Command::Security(_) => f.write_str("keys and tokens"),
            Command::NodeLeft(name) => write!(f, "node {name} left"),
            Command::NodeRemoved(name) => write!(f, "node {name} removed"),
            Command::RaiseLevel(level) => write!(f, "raise level to {level}"),
            Command::ServerExpired(name) => write!(f, "node {name} expired"),
            Command::Maintenance { of, .. } => write!(f, "maintenance of {of}"),
            Command::NodeMaintenance { name, on, .. } => {
                write!(f, "maintenance of node {name} {}", if *on { "on" } else { "off" })
            }
        }
    }
}
