//! Arguments and help of `realserver-script`.

use crate::realserver::{MethodArg, Os, TunnelKind};
use clap::Args as ClapArgs;
use std::net::IpAddr;

/// Arguments of `realserver-script`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct RealserverScriptArgs {
    /// The server's operating system.
    #[arg(long, value_enum, ignore_case = true)]
    pub os: Os,
    /// The VIP. Repeat the option or use commas for several.
    #[arg(
        long,
        value_name = "ADDRESS",
        value_delimiter = ',',
        required = true,
        value_parser = lvs_config::value::ip_address
    )]
    pub vip: Vec<IpAddr>,
    /// Forwarding method, as `forward` in the cluster file.
    #[arg(long, value_enum, ignore_case = true, default_value_t)]
    pub forward: MethodArg,
    /// With --forward tun: the encapsulation, as `tunnel` in the cluster file [default: ipip].
    #[arg(long, value_enum, ignore_case = true)]
    pub tunnel: Option<TunnelKind>,
    /// With --tunnel gue: the UDP port, as `tunnel_port` in the cluster file.
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 6080,
        value_parser = clap::value_parser!(u16).range(1..)
    )]
    pub tunnel_port: u16,
    /// With --forward nat: the directors' floating address on the server's network [default: the
    /// first --vip].
    #[arg(long, value_name = "ADDRESS")]
    pub gateway: Option<IpAddr>,
    /// Print JSON, with the script in `text`.
    #[arg(long)]
    pub json: bool,
}

pub(super) const REALSERVER_SCRIPT_HELP: &str = "\
Prints a start/stop/status script that sets up a real server without an agent: the VIP as a host \
address on the loopback interface with ARP suppressed, or the settings for tunnels or NAT. Mark \
such a server `agentless = true` in the cluster file.

Examples:
  lvs-agent realserver-script --os linux --vip 10.0.0.100 > lvs-real && sh lvs-real start
  lvs-agent realserver-script --os linux --vip 10.0.0.100 --forward tun --tunnel gue
  lvs-agent realserver-script --os freebsd --vip 10.0.0.100,10.0.0.101
  lvs-agent realserver-script --os windows --vip 10.0.0.100 > lvs-real.ps1

`start` is idempotent, and `stop` restores the previous settings. The script's header explains how \
to verify the result.";
