//! Health checks: how a real server is probed, and how often.

pub mod dns;
pub mod http;
mod keys;
pub mod pattern;
pub mod process;
pub mod protocol;
pub mod proxy;
pub mod secret;
pub mod secret_file;
pub mod steps;
pub mod tls;

use super::{
    duration::DurationText,
    level::is_default,
    name::{ScriptName, ServerName},
    prefix::{host_prefix, is_same_network},
};
use dns::DnsCheck;
use http::HttpCheck;
use keys::CheckKeys;
pub use keys::quoted;
use process::ProcessCheck;
use protocol::ProtocolCheck;
use proxy::ProxyProtocol;
use secret_file::SecretFile;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::IpAddr, path::PathBuf, time::Duration};
use steps::{StepsCheck, Transport};
use tls::TlsCheck;

/// The type of a health check, with its parameters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CheckKind {
    /// The server accepts a TCP connection.
    Tcp,
    /// The server answers an ICMP echo request.
    Ping,
    /// The server responds to HTTP requests.
    Http(HttpCheck),
    /// The server follows a send/expect sequence from the cluster file.
    Steps(StepsCheck),
    /// The server speaks a built-in application protocol.
    Protocol(ProtocolCheck),
    /// The server answers a DNS query.
    Dns(DnsCheck),
    /// A script on the observer's node exits with 0.
    Script {
        /// File name within the script directory of the node's agent.toml.
        script: ScriptName,
        /// Its arguments, within [`MAX_ARGS`] and [`MAX_ARG_BYTES`], without control characters.
        args: Vec<String>,
        /// Exit codes 2 to 255 mean up with weight `code - 2`, like keepalived's `misc_dynamic`.
        dynamic_weight: bool,
        /// The arguments that are read from files, by position. They are empty in `args`.
        #[serde(default, skip_serializing_if = "is_default")]
        arg_files: BTreeMap<usize, SecretFile>,
    },
    /// A file on the observer's node holds an integer: 0 or a missing file means up, negative means
    /// down, positive is a weight.
    File {
        /// [`SERVER_IN_PATH`] is replaced by the server's name.
        path: String,
    },
    /// A process runs on the server, as reported by its local agent. Other observers only check
    /// that the machine responds.
    Process(ProcessCheck),
}

/// See [`CheckKind::File`].
pub const SERVER_IN_PATH: &str = "{server}";

/// Expands the path of a [`CheckKind::File`] check for one server.
pub fn server_file_path(path: &str, server: &ServerName) -> PathBuf {
    path.replace(SERVER_IN_PATH, server.as_str()).into()
}

pub const MAX_ARGS: usize = 32;
pub const MAX_ARG_BYTES: usize = 256;

/// Returns true if `arg` is a valid script argument. Control characters are forbidden because
/// arguments are displayed, and NUL separates them in the check fingerprint.
pub fn is_script_arg(arg: &str) -> bool {
    arg.len() <= MAX_ARG_BYTES && !arg.chars().any(char::is_control)
}

impl CheckKind {
    /// True if it only tests whether a port is open or a process runs.
    pub const fn only_finds_program(&self) -> bool {
        matches!(self, Self::Tcp | Self::Process(_))
    }

    /// A script whose arguments are all inline.
    pub const fn script(script: ScriptName, args: Vec<String>, dynamic_weight: bool) -> Self {
        Self::Script { script, args, dynamic_weight, arg_files: BTreeMap::new() }
    }

    /// The check's `type` and other keys in cluster file syntax, including inline credentials.
    /// Checks that probe different things have different keys.
    pub fn keys(&self) -> (&'static str, CheckKeys) {
        match self {
            CheckKind::Tcp => ("tcp", CheckKeys::default()),
            CheckKind::Ping => ("ping", CheckKeys::default()),
            CheckKind::Http(check) => ("http", check.keys()),
            CheckKind::Steps(check) => (check.transport.name(), check.keys()),
            CheckKind::Protocol(check) => (check.protocol.name(), check.keys()),
            CheckKind::Dns(check) => ("dns", check.keys()),
            CheckKind::Script { script, args, dynamic_weight, arg_files } => {
                let mut keys = CheckKeys::default();
                keys.text("script", script.as_str());
                let written = |(nth, arg): (usize, &String)| {
                    arg_files.get(&nth).map_or_else(|| quoted(arg), ToString::to_string)
                };
                keys.list("args", args.iter().enumerate().map(written));
                keys.flag("dynamic_weight", *dynamic_weight);
                ("script", keys)
            }
            CheckKind::File { path } => {
                let mut keys = CheckKeys::default();
                keys.text("path", path);
                ("file", keys)
            }
            CheckKind::Process(check) => ("process", check.keys()),
        }
    }

