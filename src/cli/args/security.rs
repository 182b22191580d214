//! Arguments and help of `node`, `token`, `identity`, `keys` and `ca`.

use super::{
    changes::GuardArgs,
    parse::{label, roles},
};
use clap::{Args as ClapArgs, Subcommand};
use lvs_api::{IDENTITY_TTL_S, TOKEN_TTL_S, TOKEN_USES};
use lvs_config::value::lower_case_name;
use lvs_model::{
    Access, DurationText, IdentityName, LabelName, LabelValue, Labels, NodeName, Roles, TokenId,
};
use std::{collections::BTreeSet, ops::RangeInclusive, path::PathBuf, time::Duration};

const DAY: Duration = Duration::from_hours(24);

/// Subcommands of `node`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum NodeCommand {
    /// List the members.
    #[command(after_help = NODE_LIST_HELP)]
    List(JsonArgs),
    /// Remove other nodes from the cluster permanently.
    #[command(after_help = NODE_REMOVE_HELP)]
    Remove(NodeRemoveArgs),
    /// Readmit a removed node whose certificate comes from an external CA.
    #[command(after_help = NODE_ALLOW_HELP)]
    Allow(NodeAllowArgs),
    /// Change a node's roles.
    #[command(after_help = NODE_ROLES_HELP, visible_alias = "rename-roles")]
    SetRoles(NodeRolesArgs),
    /// Set or remove the labels by which pools select nodes.
    #[command(after_help = NODE_LABEL_HELP)]
    Label(NodeLabelArgs),
}

/// Subcommands of `token`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a join token and print the `join` command.
    #[command(after_help = TOKEN_CREATE_HELP)]
    Create(TokenCreateArgs),
    /// List the valid join tokens.
    #[command(after_help = TOKEN_LIST_HELP)]
    List(JsonArgs),
    /// Revoke a join token.
    #[command(after_help = TOKEN_REVOKE_HELP)]
    Revoke(TokenRevokeArgs),
}

/// Subcommands of `identity`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum IdentityCommand {
    /// Create a client certificate for the remote API.
    #[command(after_help = IDENTITY_CREATE_HELP)]
    Create(IdentityCreateArgs),
    /// List the remote identities.
    #[command(after_help = IDENTITY_LIST_HELP)]
    List(JsonArgs),
    /// Revoke an identity's certificate.
    #[command(after_help = IDENTITY_REVOKE_HELP)]
    Revoke(IdentityRevokeArgs),
}

/// Subcommands of `keys`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum KeysCommand {
    /// Rotate the gossip and lease key without interruption.
    #[command(after_help = KEYS_ROTATE_HELP)]
    Rotate(RotateArgs),
}

/// Subcommands of `ca`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum CaCommand {
    /// Rotate the CA and all node certificates without interruption.
    #[command(after_help = CA_ROTATE_HELP)]
    Rotate {
        #[command(flatten)]
        args: RotateArgs,
        /// Do not prompt before locking out unreachable nodes.
        #[arg(long, short)]
        yes: bool,
    },
}

