//! Arguments and help of `status`, `verify` and `version`.

use super::parse::seconds;
use clap::Args as ClapArgs;
use lvs_model::{NodeName, ServerSelector, ServiceName};
use std::time::Duration;

/// Arguments of `status`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct StatusArgs {
    /// Show only what concerns this service, node, VIP group or server.
    #[arg(value_name = "NAME", conflicts_with = "service")]
    pub name: Option<ServerSelector>,
    /// List only this service, with all its servers. By default, a large cluster shows only
    /// services with a server out of rotation.
    #[arg(long, value_name = "NAME")]
    pub service: Option<ServiceName>,
    /// Show each checker's result for each server, as a table.
    #[arg(long, conflicts_with = "json")]
    pub matrix: bool,
    /// Also show each condition's code, each checker's vote, the health checks, the reason why each
    /// node votes, the Raft term, key IDs and advice.
    #[arg(short, long)]
    pub verbose: bool,
    /// Also show advice on the cluster's design and on its kernels.
    #[arg(long)]
    pub advice: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Refresh until interrupted [default: every 2 seconds].
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        default_missing_value = "2",
        value_parser = seconds
    )]
    pub watch: Option<Duration>,
}

/// Arguments of `top`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct TopArgs {
    /// Show only what concerns this service, node, VIP group or server.
    #[arg(value_name = "NAME")]
    pub name: Option<ServerSelector>,
    /// Time between updates.
    #[arg(long, value_name = "SECONDS", default_value = "1", value_parser = seconds)]
    pub interval: Duration,
    /// Print one line of JSON per update instead, with the `status` and the new `events`.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `verify`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct VerifyArgs {
    /// Run the checks on this node only.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `version`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct VersionArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) const STATUS_HELP: &str = "\
Shows the cluster as this node sees it: its health, then problems, VIP groups, services and nodes. \
Works on any node, with or without quorum. The first line starts with OK, WARNING, CRITICAL or \
UNKNOWN, or with STARTING while a new service or director gets ready. For a matching exit code, use \
`lvs-agent health`.

Examples:
  lvs-agent status
  lvs-agent status http     # a service
  lvs-agent status lb1      # a node
  lvs-agent status 10.0.0.22:80
  lvs-agent status --verbose
  lvs-agent status --watch
  lvs-agent status --watch 0.5
  lvs-agent status --json | jq -r '.vips[] | .name + \" \" + .holder'

A server is `in` (rotation) if it receives new connections. `suspect` means that a checker's last \
probe failed. `(stale)` marks the vote of an unreachable checker, which does not count.

JSON fields may be added but are never renamed.";

pub(super) const TOP_HELP: &str = "\
Shows the cluster's health, VIP groups, services, servers, traffic and events on one screen, and \
updates them live. It needs a terminal, and keeps running while the agent restarts.

Examples:
  lvs-agent top
  lvs-agent top http --interval 5
  lvs-agent --server 10.0.0.11:7443 --cert alice.pem top

Problems come first. Select a row with the arrow keys. Enter explains it, Space folds or unfolds a \
service, d drains a server, e enables it, and s moves a VIP group to another director. Each change \
asks for confirmation first. ? lists all keys, and q quits.";

pub(super) const VERIFY_HELP: &str = "\
Checks the network setup of every node, without changing anything. Each problem names the machine \
and the fix.

Examples:
  lvs-agent verify
  lvs-agent verify --node lb2
  lvs-agent verify --json | jq -r '.problems[] | .on + \": \" + .what'

Checks:
  - each VIP is configured where it should be, as a host address
  - only the active director answers ARP and neighbour discovery for it
  - IPVS matches the cluster configuration
  - no other program overwrites the agent's settings
  - each real server responds to small and large packets forwarded to it for the VIP

Exit codes:
  0  no problems
  1  at least one problem";

pub(super) const VERSION_HELP: &str = "\
Shows the version and commit of this binary and the version of the running agent, or why the agent \
is unreachable.

Examples:
  lvs-agent version
  lvs-agent version --json | jq -r .agent

--json adds the protocol and storage versions (`formats`, `agent_formats`) and the compatibility \
levels (`max_level`, `agent_max_level`, `agent_level`).";
