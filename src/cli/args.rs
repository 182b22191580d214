//! The command tree and the global options. Each submodule has the arguments and help texts of a
//! group of commands.

mod bgp;
mod changes;
mod configure;
mod doctor;
mod edits;
mod events;
mod files;
mod health;
mod help;
mod import;
mod ipvs;
mod lifecycle;
mod membership;
mod moves;
mod names;
mod notify;
mod parse;
mod realserver;
mod schema;
mod security;
mod servers;
mod status;
mod takeover;
mod times;
mod tips;

pub use bgp::BgpConfigArgs;
pub use changes::{ConfirmArgs, DiffArgs, GuardArgs, HistoryArgs, RollbackArgs, whole_seconds};
pub use configure::ConfigureArgs;
pub use doctor::DoctorArgs;
pub use edits::{ItemCommand, ListArgs, PoolCommand, ServerCommand, ServiceCommand, VipCommand};
pub use events::EventsArgs;
pub use files::{ApplyArgs, ExportArgs, PlanArgs, ValidateArgs};
pub use health::HealthArgs;
pub use help::GROUPS as COMMAND_GROUPS;
pub use import::{ImportArgs, ImportCommand};
pub use ipvs::{
    IpvsCommand, IpvsListArgs, IpvsRestoreArgs, IpvsServiceArgs, IpvsZeroArgs, StatsArgs,
};
pub use lifecycle::{BackupArgs, RecoverArgs, ReloadArgs, TimingArgs, UpgradeCommand};
pub use membership::{InitArgs, JoinArgs, LeaveArgs, RestartArgs, TokenText};
pub use moves::{MaintenanceArgs, MaintenanceSwitch, SwitchoverArgs, WithdrawArgs};
pub use names::parse_with_names;
pub use notify::{NotifyCommand, NotifyTestArgs};
pub use realserver::RealserverScriptArgs;
pub use schema::{SchemaArgs, SchemaKind};
pub use security::{
    CaCommand, IdentityCommand, IdentityCreateArgs, KeysCommand, NodeCommand, NodeLabelArgs,
    NodeRemoveArgs, NodeRolesArgs, RotateArgs, TokenCommand, TokenCreateArgs,
};
pub use servers::{
    CheckArgs, DisableArgs, DrainArgs, EnableArgs, ExplainArgs, ObjectKind, ServersArgs, WeightArgs,
};
pub use status::{StatusArgs, TopArgs, VerifyArgs, VersionArgs};
pub use takeover::TakeoverArgs;
pub use tips::correct_tips;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use lvs_base::build_info;
use parse::server;
use std::{ffi::OsString, path::PathBuf};

/// Help heading of the global options, which follow each command's own.
const GLOBAL_OPTIONS: &str = "Global options";

