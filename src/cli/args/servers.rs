//! Arguments and help of `explain`, `check`, `drain`, `disable`, `enable` and `weight`.

use super::{changes::GuardArgs, parse::timeout};
use clap::{Args as ClapArgs, ValueEnum};
use lvs_api::MaintenanceRequest;
use lvs_config::value::lower_case_name;
use lvs_model::{MaintenanceChange, NodeName, ServerSelector, ServiceName};
use std::{path::PathBuf, time::Duration};

/// Arguments of `explain`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ExplainArgs {
    /// A server (name or address in all services, or SERVICE/SERVER in one), a VIP group (name
    /// or address), a service, a node, or a condition's code.
    #[arg(value_name = "NAME")]
    pub what: ServerSelector,
    /// Explain only this kind of object, if several have the name.
    #[arg(long, value_enum, ignore_case = true, value_name = "KIND")]
    pub only: Option<ObjectKind>,
    /// Take NAME as a condition's code, and do not ask the agent.
    #[arg(long, conflicts_with = "only")]
    pub code: bool,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// The kinds of object that `explain` knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum ObjectKind {
    Server,
    Vip,
    Service,
    Node,
}

/// Arguments of `check`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct CheckArgs {
    /// The cluster file, or a folder of them; `-` for stdin.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Check only this server: a name or address in all services, or SERVICE/SERVER in one.
    #[arg(value_name = "SERVER")]
    pub real_server: Option<ServerSelector>,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

/// Selects the servers to change.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct ServersArgs {
    /// Server names, node names, addresses or ADDRESS:PORT in all services, or SERVICE/SERVER in
    /// one. Separate them with spaces or commas.
    #[arg(value_name = "SERVER", value_delimiter = ',', required_unless_present = "node")]
    pub servers: Vec<ServerSelector>,
    /// All servers that run on these nodes, whatever their names.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    #[arg(value_parser = lower_case_name::<NodeName>)]
    pub node: Vec<NodeName>,
    /// Only in this service.
    #[arg(long, value_name = "NAME")]
    pub service: Option<ServiceName>,
    #[command(flatten)]
    pub guard: GuardArgs,
    /// Print JSON: the affected servers and warnings.
    #[arg(long)]
    pub json: bool,
}

impl ServersArgs {
    /// The request that makes `change` to these servers.
    ///
    /// # Errors
    /// A server and `--service` name different services.
    pub fn request(&self, change: MaintenanceChange) -> Result<MaintenanceRequest, String> {
        let in_service = |server: &ServerSelector| match &self.service {
            Some(service) => server.clone().in_service(service.clone()),
            None => Ok(server.clone()),
        };
        let mut servers = self.servers.iter().map(in_service);
        Ok(MaintenanceRequest {
            server: servers.next().transpose()?,
            servers: servers.collect::<Result<_, _>>()?,
            nodes: self.node.clone(),
            service: self.service.clone().filter(|_| !self.node.is_empty()),
            change,
            reason: None,
            stale: false,
        })
    }

    /// The servers and nodes as typed, for messages.
    pub fn label(&self) -> String {
        let servers = self.servers.iter().map(ToString::to_string);
        servers.chain(self.node.iter().map(ToString::to_string)).collect::<Vec<_>>().join(", ")
    }
}

/// Arguments of `drain`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct DrainArgs {
    #[command(flatten)]
    pub of: ServersArgs,
    /// The reason, which `status` shows. --strict refuses what is out of service for another reason
    /// or another user.
    #[arg(long, short = 'm', alias = "message", value_name = "TEXT")]
    pub reason: Option<String>,
    /// Wait until the server's connections have ended.
    #[arg(long)]
    pub wait: bool,
    /// With --wait, stop once at most N connections remain [default: 0].
    #[arg(long, value_name = "N", requires = "wait")]
    pub until_conns: Option<u64>,
    /// Timeout for --wait, such as 30s, 5m or 2h. The server stays drained [default: 10m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
}

/// Arguments of `disable`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct DisableArgs {
    #[command(flatten)]
    pub of: ServersArgs,
    /// The reason, which `status` shows. --strict refuses what is out of service for another reason
    /// or another user.
    #[arg(long, short = 'm', alias = "message", value_name = "TEXT")]
    pub reason: Option<String>,
}

const ENABLE_STRICT: &str = "Refuse if the server is out for another user or another --reason";

/// Arguments of `enable`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
#[command(mut_arg("strict", |arg| arg.help(ENABLE_STRICT)))]
pub struct EnableArgs {
    #[command(flatten)]
    pub of: ServersArgs,
    /// The reason that you gave to `drain` or `disable`.
    #[arg(long, short = 'm', alias = "message", value_name = "TEXT")]
    pub reason: Option<String>,
    /// Wait until the server has passed a new health check and gets new connections.
    #[arg(long)]
    pub wait: bool,
    /// Timeout for --wait, such as 30s or 5m. The server stays enabled [default: 2m].
    #[arg(long, value_name = "TIME", requires = "wait", value_parser = timeout)]
    pub timeout: Option<Duration>,
}

/// Arguments of `weight`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
#[command(override_usage = "lvs-agent weight [OPTIONS] <SERVER>... <WEIGHT>\n       \
    lvs-agent weight [OPTIONS] <SERVER>... --reset")]
pub struct WeightArgs {
    // Ends with the weight: clap cannot put an optional argument after a list.
    #[command(flatten)]
    of: ServersArgs,
    /// Return to the weight in the cluster file.
    #[arg(long)]
    pub reset: bool,
}

