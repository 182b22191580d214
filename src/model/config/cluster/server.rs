//! Parses and writes `[[service.server]]`.

use super::{
    check::{self, Asked},
    forward,
    places::{HOMES, PORTS},
};
use crate::{config::{document::{At, Decoded, Table, boolean, integer, parsed, text}, problem::ProblemCollector, value::{self, quoted}}, Check, ForwardMethod, NodeName, RealServer, ServerName, Thresholds, Weight};
use std::{
    fmt::{self, Write},
    net::{IpAddr, SocketAddr},
};

const THRESHOLDS: std::ops::RangeInclusive<i64> = 0..=i32::MAX as i64;

/// A partly validated server.
pub(super) struct DraftServer {
    pub(super) at: usize,
    pub(super) name: Option<At<ServerName>>,
    pub(super) address: Option<At<IpAddr>>,
    node: Option<NodeName>,
    pub(super) port: Option<At<u16>>,
    pub(super) forward: Option<ForwardMethod>,
    pub(super) weight: Weight,
    thresholds: Thresholds,
    pub(super) agentless: bool,
    /// The server's own checks; `None` for an invalid one.
    pub(super) checks: Vec<At<Option<Check>>>,
}

/// `forward` is the service's method; `None` if that is invalid. `service_check` is the service's
/// only check, from which a server's check inherits unset keys.
pub(super) fn read<'t>(
    mut table: Table<'t>,
    forward: Option<ForwardMethod>,
    usual_check: Option<&Table<'t>>,
    findings: &mut ProblemCollector<'_>,
) -> DraftServer {
    let name = table.required("name", parsed, findings);
    let (address, port) = endpoint(&mut table, value::host_address, findings);
    let node = table.optional("node", text(value::node_name), findings);
    let forward = forward::read(&mut table, forward, findings);
    let weight = table.with_default("weight", integer(0..=65535), 1, findings);
    let upper = table.with_default("upper_threshold", integer(THRESHOLDS), 0, findings);
    let lower = table.optional("lower_threshold", integer(THRESHOLDS), findings);
    let agentless = table.with_default("agentless", boolean, false, findings);
    let checks = table.one_or_several("check", "[service.server.check]", findings).into_iter().map(|check| match usual_check {
        Some(usual) if !check.has("type") => check.with_usual(usual),
        Some(_) | None => check,
    });
    let checks = check::read(checks.collect(), Asked::One(name.as_ref().map(|name| &name.value)), findings);
    let at = table.at;
    table.finish_knowing(&HOMES, findings);
    if let (Some(upper), Some(lower)) = (upper, lower.as_ref())
        && lower.value > upper
    {
        findings.add(lower.at, format!("`lower_threshold`: {} is above `upper_threshold` ({upper})", lower.value));
    }
    DraftServer {
        at,
        name,
        address,
        node: node.map(|node| node.value),
        port,
        forward,
        weight: Weight(weight.unwrap_or(1)),
        thresholds: Thresholds { upper: upper.unwrap_or(0), lower: lower.map_or(0, |lower| lower.value) },
        agentless: agentless.unwrap_or(false),
        checks,
    }
}

/// Parses `address` with `host`, and the port from `port` or the address's suffix.
pub(super) fn endpoint(
    table: &mut Table<'_>,
    host: fn(&str) -> Decoded<IpAddr>,
    findings: &mut ProblemCollector<'_>,
) -> (Option<At<IpAddr>>, Option<At<u16>>) {
    let with_port = |text: &str| match text.parse::<SocketAddr>() {
        Ok(both) if both.port() > 0 && !text.contains('%') => Ok((host(&both.ip().to_string())?, Some(both.port()))),
        _ => Ok((host(text)?, None)),
    };
    let address = table.required("address", text(with_port), findings);
    let port = table.optional("port", integer(PORTS), findings);
    let attached = address.and_then(|At { value: (_, port), at }| Some(At { value: port?, at }));
    if let Some((port, attached)) = port.zip(attached).filter(|(port, attached)| port.value != attached.value) {
        findings.add(port.at, format!("`port`: `address` already has port {}: give only one", attached.value));
    }
    (address.map(|At { value: (value, _), at }| At { value, at }), port.or(attached))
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
pub(super) fn write(out: &mut String, server: &RealServer, usual: ForwardMethod) -> fmt::Result {
    writeln!(out, "\n  [[service.server]]")?;
    writeln!(out, "  name = {}", quoted(server.name.as_str()))?;
    writeln!(out, "  address = {}", quoted(&server.address.to_string()))?;
    if let Some(node) = &server.node {
        writeln!(out, "  node = {}", quoted(node.as_str()))?;
    }
    if let Some(port) = server.port {
        writeln!(out, "  port = {port}")?;
    }
    if server.forward != usual {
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
    check::write(out, Asked::One(Some(&server.name)), &server.checks)
}
