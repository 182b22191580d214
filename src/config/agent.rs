//! Parses `agent.toml`, the node's local configuration.

mod bgp;
mod command;
mod enrol;
mod hook;
mod http;
mod notify;
mod track;
mod vrrp;

pub use super::default_paths::{DEFAULT_DATA_DIR, DEFAULT_FILE};
pub use enrol::EnrolConfig;
pub use http::{HttpConfig, HttpLogin, HttpTls};
pub use vrrp::VrrpDelays;

use super::{
    account::{is_account_name, script_user},
    document::{
        Decoded, Located, Part, PartParser, TableReader, boolean, clip, integer, other_format,
        parsed, text,
    },
    problem::{ProblemCollector, Problems},
    value,
};
use command::DefaultUser;
use lvs_base::text::Format;
use lvs_model::{
    EventReceiver, Hook, MoveTarget, NodeName, NotifyTarget, Resource, Role, Roles, ScriptName,
    ScriptUser, ShellCommand, TimingProfile, Track, TrackKind, ZoneName, bgp::BgpConfig,
};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use toml::de::DeValue;

pub const DEFAULT_SOCKET: &str = "/run/lvs-agent/agent.sock";
pub const DEFAULT_SCRIPTS: &str = "/etc/lvs-agent/checks";
pub const DEFAULT_LOG: &str = "info";
/// The lowest `arp_limit`, and the default of a switch port with dynamic ARP inspection.
pub const MIN_ARP_LIMIT: u16 = 15;

/// Longest Unix socket path (`sun_path` without the NUL; see unix(7)).
const SOCKET_PATH_BYTES: usize = 107;
/// One responding seed is enough, so more than a handful is pointless.
const MAX_SEEDS: usize = 64;

/// A validated `agent.toml`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AgentConfig {
    /// Defaults to the node's name in its cluster, then to the first label of the host name in
    /// lower case.
    pub node: NodeName,
    /// The file sets `node`, so the host name does not matter.
    pub sets_node: bool,
    pub roles: Roles,
    /// The address for gossip (UDP) and Raft (TCP). The guard uses the next UDP port. The port
    /// defaults to [`value::DEFAULT_PORT`].
    pub address: SocketAddr,
    /// The local VIP interface, if the cluster file names only one and it differs here.
    pub interface: Option<String>,
    /// Maps interface names in the cluster file to local names.
    pub interfaces: BTreeMap<String, String>,
    /// ARP frames a second on each interface, or 0 for no limit. The default depends on the VIPs.
    pub arp_limit: Option<u16>,
    /// A real server withholds "connection refused" just after a service's port has closed.
    pub withhold_refusals: bool,
    /// Members to contact when joining, in the same family as `address`. May include this node.
    pub seeds: Vec<SocketAddr>,
    /// Holds a token with which the node joins through `seeds` by itself.
    pub token_file: Option<PathBuf>,
    pub enrol: Option<EnrolConfig>,
    /// The cluster file, or a folder of them, that this director applies at a reload.
    pub cluster_file: Option<PathBuf>,
    /// Holds the Raft log, snapshots and the sysctl values to restore.
    pub data_dir: PathBuf,
    /// The admin API's Unix socket.
    pub socket: PathBuf,
    /// The name or ID of the group whose members may use the socket read-only.
    pub socket_group: Option<String>,
    /// The directories besides `check-secrets` from which checks may read passwords and keys.
    pub secret_dirs: Vec<PathBuf>,
    /// Used only by `init`. Joining nodes adopt the cluster's profile.
    pub timing: TimingProfile,
    /// The failure domain, such as a rack or power feed. Voters are spread across zones.
    pub zone: Option<ZoneName>,
    /// Certificates from an external CA, instead of the built-in one.
    pub tls: Option<TlsConfig>,
    /// If `None`, this node runs no scripts.
    pub scripts: Option<ScriptsConfig>,
    /// The `[[command]]` tables: command lines that script checks may refer to by name.
    pub commands: BTreeMap<ScriptName, ShellCommand>,
    pub hooks: Vec<Hook>,
    pub resources: Vec<Resource>,
    pub tracks: Vec<Track>,
    pub vrrp_delays: VrrpDelays,
    /// The sessions of this director's routing daemon, for anycast and routed groups.
    pub bgp: Option<BgpConfig>,
    /// The `[[notify]]` tables that receive cluster events.
    pub notify: Vec<NotifyTarget>,
    /// The `[[notify]]` tables that receive this node's VIP state changes.
    pub moves: Vec<MoveTarget>,
    /// The address of the remote API (TCP with mutual TLS). Disabled by default.
    pub api_listen: Option<SocketAddr>,
    /// The read-only listener for metrics and the web page. Disabled by default.
    pub http: Option<HttpConfig>,
    /// A level, or an `EnvFilter` string such as `level,target=level`.
    pub log: String,
}

