//! Arguments and help of `ipvs` and `stats`.

use clap::{ArgGroup, Args as ClapArgs, Subcommand};
use lvs_model::NodeName;
use std::{net::IpAddr, path::PathBuf};

/// Subcommands of `ipvs`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum IpvsCommand {
    /// List the IPVS table, like `ipvsadm -L`.
    #[command(after_help = IPVS_LIST_HELP)]
    List(IpvsListArgs),
    /// Print the IPVS table as rules, like `ipvsadm -S -n`.
    #[command(after_help = IPVS_SAVE_HELP)]
    Save(IpvsSaveArgs),
    /// Zero the IPVS counters, like `ipvsadm -Z`.
    #[command(after_help = IPVS_ZERO_HELP)]
    Zero(IpvsZeroArgs),
    /// Convert ipvsadm rules to a cluster file.
    #[command(after_help = IPVS_RESTORE_HELP)]
    Restore(IpvsRestoreArgs),
}

impl IpvsCommand {
    /// Returns true if `--node` or `--all` is given, so that the agent is needed.
    pub fn needs_agent(&self) -> bool {
        match self {
            IpvsCommand::List(args) => args.node.is_some() || args.all,
            IpvsCommand::Save(args) => args.node.is_some(),
            IpvsCommand::Zero(args) => args.node.is_some() || args.all,
            IpvsCommand::Restore(_) => false,
        }
    }
}

/// Selects one virtual service.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
#[command(group(ArgGroup::new("service")))]
pub struct IpvsServiceArgs {
    /// Only this TCP service.
    #[arg(long, short, value_name = "VIP:PORT", group = "service")]
    pub tcp_service: Option<String>,
    /// Only this UDP service.
    #[arg(long, short, value_name = "VIP:PORT", group = "service")]
    pub udp_service: Option<String>,
    /// Only this SCTP service.
    #[arg(long, value_name = "VIP:PORT", group = "service")]
    pub sctp_service: Option<String>,
    /// Only this firewall-mark service.
    #[arg(
        long,
        short,
        value_name = "MARK",
        group = "service",
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    pub fwmark_service: Option<u32>,
    /// The firewall-mark service is IPv6.
    #[arg(
        long,
        short = '6',
        requires = "fwmark_service",
        conflicts_with_all = ["tcp_service", "udp_service", "sctp_service"]
    )]
    pub ipv6: bool,
}

/// Arguments of `ipvs zero`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct IpvsZeroArgs {
    #[command(flatten)]
    pub service: IpvsServiceArgs,
    /// Zero the counters on this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Zero the counters on all directors.
    #[arg(long, conflicts_with = "node")]
    pub all: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `ipvs save`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct IpvsSaveArgs {
    /// Save the table of this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Print the table that this cluster file or directory gives with all servers up; `-` for stdin.
    #[arg(long, value_name = "CLUSTER_FILE", conflicts_with = "node")]
    pub from: Option<PathBuf>,
    /// Print JSON, with the rules in `text`.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `ipvs list`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
#[command(group(ArgGroup::new("what")))]
#[expect(clippy::struct_excessive_bools, reason = "they are ipvsadm's options")]
pub struct IpvsListArgs {
    #[command(flatten)]
    pub service: IpvsServiceArgs,
    /// Show connection, packet and byte totals. The kernel updates them every two seconds.
    #[arg(long, group = "what")]
    pub stats: bool,
    /// Show per-second rates, as estimated by the kernel.
    #[arg(long, group = "what")]
    pub rate: bool,
    /// Show connection thresholds.
    #[arg(long, group = "what")]
    pub thresholds: bool,
    /// Show persistent connection counts. With --conn, show persistence engine data.
    #[arg(
        long,
        conflicts_with_all = ["stats", "rate", "thresholds", "tun_info", "timeouts", "daemon"]
    )]
    pub persistent_conn: bool,
    /// Show tunnel encapsulation.
    #[arg(long, group = "what")]
    pub tun_info: bool,
    /// List connections.
    #[arg(
        long,
        short,
        visible_alias = "connection",
        group = "what",
        conflicts_with = "fwmark_service"
    )]
    pub conn: bool,
    /// Show idle connection timeouts.
    #[arg(long, visible_alias = "timeout", group = "what", conflicts_with = "service")]
    pub timeouts: bool,
    /// Show connection sync daemons.
    #[arg(long, group = "what", conflicts_with = "service")]
    pub daemon: bool,
    /// List the table of this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Sum the tables of all directors. With --conn, --timeouts or --daemon, list each director in
    /// turn.
    #[arg(long, conflicts_with = "node")]
    pub all: bool,
    /// Print exact numbers, without K, M or G.
    #[arg(long)]
    pub exact: bool,
    /// Print ports as numbers. Addresses are always numeric.
    #[arg(long, short)]
    pub numeric: bool,
    /// Print JSON. A table then has all its columns, with exact numbers.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `ipvs restore`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct IpvsRestoreArgs {
    /// The ipvsadm rules; `-` for stdin.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The directors' interface for the VIPs [default: the one that the script uses, or eth0].
    #[arg(long, value_name = "NAME", value_parser = lvs_config::value::interface)]
    pub interface: Option<String>,
    /// An additional VIP, for firewall-mark services.
    #[arg(long, value_name = "ADDRESS", value_parser = lvs_config::value::ip_address)]
    pub vip: Vec<IpAddr>,
    /// Write to this file instead of stdout.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON, with the cluster file in `text`.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `stats`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct StatsArgs {
    #[command(flatten)]
    pub service: IpvsServiceArgs,
    /// Show per-second rates instead of totals.
    #[arg(long)]
    pub rate: bool,
    /// Show only this director's counters.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Print exact numbers, without K, M or G.
    #[arg(long)]
    pub exact: bool,
    /// Print JSON, with both totals and rates.
    #[arg(long)]
    pub json: bool,
}

