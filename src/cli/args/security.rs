//! Arguments of `node`, `token`, `identity`, `keys` and `ca`.

use super::help::{
    CA_ROTATE_HELP, IDENTITY_CREATE_HELP, IDENTITY_LIST_HELP, IDENTITY_REVOKE_HELP,
    KEYS_ROTATE_HELP, NODE_ALLOW_HELP, NODE_LIST_HELP, NODE_REMOVE_HELP, NODE_ROLES_HELP,
    TOKEN_CREATE_HELP, TOKEN_LIST_HELP, TOKEN_REVOKE_HELP,
};
use clap::{Args as ClapArgs, Subcommand};
use lvs_api::{IDENTITY_TTL_S, TOKEN_TTL_S, TOKEN_USES};
use lvs_model::{
    Access, DurationText, IdentityName, NodeName, Role, Roles, TokenId, config::value,
};
use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

const DAY: Duration = Duration::from_secs(86_400);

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
    #[command(after_help = NODE_ROLES_HELP)]
    RenameRoles(NodeRolesArgs),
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
    Rotate(RotateArgs),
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
    /// Print JSON: the node and its roles.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `token create`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct TokenCreateArgs {
    /// Lifetime, such as 30m, 12h or 7d (1m to 30d).
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = ttl(TOKEN_TTL_S))]
    pub ttl: Duration,
    /// Number of nodes that may join with it (1 to 1000).
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = clap::value_parser!(u32).range(i64::from(*TOKEN_USES.start())..=i64::from(*TOKEN_USES.end())))]
    pub uses: u32,
    /// Comma-separated roles that they may have: director, real-server, witness.
    #[arg(long, value_name = "ROLES", default_value = "real-server", value_parser = roles)]
    pub roles: Roles,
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
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..=86_400))]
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

pub(super) fn roles(text: &str) -> Result<Roles, String> {
    let listed: Result<Vec<Role>, String> = text.split(',').map(value::role).collect();
    Roles::new(listed?).ok_or_else(|| "name at least one role".to_owned())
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
