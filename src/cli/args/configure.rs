//! Arguments and help of `configure`.

use super::parse::roles;
use clap::Args as ClapArgs;
use lvs_config::value::{interface, node_address};
use lvs_model::{NodeName, Roles, TimingProfile, ZoneName};
use std::net::SocketAddr;

/// Arguments of `configure`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ConfigureArgs {
    /// Comma-separated roles of this node: director, real-server, witness.
    #[arg(long, value_name = "ROLES", value_parser = roles)]
    pub roles: Roles,
    /// Address at which other nodes reach this one, such as 10.0.0.11, 10.0.0.11:7400 or
    /// 2001:db8::11 [default: the source address of the default route].
    #[arg(long, value_name = "ADDRESS", value_parser = node_address)]
    pub address: Option<SocketAddr>,
    /// Interface to take the address from. On a director, also the interface for VIPs.
    #[arg(long, value_name = "NAME", value_parser = interface)]
    pub interface: Option<String>,
    /// Node name [default: the current name if already a member, otherwise the short host name].
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Failure domain of this node, such as a rack, room or power feed.
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<ZoneName>,
    /// Comma-separated default seeds for `join`.
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', value_parser = node_address)]
    pub seeds: Vec<SocketAddr>,
    /// Timing profile, used if `init` is run on this node: fast, lan or wan.
    #[arg(long, value_name = "PROFILE")]
    pub timing: Option<TimingProfile>,
    /// Replace a hand-edited file, keeping a backup.
    #[arg(long)]
    pub force: bool,
    /// Write the file without starting the service.
    #[arg(long)]
    pub no_service: bool,
    /// Leave the kernel's IPVS module alone, for a cluster without services.
    #[arg(long)]
    pub vip_only: bool,
    /// Print the file without writing it.
    #[arg(long)]
    pub dry_run: bool,
    /// Print JSON: the chosen values, the file and the state of the service.
    #[arg(long)]
    pub json: bool,
}

pub(super) const CONFIGURE_HELP: &str = "\
Writes this node's agent.toml without prompting. If systemd is running and lvs-agent.service is \
installed, it also enables and starts (or restarts) the service and waits for the agent. Run \
`lvs-agent init` or `lvs-agent join` next.

Examples:
  lvs-agent configure --roles director
  lvs-agent configure --roles real-server --interface eth1
  lvs-agent configure --roles director,real-server --address 10.0.0.11 --zone rack-1
  lvs-agent configure --roles witness --seeds 10.0.0.11 && lvs-agent join --token-file token.txt
  lvs-agent configure --roles director --dry-run    # print the file, change nothing
  lvs-agent configure --roles director --json | jq -r .address

Without --address, it uses the first address of --interface, or else the source address of the \
default route. It uses IPv6 if IPv4 has no default route or if --seeds are IPv6, and never picks a \
VIP. An address that is not configured yet causes a warning; the agent waits for it. `interface` \
in agent.toml is the interface for VIPs, so it is written only for a director with --interface.

A hand-edited agent.toml that lacks the requested settings is left alone (exit code 5) unless \
--force is given. The file is replaced atomically, and the old one is kept as agent.toml.bak-DATE.";