impl WeightArgs {
    /// The servers, and their weight unless it is reset.
    ///
    /// # Errors
    /// The last argument does not fit `--reset`, or no server is left.
    pub fn split(&self) -> Result<(ServersArgs, Option<u16>), String> {
        let mut of = self.of.clone();
        let weight = of.servers.last().and_then(|last| last.to_string().parse::<u16>().ok());
        let has_others = of.servers.len() + of.node.len() > 1;
        match (weight, self.reset) {
            (Some(_), true) if has_others => Err("give either a weight or --reset".to_owned()),
            (_, true) => Ok((of, None)),
            (Some(weight), false) if has_others => {
                of.servers.pop();
                Ok((of, Some(weight)))
            }
            (_, false) => {
                Err("name the servers, then a weight from 0 to 65535 or --reset".to_owned())
            }
        }
    }
}

pub(super) const EXPLAIN_HELP: &str = "\
Explains why a real server is in or out of rotation, why a VIP group is on its current director, \
whether a service is served, what a node does, or what a condition's code means.

Examples:
  lvs-agent explain web1
  lvs-agent explain web     # a VIP group
  lvs-agent explain http/web1
  lvs-agent explain http    # a service
  lvs-agent explain web1 --only node
  lvs-agent explain server_down
  lvs-agent explain 10.0.0.21 --json | jq -r '.[].why'

For a server, it shows the weight, health state, health check, each checker's result and its age, \
the conditions for returning to rotation, and the last ten state changes.

For a VIP group, it shows the active director, how and when it took over, which other directors \
could take over, how many connections the next one has synced, and the latest moves with their \
reasons. History comes from all reachable members; unreachable ones are named on stderr.

For a service or a node, it shows the settings, traffic, servers, problems and latest events. If a \
server or VIP group has the same name, --json lists the service or node only with --only.

For a code, as `lvs-agent status --verbose` and alerts show it, it gives the meaning, the severity \
and the effect on clients. That needs no agent; a running one adds the current cases with their \
fixes. If something in the cluster has the same name, the code is explained only with --code.";

pub(super) const CHECK_HELP: &str = "\
Runs each health check in a cluster file once, from this machine, and shows its result and \
duration. It needs no agent or cluster and changes nothing, so use it to test a file before \
`lvs-agent apply`.

Examples:
  lvs-agent check cluster.toml
  lvs-agent check cluster.toml http/web1
  lvs-agent export | lvs-agent check -
  lvs-agent check cluster.toml --json | jq -r '.[] | select(.result != \"passed\") | .reason'

Checks run with the agent's privileges, and scripts as the user set in [scripts] in agent.toml. \
Each server is probed at its own address only; `lvs-agent verify` also tests the path through the \
VIP. For a \"process\" check, it tests only that the machine responds.

Exit codes:
  0  all checks passed
  1  at least one check did not pass
  2  the file is invalid, or has no matching server with a health check";

pub(super) const DRAIN_HELP: &str = "\
Stops new connections to a real server and lets existing ones finish. The server has weight 0 on \
every director until `lvs-agent enable`. This persists across restarts, leader changes and \
`lvs-agent apply`, as long as the server stays in the configuration.

Examples:
  lvs-agent drain web1
  lvs-agent drain web1 10.0.0.22:80     # all of them, or none if one is unknown
  lvs-agent drain --node web1           # every server on that node
  lvs-agent drain web1 --wait --strict --timeout 30m && ssh web1 reboot
  lvs-agent drain http/web1 --wait --until-conns 10
  lvs-agent drain 10.0.0.21 --json | jq -r '.servers[].service'

A drained server does not count towards `floor`. If no other server remains, the sorry server \
takes over. Without one, new clients get no response, so the command asks on a terminal and \
refuses elsewhere, unless you pass --yes.

--wait counts active connections (ActiveConn in `ipvsadm -L`) over all directors; one that \
is synced counts once. A TCP connection whose client has vanished counts until IPVS \
expires it after 15 minutes. UDP and firewall-mark services also count InActConn: a UDP flow \
expires 5 minutes after its last datagram, or after `udp_timeout` in [ipvs].

With persistence, known clients keep reaching the server until their entry expires, unless \
[ipvs.sysctl] has `expire_quiescent_template = 1`.

Exit codes:
  0   drained; with --wait, at most N connections remain
  2   no such server
  5   refused
  11  connections remained at the timeout; the server stays drained";

pub(super) const DISABLE_HELP: &str = "\
Removes a real server from IPVS on every director immediately, which ends its connections. It is \
still health-checked, and stays out until `lvs-agent enable`. To let connections finish, use \
`lvs-agent drain`.

Examples:
  lvs-agent disable web1
  lvs-agent drain web1 --wait; lvs-agent disable web1     # cut what remains after 10 minutes
  lvs-agent disable web1 --service http";

pub(super) const ENABLE_HELP: &str = "\
Reverses `lvs-agent drain` or `disable`. The server gets new connections as soon as it is healthy. \
A weight override stays in effect.

Examples:
  lvs-agent enable web1 web2
  lvs-agent undrain web1     # an alias
  lvs-agent enable http/web1
  lvs-agent enable web1 --wait --strict --reason deploy     # only after your own drain

--wait returns once the server is in rotation and the active director's IPVS table has it. It \
takes at least one round of health checks, so that no result from before a deploy counts.

Exit codes:
  0   enabled; with --wait, back in rotation
  2   no such server
  5   refused; with --wait, its node is in maintenance, its weight is 0, or it has no check
  14  not back in rotation at the timeout; the server stays enabled";

pub(super) const WEIGHT_HELP: &str = "\
Overrides the configured weight of real servers until --reset, without changing the cluster \
configuration. WEIGHT is 0 to 65535; at 0 a server gets no new connections.

The override survives renaming the server, or removing it for less than an hour.

Examples:
  lvs-agent weight web1 10
  lvs-agent weight http/web1 http/web2 10
  lvs-agent weight web1 --reset";
