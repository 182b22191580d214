//! Command-line arguments, environment variables and help.

mod configure;
mod events;
mod health;
mod help;
mod ipvs;
mod lifecycle;
mod membership;
mod moves;
mod notify;
mod realserver;
mod security;
mod servers;

pub use configure::ConfigureArgs;
pub use events::{EventsArgs, Since};
pub use health::HealthArgs;
pub use ipvs::{IpvsCommand, IpvsListArgs, IpvsRestoreArgs, IpvsServiceArgs, IpvsZeroArgs};
pub use lifecycle::{BackupArgs, RecoverArgs, UpgradeCommand};
pub use membership::{InitArgs, JoinArgs, LeaveArgs, RestartArgs, TokenText};
pub use moves::{MaintenanceArgs, MaintenanceSwitch, SwitchoverArgs, WithdrawArgs};
pub use notify::{NotifyCommand, NotifyTestArgs};
pub use realserver::RealserverScriptArgs;
pub use security::{
    CaCommand, IdentityCommand, IdentityCreateArgs, KeysCommand, NodeCommand, NodeRemoveArgs,
    RotateArgs, TokenCommand, TokenCreateArgs,
};
pub use servers::{CheckArgs, DrainArgs, ExplainArgs, ServersArgs, WeightArgs};

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use events::EVENTS_HELP;
use help::{
    APPLY_HELP, CA_HELP, CONFIGURE_HELP, EXIT_CODES, EXPORT_HELP, IDENTITY_HELP, INIT_HELP,
    IPVS_HELP, JOIN_HELP, KEYS_HELP, LEAVE_HELP, NODE_HELP, PLAN_HELP, REALSERVER_SCRIPT_HELP,
    RESTART_HELP, RUN_HELP, STATUS_HELP, TOKEN_HELP, VERIFY_HELP, VERSION_HELP,
};
use lifecycle::{BACKUP_HELP, RECOVER_HELP, UPGRADE_HELP};
use lvs_base::build_info;
use lvs_model::{DurationText, NodeName, ServiceName};
use moves::{MAINTENANCE_HELP, SWITCHOVER_HELP, WITHDRAW_HELP};
use notify::NOTIFY_HELP;
use servers::{CHECK_HELP, DISABLE_HELP, DRAIN_HELP, ENABLE_HELP, EXPLAIN_HELP, WEIGHT_HELP};
use std::{ffi::OsString, path::PathBuf, time::Duration};

/// Help heading of the global options, which follow each command's own.
const GLOBAL_OPTIONS: &str = "Global options";

/// Cluster agent for Linux Virtual Server (IPVS) load balancers.
///
/// Runs on directors, which hold the VIPs and forward traffic with IPVS, and on real servers. Most
/// commands talk to the agent on this node, or to a remote one with --server.
#[derive(Clone, PartialEq, Eq, Debug, Parser)]
#[command(name = "lvs-agent", version = build_info::version(), after_help = EXIT_CODES, max_term_width = 100)]
pub struct Args {
    /// Path of agent.toml [default: /etc/lvs-agent/agent.toml].
    #[arg(long, global = true, env = "LVS_AGENT_CONFIG", hide_env_values = true, value_name = "PATH", help_heading = GLOBAL_OPTIONS)]
    pub config: Option<PathBuf>,
    /// Path of the agent's socket [default: `socket` in agent.toml].
    #[arg(long, global = true, env = "LVS_AGENT_SOCKET", hide_env_values = true, value_name = "PATH", help_heading = GLOBAL_OPTIONS)]
    pub socket: Option<PathBuf>,
    #[command(flatten)]
    pub remote: RemoteArgs,
    #[command(subcommand)]
    pub command: CliCommand,
}

/// Options for connecting to a remote agent.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
#[command(next_help_heading = GLOBAL_OPTIONS)]
pub struct RemoteArgs {
    /// Connect to a remote agent at its `[api] listen` address.
    #[arg(long, global = true, env = "LVS_AGENT_SERVER", hide_env_values = true, value_name = "HOST:PORT", value_parser = server)]
    pub server: Option<String>,
    /// Client certificate (PEM). A file from `identity create` also holds the key and the CA.
    #[arg(
        long,
        global = true,
        env = "LVS_AGENT_CERT",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub cert: Option<PathBuf>,
    /// Client private key (PEM), if in a separate file.
    #[arg(long, global = true, env = "LVS_AGENT_KEY", hide_env_values = true, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// CA certificate for verifying the agent (PEM), if in a separate file.
    #[arg(long, global = true, env = "LVS_AGENT_CA", hide_env_values = true, value_name = "FILE")]
    pub ca: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq, Debug, Subcommand)]