impl StatsArgs {
    /// Returns the equivalent `ipvs list` command.
    pub fn to_ipvs_command(&self) -> IpvsCommand {
        IpvsCommand::List(IpvsListArgs {
            service: self.service.clone(),
            stats: !self.rate,
            rate: self.rate,
            node: self.node.clone(),
            all: self.node.is_none(),
            exact: self.exact,
            numeric: true,
            json: self.json,
            ..IpvsListArgs::default()
        })
    }
}

pub(super) const STATS_HELP: &str = "\
Shows the total connections, packets and bytes of each service and server, summed over all \
directors. It is short for `lvs-agent ipvs list --stats --all -n`. For open connections, by name, \
use `lvs-agent top` or `lvs-agent server list`.

Examples:
  lvs-agent stats
  lvs-agent stats --rate
  lvs-agent stats -t 10.0.0.100:80 --node lb1

The kernel updates the counters every two seconds, and `lvs-agent ipvs zero --all` resets them. \
With direct routing and tunnels, responses bypass the director, so the outgoing counters stay 0.";

pub(super) const IPVS_HELP: &str = "\
Reads and writes the formats of ipvsadm(8), which need not be installed. `list`, `save` and `zero` \
work on this machine's kernel, with or without an agent. To change services, convert them with \
`restore` and run `lvs-agent apply`.

Examples:
  lvs-agent ipvs list -n
  lvs-agent ipvs save > rules && ipvsadm -R < rules
  ipvsadm -Sn | lvs-agent ipvs restore - -o cluster.toml";

const IPVS_LIST_HELP: &str = "\
Lists the IPVS table. Options and output match `ipvsadm -L`, except that addresses are never \
resolved to names.

Examples:
  lvs-agent ipvs list -n
  lvs-agent ipvs list -t 10.0.0.100:80 --stats --all
  lvs-agent ipvs list --all --rate         # summed over the directors
  lvs-agent ipvs list --conn -n | grep 10.0.0.21
  lvs-agent ipvs list --timeouts --all     # one section per director

With --conn, port 0 matches every port of the address, and --all shows the first 20000 connections \
of each director. The kernel does not report a connection's firewall mark.";

const IPVS_SAVE_HELP: &str = "\
Prints one line per service and server, for `ipvsadm -R` or `lvs-agent ipvs restore`. Unlike \
`ipvsadm -S`, it includes connection thresholds (-x, -y).

Examples:
  lvs-agent ipvs save > rules && ipvsadm -R < rules
  diff <(lvs-agent ipvs save --from cluster.toml | sort) <(ipvsadm -Sn | sort)

With --from it needs neither an agent nor IPVS, and prints what `ipvsadm -Sn` would: no thresholds \
and no sorry servers. Members that a pool selects by label are unknown, and so left out.";

const IPVS_ZERO_HELP: &str = "\
Zeroes the counters shown by `lvs-agent ipvs list --stats`, for one service and its servers or for \
all services.

Examples:
  lvs-agent ipvs zero
  lvs-agent ipvs zero -t 10.0.0.100:80 --all

By default it acts on the local kernel and needs no agent. --node and --all go through the agent, \
and only a director may zero another node's counters. The kernel updates its totals every two \
seconds, so very recent traffic may still be counted afterwards.";

const IPVS_RESTORE_HELP: &str = "\
Converts ipvsadm rules to a cluster file for `lvs-agent plan` and `apply`. The input is the output \
of `ipvsadm -Sn` or `ipvsadm -Ln`, commands copied from a terminal, or a shell script that calls \
ipvsadm.

Examples:
  ipvsadm -Sn | lvs-agent ipvs restore - --interface eth1 -o cluster.toml
  lvs-agent ipvs restore /etc/ipvsadm.rules | lvs-agent plan -
  lvs-agent ipvs restore lvs.sh --vip 10.0.0.100     # the VIP of firewall-mark services

A script is parsed, not run. Variables, here-documents and the `start` action are understood; \
loops are not, and other commands are skipped with a warning.

The result has one VIP group with all virtual addresses, the services with their servers, and \
[ipvs] for `--set` and `--start-daemon`. A server at 127.0.0.1 becomes the sorry server. A table \
saved from a running director lacks the servers that were down. If a rule is invalid or there are \
none, the command writes nothing and exits with 2.";
