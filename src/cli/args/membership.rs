//! Arguments of `init`, `join`, `leave` and `restart`.

use clap::Args as ClapArgs;
use lvs_model::{Level, config::value::node_address};
use std::{fmt, net::SocketAddr, path::PathBuf, str::FromStr};

/// Arguments of `init`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct InitArgs {
    /// Print JSON: the cluster, seed address and join token.
    #[arg(long)]
    pub json: bool,
    /// Start at this compatibility level, so that older versions can join [default: the highest].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(Level::MAX.0)))]
    pub level: Option<u16>,
}

/// Arguments of `join`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct JoinArgs {
    /// Member addresses such as 10.0.0.11 or 10.0.0.11:7400, separated by spaces or commas.
    #[arg(value_name = "SEED", value_delimiter = ',', value_parser = node_address)]
    pub seeds: Vec<SocketAddr>,
    /// The join token. Other local users can see arguments; prefer --token-file.
    #[arg(long, env = "LVS_AGENT_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub token: Option<TokenText>,
    /// Read the join token from this file (`-` for stdin). Overrides --token.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// Print JSON: the cluster, node and configuration revision.
    #[arg(long)]
    pub json: bool,
    /// Stop waiting for the configuration after this time. The node keeps trying.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub timeout: u32,
}

/// Arguments of `leave`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct LeaveArgs {
    /// Clean up locally without contacting the cluster, if it is gone or permanently unreachable.
    #[arg(long)]
    pub force: bool,
    /// Do not prompt if this is the last node or the last reachable director.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON: the node, the cluster and whether the other nodes were notified.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `restart`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ClapArgs)]
pub struct RestartArgs {
    /// Skip the safety checks. Requests may fail.
    #[arg(long)]
    pub force: bool,
    /// Timeout for the safety checks, and for each later step.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub timeout: u32,
    /// Print JSON: the old and new versions, restarted processes and step durations.
    #[arg(long)]
    pub json: bool,
}

/// An unparsed join token. `Debug` hides it.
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