pub enum CliCommand {
    /// Run the agent in the foreground.
    #[command(after_help = RUN_HELP)]
    Run(LogArgs),
    /// Internal: the worker process, started by the guard.
    #[command(hide = true)]
    Worker(LogArgs),
    /// Internal: the script runner, started by the guard if agent.toml has `[scripts]`.
    #[command(hide = true)]
    ScriptRunner(LogArgs),
    /// Write agent.toml and start the service.
    #[command(after_help = CONFIGURE_HELP)]
    Configure(ConfigureArgs),
    /// Create a cluster with this node as its first member.
    #[command(after_help = INIT_HELP)]
    Init(InitArgs),
    /// Join an existing cluster.
    #[command(after_help = JOIN_HELP)]
    Join(JoinArgs),
    /// Leave the cluster permanently.
    #[command(after_help = LEAVE_HELP)]
    Leave(LeaveArgs),
    /// Move VIP groups to another director.
    #[command(after_help = SWITCHOVER_HELP)]
    Switchover(SwitchoverArgs),
    /// Start or end the maintenance of a node.
    #[command(after_help = MAINTENANCE_HELP)]
    Maintenance(MaintenanceArgs),
    /// Take this node out of service and revert its kernel settings.
    #[command(after_help = WITHDRAW_HELP)]
    Withdraw(WithdrawArgs),
    /// Restart this node's agent without failing new requests.
    #[command(after_help = RESTART_HELP)]
    Restart(RestartArgs),
    /// Show the progress of an upgrade, or finish it.
    #[command(subcommand, after_help = UPGRADE_HELP)]
    Upgrade(UpgradeCommand),
    /// Back up the cluster's state and keys.
    #[command(after_help = BACKUP_HELP)]
    Backup(BackupArgs),
    /// Recover a cluster that has lost quorum or all its directors.
    #[command(after_help = RECOVER_HELP)]
    Recover(RecoverArgs),
    /// Show nodes, VIPs, services and server health.
    #[command(after_help = STATUS_HELP)]
    Status(StatusArgs),
    /// Print a one-line health summary, with Nagios exit codes.
    #[command(after_help = health::HEALTH_HELP)]
    Health(HealthArgs),
    /// Show the cluster's event history.
    #[command(after_help = EVENTS_HELP)]
    Events(EventsArgs),
    /// Test the notification receivers in agent.toml.
    #[command(subcommand, after_help = NOTIFY_HELP)]
    Notify(NotifyCommand),
    /// Explain the state of a real server or VIP group.
    #[command(after_help = EXPLAIN_HELP)]
    Explain(ExplainArgs),
    /// Stop sending new connections to a real server.
    #[command(after_help = DRAIN_HELP)]
    Drain(DrainArgs),
    /// Remove a real server from IPVS immediately.
    #[command(after_help = DISABLE_HELP)]
    Disable(ServersArgs),
    /// Return a drained or disabled real server to service.
    #[command(after_help = ENABLE_HELP, visible_alias = "undrain")]
    Enable(ServersArgs),
    /// Override a real server's weight.
    #[command(after_help = WEIGHT_HELP)]
    Weight(WeightArgs),
    /// Verify VIPs, sysctls, IPVS and forwarding paths on every node.
    #[command(after_help = VERIFY_HELP)]
    Verify(VerifyArgs),
    /// Run a cluster file's health checks once, from this machine.
    #[command(after_help = CHECK_HELP)]
    Check(CheckArgs),
    /// Show what a cluster file would change.
    #[command(after_help = PLAN_HELP)]
    Plan(PlanArgs),
    /// Apply a cluster file.
    #[command(after_help = APPLY_HELP)]
    Apply(ApplyArgs),
    /// Print the cluster configuration as a cluster file.
    #[command(after_help = EXPORT_HELP)]
    Export(ExportArgs),
    /// List, save, zero or import IPVS tables, like ipvsadm.
    #[command(subcommand, after_help = IPVS_HELP)]
    Ipvs(IpvsCommand),
    /// Print a setup script for a real server without an agent.
    #[command(after_help = REALSERVER_SCRIPT_HELP)]
    RealserverScript(RealserverScriptArgs),
    /// List, remove and readmit nodes, or change their roles.
    #[command(subcommand, after_help = NODE_HELP)]
    Node(NodeCommand),
    /// Create, list and revoke join tokens.
    #[command(subcommand, after_help = TOKEN_HELP)]
    Token(TokenCommand),
    /// Create, list and revoke client certificates for the remote API.
    #[command(subcommand, after_help = IDENTITY_HELP)]
    Identity(IdentityCommand),
    /// Rotate the key that protects gossip and leases.
    #[command(subcommand, after_help = KEYS_HELP)]
    Keys(KeysCommand),
    /// Rotate the cluster's CA and all certificates.
    #[command(subcommand, after_help = CA_HELP)]
    Ca(CaCommand),
    /// Show the versions of this program and of the running agent.
    #[command(after_help = VERSION_HELP)]
    Version(VersionArgs),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum LogFormat {
    /// Plain text, for terminals and the journal.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Logging options.
#[derive(Clone, PartialEq, Eq, Debug, Default, ClapArgs)]
pub struct LogArgs {
    /// Log filter, overriding `log` in agent.toml: a comma-separated list of LEVEL or MODULE=LEVEL.
    #[arg(long, env = "LVS_AGENT_LOG", hide_env_values = true, value_name = "FILTER", value_parser = lvs_model::config::agent::log_filter)]
    pub log: Option<String>,
    /// Log format.
    #[arg(
        long,
        env = "LVS_AGENT_LOG_FORMAT",
        hide_env_values = true,
        value_enum,
        ignore_case = true,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub log_format: LogFormat,
}

impl Args {
    /// Returns the path of agent.toml.
    pub fn config_path(&self) -> PathBuf {
        self.config.clone().unwrap_or_else(|| lvs_model::config::agent::DEFAULT_FILE.into())
    }

    /// Returns the arguments with which the guard starts the child `process`.
    pub fn for_child(&self, process: &str, log: &LogArgs) -> Vec<OsString> {
        let mut argv: Vec<OsString> = vec![process.into()];
        argv.extend(["--config".into(), self.config_path().into_os_string()]);
        if let Some(socket) = &self.socket {
            argv.extend(["--socket".into(), socket.clone().into_os_string()]);
        }
        if let Some(filter) = &log.log {
            argv.extend(["--log".into(), filter.into()]);
        }
        if log.log_format == LogFormat::Json {
            argv.extend(["--log-format".into(), "json".into()]);
        }
        argv
    }
}

/// Arguments of `status`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct StatusArgs {
    /// Show only this service, with all its servers. By default, a large cluster shows only
    /// services with a server out of rotation.
    #[arg(long, value_name = "NAME")]
    pub service: Option<ServiceName>,
    /// Show each checker's result for each server, as a table.
    #[arg(long, conflicts_with = "json")]
    pub matrix: bool,
    /// Also show advice on the design of the cluster.
    #[arg(long)]
    pub advice: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Refresh until interrupted [default: every 2 seconds].
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2", value_parser = seconds)]
    pub watch: Option<Duration>,
}

/// Arguments of `verify`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct VerifyArgs {
    /// Run the checks on this node only.
    #[arg(long, value_name = "NAME")]
    pub node: Option<NodeName>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `plan`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct PlanArgs {
    /// The cluster file; `-` for stdin.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print JSON: the base revision, changes and warnings.
    #[arg(long, conflicts_with = "offline")]
    pub json: bool,
    /// Exit with 10 if there are changes.
    #[arg(long, conflicts_with = "offline")]
    pub exit_code: bool,
    /// Exit with 5 if there are warnings. Takes precedence over --exit-code.
    #[arg(long, conflicts_with = "offline")]
    pub strict: bool,
    /// Only validate the file, without contacting the agent.
    #[arg(long)]
    pub offline: bool,
    /// Allow a file without any `[[vip]]`, which would delete the whole configuration. Also
    /// suppresses warnings about services that are removed or lose all servers.
    #[arg(long)]
    pub prune: bool,
}

/// Arguments of `apply`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ApplyArgs {
    /// The cluster file; `-` for stdin.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Print JSON: the new revision, changes and warnings.
    #[arg(long)]
    pub json: bool,
    /// Refuse unless the configuration is at this revision, as shown by `plan`.
    #[arg(long, value_name = "N")]
    pub if_revision: Option<u64>,
    /// Allow a file without any `[[vip]]`, which deletes the whole configuration. Also suppresses
    /// warnings about services that are removed or lose all servers.
    #[arg(long)]
    pub prune: bool,
    /// Refuse the file if there are warnings.
    #[arg(long)]
    pub strict: bool,
}

/// Arguments of `export`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ExportArgs {
    /// Write to this file instead of stdout.
    #[arg(long, short, value_name = "FILE")]
    pub output: Option<PathBuf>,
}

/// Arguments of `version`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct VersionArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

fn seconds(text: &str) -> Result<Duration, String> {
    text.parse::<f64>()
        .ok()
        .or_else(|| Some(text.parse::<DurationText>().ok()?.0.as_secs_f64()))
        .filter(|seconds| (0.1..=3600.0).contains(seconds))
        .map(Duration::from_secs_f64)
        .ok_or_else(|| "use a number of seconds from 0.1 to 3600".to_owned())
}

fn server(text: &str) -> Result<String, String> {
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0) =>
        {
            Ok(text.to_owned())
        }
        _ => Err("use HOST:PORT, for example 10.0.0.11:7443".to_owned()),
    }
}

#[cfg(test)]
mod tests;