    /// The protocol of the socket that the server must listen on; `None` if the check needs none.
    pub const fn transport(&self) -> Option<Transport> {
        match self {
            CheckKind::Tcp | CheckKind::Http(_) => Some(Transport::Tcp),
            CheckKind::Steps(StepsCheck { transport, .. })
            | CheckKind::Protocol(ProtocolCheck { transport, .. })
            | CheckKind::Dns(DnsCheck { transport, .. }) => Some(*transport),
            CheckKind::Ping
            | CheckKind::Script { .. }
            | CheckKind::File { .. }
            | CheckKind::Process(_) => None,
        }
    }

    /// True if a probe involves a network round trip to the server.
    pub const fn uses_network(&self) -> bool {
        !matches!(self, CheckKind::Script { .. } | CheckKind::File { .. })
    }

    /// The TLS settings, if the check uses TLS.
    pub const fn tls(&self) -> Option<&TlsCheck> {
        match self {
            CheckKind::Http(HttpCheck { tls, .. })
            | CheckKind::Steps(StepsCheck { tls, .. })
            | CheckKind::Protocol(ProtocolCheck { tls, .. }) => tls.as_ref(),
            CheckKind::Tcp
            | CheckKind::Ping
            | CheckKind::Dns(_)
            | CheckKind::Script { .. }
            | CheckKind::File { .. }
            | CheckKind::Process(_) => None,
        }
    }

    /// The process that the server's local agent must watch.
    pub const fn process(&self) -> Option<&ProcessCheck> {
        if let CheckKind::Process(process) = self { Some(process) } else { None }
    }

    /// True if the result can carry a weight for the server.
    pub const fn reports_weight(&self) -> bool {
        match self {
            CheckKind::Script { dynamic_weight, .. } => *dynamic_weight,
            CheckKind::File { .. } => true,
            CheckKind::Tcp
            | CheckKind::Ping
            | CheckKind::Http(_)
            | CheckKind::Steps(_)
            | CheckKind::Protocol(_)
            | CheckKind::Dns(_)
            | CheckKind::Process(_) => false,
        }
    }
}

/// Redacts inline credentials.
impl fmt::Display for CheckKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = self.clone();
        shown.redact();
        match &shown {
            CheckKind::Http(check) => write!(f, "http {check}"),
            CheckKind::Script { script, args, dynamic_weight, arg_files } => {
                write!(f, "script {script}")?;
                args.iter().enumerate().try_for_each(|(nth, arg)| match arg_files.get(&nth) {
                    Some(file) => write!(f, " {file}"),
                    None if arg.is_empty() => f.write_str(" \"\""),
                    None => write!(f, " {arg}"),
                })?;
                if *dynamic_weight { f.write_str(" (dynamic weight)") } else { Ok(()) }
            }
            CheckKind::Tcp
            | CheckKind::Ping
            | CheckKind::Steps(_)
            | CheckKind::Protocol(_)
            | CheckKind::Dns(_)
            | CheckKind::File { .. }
            | CheckKind::Process(_) => {
                let (kind, keys) = shown.keys();
                write!(f, "{kind}{keys}")
            }
        }
    }
}

/// How an observer sends probes. The first three fields are for multi-homed nodes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ProbeSource {
    /// Source address.
    pub bind: Option<ProbeAddress>,
    /// Outgoing interface.
    pub interface: Option<String>,
    /// Firewall mark, for policy routing.
    pub mark: Option<u32>,
    /// Disables the additional probe to the VIP along the clients' path (`in_path = false`).
    pub leaves_out_vip: bool,
    /// PROXY protocol header sent at the start of each TCP connection.
    #[serde(default, skip_serializing_if = "is_default")]
    pub proxy_protocol: Option<ProxyProtocol>,
}

/// Selects a source address on the observer's node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ProbeAddress {
    /// The address, or an address in the network.
    pub address: IpAddr,
    /// Any local address that shares this many leading bits with `address` matches.
    pub prefix: u8,
}

impl ProbeAddress {
    pub fn matches(&self, address: IpAddr) -> bool {
        is_same_network(self.address, address, self.prefix)
    }

    /// True for a host address, false for a network.
    pub const fn is_single(&self) -> bool {
        self.prefix == host_prefix(&self.address)
    }
}

impl fmt::Display for ProbeAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)?;
        if self.is_single() { Ok(()) } else { write!(f, "/{}", self.prefix) }
    }
}

