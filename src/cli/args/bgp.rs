//! Arguments and help of `bgp-config`.

use crate::bgp::Daemon;
use clap::Args as ClapArgs;
use std::{
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
};

/// Arguments of `bgp-config`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct BgpConfigArgs {
    /// The routing daemon.
    #[arg(long, value_enum, ignore_case = true)]
    pub daemon: Daemon,
    /// The director's AS number [default: `local_as` in agent.toml].
    #[arg(long, value_name = "NUMBER", value_parser = as_number())]
    pub local_as: Option<u32>,
    /// A router's address. Repeat the option or use commas for several [default: the neighbors in
    /// agent.toml].
    #[arg(
        long,
        value_name = "ADDRESS",
        value_delimiter = ',',
        requires = "remote_as",
        value_parser = lvs_config::value::host_address
    )]
    pub neighbor: Vec<IpAddr>,
    /// With --neighbor: the routers' AS number.
    #[arg(long, value_name = "NUMBER", requires = "neighbor", value_parser = as_number())]
    pub remote_as: Option<u32>,
    /// The BGP router ID [default: `router_id` or `address` in agent.toml].
    #[arg(long, value_name = "ADDRESS")]
    pub router_id: Option<Ipv4Addr>,
    /// Milliseconds between BFD packets. A session fails after three missed ones.
    #[arg(
        long,
        value_name = "MS",
        default_value_t = 30,
        value_parser = super::parse::bfd_interval_ms
    )]
    pub bfd_interval: u32,
    /// Leave BFD out, for routers that lack it. They drop a dead director after 9 s.
    #[arg(long, conflicts_with = "bfd_interval")]
    pub no_bfd: bool,
    /// Write to this file instead of standard output.
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

fn as_number() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..i64::from(u32::MAX))
}

pub(super) const BGP_CONFIG_HELP: &str = "\
Prints a configuration for BIRD or FRR that announces this director's anycast and routed VIP \
groups, with BFD. It names no VIP, so it stays the same when the cluster file changes. The agent \
need not be running.

Examples:
  lvs-agent bgp-config --daemon bird > /etc/bird/bird.conf && birdc configure
  lvs-agent bgp-config --daemon frr > /etc/frr/frr.conf && systemctl restart frr
  lvs-agent bgp-config --daemon bird --local-as 65001 --neighbor 10.0.0.1 --remote-as 65000

For FRR, also set bgpd=yes and bfdd=yes in /etc/frr/daemons. Add a session password to the result \
yourself: the agent never reads it.";
