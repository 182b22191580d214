//! Parses and writes `[[service.server]]`.

use super::{
    check::{self, CheckScope},
    forward,
    hints::{MISPLACED_TABLE_HINTS, PORTS},
};
use crate::{
    Check, ForwardMethod, NodeName, RealServer, ServerName, Thresholds, Weight,
    config::{
        document::{Decoded, Located, Table, boolean, integer, parsed, text},
        problem::ProblemCollector,
        value::{self, quoted},
    },
};
use std::{
    fmt::{self, Write},
    net::{IpAddr, SocketAddr},
};

const THRESHOLDS: std::ops::RangeInclusive<i64> = 0..=i32::MAX as i64;

/// A partly validated server.
pub(super) struct DraftServer {
    pub(super) at: usize,
    pub(super) name: Option<Located<ServerName>>,
    pub(super) address: Option<Located<IpAddr>>,
    node: Option<NodeName>,
    pub(super) port: Option<Located<u16>>,
    pub(super) forward: Option<ForwardMethod>,
    pub(super) weight: Weight,
    pub(super) thresholds: Thresholds,
    pub(super) agentless: bool,
    /// The server's own checks; `None` for an invalid one.
    pub(super) checks: Vec<Located<Option<Check>>>,
}

/// `forward` is the service's method; `None` if that is invalid. `service_check` is the service's
/// only check, from which a server's check inherits unset keys.
pub(super) fn read<'t>(
    mut table: Table<'t>,
    forward: Option<ForwardMethod>,
    service_check: Option<&Table<'t>>,
    problems: &mut ProblemCollector<'_>,
) -> DraftServer {
    let name = table.required("name", parsed, problems);
    let (address, port) = endpoint(&mut table, value::host_address, problems);
    let node = table.optional("node", text(value::node_name), problems);
    let forward = forward::read(&mut table, forward, problems);
    let weight = table.with_default("weight", integer(0..=65535), 1, problems);
    let upper = table.with_default("upper_threshold", integer(THRESHOLDS), 0, problems);
    let lower = table.optional("lower_threshold", integer(THRESHOLDS), problems);
    let agentless = table.with_default("agentless", boolean, false, problems);
    let checks = table.one_or_several("check", "[service.server.check]", problems).into_iter().map(
        |check| match service_check {
            Some(inherited) if !check.has("type") => check.inheriting(inherited),
            Some(_) | None => check,
        },
    );
    let checks = check::read(
        checks.collect(),
        CheckScope::One(name.as_ref().map(|name| &name.value)),
        problems,
    );
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    if let (Some(upper), Some(lower)) = (upper, lower.as_ref())
        && lower.value > upper
    {
        problems.add(
            lower.at,
            format!("`lower_threshold`: {} is above `upper_threshold` ({upper})", lower.value),
        );
    }
    DraftServer {
        at,
        name,
        address,
        node: node.map(|node| node.value),
        port,
        forward,
        weight: Weight(weight.unwrap_or(1)),
        thresholds: Thresholds {
            upper: upper.unwrap_or(0),
            lower: lower.map_or(0, |lower| lower.value),
        },
        agentless: agentless.unwrap_or(false),
        checks,
    }
}

/// Parses `address` with `host`, and the port from `port` or the address's suffix.
pub(super) fn endpoint(
    table: &mut Table<'_>,
    host: fn(&str) -> Decoded<IpAddr>,
    problems: &mut ProblemCollector<'_>,
) -> (Option<Located<IpAddr>>, Option<Located<u16>>) {
    let with_port = |text: &str| match text.parse::<SocketAddr>() {
        Ok(both) if both.port() > 0 && !text.contains('%') => {
            Ok((host(&both.ip().to_string())?, Some(both.port())))
        }
        _ => Ok((host(text)?, None)),
    };
    let address = table.required("address", text(with_port), problems);
    let port = table.optional("port", integer(PORTS), problems);
    let attached =
        address.and_then(|Located { value: (_, port), at }| Some(Located { value: port?, at }));
    if let Some((port, attached)) =
        port.zip(attached).filter(|(port, attached)| port.value != attached.value)
    {
        problems.add(
            port.at,
            format!("`port`: `address` already has port {}: give only one", attached.value),
        );
    }
    (address.map(|Located { value: (value, _), at }| Located { value, at }), port.or(attached))
}

impl DraftServer {
    /// `own_port` is the service's only port. A server port equal to it is dropped as redundant.
    pub(super) fn into_server(self, own_port: Option<u16>) -> Option<RealServer> {
        let checks: Option<Vec<Check>> = self.checks.into_iter().map(|check| check.value).collect();
        Some(RealServer {
            name: self.name?.value,
            address: self.address?.value,
            node: self.node,
            port: self.port.map(|port| port.value).filter(|port| Some(*port) != own_port),
            weight: self.weight,
            forward: self.forward?,
            thresholds: self.thresholds,
            agentless: self.agentless,
            checks: checks?,
        })
    }
}

/// `inherited` is the method written at the service level.
pub(super) fn write(
    out: &mut String,
    server: &RealServer,
    inherited: ForwardMethod,
) -> fmt::Result {
    writeln!(out, "\n  [[service.server]]")?;
    writeln!(out, "  name = {}", quoted(server.name.as_str()))?;
    writeln!(out, "  address = {}", quoted(&server.address.to_string()))?;
    if let Some(node) = &server.node {
        writeln!(out, "  node = {}", quoted(node.as_str()))?;
    }
    if let Some(port) = server.port {
        writeln!(out, "  port = {port}")?;
    }
    if server.forward != inherited {
        forward::write(out, "  ", server.forward)?;
    }
    writeln!(out, "  weight = {}", server.weight.0)?;
    if server.thresholds.upper != 0 {
        writeln!(out, "  upper_threshold = {}", server.thresholds.upper)?;
    }
    if server.thresholds.lower != 0 {
        writeln!(out, "  lower_threshold = {}", server.thresholds.lower)?;
    }
    if server.agentless {
        writeln!(out, "  agentless = true")?;
    }
    check::write(out, CheckScope::One(Some(&server.name)), &server.checks)
}
