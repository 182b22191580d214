//! Arguments of the commands about this node's membership and its agent.

use crate::{config::value::node_address, model::Level};
use clap::Args as ClapArgs;
use std::{fmt, net::SocketAddr, path::PathBuf, str::FromStr};

/// Arguments of `init`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct InitArgs {
    /// One JSON object: the cluster, where the others find this node, and a token for them.
    #[arg(long)]
    pub json: bool,
    /// Begin at this compatibility level, so that older versions can join [default: the highest].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(Level::MAX.0)))]
    pub level: Option<u16>,
}

/// Arguments of `join`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct JoinArgs {
    /// Addresses of members: 10.0.0.11 or 10.0.0.11:7400, several with spaces or commas between.
    #[arg(value_name = "SEED", value_delimiter = ',', value_parser = node_address)]
    pub seeds: Vec<SocketAddr>,
    /// The join token. Other users of this machine can see it here; see --token-file.
    #[arg(long, env = "LVS_AGENT_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub token: Option<TokenText>,
    /// Read the join token from this file, `-` for stdin; counts more than --token.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// One JSON object: the cluster, this node, and the rules' revision that it has.
    #[arg(long)]
    pub json: bool,
    /// Give up waiting for the rules after so many seconds; the node goes on by itself.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub timeout: u32,
}

/// Arguments of `leave`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct LeaveArgs {
    /// Clean up on this machine without asking or telling the cluster: for a cluster that is no more, or will never hear this node again.
    #[arg(long)]
    pub force: bool,
    /// Do not ask, where the cluster ends with this node or loses its last director that is heard.
    #[arg(long)]
    pub yes: bool,
    /// One JSON object: the node, the cluster that it has left, and whether the others were told.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `restart`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ClapArgs)]
pub struct RestartArgs {
    /// Do not wait for other nodes, and refuse nothing: requests may fail.
    #[arg(long)]
    pub force: bool,
    /// Give up after so many seconds: waiting for the others, and then for each step.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub timeout: u32,
    /// One JSON object: the versions before and now, what was restarted, and how long each step took.
    #[arg(long)]
    pub json: bool,
}

/// A join token as it was given, not looked at yet. Debug does not show it.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenText(pub String);

impl FromStr for TokenText {
    type Err = std::convert::Infallible;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(token)")
    }
}