/// `[tls]`: files from an external CA. They are reloaded every minute and on SIGHUP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TlsConfig {
    /// This node's certificate followed by any intermediates, in PEM format.
    pub certificate: PathBuf,
    /// The private key, in PEM format.
    pub key: PathBuf,
    /// The trusted CAs, in PEM format.
    pub ca: PathBuf,
}

/// `[scripts]`: the node's local policy on which scripts may run, and as which user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScriptsConfig {
    /// Never root.
    pub user: ScriptUser,
    pub directory: PathBuf,
}

impl AgentConfig {
    /// Parses `text`. `file` names it in messages, and `hostname` is the default node name.
    /// With `[enrol]` and no `address`, the result is that of the first director.
    ///
    /// # Errors
    /// All problems in the file.
    pub fn parse(file: &str, text: &str, hostname: &str) -> Result<Self, Problems> {
        Self::parse_on_node(file, text, hostname, &|_| None)
    }

    /// Every command line that this node may run.
    pub fn shell_commands(&self) -> impl Iterator<Item = ShellCommand> {
        let of_tracks = self.tracks.iter().filter_map(|track| match &track.kind {
            TrackKind::Command(command) => Some(command),
            TrackKind::Script { .. }
            | TrackKind::File { .. }
            | TrackKind::Interface(_)
            | TrackKind::Process(_)
            | TrackKind::Ping(_)
            | TrackKind::Check { .. } => None,
        });
        let of_hooks = self.hooks.iter().flat_map(|hook| hook.commands.values());
        let units = self.resources.iter().flat_map(|resource| &resource.units);
        let of_units = units.flat_map(|unit| [unit.start(), unit.stop(), unit.show()]);
        self.commands.values().chain(of_tracks).chain(of_hooks).cloned().chain(of_units)
    }

    /// Every file with a key or password that this configuration names.
    pub fn secret_files(&self) -> Vec<PathBuf> {
        let mut files: Vec<PathBuf> = self.tls.iter().map(|tls| tls.key.clone()).collect();
        files.extend(self.token_file.clone());
        files.extend(self.enrol.iter().map(|enrol| enrol.secret_file.clone()));
        if let Some(http) = &self.http {
            files.extend(http.tls.iter().map(|tls| tls.key.clone()));
            files.extend(http.login.iter().map(|login| login.password_file.clone()));
        }
        for target in &self.notify {
            match &target.receiver {
                EventReceiver::Script(_) => {}
                EventReceiver::Webhook(webhook) => {
                    files.extend(
                        webhook.headers_file.iter().chain(&webhook.secret_file).map(PathBuf::from),
                    );
                }
                EventReceiver::Email(email) => {
                    files.extend(
                        email.login.iter().map(|login| PathBuf::from(&login.password_file)),
                    );
                }
            }
        }
        files
    }

    /// The longest time that stopping the units of `[[resource]]` can take.
    pub fn unit_stop_time(&self) -> Duration {
        self.resources.iter().map(Resource::stop_time).max().unwrap_or_default()
    }

    /// True if scripts or commands run inside the sandbox.
    pub fn needs_script_runner(&self) -> bool {
        self.scripts.is_some() || self.shell_commands().any(|command| !command.needs_root_runner())
    }

    /// True if commands run outside the sandbox.
    pub fn needs_root_runner(&self) -> bool {
        self.shell_commands().any(|command| command.needs_root_runner())
    }

    /// Like [`Self::parse`], for a node that may be in a cluster. Where the file sets no `node`,
    /// the name that `member_name` finds in the data directory takes precedence over `hostname`.
    pub(super) fn parse_on_node(
        file: &str,
        text: &str,
        hostname: &str,
        member_name: MemberName<'_>,
    ) -> Result<Self, Problems> {
        let mut problems = ProblemCollector::new(file, text);
        let Some(whole) = Part::whole(text, &mut problems) else { return problems.finish(None) };
        let mut parser = PartParser::new(text);
        let config = parser
            .parse(&whole, |document, _| {
                read(
                    TableReader::root(document, &whole, super::schema::AGENT_FILE),
                    hostname,
                    member_name,
                    &mut problems,
                )
            })
            .flatten();
        parser.errors.check(file, Format::AgentFile)?;
        if config.is_none()
            && let Some((at, message)) = other_format(file, text, Format::AgentFile)
        {
            return Err(Problems::one(file, text, at, message));
        }
        problems.finish(config)
    }
}

/// Looks up the node's name in its cluster, given its data directory.
type MemberName<'a> = &'a dyn Fn(&Path) -> Option<NodeName>;

