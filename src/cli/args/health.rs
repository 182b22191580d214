//! Arguments and help of `health`.

use super::parse::seconds;
use clap::Args as ClapArgs;
use lvs_model::ServiceName;
use std::time::Duration;

pub(super) const HEALTH_HELP: &str = "\
Prints one line with the worst condition in the cluster, as seen by this node. Use it as a check \
in Nagios, Icinga or a similar system. `lvs-agent status` lists all conditions with their fixes.

Examples:
  lvs-agent health
  lvs-agent health --service http
  lvs-agent health --json | jq -r '.conditions[].code'

Unlike the other commands, it uses the exit codes of a Nagios plugin.

Exit codes:
  0  OK
  1  warning
  2  critical: clients fail, or the cluster cannot react to failures
  3  unknown, for example because the agent is not running or the arguments are invalid";

/// Arguments of `health`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct HealthArgs {
    /// Ignore the conditions of other services and VIP groups.
    #[arg(long, value_name = "NAME")]
    pub service: Option<ServiceName>,
    /// Report unknown if the agent has not responded within this time.
    #[arg(long, value_name = "SECONDS", default_value = "8", value_parser = seconds)]
    pub timeout: Duration,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}
