//! Arguments and help of `init`, `join`, `leave` and `restart`.

use super::changes::GuardArgs;
use clap::Args as ClapArgs;
use lvs_config::value::node_address;
use lvs_model::Level;
use std::{fmt, net::SocketAddr, path::PathBuf, str::FromStr};

/// Arguments of `init`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct InitArgs {
    /// Print JSON: the cluster, seed address and join token.
    #[arg(long)]
    pub json: bool,
    /// Succeed without changes if this node is already in a cluster.
    #[arg(long)]
    pub if_needed: bool,
    /// Start at this compatibility level, so that the previous release can join [default: the highest].
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(i64::from(Level::MIN.0)..=i64::from(Level::MAX.0))
    )]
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
    /// Succeed without changes if this node is already in the cluster of the seeds.
    #[arg(long)]
    pub if_needed: bool,
    /// Print JSON: the cluster, node and configuration revision.
    #[arg(long)]
    pub json: bool,
    /// Stop waiting for the configuration after this time. The node keeps trying.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "300s",
        value_parser = super::parse::timeout_s
    )]
    pub timeout: u32,
}

/// Arguments of `leave`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct LeaveArgs {
    /// Clean up locally without notifying the cluster, if it is gone or permanently unreachable.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Print JSON: the node, the cluster and whether the other nodes were notified.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `restart`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ClapArgs)]
pub struct RestartArgs {
    /// Skip the safety checks, except that of agent.toml. Requests may fail.
    #[arg(long)]
    pub force: bool,
    /// Timeout for the safety checks, and for each later step.
    #[arg(
        long,
        value_name = "TIME",
        default_value = "60s",
        value_parser = super::parse::timeout_s
    )]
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

pub(super) const INIT_HELP: &str = "\
Creates a cluster with this node as its first member, including the CA, the node's certificate and \
the gossip key. Run it once, on a director. It prints two `join` commands: one that admits one node \
with any role, and one for up to 16 real servers. `lvs-agent token create` makes further tokens.

Examples:
  lvs-agent init
  lvs-agent init --json | jq -r '.token.token, .real_server_token.token'

Anyone with a printed token can join until it expires, so treat it like a password. The cluster \
takes its timing profile from this node's agent.toml.";

pub(super) const JOIN_HELP: &str = "\
Joins an existing cluster and waits until this node has received the configuration. A seed is the \
address of any other member; one responding seed is enough. Without seeds, those in agent.toml are \
used.

Examples:
  echo lvs1_4f0k... | lvs-agent join 10.0.0.11 --token-file -
  lvs-agent join 10.0.0.11,10.0.0.12:7400 --token-file token.txt
  ssh lb1 lvs-agent token create --json | jq -r .token | lvs-agent join 10.0.0.11 --token-file -
  lvs-agent join --timeout 600     # seeds from agent.toml, keys restored from a backup

The token comes from `lvs-agent init` or `lvs-agent token create`, and authenticates both sides. \
Other local users can see command-line arguments, so prefer --token-file or LVS_AGENT_TOKEN.

If the leader and this node cannot reach each other, it fails with the address and port (exit code \
4). Correct that, and repeat the command.

A member that still has its data needs no token, even at a new address. A member that lost its \
disk can rejoin under its old name once the cluster sees it as unreachable; it needs a token for \
all its former roles. A member that was offline during a CA rotation and is no longer trusted (see \
`status`) also runs `join` with a new token, and keeps its data and membership.";

pub(super) const LEAVE_HELP: &str = "\
Removes this node from its cluster permanently. A director hands its VIPs over, a real server \
removes them from `lo`, sysctls are restored and the node's keys are deleted. For a temporary \
stop, stop the service instead. For a dead node, run `lvs-agent node remove NAME` on a director.

Examples:
  lvs-agent leave
  lvs-agent leave --yes       # no prompt, for scripts
  lvs-agent leave --json
  lvs-agent leave --force     # the cluster no longer exists

The command is refused if the other nodes would lose quorum, and on the last reachable director \
while other nodes remain. If this is the only node, it asks for confirmation; without a terminal, \
pass --yes. When a director leaves, the CA is replaced, as after `lvs-agent node remove`.

--force cleans up locally without notifying other nodes: it releases VIPs, restores `lo` and \
sysctls, and deletes keys, certificates and the Raft log. On the last director with the CA key, \
that key is lost. The cluster still counts the node as a member (and voter) until it rejoins or \
you run `lvs-agent node remove NAME` on a director.

Exit codes:
  0  left
  1  left, but some changes could not be reverted; or you declined
  2  confirmation is needed but there is no terminal: pass --yes
  3  the agent is not running
  4  no quorum, or timeout: run it again
  5  refused; nothing was changed";

pub(super) const RESTART_HELP: &str = "\
Restarts this node's agent without failing new requests. The package runs it after an upgrade.

Examples:
  lvs-agent restart
  lvs-agent restart --timeout 5m
  lvs-agent restart --force     # skip the safety checks
  lvs-agent restart --json | jq -r .version

It first checks that a new agent could start with agent.toml, and that this binary and the running \
agent use compatible protocol and storage versions. It then waits until the cluster has quorum \
without this node, another director can take over its VIPs, and no other node is restarting.

Next it restarts the worker, which moves no VIPs, and waits until the kernel is programmed again. \
Finally systemd restarts the service, and the guard hands its VIPs over before it exits. Without \
systemd, only the worker is restarted. The same applies without any wait after an edit of \
agent.toml that `lvs-agent reload` could load, unless --force is given.

Exit codes:
  0  restarted (perhaps only the worker)
  1  the agent did not come back
  3  the agent is not running
  4  timed out waiting until the restart was safe
  5  refused: an error in agent.toml, incompatible versions, or no node to take its VIPs or vote";
