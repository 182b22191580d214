//! Arguments and help of `history`, `diff`, `rollback` and `confirm`, and the options of every
//! command that changes the configuration.

use super::parse::timeout;
use clap::Args as ClapArgs;
use lvs_api::ChangeOptions;
use std::time::Duration;

const DEFAULT_WAIT: Duration = Duration::from_secs(60);

/// Options of every command that changes the configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct ChangeArgs {
    /// The reason for the change, for the history.
    #[arg(long, short, value_name = "TEXT")]
    pub message: Option<String>,
    /// Roll back unless `lvs-agent confirm` follows within this time, such as 2m.
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    pub confirm_within: Option<Duration>,
    /// Let removed servers keep all their clients for this time; 0 resets their connections.
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    pub drain: Option<Duration>,
}

impl ChangeArgs {
    pub fn options(&self) -> ChangeOptions {
        ChangeOptions {
            message: self.message.clone(),
            confirm_within_s: self.confirm_within.map(whole_seconds),
            drain_s: self.drain.map(whole_seconds),
        }
    }
}

/// Options of every command that can stop a service or VIP.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct GuardArgs {
    /// Refuse if there is any warning.
    #[arg(long)]
    pub strict: bool,
    /// Go on where the command would ask or refuse, as before an outage.
    #[arg(long, short)]
    pub yes: bool,
}

/// Rounds up.
pub fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

/// Options for waiting until a change is in force.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct WaitArgs {
    /// Wait until every director and real server has the change in force.
    #[arg(long)]
    pub wait: bool,
    /// Timeout for --wait, which does not undo the change [default: 1m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
}

impl WaitArgs {
    /// `None` without `--wait`.
    pub fn limit(self) -> Option<Duration> {
        self.wait.then(|| self.timeout.unwrap_or(DEFAULT_WAIT))
    }
}

/// Arguments of `history`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct HistoryArgs {
    /// Show only this revision, with its changes.
    #[arg(value_name = "REVISION")]
    pub revision: Option<u64>,
    /// Show only the newest N revisions.
    #[arg(long, short = 'n', value_name = "N", conflicts_with = "revision")]
    pub limit: Option<usize>,
    /// Show the changes of each revision.
    #[arg(long)]
    pub diff: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `diff`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct DiffArgs {
    /// The old revision [default: the previous one].
    #[arg(value_name = "FROM")]
    pub from: Option<u64>,
    /// The new revision [default: the current one].
    #[arg(value_name = "TO")]
    pub to: Option<u64>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `rollback`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct RollbackArgs {
    /// The revision to return to [default: the previous one].
    #[arg(value_name = "REVISION")]
    pub revision: Option<u64>,
    /// Refuse unless the configuration is at this revision.
    #[arg(long, value_name = "N")]
    pub if_revision: Option<u64>,
    /// Allow the removal of services and VIPs in use, even of all by a revision without any.
    #[arg(long)]
    pub prune: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
    #[command(flatten)]
    pub guard: GuardArgs,
    #[command(flatten)]
    pub waiting: WaitArgs,
    /// Print JSON: the new revision, changes and warnings.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `confirm`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ConfirmArgs {
    /// The revision to keep, which must be the current one [default: your last change].
    #[arg(value_name = "REVISION")]
    pub revision: Option<u64>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) const HISTORY_HELP: &str = "\
Lists the revisions of the cluster configuration, oldest first, each with its time, author, node \
and message. The cluster keeps the last 100.

Examples:
  lvs-agent history
  lvs-agent history 7            # revision 7 and what it changed
  lvs-agent history -n 3 --diff

Drains and weight overrides are not revisions: `lvs-agent events` lists them.";

pub(super) const DIFF_HELP: &str = "\
Shows the changes between two revisions of the cluster configuration. Secrets are redacted.

Examples:
  lvs-agent diff         # the last change
  lvs-agent diff 5       # everything since revision 5
  lvs-agent diff 5 7

To compare a file with the cluster, use `lvs-agent plan`.";

pub(super) const ROLLBACK_HELP: &str = "\
Returns to the configuration of an earlier revision. That makes a new revision. Without \
REVISION it is refused if the last change was a rollback too, because that would bring back the \
rejected change.

Examples:
  lvs-agent rollback
  lvs-agent rollback 5 --wait -m 'the new health check fails'

Servers that it takes out get no new clients, and finish their open TCP connections. To end those \
too, pass --drain 0.

Correct your cluster file too, or the next `apply` repeats the change. `lvs-agent export` prints \
the current configuration.";

pub(super) const CONFIRM_HELP: &str = "\
Keeps a change that was made with --confirm-within, which the cluster would otherwise roll back.

Examples:
  lvs-agent confirm       # your own last change
  lvs-agent confirm 8     # revision 8, whoever made it

Exit codes:
  0  confirmed, or nothing needed confirming
  5  the change has been rolled back, or the unconfirmed change is someone else's";
