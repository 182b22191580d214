//! Arguments and help of `health`.

use super::seconds;
use crate::model::ServiceName;
use clap::Args as ClapArgs;
use std::time::Duration;

pub(super) const HEALTH_HELP: &str = "\
Prints one line with the worst condition in the cluster, as this node knows it. Use it as a check in Nagios, Icinga or a similar system, on any node. \
`lvs-agent status` lists all conditions with their fixes.

It exits as a Nagios plugin does, and not with the codes of other commands: 0 if all is well, 1 for a warning, 2 if clients fail or the cluster cannot react \
to failures, and 3 if the health is unknown, for example because the agent does not run or the arguments are wrong.

Examples:
  lvs-agent health
  lvs-agent health --service http
  lvs-agent health --json | jq -r '.conditions[].code'";

/// Arguments of `health`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct HealthArgs {
    /// Ignore the conditions of other services and VIP groups.
    #[arg(long, value_name = "NAME")]
    pub service: Option<ServiceName>,
    /// Report unknown if the agent has not responded by then.
    #[arg(long, value_name = "SECONDS", default_value = "8", value_parser = seconds)]
    pub timeout: Duration,
    /// One JSON object on one line.
    #[arg(long)]
    pub json: bool,
}
