//! Arguments and help of `doctor`.

use super::parse::roles;
use clap::Args as ClapArgs;
use lvs_config::value::{interface, node_address};
use lvs_model::Roles;
use std::net::SocketAddr;

/// Arguments of `doctor`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct DoctorArgs {
    /// Comma-separated roles to check for [default: those in agent.toml, otherwise director].
    #[arg(long, value_name = "ROLES", value_parser = roles)]
    pub roles: Option<Roles>,
    /// Address at which other nodes will reach this one [default: the one in agent.toml, otherwise
    /// the one that `configure` would choose].
    #[arg(long, value_name = "ADDRESS", value_parser = node_address)]
    pub address: Option<SocketAddr>,
    /// An interface that will carry VIPs. May be repeated.
    #[arg(long, value_name = "NAME", value_parser = interface)]
    pub interface: Vec<String>,
    /// Skip IPVS, for a cluster without services [default: as in the running agent's cluster].
    #[arg(long)]
    pub vip_only: bool,
    /// Print JSON: every finding with its topic, severity and fix.
    #[arg(long)]
    pub json: bool,
}

pub(super) const DOCTOR_HELP: &str = "\
Checks whether this machine can run the agent: kernel, modules, connection table size, interfaces, \
clock, firewall, ports, and other programs that use IPVS or VRRP. Needs no agent and no \
configuration, and changes nothing. Run it as root.

Examples:
  lvs-agent doctor
  lvs-agent doctor --roles real-server
  lvs-agent doctor --address 10.0.0.11 --interface eth1
  lvs-agent doctor --json | jq -r '.findings[].fix // empty'

The exit code is 1 if there is an error, and 0 if there are only warnings. The firewall check \
prints commands for firewalld, ufw or nft. On a member of a cluster it also covers the services, \
tunnels, VRRP and sync. To test a running cluster, use `lvs-agent verify`.";