/// Arguments of the `list` commands.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct JsonArgs {
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `node remove`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct NodeRemoveArgs {
    /// Node names, separated by spaces or commas.
    #[arg(value_name = "NAME", required = true, value_delimiter = ',')]
    pub names: Vec<NodeName>,
    /// Do not prompt for confirmation.
    #[arg(long, short)]
    pub yes: bool,
    /// Refuse if there is any warning.
    #[arg(long)]
    pub strict: bool,
    /// Print one JSON object per node.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `node allow`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct NodeAllowArgs {
    /// The node.
    #[arg(value_name = "NAME")]
    pub name: NodeName,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `node set-roles`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct NodeRolesArgs {
    /// The node.
    #[arg(value_name = "NAME")]
    pub name: NodeName,
    /// Comma-separated new roles: director, real-server, witness.
    #[arg(long, value_name = "ROLES", value_parser = roles)]
    pub roles: Roles,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Print JSON: the node and its roles.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `node label`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct NodeLabelArgs {
    /// Node names, and labels to set as NAME=VALUE, separated by spaces or commas.
    #[arg(value_name = "NODE|LABEL", required = true, value_delimiter = ',')]
    pub words: Vec<String>,
    /// Remove these labels.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    #[arg(value_parser = lower_case_name::<LabelName>)]
    pub remove: Vec<LabelName>,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Print JSON: each node's labels.
    #[arg(long)]
    pub json: bool,
}

impl NodeLabelArgs {
    /// The nodes, and the labels to set.
    ///
    /// # Errors
    /// A word is neither, or the command would do nothing.
    pub fn nodes_and_labels(&self) -> Result<(BTreeSet<NodeName>, Labels), String> {
        let (labels, nodes): (Vec<&str>, Vec<&str>) =
            self.words.iter().map(String::as_str).partition(|word| word.contains('='));
        if nodes.is_empty() || (labels.is_empty() && self.remove.is_empty()) {
            return Err(
                "name a node and a label, as in `lvs-agent node label web1 role=web`".to_owned()
            );
        }
        let nodes = nodes.into_iter().map(lower_case_name).collect::<Result<_, _>>()?;
        Ok((nodes, labels.into_iter().map(label).collect::<Result<_, _>>()?))
    }
}

/// Arguments of `token create`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct TokenCreateArgs {
    /// Lifetime, such as 30m, 12h or 7d (1m to 30d).
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = ttl(TOKEN_TTL_S))]
    pub ttl: Duration,
    /// Number of nodes that may join with it (1 to 1000).
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(
        i64::from(*TOKEN_USES.start())..=i64::from(*TOKEN_USES.end())
    ))]
    pub uses: u32,
    /// Comma-separated roles that they may have: director, real-server, witness.
    #[arg(long, value_name = "ROLES", default_value = "real-server", value_parser = roles)]
    pub roles: Roles,
    /// A label that they get, such as role=web. Repeat it, or separate several with commas.
    #[arg(long = "label", alias = "labels", value_name = "NAME=VALUE")]
    #[arg(value_delimiter = ',', value_parser = label)]
    pub labels: Vec<(LabelName, LabelValue)>,
    /// Print JSON: the token, its ID and its limits.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `token revoke`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct TokenRevokeArgs {
    /// The token's ID from `token list`, not the token itself.
    #[arg(value_name = "ID")]
    pub id: TokenId,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `keys rotate` and `ca rotate`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct RotateArgs {
    /// Start the rotation and return immediately.
    #[arg(long)]
    pub no_wait: bool,
    /// Stop waiting after this time. The rotation continues.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "600s",
        value_parser = super::parse::timeout_s
    )]
    pub timeout: u32,
    /// Print the final keys and CAs as JSON, as in `status`.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `identity create`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct IdentityCreateArgs {
    /// The identity's name: 1 to 63 of a-z, 0-9, `-`, `_` and `.`.
    #[arg(value_name = "NAME")]
    pub name: IdentityName,
    /// Allow reading everything except tokens and identities (default).
    #[arg(long, conflicts_with = "admin")]
    pub read_only: bool,
    /// Allow everything that the remote API offers.
    #[arg(long)]
    pub admin: bool,
    /// Certificate lifetime, such as 12h or 30d (1m to 365d).
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = ttl(IDENTITY_TTL_S))]
    pub ttl: Duration,
    /// Output file; `-` for stdout [default: NAME.pem].
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON: name, access, certificate fingerprint, expiry and file.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `identity revoke`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct IdentityRevokeArgs {
    /// The identity's name.
    #[arg(value_name = "NAME")]
    pub name: IdentityName,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

impl IdentityCreateArgs {
    pub fn access(&self) -> Access {
        if self.admin { Access::Admin } else { Access::ReadOnly }
    }
}

/// Returns a parser for a lifetime within `range_s`.
fn ttl(range_s: RangeInclusive<u64>) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let DurationText(ttl) = text.parse()?;
        if range_s.contains(&ttl.as_secs()) {
            return Ok(ttl);
        }
        Err(format!(
            "use {} to {}d",
            DurationText(Duration::from_secs(*range_s.start())),
            range_s.end() / DAY.as_secs()
        ))
    }
}

pub(super) const NODE_HELP: &str = "\
Lists the cluster's members and manages other nodes.

Examples:
  lvs-agent node list
  lvs-agent node remove web3
  lvs-agent node allow web3
  lvs-agent node label web1 role=web
  lvs-agent node set-roles web3 --roles real-server,witness";

const NODE_LIST_HELP: &str = "\
Lists each member's address, roles, reachability, Raft voter status and certificate expiry. \
Certificates renew automatically. Outside a cluster, it exits with 5.

Examples:
  lvs-agent node list
  lvs-agent node list --json | jq -r '.[] | select(.reachable | not) | .name'";

const NODE_REMOVE_HELP: &str = "\
Removes nodes from the cluster permanently, whether or not they are running. A removed node's \
certificate is revoked immediately, and the keys that it knows are rotated. For a director that \
includes the CA, so create new backups, join tokens and remote identities afterwards.

Examples:
  lvs-agent node remove web3
  lvs-agent node remove web3 --yes     # no prompt, for scripts

All names are validated before the first node is removed. The command is refused if the remaining \
nodes would lose quorum. The agent's changes on a removed machine remain until you run `lvs-agent \
leave` there, and it needs a token to rejoin.

With an external CA ([tls] in agent.toml), the name is barred until `lvs-agent node allow NAME`, \
even if it was not a member.";

const NODE_ALLOW_HELP: &str = "\
Lifts the bar on a removed node in a cluster with an external CA ([tls] in agent.toml). Such a \
node's certificate stays valid, so `node remove` bars its name instead.

Examples:
  lvs-agent node allow web3
  lvs-agent node allow web3 --json

