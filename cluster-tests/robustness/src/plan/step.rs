//! The steps of a plan, and the parser for its text.

use super::{
    config::{Group, Setting, Spare},
    topology::{Host, Topology},
};
use anyhow::{Context, Result, anyhow};
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::{fmt, str::FromStr, time::Duration};

pub struct Plan {
    pub setup: Setup,
    /// Each step with its text.
    pub lines: Vec<(String, Line)>,
}

impl Plan {
    pub fn parse(text: &str) -> Result<Self> {
        fn parsed<T: Parser>((index, line): (usize, &str)) -> Result<T> {
            T::try_parse_from(line.split_whitespace())
                .map_err(|error| anyhow!("line {}: {line}\n{error}", index + 1))
        }
        let mut lines = text.lines().enumerate().filter(|(_, line)| !is_comment(line));
        let setup = parsed(lines.next().context("the plan is empty")?)?;
        let lines = lines.map(|line| Ok((line.1.to_owned(), parsed(line)?)));
        Ok(Self { setup, lines: lines.collect::<Result<_>>()? })
    }
}

pub fn is_comment(line: &str) -> bool {
    line.trim().is_empty() || line.starts_with('#')
}

fn seconds(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

/// The first line.
#[derive(Clone, Debug, Parser)]
#[command(name = "setup")]
pub struct Setup {
    pub topology: Topology,
    /// Milliseconds of delay on the directors' links, which widens races.
    #[arg(long, default_value_t = 0)]
    pub delay: u8,
    /// Seed of the offsets between the nodes' timers.
    #[arg(long, default_value_t = 1)]
    pub stagger: u64,
    /// Nodes that start with the last release.
    #[arg(long, value_delimiter = ',')]
    pub old: Vec<Host>,
    pub settings: Vec<Setting>,
}

#[derive(Clone, Debug, Parser)]
#[command(name = "plan", no_binary_name = true)]
pub struct Line {
    /// Seconds to wait before the step.
    #[arg(value_parser = seconds)]
    pub pause: Duration,
    #[command(subcommand)]
    pub step: Step,
    #[command(flatten)]
    pub manner: Manner,
}

/// Options for running a command.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Manner {
    /// The director that runs the command, if it is up.
    #[arg(long, global = true)]
    pub via: Option<Host>,
    /// Kill the command after so many seconds, and run it again.
    #[arg(long, global = true, value_parser = seconds)]
    pub interrupt: Option<Duration>,
    /// Run the command again when it has ended.
    #[arg(long, global = true)]
    pub twice: bool,
}

/// A host, or whichever has a function when the name is first used after a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Who {
    Host(Host),
    Holder,
    Standby,
    Leader,
}

impl FromStr for Who {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "holder" => Ok(Self::Holder),
            "standby" => Ok(Self::Standby),
            "leader" => Ok(Self::Leader),
            _ => Host::named(name).map(Self::Host).ok_or("not a host, holder, standby or leader"),
        }
    }
}

