//! Arguments and help of `import`.

use super::ipvs::IpvsRestoreArgs;
use clap::{Args as ClapArgs, Subcommand};
use lvs_config::value;
use lvs_model::NodeName;
use std::{net::IpAddr, path::PathBuf};

/// Subcommands of `import`.
#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum ImportCommand {
    /// Convert the keepalived.conf of one or more directors.
    #[command(after_help = KEEPALIVED_HELP)]
    Keepalived(ImportKeepalivedArgs),
    /// Convert ldirectord.cf.
    #[command(after_help = LDIRECTORD_HELP)]
    Ldirectord(ImportLdirectordArgs),
    /// Convert heartbeat's ha.cf and haresources.
    #[command(after_help = HEARTBEAT_HELP)]
    Heartbeat(ImportHeartbeatArgs),
    /// Convert ipvsadm rules, like `ipvs restore`.
    #[command(after_help = IPVSADM_HELP)]
    Ipvsadm(IpvsRestoreArgs),
}

/// Arguments of `import keepalived`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ImportKeepalivedArgs {
    /// One file per director; `-` for stdin.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The host for `@host` lines, like `keepalived -i`; once per director [default: the --node
    /// name, or each host in the file].
    #[arg(long, value_name = "ID")]
    pub config_id: Vec<String>,
    #[command(flatten)]
    pub common: ImportArgs,
}

/// Arguments of `import ldirectord`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ImportLdirectordArgs {
    /// One file per director; `-` for stdin.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    #[command(flatten)]
    pub common: ImportArgs,
}

/// Arguments of `import heartbeat`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ImportHeartbeatArgs {
    /// The directory with ha.cf and haresources.
    #[arg(value_name = "DIR")]
    pub directory: PathBuf,
    #[command(flatten)]
    pub common: ImportArgs,
}

/// The options that these importers share.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ImportArgs {
    /// Also write cluster.toml, each director's NODE/agent.toml and the report here.
    #[arg(long, value_name = "DIR")]
    pub output_dir: Option<PathBuf>,
    /// Replace files in the output directory that have other content.
    #[arg(long, requires = "output_dir")]
    pub force: bool,
    /// A director's node name and address; once per director, in order [default: from the files].
    #[arg(long, value_name = "NAME[=ADDRESS]", value_parser = director)]
    pub node: Vec<(NodeName, Option<IpAddr>)>,
    /// The interface of VIPs for which the files name none.
    #[arg(long, value_name = "NAME", value_parser = value::interface)]
    pub interface: Option<String>,
    /// The VIP of firewall-mark services.
    #[arg(long, value_name = "ADDRESS", value_parser = value::ip_address)]
    pub vip: Vec<IpAddr>,
    /// Apply the report's suggestions instead of keeping the original's behaviour.
    #[arg(long)]
    pub modernize: bool,
    /// Look up host names in the files.
    #[arg(long)]
    pub resolve: bool,
    /// Read absolute paths in the files below this directory, such as a copy of a director's disk.
    #[arg(long, value_name = "DIR")]
    pub root: Option<PathBuf>,
    /// Print JSON: the cluster file in `text`, each director's agent.toml, and the report.
    #[arg(long)]
    pub json: bool,
}

fn director(text: &str) -> Result<(NodeName, Option<IpAddr>), String> {
    let (name, address) = text.split_once('=').map_or((text, None), |(name, at)| (name, Some(at)));
    let address = address.map(value::ip_address).transpose()?;
    address.map(|address| value::node_address(&address.to_string())).transpose()?;
    Ok((value::lower_case_name(name)?, address))
}

pub(super) const IMPORT_HELP: &str = "\
Converts another tool's configuration to a cluster file that behaves the same. It prints the file, \
and on stderr a report on every line of the input. Nothing in the input is executed, and no agent \
is needed.

Examples:
  lvs-agent import keepalived /etc/keepalived/keepalived.conf > cluster.toml
  lvs-agent import heartbeat /etc/ha.d --output-dir migrated

Exit codes:
  0   all behaviour is carried over
  12  the output is written, but the report lists something as unsupported
  2   nothing could be read";

const KEEPALIVED_HELP: &str = "\
Converts keepalived.conf, with its includes, parameters and `@host` lines. The files of several \
directors become one cluster, and the report lists their differences. Scripts, tracks and mail go \
into each director's agent.toml, which --output-dir writes.

Examples:
  lvs-agent import keepalived /etc/keepalived/keepalived.conf > cluster.toml
  lvs-agent import keepalived master.conf backup.conf --output-dir migrated \\
      --node lb1=10.0.0.11 --node lb2=10.0.0.12
  lvs-agent import keepalived keepalived.conf --modernize --json

The exit code is 0 if all behaviour is carried over, 12 if something is unsupported, and 2 if \
nothing could be read.";

const LDIRECTORD_HELP: &str = "\
Converts ldirectord's services and checks. Their addresses become one leased VIP group, on eth0 \
unless --interface names another.

Examples:
  lvs-agent import ldirectord /etc/ha.d/ldirectord.cf --interface eth1 > cluster.toml
  lvs-agent import ldirectord ldirectord.cf --resolve --output-dir migrated

The exit code is 0 if all behaviour is carried over, 12 if something is unsupported, and 2 if \
nothing could be read.";

const HEARTBEAT_HELP: &str = "\
Converts ha.cf, haresources and the ldirectord files that it names. Each line of haresources \
becomes a leased VIP group, and its services become systemd units in agent.toml.

Example:
  lvs-agent import heartbeat /etc/ha.d --output-dir migrated

The exit code is 0 if all behaviour is carried over, 12 if something is unsupported, and 2 if \
nothing could be read.";

const IPVSADM_HELP: &str = "\
Converts the output of `ipvsadm -Sn` or `ipvsadm -Ln`, or a script that calls ipvsadm. This is \
another name for `lvs-agent ipvs restore`, whose help has the details.

Example:
  ipvsadm -Sn | lvs-agent import ipvsadm - --interface eth1 > cluster.toml";
