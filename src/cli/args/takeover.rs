//! Arguments and help of `takeover`.

use super::membership::TokenText;
use clap::Args as ClapArgs;
use lvs_config::value::node_address;
use lvs_model::{NodeName, TrackName};
use std::{net::SocketAddr, path::PathBuf};

/// Arguments of `takeover`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct TakeoverArgs {
    /// Join the cluster of a director that was already taken over, instead of creating one.
    #[arg(long, value_name = "SEED", value_delimiter = ',', value_parser = node_address)]
    pub join: Vec<SocketAddr>,
    /// The join token. Other local users can see arguments; prefer --token-file.
    #[arg(long, env = "LVS_AGENT_TOKEN", hide_env_values = true, value_name = "TOKEN")]
    pub token: Option<TokenText>,
    /// Read the join token from this file (`-` for stdin). Overrides --token.
    #[arg(long, value_name = "FILE", requires = "join")]
    pub token_file: Option<PathBuf>,
    /// Node name [default: the one in agent.toml, otherwise the short host name].
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Address at which other nodes reach this one [default: the one in agent.toml, otherwise the
    /// machine's own address on the VRRP interface].
    #[arg(long, value_name = "ADDRESS", value_parser = node_address)]
    pub address: Option<SocketAddr>,
    /// Create the cluster with this file instead of the imported one.
    #[arg(long, value_name = "FILE", conflicts_with = "join")]
    pub cluster_file: Option<PathBuf>,
    /// Process ID of the keepalived to replace, if several are running.
    #[arg(long, value_name = "PID")]
    pub pid: Option<u32>,
    /// This track script selects a role, such as a database's primary. A director on which it
    /// fails is a healthy standby.
    #[arg(long, value_name = "NAME")]
    pub role_track: Vec<TrackName>,
    /// Continue although settings are unsupported, or the behaviour would change. Two MASTERs
    /// are never accepted.
    #[arg(long)]
    pub force: bool,
    /// Show what would happen, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Give this director back to keepalived, and leave the cluster.
    #[arg(long, conflicts_with_all = ["join", "node", "address", "cluster_file", "pid"])]
    pub undo: bool,
    /// Roll back if the agent has no results of its checks and tracks after this time.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "120s",
        value_parser = super::parse::timeout_s
    )]
    pub timeout: u32,
    /// Print JSON: the import report, the differences, the adopted VIP groups and the join token.
    #[arg(long)]
    pub json: bool,
}

pub(super) const TAKEOVER_HELP: &str = "\
Replaces the keepalived that runs on this director, without moving its VIPs or touching its open \
connections. It imports keepalived's configuration, compares it with the kernel, keepalived's \
state and the other director's advertisements, starts the agent beside keepalived, and then swaps \
the two. Unless this node then has the same state and priority, hears its peer and could become \
MASTER, keepalived keeps serving.

Examples:
  lvs-agent takeover --dry-run
  lvs-agent takeover    # on the BACKUP; prints the next command
  echo lvs1_... | lvs-agent takeover --join 10.0.0.12 --token-file -    # then on the MASTER
  lvs-agent takeover --undo

Unsupported settings, errors from `lvs-agent doctor` and differences that would change the traffic \
stop it with exit code 5, also in a dry run. An existing agent.toml keeps its settings and gains \
the imported ones. The report is saved in the directory `takeover` beside agent.toml, and so is \
the cluster file once it describes both directors. keepalived's own files are not changed; its \
systemd unit is stopped and disabled.";
