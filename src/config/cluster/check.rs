//! Parses and writes `[service.check]` and `[service.server.check]`.

mod connection;
mod dns;
mod file;
mod http;
mod process;
mod protocol;
mod script;
pub(super) mod secret;
mod steps;
mod strings;
mod tls;

use super::hints::{MISPLACED_TABLE_HINTS, PORTS};
use crate::{
    document::{Decoded, Located, TableReader, boolean, clip, closest, integer, parsed, text},
    problem::ProblemCollector,
    value,
    value::quoted,
};
pub(super) use connection::CheckScope;
use lvs_model::{
    Check, CheckKind, DurationText, ProbeSource,
    check::{protocol::AppProtocol, steps::Transport},
};
use std::{
    fmt::{self, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::RangeInclusive,
    time::Duration,
};

const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// Default `fall` and `rise`.
const DEFAULT_COUNT: u8 = 2;

const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_hours(1);
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_hours(1);
const COUNTS: RangeInclusive<i64> = 1..=255;
/// Each observer probes less often as their number grows.
const WITNESSES: RangeInclusive<i64> = 0..=20;

/// Maximum checks per server.
const MAX_CHECKS: usize = 16;

fn default_timeout(interval: Duration) -> Duration {
    interval.min(Duration::from_millis(500))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckType {
    Ping,
    Steps(Transport),
    Http,
    Dns,
    Script,
    File,
    Process,
    Protocol(AppProtocol),
}

impl CheckType {
    /// All types, in the order that error messages list them.
    fn all() -> impl Iterator<Item = Self> {
        let first = [
            Self::Steps(Transport::Tcp),
            Self::Http,
            Self::Script,
            Self::File,
            Self::Process,
            Self::Ping,
        ];
        let first = first.into_iter().chain([Self::Steps(Transport::Udp), Self::Dns]);
        first.chain(AppProtocol::ALL.map(Self::Protocol))
    }

    const fn name(self) -> &'static str {
        match self {
            CheckType::Ping => "ping",
            CheckType::Steps(transport) => transport.name(),
            CheckType::Http => "http",
            CheckType::Dns => "dns",
            CheckType::Script => "script",
            CheckType::File => "file",
            CheckType::Process => "process",
            CheckType::Protocol(protocol) => protocol.name(),
        }
    }
}

/// Type-specific keys, with a description of the types that accept them.
const KEYS_OF_TYPES: [(&str, &str); 35] = [
    ("path", "\"http\" and \"file\""),
    ("host", "\"http\""),
    ("status", "\"http\""),
    ("method", "\"http\""),
    ("headers", "\"http\""),
    ("send", "\"http\""),
    ("follow_redirects", "\"http\""),
    ("body", "\"http\""),
    ("body_not", "\"http\""),
    ("md5", "\"http\""),
    ("sha256", "\"http\""),
    ("version", "\"http\""),
    ("url", "\"http\""),
    ("script", "\"script\""),
    ("args", "\"script\""),
    ("dynamic_weight", "\"script\""),
    ("steps", "\"tcp\" and \"udp\""),
    ("record", "\"dns\""),
    ("answer", "\"dns\""),
    ("name", "\"process\", \"dns\", \"smtp\" and \"grpc\""),
    ("pidfile", "\"process\""),
    ("transport", "\"dns\" and \"sip\""),
    ("user", "\"process\" and protocols that log in"),
    ("password_file", "protocols that log in"),
    ("secret_file", "\"radius\""),
    ("database", "\"mysql\" and \"postgresql\""),
    ("query", "\"mysql\" and \"postgresql\""),
    (
        "starttls",
        "\"smtp\", \"pop3\", \"imap\", \"nntp\", \"ftp\", \"ldap\", \"mysql\" and \"postgresql\"",
    ),
    ("tls", "protocols that have TLS"),
    ("server_name", "protocols that have TLS"),
    ("ca", "protocols that have TLS"),
    ("verify_name", "protocols that have TLS"),
    ("certificate", "protocols that have TLS"),
    ("key", "protocols that have TLS"),
    ("expiry", "protocols that have TLS"),
];

/// Parses a list of checks. An invalid check yields `None`.
pub(super) fn read(
    tables: Vec<TableReader<'_>>,
    scope: CheckScope<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Vec<Located<Option<Check>>> {
    if let Some(beyond) = tables.get(MAX_CHECKS) {
        problems.add(
            beyond.at,
            format!("too many checks ({}): at most {MAX_CHECKS} per server", tables.len()),
        );
    }
    tables
        .into_iter()
        .map(|table| Located { at: table.at, value: read_one(table, scope, problems) })
        .collect()
}

fn read_one(
    mut table: TableReader<'_>,
    scope: CheckScope<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Check> {
    let declared_type =
        table.required("type", text(check_type), problems).map(|declared_type| declared_type.value);
    let kind = declared_type.and_then(|declared| read_kind(declared, &mut table, problems));
    for (key, types) in KEYS_OF_TYPES {
        // Without a valid type, the allowed keys are unknown.
        if let (Some(at), Some(declared_type)) = (table.unread(key), declared_type) {
            problems.add(
                at,
                format!(
                    "`{key}` is for checks of type {types}; this one is \"{}\"",
                    declared_type.name()
                ),
            );
        }
    }
    let (port, connect, source) = connection::read(&mut table, scope, kind.as_ref(), problems);
    let interval = table.with_default(
        "interval",
        text(value::duration(INTERVALS)),
        DEFAULT_INTERVAL,
        problems,
    );
    let timeout = table.optional("timeout", text(value::duration(TIMEOUTS)), problems);
    let retry = table.optional("retry", text(value::duration(TIMEOUTS)), problems);
    let fall = table.with_default("fall", integer(COUNTS), DEFAULT_COUNT, problems);
    let rise = table.with_default("rise", integer(COUNTS), DEFAULT_COUNT, problems);
    let witnesses = table.with_default("witnesses", integer(WITNESSES), 0, problems);
    let selects_role = table.with_default("selects_role", boolean, false, problems);
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);

    let interval = interval?;
    let timeout = timeout.map_or_else(|| default_timeout(interval), |timeout| timeout.value);
    let retry = retry.map(|retry| retry.value);
    let outlasts_interval = timeout.max(retry.unwrap_or_default()) > interval;
    let fall = fall?;
    let rise = rise?;
    let witnesses = witnesses?;
    Some(Check {
        kind: kind?,
        port,
        connect,
        source,
        interval,
        timeout,
        retry,
        fall,
        rise,
        witnesses,
        outlasts_interval,
        selects_role: selects_role?,
    })
}

/// Parses the keys of one type.
fn read_kind(
    declared_type: CheckType,
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    match declared_type {
        CheckType::Ping => Some(CheckKind::Ping),
        CheckType::Steps(transport) => steps::read(table, transport, problems),
        CheckType::Http => http::read(table, problems),
        CheckType::Dns => dns::read(table, problems),
        CheckType::Script => script::read(table, problems),
        CheckType::File => file::read(table, problems),
        CheckType::Process => process::read(table, problems),
        CheckType::Protocol(protocol) => protocol::read(table, protocol, problems),
    }
}

/// The types that connect to a port. A track can have them too.
pub(crate) fn network_check_types() -> impl Iterator<Item = &'static str> {
    let uses_port = |declared: &CheckType| match declared {
        CheckType::Steps(_) | CheckType::Http | CheckType::Dns | CheckType::Protocol(_) => true,
        CheckType::Ping | CheckType::Script | CheckType::File | CheckType::Process => false,
    };
    CheckType::all().filter(uses_port).map(CheckType::name)
}

/// Parses the keys of a track whose type is one of [`network_check_types`]. Returns the address to
/// probe, and a check with default timing.
pub(crate) fn read_for_track(
    type_name: &str,
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<(SocketAddr, Check)> {
    let kind = read_kind(check_type(type_name).ok()?, table, problems);
    let port = table.required("port", integer(PORTS), problems);
    let local = Ipv4Addr::LOCALHOST.into();
    let address = table.with_default("connect_address", parsed::<IpAddr>, local, problems);
    let proxy_protocol = connection::read_proxy_protocol(table, kind.as_ref(), problems);
    let source = ProbeSource { proxy_protocol, ..ProbeSource::default() };
    Some((SocketAddr::new(address?, port?.value), Check { source, ..Check::new(kind?) }))
}

/// The key of the name that a probe sends. In a track, `name` is the track's own.
fn name_key(table: &TableReader<'_>) -> &'static str {
    if table.title == "[[track]]" { "check_name" } else { "name" }
}

fn check_type(text: &str) -> Decoded<CheckType> {
    if let Some(known) = CheckType::all().find(|known| known.name() == text) {
        return Ok(known);
    }
    let hint = match text {
        "https" => "use http with `tls = true`".to_owned(),
        "icmp" => "use ping".to_owned(),
        _ => match closest(text, CheckType::all().map(CheckType::name)) {
            Some(near) => format!("did you mean {near}?"),
            None => format!(
                "use one of {}",
                CheckType::all().map(CheckType::name).collect::<Vec<_>>().join(", ")
            ),
        },
    };
    Err(format!("`{}` is not a check type: {hint}", clip(text)))
}

pub(super) fn write<'c>(
    out: &mut String,
    scope: CheckScope<'_>,
    checks: impl IntoIterator<Item = &'c Check>,
) -> fmt::Result {
    let checks: Vec<&Check> = checks.into_iter().collect();
    let (open, close) = if checks.len() == 1 { ("[", "]") } else { ("[[", "]]") };
    for check in checks {
        let path = match scope {
            CheckScope::All => "service.check",
            CheckScope::One(_) => "service.server.check",
        };
        writeln!(out, "\n  {open}{path}{close}")?;
        write_keys(out, scope, check)?;
    }
    Ok(())
}

pub(super) fn write_keys(out: &mut String, scope: CheckScope<'_>, check: &Check) -> fmt::Result {
    let (kind, keys) = check.kind.keys();
    writeln!(out, "  type = \"{kind}\"")?;
    for (key, value) in keys.iter().chain(check.connection_keys().iter()) {
        match (key, scope, check.connect.values().next()) {
            ("connect_address", CheckScope::One(_), Some(address)) => {
                writeln!(out, "  {key} = \"{address}\"")?
            }
            _ => writeln!(out, "  {key} = {value}")?,
        }
    }
    writeln!(out, "  interval = {}", quoted(&DurationText(check.interval).to_string()))?;
    if check.timeout != default_timeout(check.interval) {
        writeln!(out, "  timeout = {}", quoted(&DurationText(check.timeout).to_string()))?;
    }
    if let Some(retry) = check.retry {
        writeln!(out, "  retry = {}", quoted(&DurationText(retry).to_string()))?;
    }
    if check.fall != DEFAULT_COUNT {
        writeln!(out, "  fall = {}", check.fall)?;
    }
    if check.rise != DEFAULT_COUNT {
        writeln!(out, "  rise = {}", check.rise)?;
    }
    if check.witnesses != 0 {
        writeln!(out, "  witnesses = {}", check.witnesses)?;
    }
    if check.selects_role {
        writeln!(out, "  selects_role = true")?;
    }
    Ok(())
}