fn read(
    mut table: TableReader<'_>,
    hostname: &str,
    member_name: MemberName<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<AgentConfig> {
    let named = table.optional("node", text(value::node_name), problems);
    let roles = roles(&mut table, problems);
    let address = if table.has("enrol") {
        table.optional("address", text(value::node_address), problems).map(inner)
    } else {
        table.required("address", text(value::node_address), problems).map(inner)
    };
    let enrol = enrol::read(&mut table, roles.as_ref(), address, problems);
    let address = address.or_else(|| enrol.as_ref()?.directors.first().copied());
    let interface = table.optional("interface", text(value::interface), problems);
    let seeds = seeds(&mut table, address, problems);
    let token_file = enrol::token_file(&mut table, &seeds, problems);
    let data_dir = table
        .optional("data_dir", text(absolute_path), problems)
        .map_or_else(|| DEFAULT_DATA_DIR.into(), inner);
    let sets_node = table.has("node");
    let node = if sets_node {
        named.map(inner)
    } else {
        member_name(&data_dir).or_else(|| name_from_hostname(&table, hostname, problems))
    };
    let cluster_file = cluster_file(&mut table, roles.as_ref(), problems);
    let socket = table.optional("socket", text(socket_path), problems);
    let socket_group = table.optional("socket_group", group, problems);
    let secret_dirs = table.list("secret_dirs", text(absolute_path), problems);
    let timing = table.optional("timing", parsed::<TimingProfile>, problems);
    let log = table.optional("log", text(log_filter), problems);
    let zone = table.optional("zone", text(value::zone), problems);
    let arp_limit = table.optional("arp_limit", arp_limit, problems);
    let withhold_refusals = table.with_default("withhold_refusals", boolean, true, problems);
    let bgp = bgp::read(&mut table, problems);
    let tls = tls(&mut table, problems);
    let scripts = scripts(&mut table, problems);
    let api_listen = api_listen(&mut table, problems);
    let http = http::read(&mut table, problems);
    let runs_scripts = table.has("scripts");
    let default_user = match &scripts {
        Some(scripts) => DefaultUser::Scripts(&scripts.user),
        None if runs_scripts => DefaultUser::Invalid,
        None => DefaultUser::Missing,
    };
    let commands = command::read(&mut table, default_user, problems);
    let hooks = hook::hooks(&mut table, default_user, problems);
    let resources = hook::resources(&mut table, problems);
    let tracks = track::read(&mut table, default_user, problems);
    let vrrp_delays = vrrp::read(&mut table, problems);
    let (notify, moves) = notify::read(&mut table, runs_scripts, problems);
    let interfaces = interfaces(&mut table, problems);
    table.finish(problems);
    Some(AgentConfig {
        node: node?,
        sets_node,
        roles: roles?,
        address: address?,
        interface: interface.map(inner),
        interfaces,
        arp_limit: arp_limit.map(inner),
        withhold_refusals: withhold_refusals?,
        seeds,
        token_file,
        enrol,
        cluster_file,
        data_dir,
        socket: socket.map_or_else(|| DEFAULT_SOCKET.into(), inner),
        socket_group: socket_group.map(inner),
        secret_dirs: secret_dirs.map_or_default(|list| list.items.into_iter().map(inner).collect()),
        timing: timing.map_or_else(TimingProfile::default, inner),
        zone: zone.map(inner),
        bgp,
        tls,
        scripts,
        commands,
        hooks,
        resources,
        tracks,
        vrrp_delays,
        notify,
        moves,
        api_listen,
        http,
        log: log.map_or_else(|| DEFAULT_LOG.to_owned(), inner),
    })
}

fn arp_limit(value: &DeValue<'_>) -> Decoded<u16> {
    match integer::<u16>(0..=u16::MAX.into())(value)? {
        1..MIN_ARP_LIMIT => {
            Err(format!("a failover needs at least {MIN_ARP_LIMIT}; use 0 for no limit"))
        }
        limit => Ok(limit),
    }
}

fn inner<T>(at: Located<T>) -> T {
    at.value
}

pub(super) fn short_name(hostname: &str) -> String {
    hostname.split('.').next().unwrap_or_default().to_ascii_lowercase()
}

fn name_from_hostname(
    table: &TableReader<'_>,
    hostname: &str,
    problems: &mut ProblemCollector<'_>,
) -> Option<NodeName> {
    match short_name(hostname).parse() {
        Ok(name) => Some(name),
        Err(why) => {
            problems.add(
                table.at,
                format!(
                    "agent.toml needs `node`, because the host name is not a valid node name: \
                     {why}"
                ),
            );
            None
        }
    }
}

fn roles(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<Roles> {
    let listed = table.required_list("roles", text(value::role), problems)?;
    let roles = Roles::new(listed.items.iter().map(|role| role.value));
    if listed.is_empty {
        problems.add(
            listed.at,
            "`roles`: at least one role is required: use director, real-server or witness",
        );
    }
    roles
}

fn cluster_file(
    table: &mut TableReader<'_>,
    roles: Option<&Roles>,
    problems: &mut ProblemCollector<'_>,
) -> Option<PathBuf> {
    let path = table.optional("cluster_file", text(absolute_path), problems)?;
    if roles.is_some_and(|roles| !roles.has(Role::Director)) {
        problems.add(path.at, "`cluster_file`: only a director can apply it: remove the key here");
    }
    Some(path.value)
}

/// Gossip is sent from the address `own`, so it cannot reach seeds of the other family.
fn seeds(
    table: &mut TableReader<'_>,
    own: Option<SocketAddr>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<SocketAddr> {
    let Some(seeds) = table.list("seeds", text(value::node_address), problems) else {
        return Vec::new();
    };
    let is_of_other_family =
        |seed: &&Located<SocketAddr>| own.is_some_and(|own| own.is_ipv4() != seed.value.is_ipv4());
    for seed in seeds.items.iter().filter(is_of_other_family) {
        problems.add(
            seed.at,
            format!(
                "`seeds`: {} is not in the same address family as `address`: all nodes must use \
                 IPv4 or all IPv6",
                seed.value.ip()
            ),
        );
    }
    if seeds.items.len() > MAX_SEEDS {
        problems
            .add(seeds.at, format!("`seeds`: at most {MAX_SEEDS}; one reachable seed is enough"));
    }
    seeds.items.into_iter().map(inner).collect()
}

fn tls(table: &mut TableReader<'_>, problems: &mut ProblemCollector<'_>) -> Option<TlsConfig> {
    let mut table = table.table("tls", "[tls]", problems)?;
    let certificate = table.required("certificate", text(absolute_path), problems);
    let key = table.required("key", text(absolute_path), problems);
    let ca = table.required("ca", text(absolute_path), problems);
    table.finish(problems);
    Some(TlsConfig { certificate: certificate?.value, key: key?.value, ca: ca?.value })
}

fn scripts(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<ScriptsConfig> {
    let mut table = table.table("scripts", "[scripts]", problems)?;
    let user = table.required("user", script_user, problems);
    let directory =
        table.with_default("directory", text(absolute_path), DEFAULT_SCRIPTS.into(), problems);
    table.finish(problems);
    Some(ScriptsConfig { user: user?.value, directory: directory? })
}

/// A group name or ID. Its existence is checked when the agent starts.
fn group(value: &DeValue<'_>) -> Decoded<String> {
    if let DeValue::Integer(_) = value {
        return integer(0..=i64::from(u32::MAX - 1))(value).map(|id: u32| id.to_string());
    }
    text(|name| {
        if is_account_name(name) {
            Ok(name.to_owned())
        } else {
            Err(format!("`{}` is not a valid group name", clip(name)))
        }
    })(value)
}

fn api_listen(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<SocketAddr> {
    let mut table = table.table("api", "[api]", problems)?;
    let listen = table.required("listen", text(value::socket_address), problems);
    table.finish(problems);
    listen.map(inner)
}

fn interfaces(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> BTreeMap<String, String> {
    let table = table.table("interfaces", "[interfaces]", problems);
    table.map_or_default(|table| table.each(value::interface, text(value::interface), problems))
}

fn absolute_path(text: &str) -> Result<PathBuf, String> {
    if Path::new(text).is_absolute() && !text.contains('\0') {
        return Ok(text.into());
    }
    Err(format!("`{}` is not an absolute path: it must start with `/`", clip(text)))
}

fn socket_path(text: &str) -> Result<PathBuf, String> {
    if text.len() > SOCKET_PATH_BYTES {
        return Err(format!(
            "a socket path has at most {SOCKET_PATH_BYTES} bytes, but this one has {}",
            text.len()
        ));
    }
    absolute_path(text)
}

/// Validates a log filter more strictly than `EnvFilter`, which takes a misspelt level for a module
/// name and then logs nothing.
///
/// # Errors
/// A description of the invalid directive.
pub fn log_filter(text: &str) -> Result<String, String> {
    const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];
    let is_level = |word: &str| LEVELS.contains(&word.to_ascii_lowercase().as_str());
    for directive in text.split(',').map(str::trim) {
        let level = directive.rsplit('=').next().unwrap_or_default();
        if !is_level(level) {
            return Err(format!(
                "`{}` is not a log filter: use a log level ({}), or module=level, separated by \
                 commas",
                clip(directive),
                LEVELS.join(", ")
            ));
        }
    }
    tracing_subscriber::EnvFilter::try_new(text)
        .map(|_| text.to_owned())
        .map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests;
