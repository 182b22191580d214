//! Arguments and help of `upgrade`, `backup` and `recover`.

use clap::{Args as ClapArgs, Subcommand};
use std::path::PathBuf;

pub(super) const UPGRADE_HELP: &str = "\
A cluster is upgraded node by node, under traffic. Until `upgrade finish` it stays at its compatibility level: old and new versions work together, and any \
node can go back. Configuration keys of the new version are refused until then.

Examples:
  lvs-agent upgrade status
  lvs-agent upgrade finish";

const STATUS_HELP: &str = "\
Shows the cluster's level, each node's version and the highest level that it supports, and what blocks the finish.

Examples:
  lvs-agent upgrade status
  lvs-agent upgrade status --json | jq -r '.nodes[].blocks // empty'";

const FINISH_HELP: &str = "\
Raises the cluster to the highest level of this version. Older versions cannot start on its nodes or join it afterwards, and this cannot be undone. Refused \
while any member is unreachable or runs an older version. Run it on a director.

Exit codes: 0 finished, now or earlier; 3 no agent runs here; 4 no quorum; 5 refused, nothing was changed.

Examples:
  lvs-agent upgrade finish";

pub(super) const BACKUP_HELP: &str = "\
Writes everything that is needed to rebuild the cluster: rules, members, drains and weight overrides, tokens, identities, gossip keys and the private key of \
the CA. The file has a checksum and mode 0600, and later versions read it. Keep it secret: it gives full control of the cluster. Run it on a director; it \
needs no quorum.

Examples:
  lvs-agent backup /var/backups/lvs-agent.backup
  lvs-agent backup - | gpg --encrypt -r ops > lvs.gpg";

pub(super) const RECOVER_HELP: &str = "\
Restores a cluster that has lost the majority of its voters for good. Run it on one director, which becomes the only voter. The other nodes follow it without \
new tokens, and get votes again. VIPs that a surviving director holds keep serving. Refused while the cluster has a quorum.

If no director is left, configure a new machine as a director, start its agent and run this with --from. Changes made after the backup are lost, and nodes \
that joined after it need a new token.

Shut the lost voters down first. One that comes back follows the recovered cluster as soon as it reaches it, but may hold a VIP while it cannot.

Exit codes: 0 recovered; 1 failed, or not confirmed; 2 the file is no usable backup, or there is no terminal: say --yes; 3 no agent runs here; 5 refused, \
nothing was changed.

Examples:
  lvs-agent recover --yes
  lvs-agent recover --from lvs-agent.backup --yes";

/// What to do about an upgrade.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum UpgradeCommand {
    /// Show each node's version, and what blocks the finish.
    #[command(after_help = STATUS_HELP)]
    Status(UpgradeArgs),
    /// Enable the new version's features; no node can go back afterwards.
    #[command(after_help = FINISH_HELP)]
    Finish(UpgradeArgs),
}

/// Arguments of `upgrade status` and `upgrade finish`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct UpgradeArgs {
    /// One JSON object.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `backup`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct BackupArgs {
    /// The file to write; `-` for stdout.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// One JSON object: the file, the cluster and the rules' revision.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `recover`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct RecoverArgs {
    /// Use this backup, `-` for stdin, instead of this node's own copy of the state.
    #[arg(long, value_name = "FILE")]
    pub from: Option<PathBuf>,
    /// Do not ask: the lost voters are shut down for good.
    #[arg(long, short)]
    pub yes: bool,
    /// One JSON object: the cluster, the rules' revision, and the nodes that have not come back.
    #[arg(long)]
    pub json: bool,
}
