//! Arguments and help of `switchover`, `maintenance` and `withdraw`.

use super::{changes::GuardArgs, parse::timeout};
use clap::{Args as ClapArgs, ValueEnum};
use lvs_model::{NodeName, VipName};
use std::time::Duration;

/// Arguments of `withdraw`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct WithdrawArgs {
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Print JSON: the node, its state, the number of reverted changes and warnings.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `switchover`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct SwitchoverArgs {
    /// Name of the VIP group [default: all VIP groups active on this node].
    #[arg(value_name = "GROUP")]
    pub group: Option<VipName>,
    /// Target director [default: the fittest, then the group's preferred one, then the one with the
    /// fewest groups].
    #[arg(long, value_name = "NODE")]
    pub to: Option<NodeName>,
    /// With VRRP, release the group even if only a non-member router, such as keepalived, can take
    /// over.
    #[arg(long, conflicts_with = "to")]
    pub force: bool,
    /// Wait until another director can take over.
    #[arg(long)]
    pub wait: bool,
    /// Timeout for --wait, such as 30s or 5m. Nothing is moved if it expires. The same time
    /// is then allowed for units to start [default: 1m, and 2m for units].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
    /// Print JSON: each group's old and new director, gap, connections and confirmations.
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum MaintenanceSwitch {
    /// Move its VIPs away and drain its servers.
    On,
    /// Return it to service.
    Off,
}

/// Arguments of `maintenance`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct MaintenanceArgs {
    /// Start or end maintenance.
    #[arg(value_name = "on|off")]
    pub switch: MaintenanceSwitch,
    /// The node [default: this node].
    #[arg(value_name = "NODE")]
    pub node: Option<NodeName>,
    /// With `on`, wait until its servers have no connections. With `off`, wait until it can hold
    /// VIPs again.
    #[arg(long)]
    pub wait: bool,
    /// Timeout for --wait, such as 30s, 5m or 2h. The change stays in effect [default: 10m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
    /// Proceed even if no other director can take over. Its VIPs then go down.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// The reason, which `status` shows. --strict refuses what is out of service for another reason
    /// or another user.
    #[arg(long, short = 'm', alias = "message", value_name = "TEXT")]
    pub reason: Option<String>,
    /// Print JSON: the node, moved VIP groups, drained servers and warnings.
    #[arg(long)]
    pub json: bool,
}

pub(super) const SWITCHOVER_HELP: &str = "\
Moves VIP groups to another director without a noticeable outage. The active director releases a \
group only after the target has agreed to take it. Run it on any director.

Examples:
  lvs-agent switchover                      # all groups active on this node
  lvs-agent switchover web
  lvs-agent switchover web --to lb2
  lvs-agent switchover web --to lb2 --wait --timeout 5m     # lb2 is still booting
  lvs-agent switchover web --json | jq '.moves[].outage_us'

Open connections are copied to the new director and survive, except those that use `source_nat`. \
The reported gap runs from when the old director starts removing the addresses until it sees the \
new one announce them.

The group stays on the new director. With `preempt`, it returns after the old director has been \
out of service and has recovered.

A VRRP group goes to the router with the next lower priority. If only a non-member such as \
keepalived can take over, pass --force. The group then returns after about 35 advertisement \
intervals if `preempt` is set. If no router takes over, the director takes the group back after \
three advertisement intervals.

The command is refused if the target cannot take the group, if it is less fit than another \
director, or if the group is in fallback mode (no quorum).

Exit codes:
  0   moved, or already there
  2   no such group or director
  4   no quorum
  5   no other director can take over
  14  moved, but the group's [[resource]] units have not started";

pub(super) const MAINTENANCE_HELP: &str = "\
Takes a node out of service until `lvs-agent maintenance off`. Its VIP groups are switched over to \
other directors and its real servers are drained. This persists across agent restarts, reboots and \
`lvs-agent apply`.

Examples:
  lvs-agent maintenance on     # this node
  lvs-agent maintenance on lb1 --wait --strict && ssh lb1 reboot
  lvs-agent maintenance off lb1 --wait
  lvs-agent maintenance on lb1 --json | jq '.moves'

The node keeps its Raft vote and its IPVS table. An unreachable node can be put in maintenance \
too, and stays out of service when it returns. A director can change any node; other nodes only \
themselves.

Without --force, the command is refused if no other director can take over one of the node's VIP \
groups, or if no director would remain in service.

After `off`, groups with `preempt` return automatically. Move others back with `lvs-agent \
switchover GROUP --to NODE`. Servers that were drained manually stay drained.

Exit codes:
  0   success
  2   no such node
  4   no quorum
  5   no other director can take over a VIP group, a service would stop, or --strict refuses
  11  --wait: connections remained at the timeout
  14  a moved group's [[resource]] units have not started";

pub(super) const WITHDRAW_HELP: &str = "\
Takes this node out of service and reverts the agent's kernel changes, for example before the \
package is removed. The node stays a member and keeps its Raft vote. `systemctl restart lvs-agent` \
or a reboot returns it to service.

Examples:
  lvs-agent withdraw
  lvs-agent withdraw --json | jq .changes
  lvs-agent withdraw --strict && systemctl stop lvs-agent     # before work on the machine

The node stops accepting traffic, hands its VIPs over and lets running requests finish. Then it \
removes the cluster's IPVS services and the VIPs on `lo`, and restores the sysctls. To leave the \
cluster as well, use `lvs-agent leave`.

The command needs no quorum. If the agent is not running, for example after a crash, it cleans up \
using the records in the data directory. It also succeeds outside a cluster.

Exit codes:
  0  success, or nothing to do
  1  some changes could not be reverted: run it again
  3  the guard is running but its worker does not respond
  5  a service or VIP would stop, or --strict refuses";
