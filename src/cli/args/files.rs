//! Arguments and help of `validate`, `plan`, `apply` and `export`.

use super::{
    changes::{ChangeArgs, GuardArgs, WaitArgs},
    parse::timeout,
};
use clap::Args as ClapArgs;
use std::{path::PathBuf, time::Duration};

/// Arguments of `validate`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ValidateArgs {
    /// Cluster files and folders, or one agent.toml; `-` for stdin [default: this node's
    /// agent.toml].
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Allow a cluster file without any `[[vip]]`, and do not warn about services without servers.
    #[arg(long)]
    pub prune: bool,
    /// Print JSON: a summary of the file, and its warnings.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `plan`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct PlanArgs {
    /// Cluster files, or folders of `*.toml` files, that together form the configuration; `-` for
    /// stdin.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// Print JSON: the base revision, changes and warnings. With --offline, as for `validate`.
    #[arg(long)]
    pub json: bool,
    /// Exit with 10 if there are changes.
    #[arg(long, conflicts_with = "offline")]
    pub exit_code: bool,
    /// Exit with 5 if `apply --strict` would refuse. Takes precedence over --exit-code.
    #[arg(long, conflicts_with = "offline")]
    pub strict: bool,
    /// Only validate the file, without contacting the agent.
    #[arg(long)]
    pub offline: bool,
    /// Do not warn of removals, and allow a file without any `[[vip]]`.
    #[arg(long)]
    pub prune: bool,
    /// Show the effect on traffic of `apply --drain TIME`.
    #[arg(long, value_name = "TIME", value_parser = timeout, conflicts_with = "offline")]
    pub drain: Option<Duration>,
}

/// Arguments of `apply`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ApplyArgs {
    /// Cluster files, or folders of `*.toml` files, that together form the configuration; `-` for
    /// stdin.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// Print JSON: the new revision, changes and warnings.
    #[arg(long)]
    pub json: bool,
    /// Refuse unless the configuration is at this revision, as shown by `plan`.
    #[arg(long, value_name = "N")]
    pub if_revision: Option<u64>,
    /// Allow the removal of services and VIPs in use, even of all by a file without any `[[vip]]`.
    #[arg(long)]
    pub prune: bool,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Probe the services and changed servers, and roll back if one breaks.
    #[arg(long)]
    pub verify: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
    #[command(flatten)]
    pub waiting: WaitArgs,
}

/// Arguments of `export`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ExportArgs {
    /// Write to this file instead of stdout.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON, with the file in `text`.
    #[arg(long)]
    pub json: bool,
    /// Print this revision from the history.
    #[arg(long, value_name = "N")]
    pub revision: Option<u64>,
}

pub(super) const VALIDATE_HELP: &str = "\
Checks the syntax and values of a cluster file or an agent.toml, and reports all errors at once. \
It detects the kind of file, needs no agent and changes nothing.

Examples:
  lvs-agent validate cluster.toml
  lvs-agent validate vips.toml services/
  lvs-agent validate new-agent.toml
  lvs-agent validate     # this node's agent.toml

To compare a cluster file with the running cluster, use `lvs-agent plan`. To run its health \
checks, use `lvs-agent check`.

Exit codes:
  0  the file is valid
  2  the file is invalid or unreadable";

pub(super) const PLAN_HELP: &str = "\
Shows what `lvs-agent apply FILE` would change, and how many open connections that would end. It \
changes nothing. All errors in the file are reported at once.

Examples:
  lvs-agent plan cluster.toml
  lvs-agent plan --exit-code cluster.toml || echo 'the cluster differs from the file'
  lvs-agent plan --strict cluster.toml && lvs-agent apply --strict cluster.toml
  lvs-agent plan --offline cluster.toml     # validate only; needs no agent

It warns on stderr about valid settings that are probably mistakes: a server address that belongs \
to no member (it would get no traffic), an interface that the directors lack, or a VIP that is a \
machine's own address. With --strict, warnings cause exit code 5. Notes describe the cluster's \
state and never fail --strict.

A file without any [[vip]] is an error unless --prune is given.";

pub(super) const APPLY_HELP: &str = "\
Replaces the cluster configuration with a cluster file, atomically. Anything that the file does \
not mention is removed. Applying the same file again changes nothing.

Examples:
  lvs-agent apply cluster.toml
  lvs-agent apply vips.toml services/            # several files, or a folder
  lvs-agent apply --verify -m 'add web3' cluster.toml
  lvs-agent apply --confirm-within 2m cluster.toml
  lvs-agent apply --strict cluster.toml          # refuse if there are warnings
  lvs-agent export | sed 's/weight = 1$/weight = 2/' | lvs-agent apply -
  lvs-agent apply --if-revision 7 cluster.toml   # refuse if it has changed since
  lvs-agent apply --prune empty.toml             # delete the whole configuration

If the file would stop a service or VIP that clients use, or take an address that another machine \
has, it asks on a terminal and refuses elsewhere. --yes goes on, and --prune allows removals. With \
--strict, it refuses a file with any warning.

A file without any [[vip]] is refused unless --prune is given. `lvs-agent rollback` undoes the \
change.

--verify also rolls back if a service leaves its address or port, unless --prune is given.

Exit codes:
  0   applied, or nothing to change
  1   you declined
  5   refused
  13  --verify, --wait: the change was rolled back
  14  --wait: the change is committed, but was not in force everywhere at the timeout";

pub(super) const EXPORT_HELP: &str = "\
Prints the cluster configuration as a cluster file. Applying that file changes nothing.

Examples:
  lvs-agent export > cluster.toml
  lvs-agent export --output cluster.toml
  lvs-agent export --revision 5

Drains, disabled servers, weight overrides and node maintenance are not part of the file. A \
comment and a warning list them, and `lvs-agent backup` saves them. Applying the export of an \
empty configuration needs --prune.";
