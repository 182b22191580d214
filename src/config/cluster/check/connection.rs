//! Keys common to all checks that set the probe's target and source.

use super::super::hints::PORTS;
use crate::{
    document::{Decoded, TableReader, boolean, clip, integer, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::{
    CheckKind, ProbeAddress, ProbeSource, ServerName,
    check::{proxy::ProxyProtocol, steps::Transport},
    host_prefix,
};
use std::{collections::BTreeMap, net::IpAddr};
use toml::de::DeValue;

const MARKS: std::ops::RangeInclusive<i64> = 1..=u32::MAX as i64;

/// The servers that a check applies to.
#[derive(Clone, Copy)]
pub(in super::super) enum CheckScope<'n> {
    /// All servers of a service.
    All,
    /// One server, with its name if that is valid.
    One(Option<&'n ServerName>),
}

/// Parses `port`, `connect_address`, `bind`, `interface`, `mark`, `in_path` and `proxy_protocol`.
pub(super) fn read(
    table: &mut TableReader<'_>,
    scope: CheckScope<'_>,
    kind: Option<&CheckKind>,
    problems: &mut ProblemCollector<'_>,
) -> (Option<u16>, BTreeMap<ServerName, IpAddr>, ProbeSource) {
    let port = table.optional("port", integer(PORTS), problems);
    let connect = match scope {
        CheckScope::One(server) if table.has_own("connect_address") => {
            let address = table.optional("connect_address", text(value::host_address), problems);
            server.cloned().zip(address.map(|address| address.value)).into_iter().collect()
        }
        CheckScope::All | CheckScope::One(_) => connect_addresses(table, scope, problems),
    };
    let bind = table.optional("bind", text(bind), problems);
    let interface = table.optional("interface", text(value::interface), problems);
    let mark = table.optional("mark", integer(MARKS), problems);
    let in_path = table.with_default("in_path", boolean, true, problems);
    let proxy_protocol = read_proxy_protocol(table, kind, problems);
    let source = ProbeSource {
        bind: bind.map(|bind| bind.value),
        interface: interface.map(|interface| interface.value),
        mark: mark.map(|mark| mark.value),
        leaves_out_vip: in_path == Some(false),
        proxy_protocol,
    };
    (port.map(|port| port.value), connect, source)
}

pub(super) fn read_proxy_protocol(
    table: &mut TableReader<'_>,
    kind: Option<&CheckKind>,
    problems: &mut ProblemCollector<'_>,
) -> Option<ProxyProtocol> {
    let version = table.optional("proxy_protocol", proxy_protocol, problems)?;
    if kind.is_some_and(|kind| kind.transport() != Some(Transport::Tcp)) {
        problems.add(version.at, "`proxy_protocol` is for checks that connect by TCP");
    }
    Some(version.value)
}

/// Parses the per-server table. A single server keeps only its own entry.
fn connect_addresses(
    table: &mut TableReader<'_>,
    scope: CheckScope<'_>,
    problems: &mut ProblemCollector<'_>,
) -> BTreeMap<ServerName, IpAddr> {
    let connect = table.table("connect_address", "[service.check.connect_address]", problems);
    let name = |text: &str| text.parse::<ServerName>().map_err(|error| error.to_string());
    let mut connect =
        connect.map_or_default(|connect| connect.each(name, text(value::host_address), problems));
    if let CheckScope::One(server) = scope {
        connect.retain(|name, _| Some(name) == server);
    }
    connect
}

fn proxy_protocol(value: &DeValue<'_>) -> Decoded<ProxyProtocol> {
    let version = match value {
        DeValue::Integer(number) => number.as_str(),
        DeValue::String(text) => text.strip_prefix(['v', 'V']).unwrap_or(text),
        _ => "",
    };
    match version {
        "1" => Ok(ProxyProtocol::V1),
        "2" => Ok(ProxyProtocol::V2),
        _ => Err("name the version of the PROXY protocol: \"v1\" or \"v2\"".to_owned()),
    }
}

fn bind(text: &str) -> Decoded<ProbeAddress> {
    let bad = || format!("`{}` is neither an address nor a network like 10.1.0.0/24", clip(text));
    let (address, prefix) = match text.split_once('/') {
        None => (value::host_address(text)?, None),
        Some((address, prefix)) => (address.parse::<IpAddr>().map_err(|_| bad())?, Some(prefix)),
    };
    let longest = host_prefix(&address);
    let prefix = prefix.map_or(Ok(longest), |prefix| prefix.parse().map_err(|_| bad()))?;
    if prefix > longest { Err(bad()) } else { Ok(ProbeAddress { address, prefix }) }
}