/// Cluster agent for Linux Virtual Server (IPVS) load balancers.
#[derive(Clone, PartialEq, Eq, Debug, Parser)]
#[command(name = "lvs-agent", version = build_info::version(), max_term_width = 100)]
#[command(before_help = help::FIRST_STEPS, help_template = help::overview_template())]
#[command(after_help = help::overview_help(), mut_subcommands = help::lead_with_examples)]
pub struct Args {
    /// Path of agent.toml [default: /etc/lvs-agent/agent.toml].
    #[arg(
        long,
        global = true,
        env = "LVS_AGENT_CONFIG",
        hide_env_values = true,
        value_name = "PATH",
        help_heading = GLOBAL_OPTIONS
    )]
    pub config: Option<PathBuf>,
    /// Path of the agent's socket [default: `socket` in agent.toml].
    #[arg(
        long,
        global = true,
        env = "LVS_AGENT_SOCKET",
        hide_env_values = true,
        value_name = "PATH",
        help_heading = GLOBAL_OPTIONS
    )]
    pub socket: Option<PathBuf>,
    /// Print results, warnings and errors as JSON.
    // Each command declares the option again, with its own help. clap shares the value by its ID.
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS)]
    pub json: bool,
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
    #[arg(
        long,
        global = true,
        env = "LVS_AGENT_SERVER",
        hide_env_values = true,
        value_name = "HOST:PORT",
        value_parser = server
    )]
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
    #[command(after_help = help::RUN_HELP)]
    Run(LogArgs),
    /// Internal: the worker process, started by the guard.
    #[command(hide = true)]
    Worker(LogArgs),
    /// Internal: the script runner, started by the guard if agent.toml has `[scripts]`.
    #[command(hide = true)]
    ScriptRunner(LogArgs),
    /// Internal: runs the commands that agent.toml gives to root.
    #[command(hide = true)]
    RootRunner(LogArgs),
    /// Internal: puts a real server's VIPs on `lo` at boot, before other programs bind them.
    #[command(hide = true)]
    BootAddresses(LogArgs),
    /// Check whether this machine can run the agent.
    #[command(after_help = doctor::DOCTOR_HELP)]
    Doctor(DoctorArgs),
    /// Replace a running keepalived without an outage.
    #[command(after_help = takeover::TAKEOVER_HELP)]
    Takeover(TakeoverArgs),
    /// Write agent.toml and start the service.
    #[command(after_help = configure::CONFIGURE_HELP)]
    Configure(ConfigureArgs),
    /// Create a cluster with this node as its first member.
    #[command(after_help = membership::INIT_HELP)]
    Init(InitArgs),
    /// Join an existing cluster.
    #[command(after_help = membership::JOIN_HELP)]
    Join(JoinArgs),
    /// Leave the cluster permanently.
    #[command(after_help = membership::LEAVE_HELP)]
    Leave(LeaveArgs),
    /// Move VIP groups to another director.
    #[command(after_help = moves::SWITCHOVER_HELP)]
    Switchover(SwitchoverArgs),
    /// Start or end the maintenance of a node.
    #[command(after_help = moves::MAINTENANCE_HELP)]
    Maintenance(MaintenanceArgs),
    /// Take this node out of service and revert its kernel settings.
    #[command(after_help = moves::WITHDRAW_HELP)]
    Withdraw(WithdrawArgs),
    /// Load this node's edited files, without moving a VIP.
    #[command(after_help = lifecycle::RELOAD_HELP)]
    Reload(ReloadArgs),
    /// Restart this node's agent without failing new requests.
    #[command(after_help = membership::RESTART_HELP)]
    Restart(RestartArgs),
    /// Show the progress of an upgrade, or finish it.
    #[command(subcommand, after_help = lifecycle::UPGRADE_HELP)]
    Upgrade(UpgradeCommand),
    /// Show or change the cluster's timing profile.
    #[command(after_help = lifecycle::TIMING_HELP)]
    Timing(TimingArgs),
    /// Back up the cluster's state and keys.
    #[command(after_help = lifecycle::BACKUP_HELP)]
    Backup(BackupArgs),
    /// Recover a cluster that has lost quorum or all its directors.
    #[command(after_help = lifecycle::RECOVER_HELP)]
    Recover(RecoverArgs),
    /// Show nodes, VIPs, services and server health.
    #[command(after_help = status::STATUS_HELP)]
    Status(StatusArgs),
    /// Watch services, servers, traffic and events live, and drain or switch over.
    #[command(after_help = status::TOP_HELP)]
    Top(TopArgs),
    /// Show the totals of connections, packets and bytes, like ipvsadm --stats.
    #[command(after_help = ipvs::STATS_HELP)]
    Stats(StatsArgs),
    /// Print a one-line health summary, with Nagios exit codes.
    #[command(after_help = health::HEALTH_HELP)]
    Health(HealthArgs),
    /// Show the cluster's event history.
    #[command(after_help = events::EVENTS_HELP)]
    Events(EventsArgs),
    /// Test the notification receivers in agent.toml.
    #[command(subcommand, after_help = notify::NOTIFY_HELP)]
    Notify(NotifyCommand),
    /// Explain a real server, VIP group, service, node or condition code.
    #[command(after_help = servers::EXPLAIN_HELP)]
    Explain(ExplainArgs),
    /// Stop sending new connections to real servers.
    #[command(after_help = servers::DRAIN_HELP)]
    Drain(DrainArgs),
    /// Remove a real server from IPVS immediately.
    #[command(after_help = servers::DISABLE_HELP)]
    Disable(DisableArgs),
    /// Return a drained or disabled real server to service.
    #[command(after_help = servers::ENABLE_HELP, visible_alias = "undrain")]
    Enable(EnableArgs),
    /// Override a real server's weight.
    #[command(after_help = servers::WEIGHT_HELP)]
    Weight(WeightArgs),
    /// Verify VIPs, sysctls, IPVS and forwarding paths on every node.
    #[command(after_help = status::VERIFY_HELP)]
    Verify(VerifyArgs),
    /// Check a cluster file or an agent.toml for errors.
    #[command(after_help = files::VALIDATE_HELP)]
    Validate(ValidateArgs),
    /// Print a JSON Schema of the cluster file or agent.toml, for editors.
    #[command(after_help = schema::SCHEMA_HELP)]
    Schema(SchemaArgs),
    /// Run a cluster file's health checks once, from this machine.
    #[command(after_help = servers::CHECK_HELP)]
    Check(CheckArgs),
    /// Show what a cluster file would change.
    #[command(after_help = files::PLAN_HELP)]
    Plan(PlanArgs),
    /// Apply a cluster file.
    #[command(after_help = files::APPLY_HELP)]
    Apply(ApplyArgs),
    /// Print the cluster configuration as a cluster file.
    #[command(after_help = files::EXPORT_HELP)]
    Export(ExportArgs),
    /// List, add, change or remove real servers.
    #[command(subcommand, after_help = edits::SERVER_HELP)]
    Server(ServerCommand),
    /// List, add, change or remove services.
    #[command(subcommand, after_help = edits::SERVICE_HELP)]
    Service(ServiceCommand),
    /// List, add, change or remove pools of real servers.
    #[command(subcommand, after_help = edits::POOL_HELP)]
    Pool(PoolCommand),
    /// List, add, change or remove VIP groups.
    #[command(subcommand, after_help = edits::VIP_HELP)]
    Vip(VipCommand),
    /// List the revisions of the cluster configuration.
    #[command(after_help = changes::HISTORY_HELP)]
    History(HistoryArgs),
    /// Compare two revisions of the cluster configuration.
    #[command(after_help = changes::DIFF_HELP)]
    Diff(DiffArgs),
    /// Return to an earlier revision.
    #[command(after_help = changes::ROLLBACK_HELP)]
    Rollback(RollbackArgs),
    /// Keep a change that was made with --confirm-within.
    #[command(after_help = changes::CONFIRM_HELP)]
    Confirm(ConfirmArgs),
    /// Convert the configuration of keepalived, ldirectord, heartbeat or ipvsadm.
    #[command(subcommand, after_help = import::IMPORT_HELP)]
    Import(ImportCommand),
    /// List, save, zero or import IPVS tables, like ipvsadm.
    #[command(subcommand, after_help = ipvs::IPVS_HELP)]
    Ipvs(IpvsCommand),
    /// Print a setup script for a real server without an agent.
    #[command(after_help = realserver::REALSERVER_SCRIPT_HELP)]
    RealserverScript(RealserverScriptArgs),
    /// Print the configuration of BIRD or FRR for anycast and routed VIP groups.
    #[command(after_help = bgp::BGP_CONFIG_HELP)]
    BgpConfig(BgpConfigArgs),
    /// List, remove and readmit nodes, or change their roles and labels.
    #[command(subcommand, after_help = security::NODE_HELP)]
    Node(NodeCommand),
    /// Create, list and revoke join tokens.
    #[command(subcommand, after_help = security::TOKEN_HELP)]
    Token(TokenCommand),
    /// Create, list and revoke client certificates for the remote API.
    #[command(subcommand, after_help = security::IDENTITY_HELP)]
    Identity(IdentityCommand),
    /// Rotate the key that protects gossip and leases.
    #[command(subcommand, after_help = security::KEYS_HELP)]
    Keys(KeysCommand),
    /// Rotate the cluster's CA and all certificates.
    #[command(subcommand, after_help = security::CA_HELP)]
    Ca(CaCommand),
    /// Show the versions of this program and of the running agent.
    #[command(after_help = status::VERSION_HELP)]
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
    #[arg(
        long,
        env = "LVS_AGENT_LOG",
        hide_env_values = true,
        value_name = "FILTER",
        value_parser = lvs_config::agent::log_filter
    )]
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
    /// Log as JSON, like `--log-format json`.
    #[arg(long)]
    pub json: bool,
}

impl LogArgs {
    pub fn format(&self) -> LogFormat {
        if self.json { LogFormat::Json } else { self.log_format }
    }
}

impl Args {
    /// Returns the path of agent.toml.
    pub fn config_path(&self) -> PathBuf {
        self.config.clone().unwrap_or_else(|| lvs_config::agent::DEFAULT_FILE.into())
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
        if log.format() == LogFormat::Json {
            argv.extend(["--log-format".into(), "json".into()]);
        }
        argv
    }
}

#[cfg(test)]
mod tests;