/// A step that does not apply in the current state is skipped, so that any line can be deleted.
#[derive(Clone, Debug, Subcommand)]
pub enum Step {
    #[command(flatten)]
    Fault(Fault),
    #[command(flatten)]
    Change(Change),
    #[command(flatten)]
    Operation(Operation),
    #[command(flatten)]
    Lifecycle(Lifecycle),
    #[command(flatten)]
    File(FileStep),
    #[command(flatten)]
    Disk(DiskStep),
    /// Takes these nodes away together for so many seconds, except the one that is the holder.
    Absent {
        kind: Absence,
        #[arg(value_parser = seconds)]
        time: Duration,
        #[arg(value_delimiter = ',')]
        nodes: Vec<Host>,
    },
    /// Plays noise on a healthy cluster, and judges it after 10 s of calm.
    Noise {
        kind: Noise,
        /// Seconds; for `loss` a percentage, and for `jitter` milliseconds.
        size: f64,
    },
    /// Waits until every command has ended, and its repetition too.
    Finish,
    /// Starts planned work: until `heal`, steps run one at a time and must lose no request.
    Planned,
    /// Judges the planned steps since the last `calm`.
    Calm,
    /// Opens connections, which must outlast the faults that follow.
    Connect,
    /// Ends all faults, and judges the connections.
    Reuse,
    /// Opens connections, cuts the power of the holder of `web`, and judges them.
    Crash,
    /// Judges service and truth with the faults in place, after at least so many seconds.
    Judge {
        #[arg(value_parser = seconds)]
        dwell: Duration,
    },
    /// Ends all faults, and judges convergence and durability.
    Heal,
    /// Heals, and waits until the voters are complete and every VIP is on a holder that must keep it.
    Steady,
    /// Withdraws every node, which must leave nothing behind.
    Dismantle,
    /// Runs a shell command that the model does not know of, to show that an invariant can fail.
    Plant {
        host: Who,
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        words: Vec<String>,
    },
    /// Judges convergence and durability at once, without waiting.
    Inspect,
    /// Requires that this invariant has just failed, and forgives that.
    Expect { invariant: Invariant },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Absence {
    /// Of the whole machine, as by a hypervisor.
    Pause,
    /// Of the agent.
    Restart,
    Reboot,
    PowerLoss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Noise {
    /// The holder's link is silent.
    Gap,
    /// Every link is silent.
    Outage,
    /// The holder's machine is paused.
    Pause,
    /// Every path loses frames, for 20 s.
    Loss,
    /// Every path delays frames by up to that time, for 20 s.
    Jitter,
}

#[derive(Clone, Debug, Subcommand)]
pub enum Fault {
    PowerOff {
        host: Who,
    },
    PowerOn {
        host: Who,
    },
    /// Sends SIGKILL. The service manager restarts a killed guard after 2 s, unless --for-good.
    Kill {
        host: Who,
        process: Process,
        #[arg(long)]
        for_good: bool,
    },
    Freeze {
        host: Who,
        process: Process,
        #[arg(value_parser = seconds)]
        time: Duration,
    },
    /// Lets the worker run only for a moment now and then, as if it were short of CPU time.
    Starve {
        host: Who,
        #[arg(value_parser = seconds)]
        time: Duration,
    },
    /// Cuts a host off from the given ones, or from all.
    Cut {
        host: Who,
        #[arg(long, value_delimiter = ',')]
        from: Vec<Who>,
        /// Drop only what the host receives.
        #[arg(long)]
        deaf: bool,
        /// Drop only what it sends.
        #[arg(long)]
        mute: bool,
    },
    Uncut,
    Loss {
        host: Who,
        percent: u8,
        #[arg(value_parser = seconds)]
        time: Duration,
    },
    LinkDown {
        host: Who,
    },
    LinkUp {
        host: Who,
    },
    CrashWeb {
        host: Host,
    },
    StartWeb {
        host: Host,
    },
    FreezeWeb {
        host: Host,
        #[arg(value_parser = seconds)]
        time: Duration,
    },
    /// Removes the agent's work from the kernel, as another program might.
    Tamper {
        host: Who,
        what: Tampered,
    },
    FillDisk {
        host: Who,
    },
    FreeDisk {
        host: Who,
    },
    /// Steps the wall clock of all hosts.
    Clock {
        #[arg(allow_negative_numbers = true)]
        seconds: i64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Process {
    Worker,
    Guard,
    Both,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Tampered {
    Nft,
    Ipvs,
    Address,
}

/// A command that makes a revision of the configuration.
#[derive(Clone, Debug, Subcommand)]
pub enum Change {
    Apply {
        settings: Vec<Setting>,
        #[arg(long)]
        wait: bool,
        #[arg(long)]
        verify: bool,
        #[arg(long)]
        confirm_within: Option<u8>,
    },
    /// Confirms the last revision for which a command has reported a deadline.
    Confirm {
        /// Name no revision.
        #[arg(long)]
        plain: bool,
    },
    /// Adds or reweights a server, or removes it with weight 0.
    Server {
        group: Group,
        server: Host,
        weight: u16,
    },
    /// `service set`
    Scheduler {
        group: Group,
        name: String,
    },
    Add {
        what: Spare,
    },
    Remove {
        what: Spare,
    },
    Rollback {
        revision: Option<u64>,
    },
}

/// Any other command that leaves the members and their processes alone.
#[derive(Clone, Debug, Subcommand)]
pub enum Operation {
    Drain {
        group: Group,
        server: Host,
    },
    Disable {
        group: Group,
        server: Host,
    },
    Enable {
        group: Group,
        server: Host,
    },
    /// Overrides a weight, or resets it.
    Weight {
        group: Group,
        server: Host,
        weight: Option<u16>,
    },
    MaintenanceOn {
        node: Who,
    },
    MaintenanceOff {
        node: Who,
    },
    Switchover {
        group: Group,
        to: Option<Host>,
    },
    Label {
        node: Host,
        rack: Option<u8>,
    },
    CreateIdentity,
    RevokeIdentity,
    CreateToken,
    RevokeToken,
    RotateKeys,
    RotateCa,
    Backup,
    Zero,
    FinishUpgrade,
    /// `init --if-needed` on a member.
    Init,
    /// `node allow`, which changes no member.
    Allow {
        node: Host,
    },
}

/// A planned change to a node's membership or processes.
#[derive(Clone, Debug, Subcommand)]
pub enum Lifecycle {
    /// Makes or undoes a harmless edit of agent.toml, and loads it.
    Reload {
        node: Who,
    },
    Restart {
        node: Who,
    },
    Stop {
        node: Who,
    },
    /// Starts a stopped agent, or restarts a withdrawn one.
    Start {
        node: Who,
    },
    Withdraw {
        node: Who,
    },
    Upgrade {
        node: Who,
    },
    Downgrade {
        node: Who,
    },
    Leave {
        node: Who,
    },
    RemoveNode {
        node: Who,
    },
    Join {
        node: Who,
    },
    /// Makes a real server a witness too, or ends that.
    SetRoles {
        node: Host,
    },
    /// These directors lose their data, and must return by themselves.
    Wipe {
        #[arg(value_delimiter = ',', required = true)]
        nodes: Vec<Host>,
        /// Lose power too. Otherwise the kernel keeps its state, as when a container is replaced.
        #[arg(long)]
        power_loss: bool,
    },
    /// Powers off all other nodes, and recovers the cluster on this director.
    Recover {
        node: Host,
        #[arg(long)]
        from_backup: bool,
    },
}

/// Work on the cluster files of a pair. It applies only while there is no fault.
#[derive(Clone, Debug, Subcommand)]
pub enum FileStep {
    /// Changes the first node's file, and gives it to all of these nodes.
    Edit {
        nodes: Nodes,
        settings: Vec<Setting>,
        /// Start from the configuration in force instead.
        #[arg(long)]
        exported: bool,
    },
    /// Undoes the last change of each node's file, as `git revert` does.
    Revert { nodes: Nodes },
    /// Gives the node its partner's file.
    Copy { node: Host },
    /// Reloads one node after the other, and judges each result.
    Load { nodes: Nodes },
    /// Runs `apply` with the node's file.
    ApplyFile { node: Host },
}

/// Starts nodes of a pair from files, and waits for one cluster. It applies only while there is no
/// fault.
#[derive(Clone, Debug, Subcommand)]
pub enum DiskStep {
    /// Restarts the agents together, with their data.
    Boot {
        nodes: Nodes,
        #[arg(long)]
        power_loss: bool,
    },
    /// Starts the node with an empty data directory, and keeps the old one for `restore`.
    Reinstall {
        node: Host,
        #[arg(long)]
        power_loss: bool,
        /// Install the cluster file that the node had in force before its last one.
        #[arg(long)]
        outdated: bool,
    },
    /// Cuts the power, and keeps a copy of the data directory for `restore`.
    Snapshot { node: Host },
    /// Boots the node with the data directory that was kept.
    Restore {
        node: Host,
        /// Seconds for which it cannot reach its partner at first.
        #[arg(long, value_parser = seconds)]
        apart: Option<Duration>,
    },
    /// Both nodes lose power. This one boots first, and gets its data after so many seconds.
    MountLate {
        node: Host,
        #[arg(value_parser = seconds)]
        time: Duration,
        /// The partner returns without its data.
        #[arg(long)]
        only_copy: bool,
    },
}

/// One or both nodes of a pair, in order.
#[derive(Clone, Debug)]
pub struct Nodes(pub Vec<Host>);

impl FromStr for Nodes {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let nodes: Option<Vec<Host>> = text.split(',').map(Host::named).collect();
        nodes.map(Self).ok_or("not a list of hosts")
    }
}

/// docs/internals/robustness.md states each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Invariant {
    Holder,
    Tenure,
    Service,
    Durability,
    Convergence,
    Planned,
    Survival,
    Process,
    Truth,
    Files,
    Cluster,
    Quiet,
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_the_line() {
        let error = Plan::parse("# a plan\nsetup full\n0 apply web.forward=air").err().unwrap();
        assert!(error.to_string().starts_with("line 3: 0 apply web.forward=air"), "{error}");
    }

    #[test]
    fn kept_plans_parse() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/plans")).unwrap();
        let mut expected = Vec::new();
        for path in folder.map(|entry| entry.unwrap().path()) {
            let plan = Plan::parse(&std::fs::read_to_string(&path).unwrap());
            for (_, line) in plan.unwrap_or_else(|error| panic!("{path:?}: {error}")).lines {
                if let Step::Expect { invariant } = line.step {
                    expected.push(invariant);
                }
            }
        }
        for invariant in Invariant::value_variants() {
            assert!(expected.contains(invariant), "no planted fault breaks {invariant}");
        }
    }
}
