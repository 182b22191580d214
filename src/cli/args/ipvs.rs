//! Arguments of `ipvs`.

use super::help::{IPVS_LIST_HELP, IPVS_RESTORE_HELP, IPVS_SAVE_HELP, IPVS_ZERO_HELP};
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
    #[arg(long, short, value_name = "MARK", group = "service", value_parser = clap::value_parser!(u32).range(1..))]
    pub fwmark_service: Option<u32>,
    /// The firewall-mark service is IPv6.
    #[arg(long, short = '6', requires = "fwmark_service", conflicts_with_all = ["tcp_service", "udp_service", "sctp_service"])]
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
}

/// Arguments of `ipvs save`.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct IpvsSaveArgs {
    /// Save the table of this node.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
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
    #[arg(long, conflicts_with_all = ["stats", "rate", "thresholds", "tun_info", "timeouts", "daemon"])]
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
}

/// Arguments of `ipvs restore`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct IpvsRestoreArgs {
    /// The ipvsadm rules; `-` for stdin.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The directors' interface for the VIPs [default: the one that the script uses, or eth0].
    #[arg(long, value_name = "NAME", value_parser = lvs_model::config::value::interface)]
    pub interface: Option<String>,
    /// An additional VIP, for firewall-mark services.
    #[arg(long, value_name = "ADDRESS", value_parser = lvs_model::config::value::ip_address)]
    pub vip: Vec<IpAddr>,
    /// Write to this file instead of stdout.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
}