Then run `lvs-agent join SEED` on the node, after `lvs-agent leave` if it still has the cluster's \
data. `lvs-agent node list` shows barred names. With the built-in CA, a removed node rejoins with \
a token instead. Only a former director with [enrol] needs this command, and then rejoins by \
itself.";

const NODE_ROLES_HELP: &str = "\
Replaces a node's roles. The node renews its certificate automatically. The cluster's record takes \
precedence over `roles` in the node's agent.toml; update that too, or `status` reports the mismatch.
Demoting a director replaces the CA, as removing one does. Setting the same roles again confirms \
the new zone of a node that is not a director.

Examples:
  lvs-agent node set-roles web3 --roles director,real-server
  lvs-agent node set-roles lb2 --roles witness";

const NODE_LABEL_HELP: &str = "\
Sets or removes labels of members, and keeps their other labels. A real server enters or leaves \
every pool whose `select` matches, at once. New nodes get their labels from the join token; a node \
can never label itself. The change makes a revision, which `rollback` undoes.

Examples:
  lvs-agent node label web1 web2 role=web
  lvs-agent node label web2 --remove role
  lvs-agent node list --json | jq '.[] | {name, labels}'";

pub(super) const TOKEN_HELP: &str = "\
A join token admits new nodes. It is limited in lifetime, number of uses and roles. The cluster \
stores only what it needs to verify a token, so a lost token cannot be shown again.

Examples:
  lvs-agent token create
  lvs-agent token list
  lvs-agent token revoke 5f0c2a9e11d3b7a4";

const TOKEN_CREATE_HELP: &str = "\
Creates a join token and prints the `join` command for new nodes. A joining node may have any of \
the token's roles that its agent.toml requests. It gets the token's labels, by which pools \
select their members.

Examples:
  lvs-agent token create     # one real server, valid for an hour
  lvs-agent token create --uses 30 --ttl 1d --label role=web
  lvs-agent token create --roles director,real-server
  lvs-agent token create --json | jq -r .token";

const TOKEN_LIST_HELP: &str = "\
Lists the valid join tokens by ID. The secrets are not stored and cannot be shown.

Example:
  lvs-agent token list";

const TOKEN_REVOKE_HELP: &str = "\
Revokes a join token immediately. Nodes that have already joined with it remain members.

Example:
  lvs-agent token revoke 5f0c2a9e11d3b7a4";

pub(super) const IDENTITY_HELP: &str = "\
A remote identity is a client certificate with which a person or program uses the API through \
--server.

Examples:
  lvs-agent identity create grafana --read-only
  lvs-agent --server lb1:7443 --cert grafana.pem status
  lvs-agent identity revoke grafana

To enable the remote API on a node, add this to its agent.toml:

  [api]
  listen = \"0.0.0.0:7443\"";

const IDENTITY_CREATE_HELP: &str = "\
Creates a client certificate for the remote API. It writes the certificate, its private key and \
the cluster's CA to one file that only you can read. The key is stored nowhere else.

Examples:
  lvs-agent identity create grafana     # writes grafana.pem
  lvs-agent identity create ann --admin --ttl 90d --output ann.pem
  lvs-agent --server lb1:7443 --cert ann.pem apply cluster.toml

A read-only identity (the default) can run status, explain, events, plan, export and similar \
commands, but cannot list tokens or identities. An admin identity can do everything that the \
remote API allows. Reusing a name revokes its previous certificate.";

const IDENTITY_LIST_HELP: &str = "\
Lists the remote identities with their access level and expiry.

Example:
  lvs-agent identity list";

const IDENTITY_REVOKE_HELP: &str = "\
Revokes an identity's certificate immediately, on all nodes.

Example:
  lvs-agent identity revoke grafana";

pub(super) const KEYS_HELP: &str = "\
Manages the key that encrypts and authenticates gossip and lease messages.

Example:
  lvs-agent keys rotate";

const KEYS_ROTATE_HELP: &str = "\
Rotates the key that encrypts and authenticates gossip and lease messages, without interruption. \
The cluster distributes the new key, switches to it and retires the old one; this command shows \
the progress.

Examples:
  lvs-agent keys rotate
  lvs-agent keys rotate --no-wait     # follow the progress in `lvs-agent status`

An unreachable node gets the new key when it returns. The key also rotates automatically when a \
node leaves or is removed.";

pub(super) const CA_HELP: &str = "\
Manages the cluster's CA, which signs the certificates of nodes and remote identities.

Example:
  lvs-agent ca rotate";

const CA_ROTATE_HELP: &str = "\
Replaces the cluster's CA and all node certificates, without interruption. The cluster distributes \
the new CA, reissues every certificate and retires the old CA; this command shows the progress.

Examples:
  lvs-agent ca rotate
  lvs-agent ca rotate --timeout 1800
  lvs-agent ca rotate --no-wait     # follow the progress in `lvs-agent status`

Join tokens, remote identities and backups from the old CA stop working. Create new ones.

A node that is down during the rotation needs a join token to return. The command names such nodes \
first, and on a terminal asks before it continues.";
