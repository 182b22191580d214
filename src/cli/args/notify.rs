//! Arguments and help of `notify`.

use clap::{Args as ClapArgs, Subcommand};

/// Subcommands of `notify`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum NotifyCommand {
    /// Send a test message to each receiver, and report the results.
    #[command(after_help = TEST_HELP)]
    Test(NotifyTestArgs),
}

/// Arguments of `notify test`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct NotifyTestArgs {
    /// Test only these receivers, numbered from 1 in the order of agent.toml.
    #[arg(value_name = "NUMBER")]
    pub numbers: Vec<usize>,
    /// Print a JSON array with one object per receiver.
    #[arg(long)]
    pub json: bool,
}

pub(super) const NOTIFY_HELP: &str = "\
The [[notify]] tables in agent.toml configure receivers of events: scripts, webhooks, chat \
services, Alertmanager, PagerDuty and mail servers.

Example:
  lvs-agent notify test";

const TEST_HELP: &str = "\
Sends a notify-test event to each receiver in agent.toml, ignoring `kinds`. It reads the current \
file and needs no running agent.

Examples:
  lvs-agent notify test
  lvs-agent notify test 2 --json

Alertmanager and PagerDuty get an alert that is resolved immediately; PagerDuty may still page. A \
`move_script` or `fifo` is skipped, since it would act on the message.

Exit codes:
  0  all receivers accepted the event
  1  a receiver failed
  2  there is no receiver to test";
