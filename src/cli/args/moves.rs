//! Arguments and help of the commands that empty a director, or take a VIP group from it: switchover, maintenance, withdraw.

use super::servers::timeout;
use crate::model::{NodeName, VipName};
use clap::{Args as ClapArgs, ValueEnum};
use std::time::Duration;

/// Arguments of `withdraw`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct WithdrawArgs {
    /// One JSON object: the node, whether it is withdrawn, whether an agent runs, how many changes put the kernel back, and warnings.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `switchover`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct SwitchoverArgs {
    /// The VIP group, by its name in the cluster file [default: all that the node holds that is asked].
    #[arg(value_name = "GROUP")]
    pub group: Option<VipName>,
    /// The director that is to hold it [default: the fittest; among equals the one that the group prefers, then the one that holds the fewest].
    #[arg(long, value_name = "NODE")]
    pub to: Option<NodeName>,
    /// By VRRP: give way also where no other director would follow, but a router that is no member may, for example a keepalived.
    #[arg(long, conflicts_with = "to")]
    pub force: bool,
    /// Where no other director can take it now, wait until one can.
    #[arg(long)]
    pub wait: bool,
    /// With --wait: give up after this time, for example 30s or 5m; nothing is moved then [default: 1m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
    /// One JSON object: each group, from whom it went to whom, the outage, its open connections, and who confirms it.
    #[arg(long)]
    pub json: bool,
}

/// Whether a node is to be empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum MaintenanceSwitch {
    /// Empty it, and keep it empty.
    On,
    /// Have it back in service.
    Off,
}

/// Arguments of `maintenance`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct MaintenanceArgs {
    /// What it is to be.
    #[arg(value_name = "on|off")]
    pub switch: MaintenanceSwitch,
    /// The node [default: the one that is asked].
    #[arg(value_name = "NODE")]
    pub node: Option<NodeName>,
    /// on: wait until the connections of its real servers have ended. off: wait until it could hold a VIP group again.
    #[arg(long)]
    pub wait: bool,
    /// With --wait: give up waiting after this time, for example 30s, 5m or 2h; what is asked for stays [default: 10m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
    /// Also where no other director can take its VIP groups: then nobody holds them.
    #[arg(long)]
    pub force: bool,
    /// One JSON object: the node, the VIP groups that went from it, its drained servers, and warnings.
    #[arg(long)]
    pub json: bool,
}

pub(super) const SWITCHOVER_HELP: &str = "\
Moves a VIP group from the director that holds it to another one, without an outage that clients notice: the holder asks the other director whether it can take the group, \
takes the VIP off only when that one has offered to, and hands the lease over. The group stays where it was moved; one with \
`preempt` goes back once the former director has been out of service and is well again.

The outage that is told is what the former holder has seen on the VIP's network: from when it began to take the addresses off until it heard the new holder announce one of \
them. Open connections are copied to the new holder and survive, except those through `source_nat`. The report counts them.

A group that is held by VRRP goes to the router of the next lower priority, and comes back after half a minute where `preempt` is on. Where no other director is there to follow, \
but a keepalived for example, say --force: if nobody follows after all, the holder has the group again after three intervals.

It works on every director, whoever holds the group. Refused, with nothing moved: a director that cannot take the group now, or is less fit for it than another one, and a \
group that is held without a majority of the voters.

Exit codes: 0 moved, or there already; 2 no such group or director; 4 no majority of the voters; 5 no other director can take it.

Examples:
  lvs-agent switchover                                 # all that this node holds
  lvs-agent switchover web
  lvs-agent switchover web --to d2
  lvs-agent switchover web --to d2 --wait --timeout 5m # d2 is just coming back
  lvs-agent switchover web --json | jq '.moves[].outage_us'";

pub(super) const MAINTENANCE_HELP: &str = "\
Empties a node and keeps it empty until `lvs-agent maintenance off`: through restarts of its agent, reboots, and every `lvs-agent apply`. The VIP groups that it holds go to \
other directors first, each as by `lvs-agent switchover`; its real servers are drained, as by `lvs-agent drain`. It stays a member that votes and is heard, and the cluster's \
rules stay in its kernel.

Where no other director can take a VIP group of the node, or none would be left in service, nothing is changed, unless --force is given. A node that is not heard can be put in maintenance, too: it comes back \
empty. After `off`, groups with `preempt` come back by themselves, others by `lvs-agent switchover GROUP --to NODE`. Servers that were drained by hand before stay drained.

Directors do this for every node, other nodes for themselves.

Exit codes: 0 done; 2 no such node; 4 no majority of the voters; 5 no other director can take a VIP group; 11 --wait: connections were left at the timeout.

Examples:
  lvs-agent maintenance on                             # this node
  lvs-agent maintenance on d1 --wait && ssh d1 reboot
  lvs-agent maintenance off d1 --wait
  lvs-agent maintenance on d1 --json | jq '.moves'";

pub(super) const WITHDRAW_HELP: &str = "\
Takes this node out of service for maintenance, or before the package is removed, and puts back what the agent changed on this machine. The node says that it takes no \
traffic and no VIPs, a director hands its VIPs over, requests that were begun may end; then the cluster's services go out of its kernel, its VIPs off `lo`, and the \
sysctls are what they were before. From then on the agent puts nothing in place here. The node stays a member that votes and is heard: `systemctl restart lvs-agent`, or a \
reboot, puts it back in service. To take it out of the cluster: `lvs-agent leave`.

Where no agent runs, the command does that by itself from the records in the data directory: after a crash, for example. Without a quorum it works as well. In no \
cluster there is nothing to withdraw, which is no error.

Exit codes: 0 done, or nothing to do; 1 not everything could be put back (the error says what): run it again; 3 a guard runs here and its worker does not answer.

Examples:
  lvs-agent withdraw
  lvs-agent withdraw --json | jq .changes
  lvs-agent withdraw && systemctl stop lvs-agent      # before work on the machine";