/// A health check with its timing and rise/fall thresholds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Check {
    pub kind: CheckKind,
    /// Defaults to the server's port.
    pub port: Option<u16>,
    /// Per-server overrides of the address to probe (`connect_address`).
    pub connect: BTreeMap<ServerName, IpAddr>,
    pub source: ProbeSource,
    /// Time between passing probes from one observer. It is stretched when a server has more than
    /// five observers.
    pub interval: Duration,
    pub timeout: Duration,
    /// Time from the start of a failed probe to the next one, while a state change is pending.
    /// Defaults to a tenth of the interval, at most 100 ms.
    pub retry: Option<Duration>,
    /// Consecutive failures before an observer marks the server down. At least 1.
    pub fall: u8,
    /// Consecutive successes before an observer marks the server up. At least 1.
    pub rise: u8,
    /// Minimum number of non-director members that observe each server.
    #[serde(default)]
    pub witnesses: u8,
    /// `timeout` or `retry` exceeds `interval`. It is part of the stored format.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outlasts_interval: bool,
    /// The check tells which server has a role, such as a database's primary. A server that fails it
    /// is a healthy standby.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selects_role: bool,
}

impl Check {
    /// True if it selects a role, but cannot tell a standby from a server that is stopped.
    pub const fn takes_stop_for_standby(&self) -> bool {
        self.selects_role && self.kind.only_finds_program()
    }

    /// A check with default timing and thresholds.
    pub fn new(kind: CheckKind) -> Self {
        let interval = Duration::from_secs(1);
        let timeout = Duration::from_millis(500);
        let connect = BTreeMap::new();
        let source = ProbeSource::default();
        Self {
            kind,
            port: None,
            connect,
            source,
            interval,
            timeout,
            retry: None,
            fall: 2,
            rise: 2,
            witnesses: 0,
            outlasts_interval: false,
            selects_role: false,
        }
    }

    /// A label such as `check 2 (http)`. `nth` counts from 0.
    pub fn label(&self, nth: usize) -> String {
        format!("check {} ({})", nth + 1, self.kind.keys().0)
    }

    /// The keys for the probe's target and source, in cluster file syntax. `port` comes first.
    pub fn connection_keys(&self) -> CheckKeys {
        let mut keys = CheckKeys::default();
        if let Some(port) = self.port {
            keys.literal("port", port);
        }
        if !self.connect.is_empty() {
            let each: Vec<String> = self
                .connect
                .iter()
                .map(|(server, address)| format!("{} = \"{address}\"", quoted(server.as_str())))
                .collect();
            keys.literal("connect_address", format_args!("{{ {} }}", each.join(", ")));
        }
        self.source.append_keys(&mut keys);
        keys
    }
}

impl ProbeSource {
    /// Appends these settings in cluster file syntax.
    pub fn append_keys(&self, keys: &mut CheckKeys) {
        let Self { bind, interface, mark, leaves_out_vip, proxy_protocol } = self;
        keys.optional("bind", bind.map(|bind| bind.to_string()).as_deref());
        keys.optional("interface", interface.as_deref());
        if let Some(mark) = mark {
            keys.literal("mark", mark);
        }
        if *leaves_out_vip {
            keys.literal("in_path", false);
        }
        keys.optional("proxy_protocol", proxy_protocol.map(ProxyProtocol::name));
    }
}

/// The check in one line: `tcp every 1s, timeout 500ms, fall 2, rise 2`.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Check {
            kind,
            port: _,
            connect: _,
            source: _,
            interval,
            timeout,
            retry,
            fall,
            rise,
            witnesses,
            outlasts_interval: _,
            selects_role,
        } = self;
        let interval = DurationText(*interval);
        let timeout = DurationText(*timeout);
        write!(f, "{kind}{} every {interval}, timeout {timeout}", self.connection_keys())?;
        if let Some(retry) = retry {
            write!(f, ", retry {}", DurationText(*retry))?;
        }
        write!(f, ", fall {fall}, rise {rise}")?;
        if *selects_role {
            f.write_str(", selects a role")?;
        }
        if *witnesses > 0 { write!(f, ", witnesses {witnesses}") } else { Ok(()) }
    }
}

/// Describes a list of checks in one line; `None` if it is empty.
pub fn describe_checks<'a>(checks: impl IntoIterator<Item = &'a Check>) -> Option<String> {
    let each: Vec<String> = checks.into_iter().map(ToString::to_string).collect();
    (!each.is_empty()).then(|| each.join("; and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_arguments_are_redacted() {
        let args = ["--user", "lvs check", "", "-pa\"b"].map(str::to_owned).to_vec();
        let kind = CheckKind::script("check-mysql".parse().unwrap(), args, true);
        assert_eq!(
            kind.to_string(),
            r#"script check-mysql --user <redacted> "" -p<redacted> (dynamic weight)"#
        );
    }
}
